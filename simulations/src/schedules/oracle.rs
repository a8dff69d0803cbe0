//! Ground truth over all hosts, and the invariant checks that compare each host's actions with it.
//!
//! A home recalls a mandate to get it back, and the lead hands it back once the copy has stopped. A service's
//! rollout budget is the number of replicas that may be stopped at once. In this simulation, the checkpoint
//! reference that a copy leaves is the text of its own token.

use std::collections::{BTreeMap, BTreeSet};

use codeco_placement::election::elector::Elector;
use codeco_placement::home::HomeRecord;
use codeco_placement::lead::{Lead, Mandate};
use codeco_placement::ledger::LedgerRecord;
use codeco_placement::rules::attempt::Stage;
use codeco_protocol::checkpoint::Checkpoint;
use codeco_protocol::ids::{AppUid, MemberId, NodeName, ReplicaId, ServiceName};
use codeco_protocol::messages::{ControlMessage, RunPhase};
use codeco_protocol::token::{MandateId, Token};
use codeco_protocol::workload::{PartitionPolicy, Workload};

use crate::engine::invariant::{Invariant, Violation, check};
use crate::places::Room;
use crate::schedules::chores::Chore;
use crate::schedules::hosts::NodeHost;
use crate::schedules::world::World;

/// The home's journalled decisions, and the placement history of replicas.
#[derive(Debug, Default)]
pub(crate) struct Oracle {
    recalled: BTreeSet<(ReplicaId, MandateId)>,
    /// Mandates whose copy is no longer wanted, so that stopping it does not count against the rollout
    /// budget.
    unwanted: BTreeSet<(ReplicaId, MandateId)>,
    /// Mandates handed back. They are tracked individually, because a lost cluster's mandate may come back
    /// after later ones.
    returned: BTreeSet<(ReplicaId, MandateId)>,
    /// Mandates of clusters that were declared lost. The checkpoints of their copies are lost too.
    lost: BTreeSet<(ReplicaId, MandateId)>,
    /// Mandates that stayed when their replica had two copies. They outlive the return of a later one.
    kept: BTreeSet<(ReplicaId, MandateId)>,
    // The newest mandate of each replica.
    newest: BTreeMap<ReplicaId, MandateId>,
    // The highest mandate of each replica that a lead has handed back.
    handed_back_by_lead: BTreeMap<ReplicaId, MandateId>,
    // The newest generation applied for each service.
    generations: BTreeMap<(AppUid, ServiceName), u64>,
    deleting: BTreeSet<AppUid>,
    removed: BTreeSet<AppUid>,
    /// Mandates that a deletion did not wait for. They stay here until their cluster hands them back.
    written_off: BTreeSet<(ReplicaId, MandateId)>,
    /// The generation of every commit ever journalled.
    promised: BTreeMap<(ReplicaId, Token), u64>,
    /// Copies that a lead has ordered to stop, with a valid reason.
    ordered: BTreeSet<(ReplicaId, Token)>,
    last_place: BTreeMap<ReplicaId, (usize, NodeName)>,
    /// The desired replicas of each service, and the number that a rollout may make unavailable.
    wanted: BTreeMap<(AppUid, ServiceName), (u32, u32)>,
    /// Copies that a lead has decided to stop, each with `true` if the lead knew it to be serving. The order
    /// is sent later.
    closing: BTreeMap<(ReplicaId, Token), bool>,
    /// Replicas that a lead stopped on purpose while they were serving, and that are not serving again yet.
    stopped_while_serving: BTreeSet<ReplicaId>,
    /// Replicas that may stop under the budget of their cluster, which their service has as long as it has `each`.
    permitted_in_place: BTreeSet<ReplicaId>,
    /// Copies that were chosen for preemption.
    pub(crate) preempted: BTreeSet<(ReplicaId, Token)>,
    /// The copies that a lead has taken from their sources.
    pub(crate) left_sources: BTreeSet<(ReplicaId, Token)>,
    /// The copy that ran last, for each `fence` replica.
    last_run: BTreeMap<ReplicaId, Token>,
    /// Checkpoint references that leads have journalled.
    journalled_checkpoints: BTreeSet<(ReplicaId, String)>,
    /// For each replica, the last copy whose checkpoint a lead has acknowledged as permanently stored.
    acknowledged: BTreeMap<ReplicaId, Token>,
    /// The value of `acknowledged` when each copy was first committed. Checkpoints acknowledged later are for
    /// its successors.
    acknowledged_at_commit: BTreeMap<(ReplicaId, Token), Option<Token>>,
    /// The copy that writes each checkpoint reference.
    checkpoint_authors: BTreeMap<(ReplicaId, String), Token>,
    /// Applications whose copies may rightly run twice or be stopped, because they have had two homes at once
    /// or start without asking theirs. They must only converge.
    pub(crate) excused: BTreeSet<AppUid>,
    /// Replicas that a lead has ever stopped because their home was silent.
    pub(crate) suspended: BTreeSet<ReplicaId>,
}

