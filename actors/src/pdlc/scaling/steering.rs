//! The actor `scaler`: while this node leads, it reads the signal of each scaled service once a step, and scales.

use std::sync::Arc;
use std::time::Duration;

use codeco_fabric::clock::{GridTimer, boot_now, wall_now};
use codeco_fabric::cores::shell::ask;
use codeco_fabric::process::Member;
use codeco_fabric::supervision::{ChildSpec, Policy, task_child};
use codeco_placement::lead::{Range, ScaleHold};
use codeco_protocol::api::{EventType, ScalingFault, ScalingProblem};
use codeco_protocol::extension::Extensions;
use codeco_protocol::gossip::{Fact, FactKey};
use codeco_protocol::scaling::{SERVICES_LISTED_MAX, ScalersFact};
use codeco_protocol::units::{BootTime, Micros};
use futures::future::{join, join_all};

use super::callers::{counts_channels, unseen_callers};
use super::gauge::Load;
use super::scalers::{Scalers, is_asleep, key_of, name_of, record};
use super::signals::{Queries, probes_of, sample, unready_sources};
use super::steps::Steps;
use super::track::{Surroundings, Track, Why, history_name};
use super::{ScalingConfig, keeping};
use crate::swm::{ElectorRef, Swm};

/// The time for which changes of the ranges are collected.
const COLLECT_FOR: Duration = Duration::from_millis(20);
/// Number of steps from one storing of the histories to the next, and the least time.
const KEEP_EVERY: (u64, Micros) = (30, Micros::from_secs(2));

pub(super) fn child(config: &ScalingConfig, steps: Steps, member: &Arc<Member>, swm: &Swm) -> ChildSpec {
    let fresh = Steering {
        steps,
        has_direct_callers: config.has_direct_callers,
        queries: Queries::new(config.prometheus.clone()),
        member: Arc::clone(member),
        scalers: Scalers::of(member),
        elector: swm.elector.clone(),
    };
    task_child("scaler", Policy::default(), move || fresh.clone().run())
}

#[derive(Clone)]
struct Steering {
    steps: Steps,
    has_direct_callers: bool,
    queries: Queries,
    member: Arc<Member>,
    scalers: Arc<Scalers>,
    elector: ElectorRef,
}

impl Steering {
    async fn run(self) -> Result<(), String> {
        // The tracks may be what the last run of this actor has failed on.
        self.scalers.tracks.lock().clear();
        let timer = GridTimer::default();
        let mut changes = self.scalers.ranges.subscribe();
        let mut due: Option<BootTime> = None;
        let mut kept_at = boot_now();
        loop {
            let ranges = Arc::clone(&changes.borrow_and_update());
            self.publish(&ranges);
            self.follow(&ranges).await?;
            let next = || boot_now() + self.steps.until_reading(wall_now());
            due = (!ranges.is_empty()).then(|| due.unwrap_or_else(next));
            tokio::select! {
                biased;
                () = timer.until(due) => {
                    due = None;
                    self.step().await;
                    if boot_now().since(kept_at) >= self.steps.span(KEEP_EVERY.0).max(KEEP_EVERY.1) {
                        kept_at = boot_now();
                        self.scalers.wants_keeping.notify_one();
                    }
                }
                Ok(()) = changes.changed() => tokio::time::sleep(COLLECT_FOR).await,
            }
        }
    }

    fn with_track<T>(&self, range: &Range, change: impl FnOnce(&mut Track) -> T) -> Option<T> {
        self.scalers.tracks.lock().get_mut(&key_of(range)).filter(|track| track.fits(range)).map(change)
    }

    /// Gives each range its track, and each copy that has begun to serve the first sample of its counter.
    async fn follow(&self, ranges: &[Range]) -> Result<(), String> {
        let now = boot_now();
        let is_over = |track: &Track| !ranges.iter().any(|it| it.uid == track.name.app && track.fits(it));
        let ended: Vec<_> = self.scalers.tracks.lock().extract_if(.., |_, track| is_over(track)).collect();
        for (_, track) in ended {
            keeping::save(&self.member, track.name.clone(), track.memory()).await;
        }
        let mut probes = Vec::new();
        for (position, range) in ranges.iter().enumerate() {
            if self.with_track(range, |_| ()).is_none() {
                self.open(range).await?;
            }
            self.with_track(range, |track| {
                track.follow(now, range);
                let unready = unready_sources(range);
                let lacking = probes_of(range)
                    .into_iter()
                    .filter(|(source, _)| track.gauge.lacks(source) && !unready.contains(source));
                probes.extend(lacking.map(|(source, probe)| (position, source, probe)));
            });
        }
        for (range, answers) in ranges.iter().zip(sample(&self.member, ranges, probes).await) {
            self.with_track(range, |track| {
                answers
                    .into_iter()
                    .for_each(|(source, answer)| track.gauge.begin(boot_now(), source, answer.ok()));
            });
        }
        Ok(())
    }

    async fn open(&self, range: &Range) -> Result<(), String> {
        let memory = keeping::recall(&self.member, history_name(range, self.steps)).await;
        let (own, steps) = (range.clone(), self.steps);
        let opening = tokio::task::spawn_blocking(move || Track::open(boot_now(), &own, steps, memory));
        let track = opening.await.map_err(|error| error.to_string())?;
        self.scalers.tracks.lock().insert(key_of(range), track);
        Ok(())
    }

    async fn step(&self) {
        let step = self.steps.at(wall_now());
        let ranges = self.scalers.present_ranges();
        let (loads, surroundings) = join(self.read(&ranges), self.surroundings(&ranges)).await;
        // A service may have been woken meanwhile, and a copy may have failed.
        let present = self.scalers.present_ranges();
        for ((read, mut load), surroundings) in ranges.iter().zip(loads).zip(surroundings) {
            let Some(range) = present.iter().find(|it| it.uid == read.uid && it.service == read.service)
            else {
                continue;
            };
            load.is_whole &= range.count() == read.count();
            self.steer(step, range, load, surroundings).await;
        }
    }

