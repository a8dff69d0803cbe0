//! Reconciles a process with its views: derives the lead, the voters, and the peers to dial and to let go.
//!
//! A `host` is the index of a machine, and times are in microseconds. The ring is the membership core.

use codeco_membership::sites::{SitePeer, SitePlan};
use codeco_membership::{DisconnectReason, MembershipInput, View};
use codeco_placement::election::elector::ElectorInput;
use codeco_placement::facts::{gossiped_electorate, gossiped_leader};
use codeco_placement::ledger::LedgerInput;

use super::machine::machine_of;
use super::process::{Link, SimGossipState};
use super::world::World;
use crate::engine::invariant::Violation;
use crate::places::Scene;

/// Longest interval between reconciliations of a process that plans connections to other clusters.
const INTERVAL_MAX: u64 = 8_000_000;
/// Time after which a member of another cluster that was let go is forgotten.
const FORGET_AFTER: u64 = 2_000_000;
/// Interval between reconciliations while the plan of connections to other clusters waits for a timer.
const BUSY_INTERVAL: u64 = 500_000;

impl World {
    pub(crate) fn reconcile(&mut self, host: usize) -> Result<(), Violation> {
        let own_id = self.machines[host].id();
        let cluster = self.machines[host].identity.cluster().cloned();
        let Some(process) = &mut self.machines[host].process else { return Ok(()) };
        let views_changed = process.reconciled_count != process.knowledge.change_count;
        process.reconciled_count = process.knowledge.change_count;
        process.reconciled_at = self.now;
        self.work[host].scanned += process.links.len() as u64;
        let leader_rank = process.leader_rank();
        if let Some(cluster) = &cluster {
            if views_changed {
                process.highest_rank =
                    process.highest_rank.max(gossiped_leader(&process.knowledge.views, cluster));
            }
            process.highest_rank = process.highest_rank.max(leader_rank);
            // The lead is the leader of the highest known rank. If that is this process, it counts only while
            // the process really leads.
            let lead = process
                .highest_rank
                .map(|rank| rank.term.owner)
                .filter(|lead| *lead != own_id || leader_rank.is_some());
            let lead_changed = process.lead != lead;
            process.lead = lead;
            process.fact.lead = lead;
            // Pass a gossiped electorate to the elector only if its term or version differs from the last one
            // passed.
            let voters = gossiped_electorate(&process.knowledge.views, cluster).filter(|_| views_changed);
            let gossiped_version = voters.as_ref().map(|(term, voters)| (*term, voters.version()));
            let new_electorate =
                voters.filter(|_| gossiped_version.is_some() && gossiped_version != process.electorate);
            if process.elector.is_some() && gossiped_version.is_some() {
                process.electorate = gossiped_version;
            }
            if lead_changed {
                self.publish_member(host);
                if let Some(lead) = lead {
                    self.feed_ledger(host, LedgerInput::LeadIs(lead))?;
                }
            }
            if lead == Some(own_id) {
                self.open_hub_sessions(host);
            }
            if let Some((term, electorate)) = new_electorate {
                self.feed_elector(host, ElectorInput::GossipedElectorate { term, electorate })?;
            }
        }
        if views_changed {
            self.feed_presence(host, false)?;
        }
        self.update_readers(host);
        if let Some(hub) = self.machines[host].process.as_ref().filter(|_| views_changed && cluster.is_none())
        {
            self.feed_ring(host, MembershipInput::Leads(hub.knowledge.views.leads()))?;
        }
        let plan = self.plan_sites(host);
        for member in &plan.release {
            self.close(host, machine_of(*member), DisconnectReason::Unneeded)?;
        }
        self.dial_required_peers(host, &plan);
        self.forget_released(host)?;
        let Some(process) = &self.machines[host].process else { return Ok(()) };
        if plan.is_busy || !process.released.is_empty() {
            self.schedule_reconcile(host, self.now + BUSY_INTERVAL);
        } else if process.lead == Some(own_id) || process.home_feed.fed_at.is_some() {
            self.schedule_reconcile(host, self.now + INTERVAL_MAX);
        }
        Ok(())
    }

    /// Forgets the members of other clusters that were let go, so that they count neither as alive nor as
    /// silent.
    fn forget_released(&mut self, host: usize) -> Result<(), Violation> {
        let now = self.now;
        let Some(process) = &mut self.machines[host].process else { return Ok(()) };
        let due: Vec<_> = process.released.extract_if(.., |_, since| now - *since >= FORGET_AFTER).collect();
        for (peer, _) in due {
            let member = self.machines[peer].id();
            self.feed_ring(host, MembershipInput::Forget(member))?;
            if let Some(process) = &mut self.machines[host].process {
                process.knowledge.drop_view(member);
                process.network_monitor.iter_mut().for_each(|monitor| _ = monitor.points.remove(&member));
            }
            self.mark_views_changed(host);
        }
        Ok(())
    }

    /// Decides which members of other clusters to dial and to let go.
    fn plan_sites(&mut self, host: usize) -> SitePlan {
        let clock = self.clock(host);
        let Some(process) = &mut self.machines[host].process else { return SitePlan::default() };
        let SimGossipState { own, views, sites: Some(sites), sites_wanted, .. } = &mut process.knowledge
        else {
            return SitePlan::default();
        };
        let foreign =
            process.links.values().filter(|link| !link.identity.is_hub() && link.identity.role != own.role);
        let is_lead = |view: &View| {
            view.cluster().is_some() && view.member().is_some_and(|fact| fact.lead == Some(view.identity.id))
        };
        let peer = |link: &Link| SitePeer {
            identity: link.identity.clone(),
            is_lead: views.get(link.identity.id).is_some_and(is_lead),
            is_dialled: link.is_dialled,
        };
        let peers: Vec<SitePeer> = foreign.map(peer).collect();
        let plan = sites.plan(clock, process.lead == Some(own.id), &process.needs, &peers);
        if std::mem::replace(sites_wanted, sites.wanted_hints(clock)) != *sites_wanted {
            process.knowledge.directory.touch();
            self.schedule_hints(host);
        }
        plan
    }

    /// Dials the members that the process must stay connected to: hubs, the lead, voters and the leads of
    /// other clusters.
    fn dial_required_peers(&mut self, host: usize, plan: &SitePlan) {
        let now = self.now;
        let hubs = self.scenario.fleet.hubs;
        let Some(process) = &self.machines[host].process else { return };
        let mut wanted: Vec<usize> = Vec::new();
        if self.machines[host].node.is_some() {
            wanted.extend(0..hubs);
            wanted.extend(process.lead.map(machine_of));
            if let Some(elector) = &process.elector {
                wanted.extend(elector.peers().map(machine_of));
            }
            wanted.extend(plan.dial.iter().map(|hint| machine_of(hint.identity.id)));
        } else {
            // Of two hubs, the one with the lower index dials.
            wanted.extend((0..hubs).filter(|hub| *hub > host));
        }
        let mut next_retry: Option<u64> = None;
        let mut dials = Vec::new();
        for peer in wanted {
            if peer == host || process.links.contains_key(&peer) {
                continue;
            }
            match process.dials.get(&peer) {
                Some(backoff) if backoff.dialling => {}
                Some(backoff) if backoff.next > now => {
                    next_retry = Some(next_retry.map_or(backoff.next, |earliest| earliest.min(backoff.next)));
                }
                _ => dials.push(peer),
            }
        }
        for peer in dials {
            self.dial(host, peer);
        }
        if let Some(next) = next_retry {
            self.schedule_reconcile(host, next);
        }
    }
}
