//! Tests of the supervisor without processes. Every input is fed by hand.

use codeco_protocol::ids::{AppName, AppUid, Namespace, ServiceName};
use codeco_protocol::resources::Resources;
use codeco_protocol::token::Attempt;
use codeco_protocol::units::Micros;
use codeco_protocol::workload::{ContainerSpec, PartitionPolicy, RestartPolicy, WorkloadSpec};

use super::*;
use crate::replica::{KillCause, ReplicaPhase, RuntimeEventKind};

const T0: BootTime = BootTime(1_000_000);
const GRACE: Micros = Micros::from_secs(5);

/// Returns the time `millis` milliseconds after `T0`.
fn at(millis: u64) -> BootTime {
    T0 + Micros::from_millis(millis)
}

fn token(attempt: u64) -> Token {
    Token { attempt: Attempt(attempt), ..Token::default() }
}

/// Builds the workload of `web-0` with this number of containers, under `token(1)`.
fn workload(partition: PartitionPolicy, restart: RestartPolicy, containers: usize) -> Workload {
    let container = |index| ContainerSpec {
        name: format!("c{index}"),
        image: String::new(),
        command: Vec::new(),
        args: Vec::new(),
        env: Vec::new(),
        working_dir: None,
        requests: Resources::default(),
    };
    Workload {
        replica: ReplicaId { app: AppUid(1), service: ServiceName::new("web").unwrap(), index: 0 },
        token: token(1),
        spec: WorkloadSpec {
            namespace: Namespace::new("default").unwrap(),
            app: AppName::new("trial").unwrap(),
            generation: 1,
            containers: (0..containers).map(container).collect(),
            restart,
            stop_grace: GRACE,
            resources: Resources::default(),
            partition,
            pod_spec_json: String::new(),
            lost_after: None,
            settings: Default::default(),
            checkpoint: None,
            extensions: Default::default(),
        },
    }
}

/// A test harness: a supervisor with one replica.
struct Harness {
    supervisor: Supervisor,
    replica: ReplicaId,
}

impl Harness {
    /// Creates a harness in which all containers are running, with a lease until `at(60_000)`.
    fn running(workload: Workload) -> Self {
        Self::running_with(LeaseEnd::Kill, workload)
    }

    fn running_with(lease_end: LeaseEnd, workload: Workload) -> Self {
        let mut harness = Self { supervisor: Supervisor::new(lease_end), replica: workload.replica.clone() };
        harness.supervisor.handle_lease(T0, at(60_000));
        let containers = workload.spec.containers.len();
        harness.feed(|s, out| s.handle_start(T0, workload, out).unwrap());
        for index in 0..containers {
            let slot = harness.slot(index);
            harness.feed(|s, out| s.handle_spawned(T0, &slot, Some(10), out));
            harness.feed(|s, out| s.handle_running(&slot, out));
        }
        assert_eq!(harness.phase(), Some(ReplicaPhase::Running));
        harness
    }

    fn slot(&self, container: usize) -> Slot {
        Slot { replica: self.replica.clone(), token: token(1), container }
    }

    fn feed(&mut self, input: impl FnOnce(&mut Supervisor, &mut Vec<Action>)) -> Vec<Action> {
        let mut out = Vec::new();
        input(&mut self.supervisor, &mut out);
        out
    }

    /// Lets a container exit with `code`, leaving no process behind.
    fn exit_container(&mut self, now: BootTime, container: usize, code: i32) -> Vec<Action> {
        let slot = self.slot(container);
        self.feed(|s, out| {
            s.handle_exited(&slot, Exit::Code(code), out);
            s.handle_gone(now, &slot, out);
        })
    }

    /// Lets container 0 die of SIGKILL, and returns the limits that the events name.
    fn kill_container(&mut self, now: BootTime) -> Vec<KillCause> {
        let slot = self.slot(0);
        let actions = self.feed(|s, out| {
            s.handle_exited(&slot, Exit::Signal(9), out);
            s.handle_gone(now, &slot, out);
        });
        let cause = |kind| match kind {
            RuntimeEventKind::Killed { cause, .. } => Some(cause),
            _ => None,
        };
        kinds(&actions).into_iter().filter_map(cause).collect()
    }

