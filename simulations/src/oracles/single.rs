//! I2: a `fence` replica runs once, with tokens that never fall. Nothing starts under an assignment that was
//! returned, or for an application that was removed.

use std::collections::{BTreeMap, BTreeSet};

use codeco_placement::home::HomeRecord;
use codeco_placement::ledger::LedgerRecord;
use codeco_protocol::api::ColdStart;
use codeco_protocol::ids::{AppName, AppUid, ReplicaId};
use codeco_protocol::token::{MandateId, Token};
use codeco_protocol::workload::{PartitionPolicy, Workload};

use crate::engine::exemption::Exemption;
use crate::engine::invariant::{Invariant, Violation, check_unless};
use crate::oracles::{Evidence, Fate, Observation};
use crate::places::{Place, Scene};

/// A disk that an operator has replaced by an older one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Restore {
    /// A home without a standby, which has forgotten its returns and deletions.
    LoneHome,
    /// A whole cluster. It runs its `autonomous` copies until its home learns of them.
    Cluster(usize),
}

#[derive(Debug, Default)]
pub(crate) struct Single {
    /// The applications that have had each name.
    namesakes: BTreeMap<AppName, BTreeSet<AppUid>>,
    /// The last `fence` copy that has started in each place.
    last_copies: BTreeMap<Place, (ReplicaId, Token)>,
    /// The copies on the originals of cloned disks, each with the end of its lease.
    originals: Vec<(usize, Workload, u64)>,
    restore: Option<Restore>,
}

/// Returns `true` if `other` must not run beside the `fence` copy `fenced` of the same replica. An `autonomous` copy
/// conflicts only if the policy has changed to `fence` under its assignment.
fn excludes(fenced: &Workload, other: &Workload) -> bool {
    let mandate = |copy: &Workload| (copy.replica.app, copy.token.mandate);
    let is_converted = mandate(fenced) == mandate(other) && other.spec.generation < fenced.spec.generation;
    is_converted || other.spec.partition == PartitionPolicy::Fence
}

impl<S: Scene> Evidence<'_, S> {
    /// Returns the reason why a copy may run although its replica has an assignment in another cluster.
    fn exemption_of(&self, copy: &Workload) -> Option<Exemption> {
        let is = |fate| self.history.is(fate, &copy.replica, copy.token.mandate);
        let may_change_home = self.scene.draws_manifests() || copy.spec.partition != PartitionPolicy::Fence;
        Exemption::StartsAlone
            .when(copy.spec.settings.cold_start == ColdStart::Alone && is(Fate::Lost))
            .or(Exemption::DeclaredGoneAndBack.when(self.history.is_disowned_without_lease(copy)))
            .or(Exemption::FalseDeclaration.when(is(Fate::FalselyDeclaredLost)))
            .or(Exemption::TwoHomes.when(may_change_home).and(self.ownership.exemption(&copy.replica)))
    }

    /// Returns `true` if the home counts an assignment as returned. Its leader returns all earlier ones with it.
    fn is_returned(&self, replica: &ReplicaId, mandate: MandateId) -> bool {
        let is = |fate| self.history.is(fate, replica, mandate);
        is(Fate::Returned)
            || (self.history.is_any_since(Fate::Returned, replica, mandate)
                && !is(Fate::Kept)
                && !is(Fate::Spared))
    }
}