impl Oracle {
    pub(crate) fn on_home_record(&mut self, record: &HomeRecord) {
        match record {
            HomeRecord::Applied { app, spec, .. } => {
                self.wanted
                    .retain(|(uid, name), _| uid != app || spec.services.iter().any(|s| s.name == *name));
                for service in &spec.services {
                    self.generations.insert((*app, service.name.clone()), service.spec.generation);
                    let (replicas, budget) = self.wanted.entry((*app, service.name.clone())).or_default();
                    *replicas = service.replicas_max();
                    if service.spec.is_job() {
                        self.stopped_while_serving.retain(|id| id.app != *app || id.service != service.name);
                    }
                    // A lead may still use a permission that it got under a larger budget.
                    *budget = service.max_unavailable.max(*budget);
                }
                // A replica that was scaled away counts as a new one if it is wanted again.
                let stopped = std::mem::take(&mut self.stopped_while_serving);
                self.stopped_while_serving =
                    stopped.into_iter().filter(|replica| self.wants(replica)).collect();
                let scaled_away: Vec<_> =
                    self.recalled.iter().filter(|(replica, _)| !self.wants(replica)).cloned().collect();
                self.unwanted.extend(scaled_away);
            }
            HomeRecord::Rolling { replica, pick: Some(pick), .. }
                if pick.stop_first && !self.wants(replica) =>
            {
                self.permitted_in_place.insert(replica.clone());
            }
            HomeRecord::Rolling { replica, pick: None, .. } => {
                self.permitted_in_place.remove(replica);
            }
            HomeRecord::Deleting { app } => {
                self.deleting.insert(*app);
                self.unwanted
                    .extend(self.recalled.iter().filter(|(replica, _)| replica.app == *app).cloned());
            }
            HomeRecord::Removed { app } => {
                self.removed.insert(*app);
            }
            HomeRecord::Recalling { replica, mandate } => {
                self.recalled.insert((replica.clone(), *mandate));
                if !self.wants(replica) {
                    self.unwanted.insert((replica.clone(), *mandate));
                }
            }
            HomeRecord::Mandated { replica, mandate, .. } => {
                self.newest.insert(replica.clone(), *mandate);
            }
            HomeRecord::Reconciled { replica, keep } => {
                self.kept.insert((replica.clone(), *keep));
                // Of a replica's two copies, the one under `keep` stays. If that is not the newest mandate,
                // the newest is dropped.
                let dropped = self
                    .newest
                    .get(replica)
                    .filter(|newest| *newest != keep)
                    .map(|id| (replica.clone(), *id));
                self.recalled.extend(dropped.clone());
                self.unwanted.extend(dropped);
            }
            HomeRecord::Lost { replica, mandate, .. } => {
                self.lost.insert((replica.clone(), *mandate));
                self.recalled.insert((replica.clone(), *mandate));
                self.unwanted.insert((replica.clone(), *mandate));
            }
            HomeRecord::WrittenOff { replica, mandate, .. } => {
                self.written_off.insert((replica.clone(), *mandate));
            }
            HomeRecord::HandedBack { replica, mandate } => {
                self.written_off.remove(&(replica.clone(), *mandate));
                self.returned.insert((replica.clone(), *mandate));
                // A restored snapshot may bring this mandate's copy back.
                self.unwanted.insert((replica.clone(), *mandate));
            }
            _ => {}
        }
    }

    /// Resets the rollout budgets to those of a backup, which a home without keepers uses
    /// (docs/operations/restore.md).
    pub(crate) fn restore_budgets_from(&mut self, backup: &[HomeRecord]) {
        for record in backup {
            let HomeRecord::Applied { app, spec, .. } = record else { continue };
            for service in &spec.services {
                self.wanted.insert((*app, service.name.clone()), (service.replicas, service.max_unavailable));
            }
        }
    }

