//! A fleet as the shared operations and oracles see it.

use std::collections::BTreeMap;
use std::ops::Range;

use codeco_placement::election::elector::{Elector, ElectorInput};
use codeco_placement::home::{App, Binding, Home, HomeOutput};
use codeco_placement::lead::{Lead, LeadOutput};
use codeco_placement::ledger::{LedgerInput, Maintenance};
use codeco_protocol::ids::{ClusterName, MemberId, ServiceName};
use codeco_protocol::units::{BootTime, WallTime};
use codeco_protocol::workload::{PartitionPolicy, Workload};
use fastrand::Rng;

use super::machine::machine_of;
use super::world::{Event, World};
use crate::engine::invariant::Violation;
use crate::engine::runtime::Runtime;
use crate::generator::Order;
use crate::operations::{Effect, Environment, ProcessEvent, Setup, Shared, Target, requests};
use crate::places::{Outlook, Scene, SceneNode};

impl Scene for World {
    const HAS_CHECKPOINTS: bool = false;

    fn now(&self) -> u64 {
        self.now
    }

    fn clock(&self, host: usize) -> BootTime {
        self.machines[host].clock.read(self.now)
    }

    fn are_faults_active(&self) -> bool {
        self.faults_active
    }

    fn setup(&self) -> &Setup {
        &self.shared.setup
    }

    /// An agent tells its leader only of larger changes.
    fn clock_drift_ms(&self) -> u64 {
        1_200
    }

    fn draws_manifests(&self) -> bool {
        self.scenario.users.manifests
    }

    fn host_of(&self, member: MemberId) -> Option<usize> {
        Some(machine_of(member)).filter(|host| *host < self.machines.len())
    }

    fn hosts_of(&self, cluster: usize) -> Range<usize> {
        let first = self.scenario.fleet.hubs + cluster * self.scenario.fleet.nodes;
        first..first + self.scenario.fleet.nodes
    }

    fn is_gone(&self, member: MemberId) -> bool {
        self.host_of(member).is_some_and(|host| self.machines[host].is_gone())
    }

    fn elector(&self, host: usize) -> Option<&Elector> {
        self.machines[host].process.as_ref()?.elector.as_ref()
    }

    fn home_count(&self) -> usize {
        self.machines.len()
    }

    fn home_at(&self, host: usize) -> Option<&Home> {
        self.machines[host].process.as_ref()?.home.as_ref()
    }

    fn outlook(&self, host: usize, app: &App) -> Outlook {
        // Agents of different clusters connect only to each other's leaders, which then refuse the name.
        let is_linked = |other| self.awake(host).is_some_and(|process| process.links.contains_key(&other));
        let has_unheard_rival = self.owned_apps().any(|(other, _, rival)| {
            other != host && rival.spec.context.name == app.spec.context.name && !is_linked(other)
        });
        let machine = &self.machines[host];
        Outlook { cluster: machine.cluster(), has_restarted: machine.life > 0, has_unheard_rival }
    }

    fn do_homes_reach_all_clusters(&self) -> bool {
        false
    }

    fn host_count(&self) -> usize {
        self.machines.len()
    }

    fn node(&self, host: usize) -> Option<SceneNode<'_>> {
        let machine = self.machines.get(host)?;
        let node = machine.node.as_ref()?;
        Some(SceneNode {
            cluster: node.cluster,
            config: &node.ledger,
            runtime: &node.runtime,
            capacity: &node.capacity,
            foreign: &node.foreign,
            ledger: machine.process.as_ref().and_then(|process| process.ledger.as_ref()),
            has_claim: self.shared.setup.claims.contains(&host),
        })
    }

    fn cluster_count(&self) -> usize {
        self.clusters.len()
    }

    fn cluster_name(&self, cluster: usize) -> &ClusterName {
        &self.clusters[cluster]
    }

    fn declared_labels(&self, cluster: usize) -> BTreeMap<String, String> {
        let node = self.machines[self.hosts_of(cluster).start].node.iter();
        node.flat_map(|node| node.cluster_labels.iter().cloned()).collect()
    }

    fn stays_drained(&self, cluster: usize) -> bool {
        self.is_drained(cluster)
    }
}

