//! What is true over all hosts, and the invariants that compare it with what a host does.

use std::collections::{BTreeMap, BTreeSet};

use codeco_placement::attempt::Stage;
use codeco_placement::election::elector::Elector;
use codeco_placement::home::HomeRecord;
use codeco_placement::lead::Lead;
use codeco_placement::ledger::LedgerRecord;
use codeco_protocol::checkpoint::Checkpoint;
use codeco_protocol::ids::{AppUid, MemberId, NodeName, ReplicaId, ServiceName};
use codeco_protocol::messages::{ControlMessage, RunPhase};
use codeco_protocol::token::{MandateId, Token};
use codeco_protocol::workload::{PartitionPolicy, Workload};

use crate::engine::invariant::{Invariant, Violation, check};
use crate::schedules::chores::Chore;
use crate::schedules::hosts::NodeHost;
use crate::schedules::world::World;

/// The home's decisions as written to its disk, and where replicas were placed.
#[derive(Debug, Default)]
pub(crate) struct Oracle {
    recalled: BTreeSet<(ReplicaId, MandateId)>,
    /// Those asked back because nobody wanted the replica then.
    unwanted: BTreeSet<(ReplicaId, MandateId)>,
    /// Each by itself: that of a lost cluster may come back after later ones.
    returned: BTreeSet<(ReplicaId, MandateId)>,
    /// Mandates of clusters that were declared lost, and with them what their copies had left.
    lost: BTreeSet<(ReplicaId, MandateId)>,
    newest: BTreeMap<ReplicaId, MandateId>,
    given_up: BTreeMap<ReplicaId, MandateId>,
    generations: BTreeMap<(AppUid, ServiceName), u64>,
    deleting: BTreeSet<AppUid>,
    removed: BTreeSet<AppUid>,
    /// Mandates that a deletion has not waited for, until their cluster has handed them back.
    written_off: BTreeSet<(ReplicaId, MandateId)>,
    /// Generation of every promise ever written.
    promised: BTreeMap<(ReplicaId, Token), u64>,
    /// What leads have ordered to stop, for good reason.
    ordered: BTreeSet<(ReplicaId, Token)>,
    last_place: BTreeMap<ReplicaId, (usize, NodeName)>,
    /// Copies wanted of each service, and how many a change may take away.
    wanted: BTreeMap<(AppUid, ServiceName), (u32, u32)>,
    /// Copies that a lead has decided to stop, and whether it knew then that they serve. The order leaves later.
    closing: BTreeMap<(ReplicaId, Token), bool>,
    /// Replicas that leads have stopped on purpose while they served, and that do not serve again yet.
    taken_away: BTreeSet<ReplicaId>,
    /// Copies that were to give way to somebody.
    pub(crate) preempted: BTreeSet<(ReplicaId, Token)>,
    /// The copy that ran last, of replicas that may run once only.
    ran: BTreeMap<ReplicaId, Token>,
    /// What copies have left that leads have written down.
    noted: BTreeSet<(ReplicaId, String)>,
    /// The last copy of which a lead has said that it has this for good.
    taken: BTreeMap<ReplicaId, Token>,
    /// The same when each copy was first committed: what is taken later is for those after it.
    heard: BTreeMap<(ReplicaId, Token), Option<Token>>,
    /// Copies by what they leave.
    heirs: BTreeMap<(ReplicaId, String), Token>,
}

impl Oracle {
    pub(crate) fn home_wrote(&mut self, record: &HomeRecord) {
        match record {
            HomeRecord::Applied { app, spec, .. } => {
                for service in &spec.services {
                    self.generations.insert((*app, service.name.clone()), service.spec.generation);
                    let budget = (service.replicas, service.max_unavailable);
                    self.wanted.insert((*app, service.name.clone()), budget);
                }
                // A replica that its owner has scaled away is a new one if it is wanted again.
                let taken_away = std::mem::take(&mut self.taken_away);
                self.taken_away = taken_away.into_iter().filter(|replica| self.wants(replica)).collect();
                let scaled_away: Vec<_> =
                    self.recalled.iter().filter(|(replica, _)| !self.wants(replica)).cloned().collect();
                self.unwanted.extend(scaled_away);
            }
            HomeRecord::Deleting { app } => {
                self.deleting.insert(*app);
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
                // A snapshot may bring its copy back.
                self.unwanted.insert((replica.clone(), *mandate));
            }
            _ => {}
        }
    }

