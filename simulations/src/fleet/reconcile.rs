//! Reconciles a process with its views: derives the lead, the voters, the known clusters and the peers to
//! dial.
//!
//! A `host` is the index of a machine, and times are in microseconds. The ring is the membership core.

use codeco_placement::clusters::{clusters_of, keepers_of, others_of};
use codeco_placement::election::elector::ElectorInput;
use codeco_placement::facts::{gossiped_electorate, gossiped_term};
use codeco_placement::home::HomeInput;
use codeco_placement::ledger::LedgerInput;

use super::machine::machine_of;
use super::process::SimConnectivity;
use super::process::{Link, SimGossipState};
use super::world::World;
use crate::engine::invariant::Violation;
use codeco_membership::sites::{Needs, SitePeer, SitePlan};

/// A home reconciles at least this often, because its knowledge of clusters ages.
const HOME_RECONCILE_INTERVAL: u64 = 1_000_000;
/// Interval between reconciliations while the plan of connections to other clusters waits for a timer.
const BUSY_INTERVAL: u64 = 500_000;

impl World {
    pub(crate) fn reconcile(&mut self, host: usize) -> Result<(), Violation> {
        let clock = self.read_clock(host);
        let own_id = self.machines[host].id();
        let cluster = self.machines[host].identity.cluster().cloned();
        let Some(process) = &mut self.machines[host].process else { return Ok(()) };
        let views_changed = process.reconciled_count != process.knowledge.change_count;
        process.reconciled_count = process.knowledge.change_count;
        // Mark the views of members that the ring sees alive as fresh. Only homes use the age of a view.
        if process.is_home() && !process.ring.is_cut_off() {
            for (member, started) in process.ring.living_since() {
                process.knowledge.views.refresh_life(clock, member, started);
            }
        }
        let leader_term = process.leader_term();
        if let Some(cluster) = &cluster {
            if views_changed {
                process.term = process.term.max(gossiped_term(&process.knowledge.views, cluster));
            }
            process.term = process.term.max(leader_term);
            // The lead is the owner of the highest known term. If that is this process, it counts only while
            // the process really leads.
            let lead =
                process.term.map(|term| term.owner).filter(|lead| *lead != own_id || leader_term.is_some());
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
            if let Some((term, electorate)) = new_electorate {
                self.feed_elector(host, ElectorInput::GossipedElectorate { term, electorate })?;
            }
        }
        if views_changed {
            self.feed_presence(host, false)?;
        }
        self.dial_required_peers(host);
        let Some(process) = &self.machines[host].process else { return Ok(()) };
        if process.is_home() {
            self.inform_home(host)?;
            self.schedule_reconcile(host, self.now + HOME_RECONCILE_INTERVAL);
        }
        Ok(())
    }

    /// Feeds a home the current view of clusters, keepers and other members.
    pub(crate) fn inform_home(&mut self, host: usize) -> Result<(), Violation> {
        let clock = self.read_clock(host);
        let identity = self.machines[host].identity.clone();
        let Some(process) = &self.machines[host].process else { return Ok(()) };
        let (links, ring, monitor) = (&process.links, &process.ring, process.network_monitor.as_ref());
        let connectivity = SimConnectivity { links, ring, network_monitor: monitor, now: self.now };
        let own_view = process.knowledge.own_view(clock);
        let clusters = clusters_of(&process.knowledge.views, &own_view, &connectivity, clock);
        let connected = process.links.values().map(|link| &link.identity);
        let keepers = keepers_of(&identity, connected, &connectivity);
        let others = others_of(&identity, &process.knowledge.views, Default::default(), &connectivity);
        self.feed_home(host, HomeInput::Clusters(clusters))?;
        self.feed_home(host, HomeInput::Keepers(keepers))?;
        self.feed_home(host, HomeInput::Peers(others))
    }

    fn plan_sites(&mut self, host: usize) -> SitePlan {
        let clock = self.read_clock(host);
        let Some(process) = &mut self.machines[host].process else { return SitePlan::default() };
        let needs = Needs { is_home: process.is_home(), ..Needs::default() };
        let SimGossipState { own, views, sites: Some(sites), .. } = &mut process.knowledge else {
            return SitePlan::default();
        };
        let foreign =
            process.links.values().filter(|link| !link.identity.is_hub() && link.identity.role != own.role);
        let peer = |link: &Link| SitePeer {
            identity: link.identity.clone(),
            is_lead: views.get(link.identity.id).is_some_and(|view| view.cluster().is_some()),
            is_dialled: link.is_dialled,
        };
        sites.plan(clock, process.lead == Some(own.id), &needs, &foreign.map(peer).collect::<Vec<_>>())
    }

    /// Dials the members that the process must stay connected to: hubs, the lead, voters and the leads of
    /// other clusters.
    fn dial_required_peers(&mut self, host: usize) {
        let now = self.now;
        let hubs = self.scenario.fleet.hubs;
        let plan = self.plan_sites(host);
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
        let mut next_retry = plan.is_busy.then_some(now + BUSY_INTERVAL);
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