impl Environment for World {
    fn shared(&mut self) -> &mut Shared {
        &mut self.shared
    }

    fn trace(&mut self, text: std::fmt::Arguments<'_>) {
        self.log.line(self.now, text);
    }

    fn tell_ledger(&mut self, host: usize, input: LedgerInput) -> Result<(), Violation> {
        self.feed_ledger(host, input)
    }

    fn set_maintenance(&mut self, host: usize, maintenance: Maintenance) -> Result<(), Violation> {
        if self.machines[host].node.is_none() {
            return Ok(());
        }
        self.counts.drains += u64::from(maintenance != Maintenance::Open);
        self.feed_ledger(host, LedgerInput::Maintenance(maintenance))
    }

    fn tell_elector(&mut self, host: usize, input: ElectorInput) -> Result<(), Violation> {
        self.feed_elector(host, input)
    }

    fn give(&mut self, order: Order) -> Result<Effect, Violation> {
        self.carry_out(order)
    }

    fn apply_target(&mut self, target: &Target, renew: &[ServiceName]) -> Result<Effect, Violation> {
        let Some(spec) = target.spec() else { return Ok(Effect::Void) };
        let nodes = self.reported_nodes(target.home);
        let binding = Binding { spec, others: Vec::new(), warnings: Vec::new() };
        requests::submit(self, target, binding, renew, |home, _| home.set_nodes(nodes))?;
        Ok(Effect::Given)
    }

    fn rng(&mut self) -> &mut Rng {
        &mut self.operation_rng
    }

    fn runtime(&mut self, host: usize) -> Option<&mut Runtime> {
        Some(&mut self.machines[host].node.as_mut()?.runtime)
    }

    fn schedule(&mut self, delay: Range<u64>, host: usize, event: ProcessEvent) {
        let delay = self.rng.u64(delay);
        self.after(delay, Event::Process { host, boot: self.machines[host].boot, event });
    }

    /// A guard watches its lease only while it has a `fence` copy.
    fn note_start(&mut self, host: usize, copy: &Workload) -> Result<(), Violation> {
        if copy.spec.partition == PartitionPolicy::Fence
            && let Some(until) = self.runtime(host).map(|runtime| runtime.lease_until())
        {
            self.extend_lease(host, until);
        }
        Ok(())
    }

    fn count_guard_kill(&mut self) {
        self.counts.guard_kills += 1;
    }

    fn is_elector_idle(&self, host: usize) -> bool {
        self.awake(host).is_some_and(|process| !process.syncing.elector.is_syncing())
    }

    fn wall_at_home(&self, host: usize) -> WallTime {
        self.wall_of(host)
    }

    fn command_home<T>(
        &mut self,
        host: usize,
        command: impl FnOnce(&mut Home, BootTime, &mut Vec<HomeOutput>) -> T,
    ) -> Result<Option<T>, Violation> {
        if !self.is_home_idle(host) {
            return Ok(None);
        }
        let now = self.clock(host);
        let home = self.machines[host].process.as_mut().and_then(|process| process.home.as_mut());
        let mut out = Vec::new();
        let answer = home.map(|home| command(home, now, &mut out));
        self.execute_home_outputs(host, out)?;
        Ok(answer.filter(|_| self.is_home_idle(host)))
    }

    fn is_home_idle(&self, host: usize) -> bool {
        self.awake(host).is_some_and(|process| process.home.is_some() && !process.syncing.home.is_syncing())
    }

    fn command_lead<T>(
        &mut self,
        host: usize,
        command: impl FnOnce(&mut Lead, BootTime, &mut Vec<LeadOutput>) -> T,
    ) -> Result<Option<T>, Violation> {
        if self.idle_lead(host).is_none() {
            return Ok(None);
        }
        let now = self.clock(host);
        let elector = self.machines[host].process.as_mut().and_then(|process| process.elector.as_mut());
        let mut out = Vec::new();
        let answer = elector.and_then(|elector| elector.command(now, &mut out, command));
        self.execute_elector_outputs(host, out, false)?;
        self.feed_elector(host, ElectorInput::Tick)?;
        Ok(answer)
    }
}