    /// Renews the lease for a minute.
    fn renew(&mut self, now: BootTime) -> Vec<Action> {
        self.supervisor.handle_lease(now, now + Micros::from_secs(60));
        self.feed(|s, out| s.handle_time(now, out))
    }

    fn phase(&self) -> Option<ReplicaPhase> {
        self.supervisor.list().next().map(|replica| replica.phase)
    }
}

fn kinds(actions: &[Action]) -> Vec<RuntimeEventKind> {
    let events = actions.iter().filter_map(|action| match action {
        Action::Event(event) => Some(event.kind.clone()),
        _ => None,
    });
    events.collect()
}

#[test]
fn crashing_container_waits_twice_as_long_each_time_up_to_thirty_seconds() {
    let mut harness = Harness::running(workload(PartitionPolicy::Autonomous, RestartPolicy::Always, 1));
    let (slot, mut now, mut delays) = (harness.slot(0), T0, Vec::new());
    for _ in 0..11 {
        // Container 0 exits with code 1.
        let events = kinds(&harness.exit_container(now, 0, 1));
        let Some(RuntimeEventKind::Restarting { delay, .. }) = events.last() else { panic!("{events:?}") };
        delays.push(delay.0 / 1_000);
        assert_eq!(harness.supervisor.deadline(), Some(now + *delay));
        now = now + *delay;
        let actions = harness.feed(|s, out| s.handle_time(now, out));
        assert_eq!(actions, vec![Action::Spawn(slot.clone())]);
        harness.feed(|s, out| s.handle_spawned(now, &slot, None, out));
    }
    assert_eq!(delays, [100, 200, 400, 800, 1_600, 3_200, 6_400, 12_800, 25_600, 30_000, 30_000]);

    // A healthy run resets the back-off.
    let events = kinds(&harness.exit_container(now + Micros::from_secs(10), 0, 0));
    let delay = Micros::from_millis(100);
    assert_eq!(events.last(), Some(&RuntimeEventKind::Restarting { container: "c0".into(), delay }));
}

#[test]
fn lease_end_kills_the_fenced_replica_even_while_it_stops_with_grace() {
    let mut harness = Harness::running(workload(PartitionPolicy::Fence, RestartPolicy::Always, 2));
    assert_eq!(harness.supervisor.deadline(), Some(at(60_000)));
    let replica = harness.replica.clone();
    // 4 is the waiter: an arbitrary number that comes back in `StopProven`.
    harness.feed(|s, out| s.handle_stop(at(59_000), &replica, token(1), 4, out).unwrap());
    assert_eq!(harness.supervisor.deadline(), Some(at(60_000)), "the lease ends before the grace");

    let actions = harness.feed(|s, out| s.handle_time(at(60_000), out));
    let kill = |index| Action::Signal(harness.slot(index), Signal::Kill);
    assert_eq!(actions, vec![kill(0), kill(1)]);
    assert_eq!(harness.supervisor.deadline(), None, "nothing is left to wait for but the processes");
    // Containers 0 and 1 exit in turn, each with code 0.
    harness.exit_container(at(60_001), 0, 0);
    assert_eq!(harness.phase(), Some(ReplicaPhase::Stopping), "one container is still there");
    let actions = harness.exit_container(at(60_002), 1, 0);
    assert_eq!(actions.last(), Some(&Action::StopProven(4)));
    assert_eq!(harness.phase(), None);
}

#[test]
fn lease_extension_works_only_before_expiry() {
    let mut harness = Harness::running(workload(PartitionPolicy::Fence, RestartPolicy::Always, 1));
    harness.supervisor.handle_lease(T0, at(90_000));
    assert_eq!(harness.feed(|s, out| s.handle_time(at(89_999), out)), vec![]);
    harness.feed(|s, out| s.handle_time(at(90_000), out));
    harness.supervisor.handle_lease(at(90_000), at(120_000));
    let events = kinds(&harness.exit_container(at(90_001), 0, 0));
    assert_eq!(events.last(), Some(&RuntimeEventKind::LeaseExpired));
    assert_eq!(harness.phase(), Some(ReplicaPhase::LeaseExpired));
    assert_eq!(harness.supervisor.deadline(), None);
}