    /// A home without keepers goes by the budgets of its backup (docs/restore.md).
    pub(crate) fn take_budgets_from(&mut self, backup: &[HomeRecord]) {
        for record in backup {
            let HomeRecord::Applied { app, spec, .. } = record else { continue };
            for service in &spec.services {
                self.wanted.insert((*app, service.name.clone()), (service.replicas, service.max_unavailable));
            }
        }
    }

    fn wants(&self, replica: &ReplicaId) -> bool {
        let wanted = self.wanted.get(&(replica.app, replica.service.clone()));
        !self.deleting.contains(&replica.app) && wanted.is_some_and(|(replicas, _)| replica.index < *replicas)
    }

    /// What a lead has decided in the step it has just taken.
    pub(crate) fn decided(&mut self, lead: &Lead) {
        for (replica, m) in lead.mandates() {
            match m.stage {
                Stage::Closing(p) => {
                    self.closing.entry((replica.clone(), p.token)).or_insert(m.placed.run == RunPhase::Ready);
                }
                Stage::Held(p) => {
                    self.closing.remove(&(replica.clone(), p.token));
                }
                _ => {}
            }
        }
    }

    /// A copy of a replica is ready.
    pub(crate) fn serves(&mut self, replica: &ReplicaId) {
        self.taken_away.remove(replica);
    }

    /// A lead has written down what a copy has left: its token. A late reference is not promised to the next copy, even if
    /// an earlier lead had it in time and fell before a majority stored it.
    pub(crate) fn noted(&mut self, replica: &ReplicaId, left: &str, next: Option<Token>) {
        let reference = (replica.clone(), left.to_owned());
        if next.is_none() {
            self.noted.insert(reference);
        } else if next.is_some_and(|next| next.to_string() == left) {
            self.noted.remove(&reference);
        }
    }

    /// A lead says that it has what `token` has left, or that nobody wants it.
    pub(crate) fn taken(&mut self, replica: &ReplicaId, token: Token) {
        if self.noted.contains(&(replica.clone(), token.to_string())) {
            // An older one may ask again.
            let last = self.taken.entry(replica.clone()).or_insert(token);
            *last = token.max(*last);
        }
    }

    /// A lead sends somebody the specification of a copy, with what it knows to be left.
    pub(crate) fn committed(&mut self, replica: &ReplicaId, token: Token) {
        let taken =
            self.taken.get(replica).copied().filter(|by| !self.lost.contains(&(replica.clone(), by.mandate)));
        self.heard.entry((replica.clone(), token)).or_insert(taken);
    }

    /// A copy that may run once only starts, and was told this of those before it.
    pub(crate) fn told(
        &mut self,
        replica: &ReplicaId,
        token: Token,
        told: Option<&Checkpoint>,
    ) -> Result<(), Violation> {
        let before = self.ran.insert(replica.clone(), token).map(|token| token.to_string());
        let text = told.map(|told| told.reference.as_str());
        let is_true = told.is_none_or(|told| !told.fresh || text == before.as_deref());
        check(is_true, Invariant::HandOver, || {
            format!("{replica} {token} is told that {text:?} is fresh, but {before:?} ran last")
        })?;
        self.heirs.insert((replica.clone(), token.to_string()), token);
        let by = text.and_then(|text| self.heirs.get(&(replica.clone(), text.to_owned())));
        let taken = self.heard.get(&(replica.clone(), token)).and_then(Option::as_ref);
        check(by >= taken, Invariant::HandOver, || {
            format!("{replica} {token} is told {text:?}, but {taken:?} has left something")
        })
    }

    /// A lead gives a mandate back.
    pub(crate) fn lead_gave_up(&mut self, replica: &ReplicaId, mandate: MandateId) {
        let known = self.given_up.entry(replica.clone()).or_default();
        *known = (*known).max(mandate);
    }

