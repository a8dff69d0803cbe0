//! The home actor of a member: recovery from its journal, and the effects of its outputs.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use codeco_fabric::clock::wall_now;
use codeco_fabric::cores::shell::{CoreMessage, Effects, Restore, RestoredCore, WRITER, core_child};
use codeco_fabric::journal::Journal;
use codeco_fabric::process::Member;
use codeco_fabric::supervision::{ChildRef, ChildSpec, Policy};
use codeco_fabric::traces::Recorder;
use codeco_membership::sites::Needs;
use codeco_placement::facts::PublishedApps;
use codeco_placement::home::{Home, HomeConfig, HomeInput, HomeOutput};
use futures::FutureExt as _;
use parking_lot::Mutex;

use super::changes::HomeWatch;
use super::clusters::{WantsNodes, WantsSources};
use super::home_events::record_home_note;
use super::parcels::Deliveries;
use super::source_feed::describe_for;
use crate::acm::duplicates::DuplicateReplicas;

/// The home's actor.
pub type HomeRef = ChildRef<CoreMessage<Home>>;

/// Returns the home of `member` as a supervised child, with its journal in the folder `state`. `seed` seeds
/// its random choices, and `policy` governs its restarts.
#[must_use]
pub fn home_child(state: &Path, member: &Arc<Member>, seed: u64, policy: Policy) -> (ChildSpec, HomeRef) {
    let effects = Arc::new(HomeEffects::new(Arc::clone(member)));
    core_child(policy, restore_home(state, member, seed), Arc::clone(&member.shared_state.router), effects)
}

/// Restores the home from `home.journal` in the member's state folder.
fn restore_home(state: &Path, member: &Arc<Member>, seed: u64) -> Restore<Home> {
    let path = state.join("home.journal");
    let mut home_config = HomeConfig::new(member.shared_state.own.id, seed);
    home_config.remembers_clusters = member.shared_state.own.is_hub();
    Arc::new(move || {
        let path = path.clone();
        // Revisions, which order the home's backups, start from the wall clock so that they exceed those of
        // earlier lives. The shift leaves room for 65,536 per millisecond.
        let home_config = HomeConfig { first_revision: wall_now().0 << 16, ..home_config.clone() };
        async move {
            let opened = tokio::task::spawn_blocking(move || Journal::open(&path, WRITER))
                .await
                .map_err(|e| e.to_string())?
                .map_err(|e| e.to_string())?;
            let core = Home::recover(home_config, &opened.records);
            Ok(RestoredCore {
                core,
                journal: opened.journal,
                outputs: Vec::new(),
                inputs: vec![HomeInput::Tick],
            })
        }
        .boxed()
    })
}

/// The side effects of the home: events, decisions and published facts.
struct HomeEffects {
    /// The member that hosts the home.
    member: Arc<Member>,
    /// The last published summary of each application.
    published: Mutex<PublishedApps>,
    /// Counts the changes of those summaries.
    changes: AtomicU64,
    /// Finds the applications that the log of changes must judge again.
    watch: Arc<HomeWatch>,
    deliveries: Arc<Deliveries>,
}

impl HomeEffects {
    /// Creates the effects for the home of `member`.
    fn new(member: Arc<Member>) -> Self {
        Self {
            watch: member.components.get(),
            deliveries: Deliveries::of(&member),
            member,
            published: Mutex::default(),
            changes: AtomicU64::new(0),
        }
    }

    /// Publishes facts about the applications that this member owns or keeps backups of.
    fn publish_apps(&self, home: &Home) {
        let updates = self.published.lock().updates(home);
        if updates.is_empty() {
            return;
        }
        self.member
            .shared_state
            .components
            .get::<WantsNodes>()
            .0
            .store(home.wants_nodes(), Ordering::Relaxed);
        self.member
            .shared_state
            .components
            .get::<WantsSources>()
            .0
            .store(home.wants_sources(), Ordering::Relaxed);
        // An application that was restored or adopted has not passed the API.
        let services =
            updates.iter().filter_map(|(uid, _)| home.app(*uid)).flat_map(|app| &app.spec.services);
        describe_for(&self.member.shared_state, services.map(|service| &service.spec));
        self.changes.fetch_add(1, Ordering::Relaxed);
        for (uid, fact) in &updates {
            fact.iter().for_each(|fact| self.member.learn_app(*uid, &fact.namespace, &fact.name));
        }
        self.member.shared_state.publish_apps(updates);
    }

    /// Tells the fabric which sessions and other clusters the home needs. A hub dials none: all dial it.
    fn publish_needs(&self, home: &Home) {
        self.member.shared_state.set_awaited(home.awaited_members());
        if self.member.shared_state.own.is_hub() {
            return;
        }
        self.member.shared_state.set_needs(Needs {
            is_home: home.is_needed_by_leads(),
            clusters: home.needed_clusters().cloned().collect(),
            members: home.needed_members(),
            awaited: home.awaited_members(),
            // A changed application may fit a cluster that the search has passed.
            search: home.is_searching().then(|| self.changes.load(Ordering::Relaxed)),
        });
    }
}

impl Effects<Home> for HomeEffects {
    fn recorder(&self) -> Option<Recorder<Home>> {
        Recorder::of_home(&self.member)
    }

    fn carry_out(&self, output: HomeOutput) {
        match output {
            HomeOutput::Decided(decision) => {
                self.member.decisions.append(&decision);
            }
            HomeOutput::Note(note) => {
                if let codeco_placement::home::HomeNote::Wave(wave) = &note {
                    self.watch.note_wave(&wave.app);
                    self.member.shared_state.touched.wake();
                }
                record_home_note(&self.member, note);
            }
            HomeOutput::Journal(_) | HomeOutput::Send { .. } => {}
        }
    }

    fn observe(&self, home: &Home) {
        // The home has recovered, which is one condition of the member's readiness.
        self.member.readiness.met("home");
        self.deliveries.observe_home(home);
        self.publish_apps(home);
        self.publish_needs(home);
        if self.watch.observe(home) {
            self.member.shared_state.touched.wake();
        }
        self.member.components.get::<DuplicateReplicas>().scan(&self.member, home);
    }
}
