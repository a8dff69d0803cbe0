//! Nodes that come and go: failover times below the lease, deleted Nodes, and the replacement of all nodes of a
//! cluster.

use std::collections::BTreeSet;

use codeco_placement::election::elector::{Elector, ElectorConfig, ElectorInput};
use codeco_placement::election::electorate::Electorate;
use codeco_placement::lead::LeadConfig;
use codeco_placement::ledger::Maintenance;
use codeco_protocol::ids::MemberId;
use codeco_protocol::units::Micros;

use crate::engine::invariant::Violation;
use crate::operations::Environment as _;
use crate::oracles::Restore;
use crate::places::Scene;
use crate::schedules::hosts::{Core, member_id};
use crate::schedules::world::World;

/// The failover times that nodes draw. Under the shortest no node rests.
const FAILOVERS: [Option<Micros>; 4] = [
    None,
    Some(Micros::from_millis(1_200)),
    Some(Micros::from_millis(1_800)),
    Some(Micros::from_millis(1_800)),
];
/// Time in microseconds for which a replaced voter is off, and later cut off.
const VOTER_ABSENT_FOR: u64 = 12_000_000;
/// The ids of new machines start here.
const FIRST_NEW_NUMBER: u32 = 0x80;

impl World {
    /// Gives each node a failover time of its own, for a quarter of the seeds of each chore and detector.
    pub(crate) fn draw_failovers(&mut self, seed: u64) {
        if (seed / 32) % 4 != 1 {
            return;
        }
        let mut rng = fastrand::Rng::with_seed(seed.rotate_left(32));
        for (node, elector) in self.nodes.iter_mut().zip(&mut self.electors) {
            let failover = FAILOVERS[rng.usize(..FAILOVERS.len())];
            let config = &mut elector.config;
            let lead = LeadConfig { failover, ..config.lead.clone() };
            *config =
                ElectorConfig { lost_after: config.lost_after, ..ElectorConfig::new(lead, 0, config.seed) };
            node.config.failover = failover;
        }
    }

    /// Announces half of the ends of electors that have a failover time. A lead then hands over, and its process ends
    /// while that word is still on its way.
    pub(crate) fn stop_in_order(&mut self, node: usize) -> Result<(), Violation> {
        if self.nodes[node].config.failover.is_none() || self.rng.bool() {
            return Ok(());
        }
        self.feed_elector(node, ElectorInput::Stopping)?;
        self.feed_elector(node, ElectorInput::Tick)
    }

    /// Tells the lead of a cluster that the Nodes of all its lost members are deleted. During the faults their
    /// machines may only be cut off, and they return. A deleted Node takes its vote along as a lost disk does, so the two
    /// together never take a majority.
    pub(crate) fn delete_lost_nodes(&mut self, cluster: usize) -> Result<(), Violation> {
        let Some((node, lead)) = self.lead_of(cluster) else { return Ok(()) };
        let lost = lead.members().filter(|(_, member)| member.lost).map(|(member, _)| member);
        let may_go = |member: &MemberId| {
            self.machines.get(member).is_none_or(|machine| self.faults_active && self.can_spare(*machine))
        };
        let deleted: BTreeSet<MemberId> = lost.filter(may_go).collect();
        if deleted.is_empty() {
            return Ok(());
        }
        self.feed_elector(node, ElectorInput::DeletedNodes(deleted))
    }