    /// Whether a placement is on another node, and in another cluster, than the last.
    pub(crate) fn placed(&mut self, replica: &ReplicaId, cluster: usize, node: &NodeName) -> (bool, bool) {
        let last = self.last_place.insert(replica.clone(), (cluster, node.clone()));
        last.map_or((false, false), |last| (last.1 != *node, last.0 != cluster))
    }

    fn is_returned(&self, replica: &ReplicaId, mandate: MandateId) -> bool {
        self.returned.contains(&(replica.clone(), mandate))
    }

    /// Whether something newer than the promise of `token` was decided: by the home, or by the lead that gave it up.
    fn has_newer_decision(&self, replica: &ReplicaId, token: Token) -> bool {
        let Some(generation) = self.promised.get(&(replica.clone(), token)) else {
            // Never promised: nothing runs that could be stopped.
            return true;
        };
        let newest = self.generations.get(&(replica.app, replica.service.clone()));
        self.deleting.contains(&replica.app)
            || self.recalled.contains(&(replica.clone(), token.mandate))
            || self.is_returned(replica, token.mandate)
            || self.given_up.get(replica).is_some_and(|back| *back >= token.mandate)
            || newest.is_none_or(|newest| newest > generation)
    }
}

fn fenced_copies<'a>(host: &'a NodeHost, replica: &'a ReplicaId) -> impl Iterator<Item = Token> + 'a {
    host.runtime
        .processes()
        .filter(move |process| process.runs() && process.is_fenced() && process.workload.replica == *replica)
        .map(|process| process.workload.token)
}

/// Copies are counted by name. One that needs no lease counts where its lead has turned it into the `fenced` one.
fn excludes(fenced: &Workload, other: &Workload) -> bool {
    let name = |run: &Workload| (run.spec.app.clone(), run.replica.service.clone(), run.replica.index);
    let mandate = |run: &Workload| (run.replica.app, run.token.mandate);
    let turned = mandate(fenced) == mandate(other) && other.spec.generation < fenced.spec.generation;
    (turned || other.spec.partition == PartitionPolicy::Fence) && name(fenced) == name(other)
}