#[test]
fn only_fence_replicas_need_a_lease() {
    let mut supervisor = Supervisor::default();
    let autonomous = workload(PartitionPolicy::Autonomous, RestartPolicy::Always, 1);
    supervisor.handle_start(T0, autonomous, &mut Vec::new()).unwrap();
    assert_eq!(supervisor.deadline(), None);
    let fenced = Workload { token: token(2), ..workload(PartitionPolicy::Fence, RestartPolicy::Always, 1) };
    let other = ReplicaId { index: 1, ..fenced.replica.clone() };
    let refused = supervisor.handle_start(T0, Workload { replica: other, ..fenced }, &mut Vec::new());
    assert!(matches!(refused, Err(StartError::NoLease { .. })), "{refused:?}");
}

#[test]
fn job_is_stopped_at_its_deadline_and_has_failed_whatever_its_exit_status() {
    let mut job = workload(PartitionPolicy::Autonomous, RestartPolicy::OnFailure, 1);
    job.spec.pod_spec_json = r#"{"activeDeadlineSeconds": 2}"#.to_owned();
    let mut harness = Harness::running(job);
    assert_eq!(harness.supervisor.deadline(), Some(at(2_000)));
    let actions = harness.feed(|s, out| s.handle_time(at(2_000), out));
    assert!(matches!(actions[..], [Action::Signal(_, Signal::Terminate)]), "{actions:?}");
    harness.exit_container(at(2_001), 0, 0);
    assert!(matches!(harness.phase(), Some(ReplicaPhase::Failed { .. })));
}

#[test]
fn job_has_failed_once_its_retries_are_used_up_under_either_policy() {
    for policy in [RestartPolicy::Never, RestartPolicy::OnFailure] {
        let mut job = workload(PartitionPolicy::Autonomous, policy, 1);
        job.spec.set_backoff_limit(Some(1)).unwrap();
        let mut harness = Harness::running(job);
        harness.exit_container(at(1), 0, 3);
        assert_eq!(harness.phase(), Some(ReplicaPhase::BackingOff));
        let slot = harness.slot(0);
        harness.feed(|s, out| s.handle_time(at(1_000), out));
        harness.feed(|s, out| s.handle_spawned(at(1_000), &slot, Some(11), out));
        harness.exit_container(at(1_001), 0, 3);
        assert!(matches!(harness.phase(), Some(ReplicaPhase::Failed { .. })), "{policy:?}");
    }
}

#[test]
fn replica_finishes_only_if_all_containers_succeed() {
    for (code, finished) in [(0, true), (2, false)] {
        let mut harness = Harness::running(workload(PartitionPolicy::Autonomous, RestartPolicy::Never, 2));
        harness.exit_container(at(1), 0, code);
        assert_eq!(harness.phase(), Some(ReplicaPhase::Running));
        let events = kinds(&harness.exit_container(at(2), 1, 0));
        assert_eq!(events.last() == Some(&RuntimeEventKind::Finished), finished, "{events:?}");
        assert!(harness.phase().unwrap().is_ended());
        assert!(!harness.supervisor.is_active());
    }
}

#[test]
fn stop_while_waiting_for_a_restart_is_proven_at_once() {
    let mut harness = Harness::running(workload(PartitionPolicy::Autonomous, RestartPolicy::Always, 1));
    // Container 0 exits with code 1.
    harness.exit_container(at(1), 0, 1);
    assert_eq!(harness.phase(), Some(ReplicaPhase::BackingOff));
    let replica = harness.replica.clone();
    // 9 is the waiter: an arbitrary number that comes back in `StopProven`.
    let actions = harness.feed(|s, out| s.handle_stop(at(2), &replica, token(1), 9, out).unwrap());
    assert_eq!(kinds(&actions), vec![RuntimeEventKind::Stopped]);
    assert_eq!(actions.last(), Some(&Action::StopProven(9)));
}

#[test]
fn only_transient_spawn_failures_are_retried() {
    for (failure, ended) in [
        (SpawnFailure::Transient("no memory".into()), false),
        (SpawnFailure::Permanent("no command".into()), true),
    ] {
        let mut harness = Harness::running(workload(PartitionPolicy::Autonomous, RestartPolicy::Always, 1));
        harness.exit_container(at(1), 0, 1);
        let slot = harness.slot(0);
        // The first back-off is 100 ms.
        harness.feed(|s, out| s.handle_time(at(101), out));
        harness.feed(|s, out| s.handle_spawn_failed(at(101), &slot, failure, out));
        assert_eq!(harness.phase().unwrap().is_ended(), ended);
    }
}

