//! The actions of users, operators and processes, shared by schedules and fleets. Each world is an [`Environment`].
//! A `host` is the index of a machine, and times are in microseconds.

pub(crate) mod leaders;
pub(crate) mod processes;
pub(crate) mod requests;
mod setup;

use std::ops::Range;

use codeco_placement::election::elector::ElectorInput;
use codeco_placement::home::{Home, HomeOutput};
use codeco_placement::lead::{Lead, LeadOutput};
use codeco_placement::ledger::{LedgerInput, Maintenance};
use codeco_protocol::ids::ServiceName;
use codeco_protocol::units::{BootTime, WallTime};
use codeco_protocol::workload::Workload;
use fastrand::Rng;

use crate::engine::invariant::Violation;
use crate::engine::runtime::Runtime;
use crate::generator::{Dice, Drawn, Order};
use crate::oracles::{Observation, Oracles};
use crate::places::{Room, Scene};
use crate::usage::Learning;

pub(crate) use processes::ProcessEvent;
pub(crate) use requests::Target;
pub(crate) use setup::{CLOCK_ERROR_MAX_MS, Setup, UNSET_CLOCK_MS, Weather, describe_node};

/// Maximum number of operations generated until one is possible.
const TRIES_MAX: usize = 8;

/// An operation's effect on the run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effect {
    Given,
    /// Nothing exists that it could refer to, or its manifest was refused.
    Void,
}

/// The state that operations and oracles keep in either world.
#[derive(Debug, Default)]
pub(crate) struct Shared {
    pub(crate) setup: Setup,
    pub(crate) oracles: Oracles,
    pub(crate) drawn: Drawn,
    /// `None` unless the run learns.
    pub(crate) learning: Option<Learning>,
}

impl Shared {
    pub(crate) fn new(started_at: WallTime) -> Self {
        Self { setup: Setup { started_at, ..Setup::default() }, ..Self::default() }
    }
}

/// A world in which operations are carried out. The worlds differ in how a command reaches a core.
pub(crate) trait Environment: Scene + Sized {
    fn shared(&mut self) -> &mut Shared;
    /// Returns the random numbers for the operation that is under way.
    fn rng(&mut self) -> &mut Rng;
    fn trace(&mut self, text: std::fmt::Arguments<'_>);
    fn runtime(&mut self, host: usize) -> Option<&mut Runtime>;
    /// Queues an event after a random delay. A reboot of the machine cancels it.
    fn schedule(&mut self, delay: Range<u64>, host: usize, event: ProcessEvent);
    fn note_start(&mut self, host: usize, copy: &Workload) -> Result<(), Violation>;
    fn note_crash(&mut self, _host: usize, _copy: &Workload) {}
    fn count_guard_kill(&mut self);
    fn tell_ledger(&mut self, host: usize, input: LedgerInput) -> Result<(), Violation>;
    fn set_maintenance(&mut self, host: usize, maintenance: Maintenance) -> Result<(), Violation>;
    fn tell_elector(&mut self, host: usize, input: ElectorInput) -> Result<(), Violation>;

    fn is_home_idle(&self, home: usize) -> bool;
    fn is_elector_idle(&self, host: usize) -> bool;
    fn wall_at_home(&self, home: usize) -> WallTime;
    /// Runs a command on a home and executes its outputs. Returns `None` if no answer comes.
    fn command_home<T>(
        &mut self,
        home: usize,
        command: impl FnOnce(&mut Home, BootTime, &mut Vec<HomeOutput>) -> T,
    ) -> Result<Option<T>, Violation>;
    /// Runs a command on a leader and executes its outputs. Returns `None` if it takes no command now.
    fn command_lead<T>(
        &mut self,
        host: usize,
        command: impl FnOnce(&mut Lead, BootTime, &mut Vec<LeadOutput>) -> T,
    ) -> Result<Option<T>, Violation>;

    /// Carries an operation out, through [`give_common`] unless it depends on the world's network or disks.
    fn give(&mut self, order: Order) -> Result<Effect, Violation>;
    /// Applies a manifest through [`requests::submit`], and replaces the services in `renew` even if unchanged.
    fn apply_target(&mut self, target: &Target, renew: &[ServiceName]) -> Result<Effect, Violation>;
    /// Notes that an operation may move any copy.
    fn note_disturbance(&mut self) {}

    fn observe(&mut self, seen: Observation<'_>) -> Result<(), Violation> {
        // The oracles read the world as a `Scene`, which does not include them.
        let mut oracles = std::mem::take(&mut self.shared().oracles);
        let result = oracles.observe(self, seen);
        self.shared().oracles = oracles;
        result?;
        if let Some(mut learning) = self.shared().learning.take() {
            let mut drawn = std::mem::take(&mut self.shared().drawn);
            let result = learning.oracle.observe(self, seen, &mut drawn);
            self.shared().learning = Some(learning);
            self.shared().drawn = drawn;
            result?;
        }
        let Shared { setup, oracles, .. } = self.shared();
        setup.ranges.as_mut().map_or(Ok(()), |ranges| ranges.observe(seen, oracles))
    }

    /// Returns the leader on a machine, if it can take a command now.
    fn idle_lead(&self, host: usize) -> Option<&Lead> {
        let elector = self.elector(host)?;
        if self.is_elector_idle(host) && elector.is_in_charge(self.clock(host)) {
            elector.elected_lead()
        } else {
            None
        }
    }
}

/// Carries out one generated operation, if any is possible.
pub(crate) fn give_any(world: &mut impl Environment) -> Result<Option<Order>, Violation> {
    let mut sequel = world.shared().setup.sequel.take();
    for _ in 0..TRIES_MAX {
        let order = match sequel.take() {
            Some(order) => order,
            None if world.owned_apps().next().is_none() => Order::Create,
            None => {
                world.shared().setup.last_target = None;
                let orders = world.setup().orders.clone();
                world.rng().pick(&orders)
            }
        };
        if world.give(order)? == Effect::Given {
            world.shared().drawn.count_order(order);
            if order.sequel().is_some() && world.rng().chance(40) {
                world.shared().setup.sequel = order.sequel();
            }
            return Ok(Some(order));
        }
    }
    Ok(None)
}

/// Carries out an operation that is the same in every world. `host` is a random node.
pub(crate) fn give_common(
    world: &mut impl Environment,
    order: Order,
    host: usize,
) -> Result<Effect, Violation> {
    match order {
        Order::Cordon => world.set_maintenance(host, Maintenance::Cordoned)?,
        Order::DrainNode => {
            world.note_disturbance();
            let now = world.now();
            if let Some(oracle) = &mut world.shared().oracles.bad_version {
                oracle.note_drain(now, host);
            }
            world.set_maintenance(host, Maintenance::Draining)?;
        }
        Order::UncordonNode => {
            let is_closed =
                |host: &usize| world.maintenance_of(*host).is_some_and(|it| it != Maintenance::Open);
            let closed: Vec<usize> = world.hosts().filter(is_closed).collect();
            let Some(host) = world.rng().choice(closed) else { return Ok(Effect::Void) };
            world.note_disturbance();
            world.set_maintenance(host, Maintenance::Open)?;
        }
        Order::Rebalance => {
            world.note_disturbance();
            leaders::plan_random_moves(world)?;
        }
        _ => return requests::on_an_app(world, |world, target| requests::give(world, order, target)),
    }
    Ok(Effect::Given)
}