    /// Returns `true` if the replica's index is within its service's size, and its application is not being
    /// deleted.
    fn wants(&self, replica: &ReplicaId) -> bool {
        let wanted = self.wanted.get(&(replica.app, replica.service.clone()));
        !self.deleting.contains(&replica.app) && wanted.is_some_and(|(replicas, _)| replica.index < *replicas)
    }

    /// Records a lead's decisions after a step.
    pub(crate) fn on_lead_step(&mut self, lead: &Lead) {
        for (replica, m) in lead.mandates() {
            match m.stage {
                Stage::Closing(p) => {
                    // A server that becomes a job has no successor to wait for.
                    let is_missed = m.placed.run == RunPhase::Ready && !m.spec.is_job();
                    self.closing.entry((replica.clone(), p.token)).or_insert(is_missed);
                    // The order may be held back until after the home has answered.
                    if m.spec.partition == PartitionPolicy::Fence
                        && m.spec.lost_after.is_some()
                        && lead.last_home_contact(m.home.owner).is_none()
                    {
                        self.suspended.insert(replica.clone());
                    }
                }
                Stage::Held(p) => {
                    self.closing.remove(&(replica.clone(), p.token));
                }
                _ => {}
            }
        }
    }

    /// Records the recall of a spare that its lead had reported as parked.
    pub(crate) fn on_spare_recalled(&mut self, replica: &ReplicaId, mandate: MandateId) {
        self.unwanted.insert((replica.clone(), mandate));
    }

    /// Records that a replica is not missed any more: a copy of it is ready, or it is parked.
    pub(crate) fn on_serving(&mut self, replica: &ReplicaId) {
        self.stopped_while_serving.remove(replica);
    }

    /// Records that a lead has journalled a copy's checkpoint, whose reference `text` is the copy's token.
    /// `given_to` is the copy that received it, or `None` if it is newly stored.
    ///
    /// A checkpoint that is given to its own author came late, so the next copy need not receive it. That
    /// holds even if an earlier lead had it in time, but failed before a majority stored it.
    pub(crate) fn on_checkpoint_journalled(
        &mut self,
        replica: &ReplicaId,
        text: &str,
        given_to: Option<Token>,
    ) {
        let reference = (replica.clone(), text.to_owned());
        if given_to.is_none() {
            self.journalled_checkpoints.insert(reference);
        } else if given_to.is_some_and(|next| next.to_string() == text) {
            self.journalled_checkpoints.remove(&reference);
        }
    }

    /// Records a lead's `Taken`: it has stored the checkpoint of `token`, or the checkpoint is not needed.
    pub(crate) fn on_taken(&mut self, replica: &ReplicaId, token: Token) {
        if self.journalled_checkpoints.contains(&(replica.clone(), token.to_string())) {
            // An older copy may ask again, so keep the maximum.
            let last = self.acknowledged.entry(replica.clone()).or_insert(token);
            *last = token.max(*last);
        }
    }

    /// Records that a lead sends `Commit` for a copy, with the latest checkpoint that it knows.
    pub(crate) fn on_commit(&mut self, replica: &ReplicaId, token: Token) {
        let acknowledged = self
            .acknowledged
            .get(replica)
            .copied()
            .filter(|author| !self.lost.contains(&(replica.clone(), author.mandate)));
        self.acknowledged_at_commit.entry((replica.clone(), token)).or_insert(acknowledged);
    }

    /// Checks the checkpoint that a starting `fence` copy received. One marked fresh must come from the copy
    /// that ran last, and none may be older than the last one acknowledged before the commit.
    pub(crate) fn check_checkpoint(
        &mut self,
        replica: &ReplicaId,
        token: Token,
        checkpoint: Option<&Checkpoint>,
    ) -> Result<(), Violation> {
        let previous = self.last_run.insert(replica.clone(), token).map(|token| token.to_string());
        let text = checkpoint.map(|checkpoint| checkpoint.reference.as_str());
        let is_fresh_flag_correct =
            checkpoint.is_none_or(|checkpoint| !checkpoint.fresh || text == previous.as_deref());
        check(is_fresh_flag_correct, Invariant::HandOver, || {
            format!("{replica} {token} received {text:?} as fresh, but {previous:?} ran last")
        })?;
        self.checkpoint_authors.insert((replica.clone(), token.to_string()), token);
        let author = text.and_then(|text| self.checkpoint_authors.get(&(replica.clone(), text.to_owned())));
        let acknowledged =
            self.acknowledged_at_commit.get(&(replica.clone(), token)).and_then(Option::as_ref);
        // `None` orders below any token: receiving no checkpoint is fine only if none was acknowledged.
        check(author >= acknowledged, Invariant::HandOver, || {
            format!("{replica} {token} received {text:?}, but {acknowledged:?} left a newer checkpoint")
        })
    }