#[test]
fn stale_stop_does_not_affect_a_newer_run() {
    let mut harness = Harness::running(workload(PartitionPolicy::Autonomous, RestartPolicy::Never, 1));
    harness.exit_container(at(1), 0, 0);
    let newer =
        Workload { token: token(2), ..workload(PartitionPolicy::Autonomous, RestartPolicy::Never, 1) };
    harness.feed(|s, out| s.handle_start(at(2), newer, out).unwrap());
    let replica = harness.replica.clone();
    harness.feed(|s, out| {
        let refused = s.handle_stop(at(3), &replica, token(1), 1, out);
        assert!(matches!(refused, Err(StopError::Stale { .. })), "{refused:?}");
    });
    assert_eq!(harness.phase(), Some(ReplicaPhase::Starting));
}

#[test]
fn replica_is_ready_only_while_every_container_serves() {
    let mut harness = Harness::running(workload(PartitionPolicy::Autonomous, RestartPolicy::Always, 2));
    let (first, second) = (harness.slot(0), harness.slot(1));
    let out = harness.feed(|s, out| s.handle_unready(&first, "why".into(), out));
    assert_eq!(kinds(&out), [RuntimeEventKind::Unready { message: "why".into() }]);
    assert_eq!(harness.phase(), Some(ReplicaPhase::Starting));
    assert_eq!(kinds(&harness.feed(|s, out| s.handle_running(&first, out))), [RuntimeEventKind::Ready]);

    harness.feed(|s, out| s.handle_unready(&first, "why".into(), out));
    harness.feed(|s, out| s.handle_exited(&second, Exit::Code(1), out));
    harness.feed(|s, out| s.handle_gone(at(1), &second, out));
    assert_eq!(harness.feed(|s, out| s.handle_running(&first, out)), [], "the second waits for its restart");
}

#[test]
fn evicted_service_is_given_back_and_evicted_job_has_failed() {
    let message = || "too many files".to_owned();
    for (restart, expected) in [
        (RestartPolicy::Always, RuntimeEventKind::Rejected { message: message() }),
        (RestartPolicy::OnFailure, RuntimeEventKind::Failed { message: message() }),
    ] {
        let mut harness = Harness::running(workload(PartitionPolicy::Autonomous, restart, 2));
        let slot = harness.slot(0);
        harness.feed(|s, out| s.handle_evicted(T0, &slot, message(), out));
        harness.exit_container(T0, 0, 1);
        assert_eq!(harness.phase(), Some(ReplicaPhase::Stopping));
        assert_eq!(kinds(&harness.exit_container(T0, 1, 0)).last(), Some(&expected));
    }
}

#[test]
fn unrunnable_container_is_rejected_after_eight_tries() {
    for restart in [RestartPolicy::Always, RestartPolicy::Never] {
        let workload = workload(PartitionPolicy::Autonomous, restart, 1);
        let mut harness = Harness { supervisor: Supervisor::default(), replica: workload.replica.clone() };
        harness.feed(|s, out| s.handle_start(T0, workload, out).unwrap());
        let (slot, mut now) = (harness.slot(0), T0);
        for tries in 1..=8 {
            let out = harness.feed(|s, out| {
                s.handle_spawned(now, &slot, None, &mut Vec::new());
                s.handle_not_runnable(&slot, "no program".into(), out);
                s.handle_exited(&slot, Exit::Code(127), out);
                s.handle_gone(now, &slot, out);
            });
            let [RuntimeEventKind::Unready { .. }, next_event] = &kinds(&out)[..] else { panic!("{out:?}") };
            assert_eq!(
                *next_event == RuntimeEventKind::Rejected { message: "no program".into() },
                tries == 8,
                "{next_event:?}"
            );
            now = harness.supervisor.deadline().unwrap_or(now);
            harness.feed(|s, out| s.handle_time(now, out));
        }
        // The replica is gone after seven back-offs: 100 + 200 + … + 6,400 ms.
        assert_eq!((harness.phase(), now), (None, at(12_700)));
    }
}