impl World {
    /// A process has begun to run: I2, and nothing that went back.
    pub(crate) fn check_started(
        &self,
        node: usize,
        replica: &ReplicaId,
        token: Token,
    ) -> Result<(), Violation> {
        let mut here =
            self.nodes[node].runtime.processes().filter(|process| process.is_fenced()).map(|p| &p.workload);
        let Some(started) = here.find(|run| run.replica == *replica && run.token == token) else {
            return Ok(());
        };
        let running = self.nodes.iter().flat_map(|host| {
            host.runtime
                .processes()
                .filter(|process| process.runs())
                .map(|p| (Some(host.config.id), &p.workload))
        });
        let originals =
            self.chores.originals.iter().filter(|(_, end)| self.now < *end).map(|(run, _)| (None, run));
        let copies = running.chain(originals).filter(|(_, run)| excludes(started, run));
        let copies: Vec<(Option<MemberId>, String)> =
            copies.map(|(at, run)| (at, run.token.to_string())).collect();
        check(copies.len() == 1, Invariant::Single, || {
            format!("{replica} of {} runs at {copies:?}", started.spec.app)
        })?;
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

    pub(crate) fn check_ledger_record(
        &mut self,
        node: usize,
        record: &LedgerRecord,
    ) -> Result<(), Violation> {
        let LedgerRecord::Committed { replica, token, spec } = record else { return Ok(()) };
        let known = self.oracle.promised.insert((replica.clone(), *token), spec.generation);
        // A node that lost its journal writes down again what it still runs; only new promises count.
        // A site from a snapshot, or one that was declared lost, runs what needs no lease until its home has heard of that.
        let is_unheard = self.chores.kind == Some(Chore::SiteSnapshot)
            || self.oracle.written_off.contains(&(replica.clone(), token.mandate));
        let may_return =
            self.chores.home_is_alone || (is_unheard && spec.partition == PartitionPolicy::Autonomous);
        let is_new = known.is_none() && !may_return;
        check(!is_new || !self.oracle.removed.contains(&replica.app), Invariant::Deleted, || {
            format!("{:?} promises {replica} {token}", self.nodes[node].config.id)
        })?;
        check(!is_new || !self.oracle.is_returned(replica, token.mandate), Invariant::Returned, || {
            format!("{:?} promises {replica} {token}", self.nodes[node].config.id)
        })
    }

    /// What comes back to the home must not run.
    pub(crate) fn check_home_record(&self, record: &HomeRecord) -> Result<(), Violation> {
        let HomeRecord::HandedBack { replica, mandate } = record else { return Ok(()) };
        for host in &self.nodes {
            let running = fenced_copies(host, replica).find(|token| token.mandate <= *mandate);
            check(running.is_none(), Invariant::Returned, || {
                format!(
                    "{replica} mandate {} is back, and runs on {:?}: {running:?}",
                    mandate.0, host.config.id
                )
            })?;
        }
        Ok(())
    }

    /// I6: a lead stops what runs only for a newer decision: the home's, or its own newer placement.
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
            let placed = self.electors[node]
                .elector
                .as_ref()
                .map(Elector::lead)
                .and_then(|lead| lead.mandates().find(|(id, _)| **id == replica))
                .and_then(|(_, m)| m.stage.placement());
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
            let again = self.oracle.ordered.contains(&copy) || self.oracle.preempted.contains(&copy);
            check(
                !runs || again || replaced || drained || self.oracle.has_newer_decision(&replica, token),
                Invariant::Stops,
                || format!("lead on {node} stops {replica} {token}; its own placement is {placed:?}"),
            )?;
            self.check_budget(node, &replica, token)?;
            self.oracle.ordered.insert((replica, token));
        }
        Ok(())
    }

    /// A lead that stops a copy of which it knows that it serves, and the only one, takes no more away than the budget
    /// of its service allows.
    fn check_budget(&mut self, node: usize, replica: &ReplicaId, token: Token) -> Result<(), Violation> {
        let lead = self.electors[node].elector.as_ref().map(Elector::lead);
        let mandate = lead.and_then(|lead| lead.mandates().find(|(id, _)| *id == replica)).map(|(_, m)| m);
        let closes = mandate.is_some_and(|m| matches!(m.stage, Stage::Closing(p) if p.token == token));
        let by_choice = closes && self.oracle.closing.get(&(replica.clone(), token)) == Some(&true);
        let serving: Vec<Token> = self
            .nodes
            .iter()
            .flat_map(|host| host.runtime.processes())
            .filter(|process| process.serves(replica))
            .map(|p| p.workload.token)
            .collect();
        let unwanted = self.oracle.unwanted.contains(&(replica.clone(), token.mandate));
        if !by_choice || unwanted || !self.oracle.wants(replica) || serving != [token] {
            return Ok(());
        }
        self.counts.taken_away += 1;
        self.oracle.taken_away.insert(replica.clone());
        let service = (replica.app, replica.service.clone());
        let gone: Vec<&ReplicaId> = self
            .oracle
            .taken_away
            .iter()
            .filter(|id| (id.app, id.service.clone()) == service && self.oracle.wants(id))
            .collect();
        let (_, most) = self.oracle.wanted.get(&service).copied().unwrap_or_default();
        check(u32::try_from(gone.len()).is_ok_and(|gone| gone <= most), Invariant::Budget, || {
            format!(
                "lead on {node} stops {replica} {token}; stopped by choice: {gone:?}, at most {most} may be"
            )
        })
    }

    /// I6: a node stops what runs only by order, or if its journal says that it must not run.
    pub(crate) fn check_stop(&self, node: usize, replica: &ReplicaId, token: Token) -> Result<(), Violation> {
        let host = &self.nodes[node];
        let runs =
            host.runtime.processes().any(|p| p.workload.replica == *replica && p.workload.token == token);
        let ordered = self.oracle.ordered.contains(&(replica.clone(), token));
        check(!runs || ordered, Invariant::Stops, || {
            format!("{:?} stops {replica} {token}, which nobody ordered", host.config.id)
        })
    }
}