    /// Takes the next step of [`super::Chore::ReturningVoter`]. Returns `false` if no cluster has two nodes.
    pub(crate) fn replace_or_restart_voter(&mut self) -> Result<bool, Violation> {
        if let Some((voter, survivor)) = self.chores.replaced_voter.take() {
            self.chores.kind = None;
            self.cut_both_ways(voter, survivor, VOTER_ABSENT_FOR);
            return self.crash_elector(voter).map(|()| true);
        }
        let Some(cluster) = (0..self.clusters.len()).find(|it| self.hosts_of(*it).len() == 2) else {
            return Ok(false);
        };
        let Some((voter, term)) = self.lead_of(cluster).map(|(at, lead)| (at, lead.term())) else {
            return Ok(false);
        };
        let version = self.elector(voter).and_then(Elector::electorate).map_or(0, Electorate::version);
        let survivor = self.hosts_of(cluster).find(|node| *node != voter).unwrap_or(voter);
        self.reboot(voter)?;
        self.drop_messages_of(self.nodes[voter].config.id);
        for core in [Core::Ledger(voter), Core::Elector(voter)] {
            self.end_life(core);
            self.start_after(VOTER_ABSENT_FOR, core);
        }
        self.shared.oracles.history.note_gone(self.now, voter);
        self.shared.oracles.leaders.forget(cluster);
        // The survivor's journal is as old as its last vote.
        self.shared.oracles.single.note_restore(Restore::Cluster(cluster));
        self.chores.disk_restored = true;
        self.chores.replaced_voter = Some((voter, survivor));
        self.feed_elector(survivor, ElectorInput::Impose { version, term }).map(|()| true)
    }

    /// Lets a replaced voter hear of that as it returns. Until then it would lead too, as the command warns.
    pub(crate) fn tell_replacement(&mut self, node: usize) -> Result<(), Violation> {
        let survivor = self.chores.replaced_voter.filter(|(voter, _)| *voter == node).map(|(_, it)| it);
        let Some(elector) = survivor.and_then(|survivor| self.elector(survivor)) else { return Ok(()) };
        let Some(electorate) = elector.electorate().cloned() else { return Ok(()) };
        self.feed_elector(node, ElectorInput::GossipedElectorate { term: elector.lead().term(), electorate })
    }

    /// Takes the next step in replacing the nodes of the first cluster: cordons one, or puts a new machine of the
    /// same name in its place. Returns `false` once all are new.
    pub(crate) fn replace_next_node(&mut self) -> Result<bool, Violation> {
        let is_old = |node: &usize| self.nodes[*node].config.id < member_id(FIRST_NEW_NUMBER);
        let Some(node) = self.hosts_of(0).into_iter().find(is_old) else { return Ok(false) };
        if !self.is_cordoned(node) {
            return self.set_maintenance(node, Maintenance::Cordoned).map(|()| true);
        }
        let old = self.nodes[node].config.id;
        let new = member_id(FIRST_NEW_NUMBER + u32::try_from(node).unwrap_or(0));
        self.counts.replaced_nodes += 1;
        self.log.line(self.now, format_args!("{old:?} is replaced by {new:?}"));
        self.reboot(node)?;
        self.drop_messages_of(old);
        self.machines.remove(&old);
        self.machines.insert(new, node);
        self.nodes[node].config.id = new;
        self.nodes[node].disk.clear();
        self.shared.oracles.durable.note_lost_ledger(node);
        self.electors[node].config.lead.id = new;
        self.electors[node].disk.clear();
        Ok(true)
    }

    pub(crate) fn is_cordoned(&self, node: usize) -> bool {
        self.nodes[node].ledger.as_ref().is_some_and(|ledger| ledger.maintenance() != Maintenance::Open)
    }

    /// Describes a member whose machine is gone, or a cordoned node that leads or votes although an open one could.
    pub(crate) fn unfinished_departure(&self, cluster: usize) -> Option<String> {
        let (leader, lead) = self.lead_of(cluster)?;
        let electorate = self.electors[leader].elector.as_ref()?.electorate()?;
        let voters: BTreeSet<MemberId> = electorate.voters().map(|(voter, _)| voter.member).collect();
        let mut known = lead.members().map(|(member, _)| member).chain(voters.iter().copied());
        if let Some(gone) = known.find(|member| !self.machines.contains_key(member)) {
            return Some(format!("{gone:?} is gone, and still a member or a voter"));
        }
        let (cordoned, open): (Vec<usize>, Vec<usize>) =
            self.hosts_of(cluster).partition(|node| self.is_cordoned(*node));
        let votes = |node: &usize| voters.contains(&self.nodes[*node].config.id);
        if cordoned.contains(&leader) && !open.is_empty() {
            return Some(format!("node {leader} is cordoned and leads, while {open:?} are open"));
        }
        (cordoned.iter().any(votes) && !open.iter().all(votes))
            .then(|| format!("{voters:?} vote, while {cordoned:?} are cordoned and {open:?} are open"))
    }
}
