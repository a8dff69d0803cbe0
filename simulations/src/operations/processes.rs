//! The life of a copy's process, and the guard that ends it. Delays are in microseconds.

use codeco_placement::ledger::{LedgerInput, RuntimeFact};
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::messages::Rejection;
use codeco_protocol::token::Token;
use codeco_protocol::workload::{RestartPolicy, Workload};

use crate::engine::invariant::Violation;
use crate::engine::ports::check_ports;
use crate::engine::runtime::{Exit, Process, State};
use crate::generator::{Dice, Sight, is_broken, is_crashing, is_rejected, sites};
use crate::operations::Environment;
use crate::oracles::Observation;
use crate::places::{has_claim, has_data};

/// Something that happens on a machine without its agent. A number names a process.
#[derive(Debug, Clone)]
pub(crate) enum ProcessEvent {
    Starts(u64),
    Ready(u64),
    /// A server exits or fails its readiness probe, and then recovers.
    Crashes(u64),
    /// A job ends by itself.
    Ends(u64),
    Stops(Box<(ReplicaId, Token)>),
    /// The guard checks its lease.
    GuardFires,
    GuardKills,
}

pub(crate) fn handle<E: Environment>(
    world: &mut E,
    host: usize,
    event: ProcessEvent,
) -> Result<(), Violation> {
    let clock = world.clock(host);
    let Some(runtime) = world.runtime(host) else { return Ok(()) };
    match event {
        ProcessEvent::Starts(id) => start(world, host, id)?,
        ProcessEvent::Ready(id) => become_ready(world, host, id)?,
        ProcessEvent::Crashes(id) => crash(world, host, id)?,
        ProcessEvent::Ends(id) => end(world, host, id)?,
        ProcessEvent::Stops(copy) => {
            let (replica, token) = *copy;
            let fact = match runtime.stopped(&replica, token) {
                Some(checkpoint) if E::HAS_CHECKPOINTS => RuntimeFact::Checkpointed(checkpoint),
                _ => RuntimeFact::Stopped,
            };
            world.trace(format_args!("node {host} has stopped {replica} {token}"));
            world.tell_ledger(host, LedgerInput::Runtime { replica, token, fact })?;
        }
        ProcessEvent::GuardFires | ProcessEvent::GuardKills if runtime.lease_holds(clock) => {}
        // The delay is within the safety margin of leases.
        ProcessEvent::GuardFires => world.schedule(0..400_000, host, ProcessEvent::GuardKills),
        ProcessEvent::GuardKills => {
            for (replica, token) in runtime.kill_fenced() {
                world.count_guard_kill();
                world.trace(format_args!("the guard on node {host} kills {replica}"));
                world
                    .tell_ledger(host, LedgerInput::Runtime { replica, token, fact: RuntimeFact::Fenced })?;
            }
        }
    }
    Ok(())
}

fn report(
    world: &mut impl Environment,
    host: usize,
    copy: Workload,
    fact: RuntimeFact,
) -> Result<(), Violation> {
    world.tell_ledger(host, LedgerInput::Runtime { replica: copy.replica, token: copy.token, fact })
}

fn process(world: &mut impl Environment, host: usize, id: u64) -> Option<&mut Process> {
    world.runtime(host)?.by_id(id)
}