    /// Records that a lead hands a mandate back.
    pub(crate) fn on_handed_back(&mut self, replica: &ReplicaId, mandate: MandateId) {
        let highest = self.handed_back_by_lead.entry(replica.clone()).or_default();
        *highest = (*highest).max(mandate);
    }

    /// Records a placement. Returns two flags: the node changed, and the cluster changed.
    pub(crate) fn placed(&mut self, replica: &ReplicaId, cluster: usize, node: &NodeName) -> (bool, bool) {
        let last = self.last_place.insert(replica.clone(), (cluster, node.clone()));
        last.map_or((false, false), |last| (last.1 != *node, last.0 != cluster))
    }

    pub(crate) fn is_unwanted(&self, replica: &ReplicaId, mandate: MandateId) -> bool {
        self.unwanted.contains(&(replica.clone(), mandate))
    }

    /// Returns `true` if a home has ever given up a cluster that had the replica.
    pub(crate) fn was_ever_lost(&self, replica: &ReplicaId) -> bool {
        self.lost.iter().any(|(lost, _)| lost == replica)
    }

    fn is_returned(&self, replica: &ReplicaId, mandate: MandateId) -> bool {
        self.returned.contains(&(replica.clone(), mandate))
    }

    /// Returns `true` if a decision newer than the commit of `token` exists: by the home, or by the lead that
    /// handed the mandate back.
    fn has_newer_decision(&self, replica: &ReplicaId, token: Token) -> bool {
        let Some(generation) = self.promised.get(&(replica.clone(), token)) else {
            // The copy was never committed, so there is nothing to stop.
            return true;
        };
        let newest = self.generations.get(&(replica.app, replica.service.clone()));
        self.deleting.contains(&replica.app)
            || self.recalled.contains(&(replica.clone(), token.mandate))
            || self.is_returned(replica, token.mandate)
            || self.handed_back_by_lead.get(replica).is_some_and(|highest| *highest >= token.mandate)
            || newest.is_none_or(|newest| newest > generation)
    }
}

/// Returns the tokens of a replica's running `fence` copies on a host.
fn fenced_copies<'a>(host: &'a NodeHost, replica: &'a ReplicaId) -> impl Iterator<Item = Token> + 'a {
    host.runtime
        .processes()
        .filter(move |process| {
            process.runs() && process.needs_lease() && process.workload.replica == *replica
        })
        .map(|process| process.workload.token)
}

/// Returns `true` if `other` must not run alongside the `fence` copy `fenced`. Copies are matched by
/// application name, service and index. An `autonomous` copy conflicts only if `fenced` is a newer generation
/// under the same mandate, which means that the policy changed to `fence`.
fn excludes(fenced: &Workload, other: &Workload) -> bool {
    let name = |workload: &Workload| {
        (workload.spec.app.clone(), workload.replica.service.clone(), workload.replica.index)
    };
    let mandate = |workload: &Workload| (workload.replica.app, workload.token.mandate);
    let policy_changed = mandate(fenced) == mandate(other) && other.spec.generation < fenced.spec.generation;
    (policy_changed || other.spec.partition == PartitionPolicy::Fence) && name(fenced) == name(other)
}

impl World {
    /// Checks a `fence` copy that has just started: no conflicting copy runs (invariant I2), its mandate was
    /// not handed back, and its application was not removed.
    pub(crate) fn check_started(
        &self,
        node: usize,
        replica: &ReplicaId,
        token: Token,
    ) -> Result<(), Violation> {
        if self.oracle.excused.contains(&replica.app) {
            return Ok(());
        }
        let mut workloads =
            self.nodes[node].runtime.processes().filter(|process| process.needs_lease()).map(|p| &p.workload);
        let Some(started) =
            workloads.find(|workload| workload.replica == *replica && workload.token == token)
        else {
            return Ok(());
        };
        let running = self.nodes.iter().flat_map(|host| {
            host.runtime
                .processes()
                .filter(|process| process.runs())
                .map(|p| (Some(host.config.id), &p.workload))
        });
        // A cloned disk's original machine counts as running its copies until their lease ends.
        let originals = self
            .chores
            .originals
            .iter()
            .filter(|(_, end)| self.now < *end)
            .map(|(workload, _)| (None, workload));
        let copies = running.chain(originals).filter(|(_, workload)| {
            excludes(started, workload) && !self.oracle.excused.contains(&workload.replica.app)
        });
        let copies: Vec<(Option<MemberId>, String)> =
            copies.map(|(host_id, workload)| (host_id, workload.token.to_string())).collect();
        check(copies.len() == 1, Invariant::Single, || {
            format!("{replica} of {} runs at {copies:?}", started.spec.app)
        })?;
        // A home restored without a keeper has forgotten its hand-backs and deletions.
        if self.chores.home_is_alone {
            return Ok(());
        }
        check(!self.oracle.is_returned(replica, token.mandate), Invariant::Returned, || {
            format!("{replica} {token} starts on {:?}", self.nodes[node].config.id)
        })?;
        check(!self.oracle.removed.contains(&replica.app), Invariant::Deleted, || {
            format!("{replica} {token} starts on {:?}", self.nodes[node].config.id)
        })
    }

