//! The periodic tasks of a process that tell its cores the time, the claims of nodes and the plans for drains.
//!
//! A `host` is the index of a machine, and times are in microseconds unless their name says otherwise.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use codeco_placement::election::elector::ElectorInput;
use codeco_placement::lead::ClaimsByNode;
use codeco_protocol::carbon::CarbonForecast;
use codeco_protocol::claims::Claims;
use codeco_protocol::extension::Extensions;
use codeco_protocol::gossip::{DrainOrder, Fact, FactKey};
use codeco_protocol::ids::MemberId;
use codeco_protocol::units::WallTime;

use super::super::machine::machine_of;
use super::super::process::Process;
use super::super::world::{Event, World};
use crate::engine::invariant::Violation;
use crate::generator::{NAMESPACE, sites};
use crate::operations::{Environment, leaders};
use crate::oracles::Observation;
use crate::places::Scene;

/// Time between two runs of the tasks.
const PERIOD: u64 = 250_000;
/// Time between two readings of the wall clock that a lead gets.
const LEAD_CLOCK_PERIOD: u64 = 5_000_000;
/// The change of the wall clock against the boot clock from which an agent tells its elector.
const CLOCK_DRIFT_MAX_MS: u64 = 1_000;
/// The carbon intensities of the clusters, in turn, in grams for each kilowatt-hour.
const INTENSITIES: [u16; 3] = [600, 300, 50];

/// The memory of the tasks of one process.
#[derive(Debug, Default)]
pub(crate) struct Routines {
    /// The wall time of boot and the claims, as the elector was last told them.
    told_booted: WallTime,
    told_claims: Option<ClaimsByNode>,
    /// The hubs' orders about drains when they were last followed.
    pub(super) followed: Option<Vec<DrainOrder>>,
    /// The nodes that an operator has removed, and that have not made contact since.
    pub(crate) forgotten: BTreeSet<MemberId>,
}

impl World {
    /// Runs the tasks of all processes, and notes what the homes know by now.
    pub(crate) fn run_routines(&mut self) -> Result<(), Violation> {
        self.after(PERIOD, Event::Routines);
        for host in 0..self.machines.len() {
            self.note_hearing(host);
            self.learn(host)?;
            if self.awake(host).is_none() {
                continue;
            }
            if let Some(process) = &mut self.machines[host].process {
                process.routines.forgotten.retain(|member| !process.links.contains_key(&machine_of(*member)));
            }
            self.follow_drains(host)?;
            self.tell_clock(host)?;
            self.tell_claims(host)?;
            leaders::plan_for_drained_nodes(self, host)?;
        }
        if self.now.is_multiple_of(2 * PERIOD) {
            leaders::scale_ranges(self)?;
        }
        self.observe(Observation::Poll)
    }

    /// Returns the process of a machine, unless it is down or paused.
    pub(crate) fn awake(&self, host: usize) -> Option<&Process> {
        let machine = &self.machines[host];
        machine.process.as_deref().filter(|_| machine.paused_until <= self.now)
    }

    /// Publishes the claims and the carbon intensity of a node that has just started.
    pub(crate) fn publish_surroundings(&mut self, host: usize) {
        let now = self.clock(host);
        let machine = &mut self.machines[host];
        let (Some(process), Some(node)) = (&mut machine.process, &machine.node) else { return };
        let forecast = CarbonForecast::constant(INTENSITIES[node.cluster % INTENSITIES.len()]);
        process.knowledge.publish_fact(now, &FactKey::Carbon, Fact::Carbon(Box::new(forecast)));
        if self.setting.claim_reporters.contains(&host) {
            let claim =
                self.shared.setup.claims.contains(&host).then(|| format!("{NAMESPACE}/{}", sites::CLAIM));
            let claims = Claims { names: claim.into_iter().collect() };
            process.knowledge.publish_fact(now, &FactKey::Claims, Fact::Extensions(Extensions::of(&claims)));
        }
    }

    /// Returns the time of a machine's boot, by its wall clock.
    fn booted(&self, host: usize) -> WallTime {
        WallTime(self.wall_of(host).0 - self.clock(host).0 / 1_000)
    }

    /// Gives an elector that is about to start the time of its machine's boot, as its agent does.
    pub(crate) fn set_boot_time(&mut self, host: usize) {
        let booted = self.booted(host);
        let machine = &mut self.machines[host];
        let (Some(process), Some(node)) = (&mut machine.process, &mut machine.node) else { return };
        node.elector.lead.booted = booted;
        process.routines.told_booted = booted;
        process.routines.told_claims = None;
    }

    /// Tells a lead the time now and then, and any other elector only that the clock was set.
    fn tell_clock(&mut self, host: usize) -> Result<(), Violation> {
        let booted = self.booted(host);
        let Some(process) = &mut self.machines[host].process else { return Ok(()) };
        let is_due = match process.leader_rank() {
            Some(_) => self.now.is_multiple_of(LEAD_CLOCK_PERIOD),
            None => process.routines.told_booted.0.abs_diff(booted.0) > CLOCK_DRIFT_MAX_MS,
        };
        if !is_due {
            return Ok(());
        }
        process.routines.told_booted = booted;
        self.feed_elector(host, ElectorInput::Clock(self.wall_of(host)))
    }

    /// Tells a lead the claims that its nodes have published.
    fn tell_claims(&mut self, host: usize) -> Result<(), Violation> {
        let now = self.clock(host);
        let process = self.machines[host].process.as_mut();
        let Some(process) = process.filter(|process| process.leader_rank().is_some()) else { return Ok(()) };
        let own = process.knowledge.own_view(now);
        let views = process.knowledge.views.iter().chain([&own]);
        let of_cluster = views.filter(|view| view.identity.cluster() == own.identity.cluster());
        let by_node: BTreeMap<_, _> =
            of_cluster.filter_map(|view| Some((view.identity.id, view.claims()?))).collect();
        if process.routines.told_claims.as_deref() == Some(&by_node) {
            return Ok(());
        }
        let claims = Arc::new(by_node);
        process.routines.told_claims = Some(Arc::clone(&claims));
        self.feed_elector(host, ElectorInput::Claims(claims))
    }
}
