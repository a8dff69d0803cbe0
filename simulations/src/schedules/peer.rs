//! A second home beside the first, called the peer. It keeps backups and may be given applications with the
//! same names. It never fails.
//!
//! A chore is the special operator action that a run tests. A site is a cluster, and times are in
//! microseconds.

use codeco_placement::home::{Claim, ClusterFacts, Home, HomeConfig, HomeInput, HomeRecord, PeerOverview};
use codeco_protocol::ids::{AppUid, MemberId};

use crate::engine::invariant::Violation;
use crate::operations::Environment;
use crate::oracles::Restore;
use crate::places::Scene;
use crate::schedules::chores::Chore;
use crate::schedules::environment::{FIRST_HOME, SECOND_HOME};
use crate::schedules::hosts::member_id;
use crate::schedules::world::World;

/// Time for which the two homes get no gossip about each other after both have the same applications.
const ISOLATED_FOR: u64 = 5_000_000;
/// Longest delay with which a site reconnects after a restore. The restored home has stopped waiting for
/// keepers by then, but still waits for its clusters to report.
const LATE_BY_MAX: u64 = 20_000_000;

#[derive(Debug)]
pub(crate) struct PeerHome {
    pub(crate) id: MemberId,
    pub(crate) home: Home,
    isolated_until: u64,
    /// The applications and generations that the first home had before it was restored.
    accepted: Option<Vec<(AppUid, u64)>>,
}

/// Returns the uid and generation of each application of a home.
fn accepted_by(home: &Home) -> Vec<(AppUid, u64)> {
    home.apps().map(|(uid, app)| (uid, app.generation)).collect()
}

/// Returns a home's state as gossip would report it.
pub(crate) fn gossip_view_of(id: MemberId, home: &Home) -> PeerOverview {
    // A claim says that this home owns an application of that name; `holders` lists who keeps which backup.
    let claims = home.apps().map(|(uid, app)| {
        let (namespace, name) = (app.spec.context.namespace.clone(), app.spec.context.name.clone());
        Claim { namespace, name, uid, epoch: app.epoch, deleting: app.deleting }
    });
    let holders = home.backups().map(|(uid, backup)| (uid, vec![(id, backup.epoch)])).collect();
    PeerOverview { alive: [id].into(), holders, claims: claims.collect(), ..PeerOverview::default() }
}

impl World {
    pub(crate) fn start_peer(&mut self) {
        // The first home is member 1.
        let id = member_id(2);
        self.machines.insert(id, self.home_machine());
        let home = Home::recover(HomeConfig::new(id, self.rng.u64(..)), &[]);
        self.peer = Some(PeerHome { id, home, isolated_until: 0, accepted: None });
    }

    pub(crate) fn feed_peer(&mut self, input: HomeInput) -> Result<(), Violation> {
        self.command_home(SECOND_HOME, |home, now, out| home.handle(now, input, out)).map(drop)
    }

    /// Feeds the clusters' facts to the second home, and each home's state to the other.
    pub(crate) fn gossip_with_peer(&mut self, clusters: &[ClusterFacts]) -> Result<(), Violation> {
        let (Some(peer), Some(home)) = (&self.peer, &self.home.home) else { return Ok(()) };
        let (mut peer_view, mut home_view) =
            (gossip_view_of(peer.id, &peer.home), gossip_view_of(self.home.config.id, home));
        if self.now < peer.isolated_until {
            (peer_view, home_view) = (PeerOverview::default(), PeerOverview::default());
        }
        self.feed_home(HomeInput::Keepers(vec![peer.id]))?;
        self.feed_peer(HomeInput::Clusters(clusters.to_vec()))?;
        self.feed_peer(HomeInput::Peers(home_view))?;
        self.feed_home(HomeInput::Peers(peer_view))
    }

    /// Performs the chore that waits for a converged fleet. Returns `false` if there is none.
    pub(crate) fn chore_at_rest(&mut self) -> Result<bool, Violation> {
        if self.chores.kind == Some(Chore::ReplacedNodes) {
            return self.replace_next_node();
        }
        if self.chores.kind == Some(Chore::ReturningVoter) {
            return self.replace_or_restart_voter();
        }
        let (now, wall) = (self.clock(self.home_machine()), self.wall());
        let (Some(kind), Some(peer), Some(home)) = (self.chores.kind.take(), &mut self.peer, &self.home.home)
        else {
            return Ok(false);
        };
        self.log.line(self.now, format_args!("at rest: {kind:?}"));
        peer.accepted = Some(accepted_by(home));
        if kind == Chore::SecondHome {
            peer.isolated_until = self.now + ISOLATED_FOR;
            let mut out = Vec::new();
            peer.home.handle(now, HomeInput::Peers(PeerOverview::default()), &mut out);
            for (uid, app) in home.apps() {
                let mut spec = app.spec.clone();
                // The same application under a different uid.
                spec.context.uid = AppUid(uid.0 | 1 << 124);
                self.counts.second_homes += u64::from(peer.home.apply(now, wall, spec, &mut out).is_ok());
            }
            self.execute_home_outputs(SECOND_HOME, out)?;
            return Ok(true);
        }
        self.counts.restored_homes += 1;
        self.crash_home()?;
        self.drop_messages_of(self.home.config.id);
        self.home.disk = self.chores.backup.take().unwrap_or_default();
        self.shared.oracles.durable.note_lost_home(FIRST_HOME);
        self.chores.disk_restored = true;
        // `HomeBackupAlone` removes the peer, which was the only keeper.
        self.chores.home_is_alone = self.peer.take_if(|_| kind == Chore::HomeBackupAlone).is_some();
        if self.chores.home_is_alone {
            self.shared.oracles.single.note_restore(Restore::LoneHome);
            for record in &self.home.disk {
                if let HomeRecord::Applied { app, spec, .. } = record {
                    self.shared.oracles.history.note_counts(*app, &spec.services);
                }
            }
            self.delay_a_site();
        }
        Ok(true)
    }

    /// Makes one of the sites in the backup reconnect to the home later than the others.
    fn delay_a_site(&mut self) {
        let restored = Home::recover(self.home.config.clone(), &self.home.disk);
        let cluster = self.nodes[self.rng.usize(..self.nodes.len())].cluster;
        let span = self.rng.u64(..LATE_BY_MAX);
        let nodes = Vec::from_iter(self.hosts_of(cluster));
        // The cluster is delayed only if the backup knows that it has had a lead.
        if restored.is_founded(&self.electors[nodes[0]].config.lead.cluster) {
            self.log.line(self.now, format_args!("cluster {cluster} is late by {span} µs"));
            nodes.into_iter().for_each(|node| self.cut_both_ways(node, self.home_machine(), span));
        }
    }

    /// Describes a failure to converge, if any. The later home must have given way, and the first must have
    /// exactly the applications it had accepted.
    pub(crate) fn unconverged_homes(&self) -> Option<String> {
        let (peer, current) = (self.peer.as_ref()?, accepted_by(self.home.home.as_ref()?));
        if let Some((uid, app)) = peer.home.apps().next() {
            return Some(format!("the second home still has {} as {uid:?}", app.spec.context.name));
        }
        let accepted = peer.accepted.as_ref().filter(|accepted| **accepted != current)?;
        Some(format!("the home had accepted {accepted:?}, and has {current:?}"))
    }
}