/// Returns a `fence` replica that was asked to stop a tenth of its lease before the end. Its grace period is
/// 30 s.
fn on_notice() -> Harness {
    let mut workload = workload(PartitionPolicy::Fence, RestartPolicy::OnFailure, 1);
    workload.spec.stop_grace = Micros::from_secs(30);
    let mut harness = Harness::running_with(LeaseEnd::NoticeThenKill, workload);
    assert_eq!(harness.supervisor.deadline(), Some(at(54_000)));
    assert_eq!(harness.feed(|s, out| s.handle_time(at(53_999), out)), []);
    let actions = harness.feed(|s, out| s.handle_time(at(54_000), out));
    assert_eq!(actions, [Action::Signal(harness.slot(0), Signal::Terminate)]);
    assert_eq!(harness.supervisor.deadline(), Some(at(60_000)));
    harness
}

#[test]
fn replica_that_ignores_its_notice_is_killed_at_the_end_of_the_lease() {
    let mut harness = on_notice();
    let actions = harness.feed(|s, out| s.handle_time(at(60_000), out));
    assert_eq!(actions, [Action::Signal(harness.slot(0), Signal::Kill)]);
    assert_eq!(harness.kill_container(at(60_001)), [KillCause::LeaseEnded]);
    assert_eq!(harness.phase(), Some(ReplicaPhase::LeaseExpired));
}

#[test]
fn job_that_obeys_its_notice_has_not_finished_and_ends_with_the_lease() {
    let mut harness = on_notice();
    harness.exit_container(at(54_001), 0, 0);
    assert_eq!(harness.phase(), Some(ReplicaPhase::Stopping), "it must not start again under this lease");
    let actions = harness.feed(|s, out| s.handle_time(at(60_000), out));
    assert_eq!(kinds(&actions), [RuntimeEventKind::LeaseExpired]);
    assert_eq!(harness.supervisor.deadline(), None);
}

#[test]
fn replica_that_obeyed_its_notice_ends_at_once_with_a_renewal_or_a_stop() {
    let mut renewed = on_notice();
    renewed.exit_container(at(54_001), 0, 0);
    let cause = RuntimeEventKind::Unready { message: replica::RENEWED_TOO_LATE.to_owned() };
    assert_eq!(kinds(&renewed.renew(at(55_000))), [cause, RuntimeEventKind::LeaseExpired]);

    let mut stopped = on_notice();
    stopped.exit_container(at(54_001), 0, 0);
    let replica = stopped.replica.clone();
    let actions = stopped.feed(|s, out| s.handle_stop(at(55_000), &replica, token(1), 4, out).unwrap());
    assert_eq!(actions.last(), Some(&Action::StopProven(4)));
}

#[test]
fn renewal_after_the_notice_leaves_the_whole_grace_period() {
    let mut harness = on_notice();
    let events = kinds(&harness.renew(at(55_000)));
    assert!(matches!(events[..], [RuntimeEventKind::Unready { .. }]), "{events:?}");
    assert_eq!(harness.supervisor.deadline(), Some(at(84_000)));
    harness.feed(|s, out| s.handle_time(at(84_000), out));
    assert_eq!(harness.kill_container(at(84_001)), [KillCause::GraceOver(Micros::from_secs(30))]);
    assert_eq!(harness.phase(), Some(ReplicaPhase::LeaseExpired));
}

#[test]
fn notice_is_no_longer_than_the_grace_period_and_a_renewal_before_it_stops_nothing() {
    let fenced = workload(PartitionPolicy::Fence, RestartPolicy::Always, 1);
    let mut harness = Harness::running_with(LeaseEnd::NoticeThenKill, fenced);
    assert_eq!(harness.supervisor.deadline(), Some(at(55_000)));
    assert_eq!(harness.renew(at(54_999)), []);
    assert_eq!(harness.supervisor.deadline(), Some(at(109_999)));
    assert_eq!(harness.kill_container(at(56_000)), [], "a kill by another party is a crash");
}

