//! A schedule as the shared operations and oracles see it.

use std::collections::BTreeMap;
use std::ops::Range;

use codeco_placement::election::elector::{Elector, ElectorInput};
use codeco_placement::home::{App, Home, HomeOutput};
use codeco_placement::lead::{Lead, LeadOutput};
use codeco_placement::ledger::{LedgerInput, Maintenance};
use codeco_protocol::ids::{ClusterName, MemberId, ServiceName};
use codeco_protocol::units::{BootTime, WallTime};
use codeco_protocol::workload::Workload;
use fastrand::Rng;

use crate::engine::invariant::Violation;
use crate::engine::runtime::Runtime;
use crate::generator::Order;
use crate::operations::{Effect, Environment, ProcessEvent, Setup, Shared, Target};
use crate::places::{Outlook, Scene, SceneNode};
use crate::schedules::Draw;
use crate::schedules::event::Event;
use crate::schedules::world::World;
use crate::sources::Sources;

/// The home that crashes.
pub(crate) const FIRST_HOME: usize = 0;
/// The home that never fails. Not every schedule has it.
pub(crate) const SECOND_HOME: usize = 1;

impl Scene for World {
    const HAS_CHECKPOINTS: bool = true;

    fn now(&self) -> u64 {
        self.now
    }

    fn clock(&self, host: usize) -> BootTime {
        self.clocks[host].read(self.now)
    }

    fn are_faults_active(&self) -> bool {
        self.faults_active
    }

    fn setup(&self) -> &Setup {
        &self.shared.setup
    }

    /// A boot clock drifts between two readings of the wall clock.
    fn clock_drift_ms(&self) -> u64 {
        200
    }

    fn draws_manifests(&self) -> bool {
        self.draw == Draw::Manifests
    }

    fn host_of(&self, member: MemberId) -> Option<usize> {
        self.machines.get(&member).copied()
    }

    fn hosts_of(&self, cluster: usize) -> Range<usize> {
        self.nodes.partition_point(|it| it.cluster < cluster)
            ..self.nodes.partition_point(|it| it.cluster <= cluster)
    }

    fn is_gone(&self, _: MemberId) -> bool {
        false
    }

    fn elector(&self, host: usize) -> Option<&Elector> {
        self.electors[host].elector.as_ref()
    }

    fn home_count(&self) -> usize {
        2
    }

    fn home_at(&self, home: usize) -> Option<&Home> {
        if home == FIRST_HOME { self.home.home.as_ref() } else { self.peer.as_ref().map(|peer| &peer.home) }
    }

    fn outlook(&self, home: usize, _: &App) -> Outlook {
        Outlook {
            cluster: None,
            has_restarted: home == FIRST_HOME && self.home.life.number > 0,
            has_unheard_rival: false,
        }
    }

    fn do_homes_reach_all_clusters(&self) -> bool {
        !self.setting.splits_homes
    }

    fn host_count(&self) -> usize {
        self.nodes.len()
    }

    fn node(&self, host: usize) -> Option<SceneNode<'_>> {
        let node = self.nodes.get(host)?;
        Some(SceneNode {
            cluster: node.cluster,
            config: &node.config,
            runtime: &node.runtime,
            capacity: &node.capacity,
            foreign: &node.foreign,
            ledger: node.ledger.as_ref(),
            has_claim: self.shared.setup.claims.contains(&host),
        })
    }

    fn cluster_count(&self) -> usize {
        self.clusters.len()
    }

    fn cluster_name(&self, cluster: usize) -> &ClusterName {
        &self.clusters[cluster].name
    }

    fn declared_labels(&self, cluster: usize) -> BTreeMap<String, String> {
        self.setting.cluster_labels[cluster].clone()
    }

    /// Every drain of a cluster ends with the faults.
    fn stays_drained(&self, _: usize) -> bool {
        false
    }

    fn sources(&self) -> Option<&Sources> {
        self.setting.sources.as_ref()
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

    fn set_maintenance(&mut self, node: usize, maintenance: Maintenance) -> Result<(), Violation> {
        if self.nodes[node].ledger.is_none() {
            return Ok(());
        }
        self.counts.drains += u64::from(maintenance != Maintenance::Open);
        let id = self.nodes[node].config.id;
        self.log.line(self.now, format_args!("operator sets {id:?} to {maintenance:?}"));
        self.feed_ledger(node, LedgerInput::Maintenance(maintenance))
    }

    fn tell_elector(&mut self, host: usize, input: ElectorInput) -> Result<(), Violation> {
        self.feed_elector(host, input)
    }

    fn give(&mut self, order: Order) -> Result<Effect, Violation> {
        self.carry_out(order)
    }

    fn apply_target(&mut self, target: &Target, renew: &[ServiceName]) -> Result<Effect, Violation> {
        self.apply_and_watch(target, renew)
    }

    fn note_disturbance(&mut self) {
        self.end_watches();
    }

    fn rng(&mut self) -> &mut Rng {
        &mut self.rng
    }

    fn runtime(&mut self, host: usize) -> Option<&mut Runtime> {
        Some(&mut self.nodes[host].runtime)
    }

    fn schedule(&mut self, delay: Range<u64>, node: usize, event: ProcessEvent) {
        let delay = self.rng.u64(delay);
        self.after(delay, Event::Process { node, boot: self.nodes[node].boot, event });
    }

    fn note_start(&mut self, host: usize, copy: &Workload) -> Result<(), Violation> {
        self.check_start(host, copy)
    }

    fn note_crash(&mut self, host: usize, copy: &Workload) {
        self.end_watch_of_crashed(host, copy);
    }

    fn count_guard_kill(&mut self) {
        self.counts.guard_kills += 1;
    }

    fn is_home_idle(&self, _: usize) -> bool {
        true
    }

    fn is_elector_idle(&self, _: usize) -> bool {
        true
    }

    fn wall_at_home(&self, _: usize) -> WallTime {
        self.wall_of(self.home_machine())
    }

    fn command_home<T>(
        &mut self,
        home: usize,
        command: impl FnOnce(&mut Home, BootTime, &mut Vec<HomeOutput>) -> T,
    ) -> Result<Option<T>, Violation> {
        let now = self.clock(self.home_machine());
        let mut out = Vec::new();
        match (home, &mut self.home.home, &mut self.peer) {
            (FIRST_HOME, Some(home), _) => {
                let answer = command(home, now, &mut out);
                self.execute_home_outputs_or_crash(out)?;
                Ok(self.home.home.is_some().then_some(answer))
            }
            (SECOND_HOME, _, Some(peer)) => {
                let answer = command(&mut peer.home, now, &mut out);
                self.execute_home_outputs(SECOND_HOME, out)?;
                Ok(Some(answer))
            }
            _ => Ok(None),
        }
    }

    fn command_lead<T>(
        &mut self,
        host: usize,
        command: impl FnOnce(&mut Lead, BootTime, &mut Vec<LeadOutput>) -> T,
    ) -> Result<Option<T>, Violation> {
        let now = self.clock(host);
        let Some(elector) = &mut self.electors[host].elector else { return Ok(None) };
        let mut out = Vec::new();
        let answer = elector.command(now, &mut out, command);
        self.execute_elector_outputs(host, out)?;
        self.feed_elector(host, ElectorInput::Tick)?;
        Ok(answer)
    }
}