/// Starts a pending process. A runtime refuses one whose claim is missing, and the guard a `fence` copy without a lease.
fn start(world: &mut impl Environment, host: usize, id: u64) -> Result<(), Violation> {
    let clock = world.clock(host);
    let lacks_claim = world.draws_manifests() && !world.setup().claims.contains(&host);
    let Some(runtime) = world.runtime(host) else { return Ok(()) };
    let has_lease = runtime.lease_holds(clock);
    let Some(process) = runtime.by_id(id).filter(|it| it.state == State::Pending) else { return Ok(()) };
    let copy = process.workload.clone();
    if has_claim(&copy.spec) && lacks_claim {
        runtime.remove(&copy.replica, copy.token);
        world.shared().drawn.count_sight(Sight::ClaimRefused);
        world.trace(format_args!("node {host} lacks the claim of {}", copy.replica));
        let rejection = Rejection::NoVolume(format!("no claim {}", sites::CLAIM));
        return report(world, host, copy, RuntimeFact::Rejected(rejection));
    }
    if is_rejected(&copy.spec) {
        runtime.remove(&copy.replica, copy.token);
        return report(
            world,
            host,
            copy,
            RuntimeFact::Rejected(Rejection::NoObject("no settings".to_owned())),
        );
    }
    if process.needs_lease() && !has_lease {
        runtime.remove(&copy.replica, copy.token);
        return report(world, host, copy, RuntimeFact::Fenced);
    }
    process.state = State::Running;
    if let Some(name) = world.node(host).map(|node| node.config.name.clone()) {
        world.trace(format_args!("{name} runs {} {}", copy.replica, copy.token));
    }
    if has_data(&copy.spec) {
        world.shared().drawn.count_sight(Sight::CopyWithDataStarted);
    }
    if copy.spec.schedule().is_some() {
        world.shared().drawn.count_sight(Sight::ScheduledRunStarted);
    }
    world.observe(Observation::Started { host, copy: &copy })?;
    if world.draws_manifests()
        && let Some(node) = world.node(host)
    {
        check_ports(node.config, node.runtime, &copy)?;
    }
    if world.draws_manifests() && copy.spec.is_job() {
        world.schedule(300_000..5_000_000, host, ProcessEvent::Ends(id));
    }
    world.note_start(host, &copy)?;
    world.schedule(1_000..800_000, host, ProcessEvent::Ready(id));
    report(world, host, copy, RuntimeFact::Starting)
}

/// Makes a process ready, unless its version is broken.
fn become_ready(world: &mut impl Environment, host: usize, id: u64) -> Result<(), Violation> {
    let can_serve = |it: &&mut Process| it.runs() && !it.stopping && !is_broken(&it.workload.spec);
    let Some(process) = process(world, host, id).filter(can_serve) else { return Ok(()) };
    process.state = State::Ready;
    let copy = process.workload.clone();
    let cluster = world.cluster_of(host);
    world.shared().setup.ranges.iter_mut().for_each(|ranges| ranges.note_ready(cluster, &copy));
    world.observe(Observation::Ready(&copy.replica))?;
    if is_crashing(&copy.spec) && !copy.spec.is_job() {
        // This is shorter than every generated soak.
        world.schedule(300_000..1_200_000, host, ProcessEvent::Crashes(id));
    } else if world.setup().has_flapping() && !copy.spec.is_job() && world.rng().chance(40) {
        world.schedule(300_000..9_000_000, host, ProcessEvent::Crashes(id));
    }
    report(world, host, copy, RuntimeFact::Ready)
}

fn crash(world: &mut impl Environment, host: usize, id: u64) -> Result<(), Violation> {
    let Some(process) = process(world, host, id).filter(|it| !it.stopping) else { return Ok(()) };
    process.state = State::Running;
    let copy = process.workload.clone();
    world.note_crash(host, &copy);
    world.shared().setup.crashed.insert(copy.replica.app);
    world.shared().drawn.count_sight(Sight::ServerCrashed);
    world.schedule(500_000..2_000_000, host, ProcessEvent::Ready(id));
    report(world, host, copy, RuntimeFact::Starting)
}

/// Ends a job's process, unless it is being stopped. With `OnFailure` and no limit, it is retried until it succeeds.
fn end(world: &mut impl Environment, host: usize, id: u64) -> Result<(), Violation> {
    let running = process(world, host, id).filter(|it| it.runs() && !it.stopping);
    let Some(copy) = running.map(|it| it.workload.clone()) else { return Ok(()) };
    let fails = copy.spec.restart_policy_after(u32::MAX) == RestartPolicy::Never
        && (is_broken(&copy.spec) || world.rng().chance(25));
    let exit = if fails { Exit::Failure } else { Exit::Success };
    if let Some(process) = process(world, host, id) {
        process.exit = Some(exit);
    }
    world.shared().drawn.count_sight(if fails { Sight::RunFailed } else { Sight::RunCompleted });
    world.trace(format_args!("node {host} ends {} {}: {exit:?}", copy.replica, copy.token));
    world.observe(Observation::Ended { host, copy: &copy, exit })?;
    report(world, host, copy, exit.fact())
}

/// Checks a ledger's first order to stop a process, before the runtime obeys it. Returns that process.
pub(crate) fn check_stop(
    world: &mut impl Environment,
    host: usize,
    replica: &ReplicaId,
    token: Token,
) -> Result<Option<Process>, Violation> {
    let process = world.node(host).and_then(|node| node.runtime.process(replica, token));
    let Some(process) = process.filter(|it| !it.stopping).cloned() else { return Ok(None) };
    world.observe(Observation::Stopping { host, process: &process })?;
    Ok(Some(process))
}