/// Starts a replica with the container 0, the sidecar 1 and the init container 2, up to the start of the last.
fn initialising(restart: RestartPolicy) -> Harness {
    let mut workload = workload(PartitionPolicy::Autonomous, restart, 1);
    workload.spec.pod_spec_json =
        r#"{"initContainers": [{"name": "side", "restartPolicy": "Always"}, {"name": "first"}]}"#.to_owned();
    let supervisor = Supervisor::default().with(InitContainers::Started);
    let mut harness = Harness { supervisor, replica: workload.replica.clone() };
    let (sidecar, init) = (harness.slot(1), harness.slot(2));
    assert_eq!(
        harness.feed(|s, out| s.handle_start(T0, workload, out).unwrap()),
        [Action::Spawn(sidecar.clone())]
    );
    let actions = harness.feed(|s, out| s.handle_spawned(T0, &sidecar, Some(10), out));
    assert_eq!(actions.last(), Some(&Action::Spawn(init.clone())));
    harness.feed(|s, out| s.handle_spawned(T0, &init, Some(11), out));
    harness
}

#[test]
fn init_container_is_tried_until_it_succeeds_and_the_sidecar_stops_last() {
    let mut harness = initialising(RestartPolicy::Always);
    let (main, sidecar, init) = (harness.slot(0), harness.slot(1), harness.slot(2));
    assert!(!harness.exit_container(T0, 2, 1).contains(&Action::Spawn(main.clone())));
    assert_eq!(harness.feed(|s, out| s.handle_time(at(5_000), out)), [Action::Spawn(init.clone())]);
    harness.feed(|s, out| s.handle_spawned(at(5_000), &init, Some(12), out));
    assert_eq!(harness.exit_container(at(5_000), 2, 0).last(), Some(&Action::Spawn(main.clone())));
    harness.feed(|s, out| s.handle_spawned(at(5_000), &main, Some(13), out));
    harness.feed(|s, out| s.handle_running(&sidecar, out));
    assert_eq!(kinds(&harness.feed(|s, out| s.handle_running(&main, out))), [RuntimeEventKind::Ready]);

    let actions = harness.feed(|s, out| s.handle_stop(at(6_000), &main.replica, token(1), 7, out).unwrap());
    assert_eq!(actions, [Action::Signal(main, Signal::Terminate)]);
    assert_eq!(
        harness.exit_container(at(6_000), 0, 0).last(),
        Some(&Action::Signal(sidecar, Signal::Terminate))
    );
    assert_eq!(harness.exit_container(at(6_000), 1, 0).last(), Some(&Action::StopProven(7)));
}

#[test]
fn failed_init_container_fails_a_replica_that_is_never_restarted() {
    let mut harness = initialising(RestartPolicy::Never);
    let actions = harness.exit_container(T0, 2, 1);
    assert_eq!(actions.last(), Some(&Action::Signal(harness.slot(1), Signal::Terminate)));
    let kinds = kinds(&harness.exit_container(T0, 1, 0));
    assert!(
        matches!(&kinds[..], [RuntimeEventKind::Failed { message }] if message.contains("first")),
        "{kinds:?}"
    );
}

#[test]
fn new_version_runs_beside_the_old_one_and_no_order_about_it_stops_that() {
    let mut old = workload(PartitionPolicy::Autonomous, RestartPolicy::Always, 1);
    old.spec.pod_spec_json = "{}".to_owned();
    let new =
        Workload { token: token(2), spec: WorkloadSpec { generation: 2, ..old.spec.clone() }, ..old.clone() };
    let mut harness = Harness::running(old.clone());
    let slot = Slot { token: new.token, ..harness.slot(0) };

    let mut fenced = new.clone();
    fenced.spec.partition = PartitionPolicy::Fence;
    let refused = harness.supervisor.handle_start(T0, fenced, &mut Vec::new());
    assert!(matches!(refused, Err(StartError::StillRunning { .. })));
    let stop = |s: &mut Supervisor, out: &mut Vec<Action>| {
        s.handle_stop(T0, &old.replica, token(2), 7, out).unwrap();
    };
    assert_eq!(harness.feed(stop), [Action::StopProven(7)]);

    assert_eq!(harness.feed(|s, out| s.handle_start(T0, new, out).unwrap()), [Action::Spawn(slot.clone())]);
    harness.feed(|s, out| s.handle_spawned(T0, &slot, Some(11), out));
    assert_eq!(harness.supervisor.list().count(), 2);
    assert_eq!(harness.supervisor.list_from(Bound::Excluded(old.replica.clone())).count(), 0);
    assert_eq!(harness.feed(stop), [Action::Signal(slot, Signal::Terminate)]);
}