    /// Checks that a node makes no new commit for a removed application or a mandate that was handed back.
    pub(crate) fn check_ledger_record(
        &mut self,
        node: usize,
        record: &LedgerRecord,
    ) -> Result<(), Violation> {
        let LedgerRecord::Committed { replica, token, spec } = record else { return Ok(()) };
        let previous = self.oracle.promised.insert((replica.clone(), *token), spec.generation);
        // Only new commits count. The exceptions are:
        // - A node that lost its journal records its running copies again (`previous`).
        // - A home restored without a keeper has forgotten its hand-backs and deletions.
        // - A site restored from a snapshot or declared lost runs `autonomous` copies until its home learns
        //   of them.
        let is_unknown_to_home = self.chores.kind == Some(Chore::SiteSnapshot)
            || self.oracle.written_off.contains(&(replica.clone(), token.mandate));
        let may_return = self.chores.home_is_alone
            || self.oracle.excused.contains(&replica.app)
            || (is_unknown_to_home && spec.partition == PartitionPolicy::Autonomous);
        let is_new = previous.is_none() && !may_return;
        check(!is_new || !self.oracle.removed.contains(&replica.app), Invariant::Deleted, || {
            format!("{:?} promises {replica} {token}", self.nodes[node].config.id)
        })?;
        check(!is_new || !self.oracle.is_returned(replica, token.mandate), Invariant::Returned, || {
            format!("{:?} promises {replica} {token}", self.nodes[node].config.id)
        })
    }

    /// Checks that no copy runs under a mandate that was handed back to the home.
    pub(crate) fn check_home_record(&self, record: &HomeRecord) -> Result<(), Violation> {
        let HomeRecord::HandedBack { replica, mandate } = record else { return Ok(()) };
        let is_back = |other: MandateId| {
            other == *mandate
                || (other < *mandate
                    && !self.oracle.kept.contains(&(replica.clone(), other))
                    && !self.may_stay_in_lost_cluster(replica, other))
        };
        for host in &self.nodes {
            let running = fenced_copies(host, replica).find(|token| is_back(token.mandate));
            check(
                running.is_none() || self.oracle.excused.contains(&replica.app),
                Invariant::Returned,
                || {
                    format!(
                        "{replica} mandate {} is back, and runs on {:?}: {running:?}",
                        mandate.0, host.config.id
                    )
                },
            )?;
        }
        Ok(())
    }