impl Single {
    pub(super) fn observe(
        &mut self,
        evidence: &Evidence<'_, impl Scene>,
        seen: Observation<'_>,
    ) -> Result<(), Violation> {
        let Evidence { scene, history, .. } = *evidence;
        match seen {
            Observation::HomeRecord { record: HomeRecord::Applied { app, spec, .. }, .. } => {
                self.namesakes.entry(spec.context.name.clone()).or_default().insert(*app);
                self.last_copies.retain(|place, _| place.outlasts(spec));
            }
            Observation::HomeRecord { record: HomeRecord::HandedBack { replica, mandate }, .. } => {
                for (host, process) in
                    history.processes(scene, replica).filter(|(_, it)| it.runs() && it.is_fence())
                {
                    let copy = &process.workload;
                    let is_back =
                        copy.token.mandate <= *mandate && evidence.is_returned(replica, copy.token.mandate);
                    check_unless(evidence.exemption_of(copy), !is_back, Invariant::Returned, || {
                        format!(
                            "{replica} mandate {} is back, and {} runs on node {host}",
                            mandate.0, copy.token
                        )
                    })?;
                }
            }
            // A node that has lost its journal records its running copies again.
            Observation::LedgerRecord { host, record: LedgerRecord::Committed { replica, token, spec } }
                if history.copy(replica, *token).is_some_and(|copy| copy.commits == 1) =>
            {
                let copy = Workload { replica: replica.clone(), token: *token, spec: spec.clone() };
                self.check_is_assigned(
                    evidence,
                    host,
                    &copy,
                    history.is(Fate::Returned, replica, token.mandate),
                )?;
            }
            // Any other copy may start wherever it was committed, until its node learns that it is not wanted.
            Observation::Started { host, copy } if copy.spec.partition == PartitionPolicy::Fence => {
                self.check_runs_once(evidence, host, copy)?;
                self.check_is_assigned(
                    evidence,
                    host,
                    copy,
                    evidence.is_returned(&copy.replica, copy.token.mandate),
                )?;
                if scene.draws_manifests() {
                    self.check_token(evidence, host, copy)?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    pub(crate) fn note_original(&mut self, host: usize, copy: Workload, lease_end: u64) {
        self.originals.push((host, copy, lease_end));
    }

    pub(crate) fn note_restore(&mut self, restore: Restore) {
        self.restore = Some(restore);
    }

    fn check_runs_once(
        &self,
        evidence: &Evidence<'_, impl Scene>,
        host: usize,
        copy: &Workload,
    ) -> Result<(), Violation> {
        let Evidence { scene, history, .. } = *evidence;
        let apps = self.namesakes.get(&copy.spec.app).into_iter().flatten();
        let replicas: Vec<_> = apps.map(|app| ReplicaId { app: *app, ..copy.replica.clone() }).collect();
        let place = scene.place_of(host, copy);
        let mut processes: Vec<_> = replicas.iter().flat_map(|it| history.processes(scene, it)).collect();
        if copy.spec.each().is_some() {
            processes.extend(scene.copies_at(&place).filter(|(_, process)| process.is_fence()));
        }
        let running =
            processes.into_iter().filter(|(_, it)| it.runs()).map(|(host, it)| (host, &it.workload));
        let others =
            running.filter(|(_, other)| (&other.replica, other.token) != (&copy.replica, copy.token));
        let originals =
            self.originals.iter().filter(|(_, it, end)| scene.now() < *end && replicas.contains(&it.replica));
        let rivals =
            others.chain(originals.map(|(host, it, _)| (*host, it))).filter(|(_, it)| excludes(copy, it));
        let exemption_for = |(other_host, other): &(usize, &Workload)| {
            if other.replica == copy.replica && scene.cluster_of(*other_host) == scene.cluster_of(host) {
                // Whatever the homes decide, a leader answers for its own cluster. No lease stops an `autonomous` copy.
                let is_unleased = other.spec.partition == PartitionPolicy::Autonomous;
                let is_disowned = [copy, other].iter().any(|it| history.is_disowned_without_lease(it));
                return Exemption::FalseDeclaration
                    .when(is_unleased && history.is_declared_gone(*other_host, other))
                    .or(Exemption::DeclaredGoneAndBack.when(is_disowned));
            }
            let is_unknown = other.replica.app != copy.replica.app && !scene.do_homes_reach_all_clusters();
            evidence
                .exemption_of(copy)
                .or(evidence.exemption_of(other))
                .or(Exemption::Namesake.when(is_unknown))
        };
        let rival = rivals.min_by_key(exemption_for);
        let exemption = rival.as_ref().map_or_else(|| evidence.exemption_of(copy), exemption_for);
        check_unless(exemption, rival.is_none(), Invariant::Single, || {
            let rival = rival.map(|(host, it)| format!("{} {} on node {host}", it.replica, it.token));
            format!(
                "{} {} starts on node {host} beside {}",
                copy.replica,
                copy.token,
                rival.unwrap_or_default()
            )
        })
    }

    fn check_is_assigned(
        &self,
        evidence: &Evidence<'_, impl Scene>,
        host: usize,
        copy: &Workload,
        is_returned: bool,
    ) -> Result<(), Violation> {
        let Workload { replica, token, spec } = copy;
        let is_autonomous = spec.partition == PartitionPolicy::Autonomous;
        let is_restored = self.restore.is_some_and(|restore| match restore {
            Restore::LoneHome => true,
            Restore::Cluster(cluster) => is_autonomous && cluster == evidence.scene.cluster_of(host),
        });
        let is_written_off = evidence.history.is(Fate::WrittenOff, replica, token.mandate);
        let exemption = Exemption::RestoredDisk
            .when(is_restored)
            .or(Exemption::GivenUp.when(is_autonomous && is_written_off))
            .or(evidence.exemption_of(copy));
        let detail = || format!("node {host} commits or starts {replica} {token}");
        let of_deletion = exemption.filter(|it| *it != Exemption::TwoHomes);
        check_unless(of_deletion, !evidence.ownership.is_removed(replica.app), Invariant::Deleted, detail)?;
        check_unless(exemption, !is_returned, Invariant::Returned, detail)
    }

    fn check_token(
        &mut self,
        evidence: &Evidence<'_, impl Scene>,
        host: usize,
        copy: &Workload,
    ) -> Result<(), Violation> {
        let place = evidence.scene.place_of(host, copy);
        let own = (copy.replica.clone(), copy.token);
        let (replica, token) = self.last_copies.insert(place.clone(), own.clone()).unwrap_or(own);
        let exemption = evidence.exemption_of(copy).or(evidence.ownership.exemption(&replica));
        check_unless(exemption, token <= copy.token, Invariant::Tokens, || {
            format!("{place:?} starts with {} after {token}", copy.token)
        })
    }
}
