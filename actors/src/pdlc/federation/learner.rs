//! The actor `learner`: while this node leads, it gives the site the summaries of the cluster's nodes, writes its
//! checkpoint, and puts its choice of a model on the shelf.

use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;

use async_trait::async_trait;
use codeco_fabric::clock::wall_now;
use codeco_fabric::process::{Cadence, Member, Routine, routine_child};
use codeco_fabric::supervision::{ChildSpec, Policy};
use codeco_federation::{Choice, ROUND_STEPS, Site, SiteConfig, Source};
use codeco_learning::dataset::EXAMPLES_MIN;
use codeco_protocol::api::{EventType, ModelOrigin, ModelRounds};
use codeco_protocol::atomic_file::{self, Durability};
use codeco_protocol::gossip::{FactKey, ModelFact};

use super::peers::announce;
use super::state::{Federation, Seat, record_event};
use super::step_now;
use crate::pdlc::models::{Lineage, Shelf};
use crate::pdlc::node::{poll_period, summaries};
use crate::pdlc::store::read_at_most;

pub(super) fn child(group: String, step_ms: u32, member: &Arc<Member>) -> ChildSpec {
    let tending = Tending { member: Arc::clone(member), config: SiteConfig { group, step_ms } };
    let make = move || LearnerActor { tending: tending.clone(), saved_in: None, is_seated: None };
    routine_child("learner", Policy::default(), Cadence::Every(poll_period(step_ms)), make)
}

struct LearnerActor {
    tending: Tending,
    /// The interval of the last checkpoint.
    saved_in: Option<u64>,
    /// `None` until the first run, which drops the site of an earlier life of this actor: it may have panicked.
    is_seated: Option<bool>,
}

#[async_trait]
impl Routine for LearnerActor {
    async fn run(&mut self) -> Result<(), String> {
        let member = &self.tending.member;
        let federation = Federation::of(member);
        let is_lead = member.is_lead();
        if self.is_seated != Some(is_lead) {
            let tending = self.tending.clone();
            let change = federation.blocking(move |seat| {
                *seat = if is_lead { Some(Box::new(tending.open()?)) } else { None };
                Ok::<(), String>(())
            });
            change.await.transpose()?;
            self.is_seated = Some(is_lead);
            if !is_lead {
                member.shared_state.publish(|state| {
                    state.remove(&FactKey::Federation);
                });
            }
        }
        if !is_lead {
            return Ok(());
        }
        let interval = step_now(self.tending.config.step_ms) / ROUND_STEPS;
        let is_checkpoint_due = self.saved_in.replace(interval).is_some_and(|earlier| earlier != interval);
        let tending = self.tending.clone();
        let tended = federation.with_seat(move |seat| {
            tending.tend(&mut seat.site);
            if is_checkpoint_due {
                tending.save(&seat.site);
            }
        });
        tended.await;
        federation.may_have_job.notify_one();
        Ok(())
    }
}

/// The actor's work on a blocking thread.
#[derive(Clone)]
struct Tending {
    member: Arc<Member>,
    config: SiteConfig,
}

fn progress(site: &Site) -> u32 {
    site.shared().map_or(0, |shared| shared.rounds)
}

impl Tending {
    fn path(&self) -> PathBuf {
        self.member.state.join("learner")
    }

    fn open(&self) -> Result<Seat, String> {
        let mut entropy = [0; 32];
        getrandom::fill(&mut entropy)
            .map_err(|error| format!("the system gives no random numbers: {error}"))?;
        let mut site = Site::new(self.config.clone(), entropy);
        let restored = match read_at_most(&self.path(), Site::CHECKPOINT_BYTES_MAX) {
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(error) => Some(Err(error.to_string())),
            Ok(bytes) => Some(site.restore(&bytes).map_err(|error| error.to_string())),
        };
        match restored {
            Some(Ok(())) => {
                let message =
                    format!("the learner goes on from its checkpoint, at round {}", progress(&site));
                record_event(&self.member, EventType::Normal, "LearnerRestored", message);
            }
            Some(Err(why)) => {
                let message = format!("the learner starts anew, because its checkpoint {why}");
                record_event(&self.member, EventType::Warning, "CheckpointRefused", message);
            }
            None => {}
        }
        Ok(Seat { site, config: self.config.clone() })
    }

    fn save(&self, site: &Site) {
        let saved = atomic_file::replace(
            &self.path(),
            &site.checkpoint(),
            atomic_file::ORDINARY,
            Durability::Unsynced,
        );
        if let Err(error) = saved {
            tracing::warn!(%error, "the learner's checkpoint is not saved");
        }
    }

    fn tend(&self, site: &mut Site) {
        let loads = summaries(&self.member);
        site.dataset().retain_nodes(|node| loads.iter().any(|(id, ..)| *id == node));
        for (node, _, summary) in &loads {
            site.dataset().add_summary(*node, summary);
        }
        if let Some(choice) = site.poll_choice(step_now(self.config.step_ms))
            && let Err(error) = self.shelve(site, choice)
        {
            tracing::warn!(%error, "the learner's model does not reach the gate");
        }
        announce(&self.member, &self.config.group, self.config.step_ms, progress(site), self.activity(site));
    }

    fn shelve(&self, site: &mut Site, choice: Choice) -> Result<(), String> {
        let (artefact, checksum) = choice.model.encode().map_err(|error| error.to_string())?;
        let dataset = site.dataset();
        let fact = ModelFact {
            artefact,
            checksum,
            at: wall_now(),
            windows: u32::try_from(dataset.len()).unwrap_or(u32::MAX),
            nodes: u32::try_from(dataset.nodes()).unwrap_or(u32::MAX),
            step_ms: self.config.step_ms,
            losses: choice.losses,
            ..ModelFact::NONE
        };
        let group = self.config.group.clone();
        let (origin, federation, how) = match choice.source {
            Source::Shared { rounds, sites } => {
                let how = format!("by the group {group} up to round {rounds}");
                (ModelOrigin::Federated, Some(ModelRounds { group, rounds, sites }), how)
            }
            Source::Alone => (ModelOrigin::Site, None, "by this site alone".to_owned()),
        };
        let lineage = Lineage { origin, federation, data: dataset.window() };
        if let Some(version) = Shelf::of(&self.member).add(&self.member, fact, lineage)? {
            let message = format!("model {}, trained {how}, goes before the gate", version.card.version);
            record_event(&self.member, EventType::Normal, "ModelChosen", message);
        }
        Ok(())
    }

    fn activity(&self, site: &mut Site) -> String {
        let federation = Federation::of(&self.member);
        let mut parts = vec![match site.shared() {
            Some(shared) => {
                format!(
                    "federates in group {}: has round {}, of {} sites",
                    self.config.group, shared.rounds, shared.sites
                )
            }
            None => format!("federates in group {}: no round yet", self.config.group),
        }];
        if site.dataset().len() < EXAMPLES_MIN {
            parts.push(format!("trains once it has {EXAMPLES_MIN} examples"));
        }
        parts.extend(federation.trainer_fault.lock().as_ref().map(|why| format!("cannot train: {why}")));
        parts.extend(federation.last_round.lock().as_ref().map(|end| format!("as aggregator: {end}")));
        parts.join("; ")
    }
}