    /// Invariant I6: a lead stops a running copy only because of a newer decision of the home, its own newer
    /// placement, a drain or a preemption.
    pub(crate) fn check_lead_orders(
        &mut self,
        node: usize,
        message: &ControlMessage,
    ) -> Result<(), Violation> {
        let orders: Vec<(ReplicaId, Token)> = match message {
            ControlMessage::Close { replica, token, .. } => vec![(replica.clone(), *token)],
            ControlMessage::LeaseGrant { revoke, .. } => revoke.clone(),
            _ => return Ok(()),
        };
        for (replica, token) in orders {
            if self.oracle.excused.contains(&replica.app) || self.oracle.suspended.contains(&replica) {
                self.oracle.ordered.insert((replica, token));
                continue;
            }
            let lead = self.electors[node].elector.as_ref().map(Elector::lead);
            let mandate =
                lead.and_then(|lead| lead.mandates().find(|(id, _)| **id == replica)).map(|(_, m)| m);
            let placed = mandate.and_then(|m| m.stage.placement());
            // A lead may order the stop before it notes that the home has not answered.
            let lacks_home = lead.zip(mandate).is_some_and(|(lead, m)| {
                let contact = lead.last_home_contact(m.home.owner);
                let has_expired = |limit| contact.is_none_or(|at| at + limit <= self.read_clock(node));
                m.spec.partition == PartitionPolicy::Fence && m.spec.lost_after.is_some_and(has_expired)
            });
            let replaced = placed.is_some_and(|p| p.token != token);
            let runs = self.nodes.iter().flat_map(|host| host.runtime.processes()).any(|process| {
                process.runs() && process.workload.replica == replica && process.workload.token == token
            });
            let drained = self.nodes.iter().any(|host| {
                host.drained
                    && host
                        .runtime
                        .processes()
                        .any(|p| p.workload.replica == replica && p.workload.token == token)
            });
            let copy = (replica.clone(), token);
            let already_ordered = self.oracle.ordered.contains(&copy)
                || self.oracle.preempted.contains(&copy)
                || self.oracle.left_sources.contains(&copy)
                || self.is_parked_copy(&replica, token)
                || mandate.is_some_and(Mandate::is_parked);
            check(
                !runs
                    || already_ordered
                    || replaced
                    || lacks_home
                    || drained
                    || self.holds_up_drain(&replica, token, |host| self.nodes[host].drained)
                    || self.oracle.has_newer_decision(&replica, token),
                Invariant::Stops,
                || format!("lead on {node} stops {replica} {token}; its own placement is {placed:?}"),
            )?;
            self.check_budget(node, &replica, token)?;
            self.oracle.ordered.insert((replica, token));
        }
        Ok(())
    }

    /// Checks the service's rollout budget when a lead knowingly stops the only serving copy of a replica.
    fn check_budget(&mut self, node: usize, replica: &ReplicaId, token: Token) -> Result<(), Violation> {
        let lead = self.electors[node].elector.as_ref().map(Elector::lead);
        let mandate = lead.and_then(|lead| lead.mandates().find(|(id, _)| *id == replica)).map(|(_, m)| m);
        let is_closing = mandate.is_some_and(|m| matches!(m.stage, Stage::Closing(p) if p.token == token));
        let by_choice = is_closing && self.oracle.closing.get(&(replica.clone(), token)) == Some(&true);
        let serving: Vec<Token> = self
            .nodes
            .iter()
            .flat_map(|host| host.runtime.processes())
            .filter(|process| process.serves(replica) && !process.workload.spec.is_job())
            .map(|p| p.workload.token)
            .collect();
        let unwanted = self.oracle.unwanted.contains(&(replica.clone(), token.mandate));
        // The budget applies only if the lead knew the copy to be serving, the copy and its replica are still
        // wanted, and no other copy serves.
        // A server that becomes a job has no successor to wait for.
        let is_now_a_job = mandate.is_some_and(|m| m.spec.is_job())
            || self.service_of(replica).is_some_and(|service| service.spec.is_job());
        if !by_choice
            || unwanted
            || self.is_parked_copy(replica, token)
            || self.oracle.left_sources.contains(&(replica.clone(), token))
            || self.oracle.permitted_in_place.contains(replica)
            || is_now_a_job
            || !self.oracle.wants(replica)
            || serving != [token]
        {
            return Ok(());
        }
        self.counts.stopped_before_replacement += 1;
        self.oracle.stopped_while_serving.insert(replica.clone());
        let service = (replica.app, replica.service.clone());
        let stopped: Vec<&ReplicaId> = self
            .oracle
            .stopped_while_serving
            .iter()
            .filter(|id| (id.app, id.service.clone()) == service && self.oracle.wants(id))
            .collect();
        let (_, budget) = self.oracle.wanted.get(&service).copied().unwrap_or_default();
        check(u32::try_from(stopped.len()).is_ok_and(|gone| gone <= budget), Invariant::Budget, || {
            format!(
                "lead on {node} stops {replica} {token}; stopped on purpose: {stopped:?}, budget {budget}"
            )
        })
    }

    /// Invariant I6: a node stops a running copy only on a lead's order.
    pub(crate) fn check_stop(&self, node: usize, replica: &ReplicaId, token: Token) -> Result<(), Violation> {
        let host = &self.nodes[node];
        let runs = host
            .runtime
            .processes()
            .any(|p| p.exit.is_none() && p.workload.replica == *replica && p.workload.token == token);
        let ordered = self.oracle.ordered.contains(&(replica.clone(), token));
        check(!runs || ordered, Invariant::Stops, || {
            format!("{:?} stops {replica} {token}, which no lead ordered", host.config.id)
        })
    }
}