    async fn read(&self, ranges: &[Range]) -> Vec<Load> {
        let cluster = self.member.shared_state.own.cluster().map_or_default(ToString::to_string);
        let mut probes = Vec::new();
        let mut queries = Vec::new();
        for (position, range) in ranges.iter().enumerate() {
            probes.extend(probes_of(range).into_iter().map(|(source, probe)| (position, source, probe)));
            queries.push(self.queries.load(&cluster, range));
        }
        let (answers, results) = join(sample(&self.member, ranges, probes), join_all(queries)).await;
        let load = |((range, answers), result): ((&Range, _), Option<Load>)| {
            let sampled = self.with_track(range, |track| {
                track.gauge.unready = unready_sources(range);
                track.gauge.read(boot_now(), answers)
            });
            if range.scaling.per_replica(&range.request).is_none() || range.scaling.signal().is_none() {
                let message =
                    "the load of one replica is unknown; give the service a request, or set perReplica";
                return Load::unknown(ScalingFault::SignalMissing.because(message));
            }
            result.or_else(|| (range.count() == 0).then(|| Load::whole(0.0))).or(sampled).unwrap_or_default()
        };
        ranges.iter().zip(answers).zip(results).map(load).collect()
    }

    async fn surroundings(&self, ranges: &Arc<[Range]>) -> Vec<Surroundings> {
        let mut unseen: Vec<Option<ScalingProblem>> = vec![None; ranges.len()];
        if self.has_direct_callers && ranges.iter().any(counts_channels) {
            let ranges = Arc::clone(ranges);
            let asked = ask(&self.elector, move |elector, _, _| {
                let of = |range| counts_channels(range).then(|| unseen_callers(elector.lead(), range))?;
                ranges.iter().map(of).collect()
            });
            // A lead that does not answer takes no order either, so this step decides nothing.
            let Ok(found) = asked.await else { return Vec::new() };
            unseen = found;
        }
        let mut listed = 0;
        let of = |(range, unseen_callers): (&Range, _)| {
            listed += usize::from(range.scaling.min == 0);
            Surroundings {
                unseen_callers,
                is_unlisted: range.scaling.min == 0 && listed > SERVICES_LISTED_MAX,
            }
        };
        ranges.iter().zip(unseen).map(of).collect()
    }

    async fn steer(&self, step: u64, range: &Range, load: Load, surroundings: Surroundings) {
        let decided = self.with_track(range, |track| {
            let before = track.problem.clone();
            track.follow(boot_now(), range);
            let wanted = track.decide(boot_now(), step, range, load, surroundings);
            (track.order(range, wanted), track.why, before, track.problem.clone())
        });
        let Some((order, why, before, problem)) = decided else { return };
        match (problem, before) {
            (Some(problem), before) if Some(&problem) != before.as_ref() => {
                let message = format!("{:?}: {}", problem.reason, problem.message);
                record(&self.member, range, EventType::Warning, "ScalingImpaired", &message);
            }
            (None, Some(_)) => {
                record(
                    &self.member,
                    range,
                    EventType::Normal,
                    "ScalingRestored",
                    "it follows its load again",
                );
            }
            _ => {}
        }
        let count = range.count();
        let Some(wanted) = order else { return };
        let (uid, service) = key_of(range);
        let ordered = ask(&self.elector, move |elector, now, out| {
            elector.command(now, out, |lead, now, out| lead.scale(now, uid, &service, wanted, out))
        });
        // The next step tries again, under this lead or its successor.
        let Ok(Some(scaled)) = ordered.await else { return };
        self.with_track(range, |track| {
            track.changes.up += u64::from(scaled.count > count);
            track.changes.down += u64::from(scaled.count < count);
            track.counts.note(step, scaled.count);
            if let Some(hold) =
                scaled.hold.filter(|hold| ![ScaleHold::Floor, ScaleHold::Ceiling].contains(hold))
            {
                track.why = Why::Kept(wanted, hold);
            }
        });
        if scaled.count != count {
            let cluster = self.member.shared_state.own.cluster().map_or_default(ToString::to_string);
            let message = format!("from {count} to {}: {why} (cluster {cluster})", scaled.count);
            record(&self.member, range, EventType::Normal, "Scaled", &message);
        }
    }

    /// Tells senders which services they can wake, and homes which have a problem.
    fn publish(&self, ranges: &[Range]) {
        let mut fact = ScalersFact::default();
        for range in self.scalers.inherited_sleepers.lock().iter().filter(|range| is_asleep(range)) {
            fact.add_asleep(&name_of(range));
        }
        for range in ranges {
            if is_asleep(range) {
                fact.add_asleep(&name_of(range));
            }
            if let Some(mut problem) = self.with_track(range, |track| track.problem.clone()).flatten() {
                if self.member.shared_state.privacy().is_closed() {
                    problem.message = codeco_protocol::privacy::without_figures(&problem.message);
                }
                fact.add_problem(&name_of(range), &problem);
            }
        }
        let fact = (fact != ScalersFact::default()).then(|| Fact::Extensions(Extensions::of(&fact)));
        let shared_state = &self.member.shared_state;
        if shared_state.own_fact(&FactKey::Scalers) == fact {
            return;
        }
        match fact {
            Some(fact) => shared_state.publish_fact(&FactKey::Scalers, fact),
            None => {
                shared_state.publish(|state| {
                    state.remove(&FactKey::Scalers);
                });
            }
        }
        shared_state.flush_facts_soon();
    }
}
