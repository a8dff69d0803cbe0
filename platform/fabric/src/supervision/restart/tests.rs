//! Tests of restart decisions. A ticket numbers one planned restart, counting from 1. A child that fails too
//! often is "given up", and only retried after a minute.

use proptest::prelude::{Just, any};
use proptest::{prop_assert, prop_oneof, proptest};

use super::*;

const A: ChildIndex = ChildIndex(0);
const B: ChildIndex = ChildIndex(1);
const C: ChildIndex = ChildIndex(2);

fn policy() -> Policy {
    Policy {
        restart_on: RestartOn::AnyExit,
        intensity: Intensity { restarts_max: 2, window: Micros::from_secs(10) },
        backoff: Backoff { first: Micros(100), max: Micros(250) },
        jitter_percent: 0,
        retry_after: Micros::from_secs(60),
    }
}

/// A core with three children, all up.
fn started(strategy: Strategy) -> RestartCore {
    // 7 is the seed of the jitter.
    let mut core = RestartCore::new(strategy, &[policy(); 3], 7);
    assert_eq!(core.handle(BootTime(0), Input::Begin), [Action::Start(A)]);
    assert_eq!(core.handle(BootTime(0), Input::Started(A)), [Action::Start(B)]);
    assert_eq!(core.handle(BootTime(0), Input::Started(B)), [Action::Start(C)]);
    assert_eq!(core.handle(BootTime(0), Input::Started(C)), []);
    core
}

/// Returns the expected action that restarts `children` under `ticket`, `after` microseconds from now.
fn restart(ticket: u64, children: &[ChildIndex], after: u64) -> Action {
    Action::RestartAfter { ticket: Ticket(ticket), children: children.to_vec(), after: Micros(after) }
}

#[test]
fn one_for_one_failure_restarts_only_the_failed_child() {
    let mut core = started(Strategy::OneForOne);
    assert_eq!(core.handle(BootTime(5), Input::Failed(B)), [restart(1, &[B], 100)]);
    assert_eq!(core.handle(BootTime(105), Input::RestartDue(Ticket(1))), [Action::Start(B)]);
    assert_eq!(core.handle(BootTime(106), Input::Started(B)), []);
}

#[test]
fn ordered_restart_takes_its_group_along_at_once_and_uses_up_no_failures() {
    let mut core = started(Strategy::RestForOne);
    for _ in 0..10 {
        let actions = core.handle(BootTime(1), Input::RestartOrdered(B));
        assert_eq!(actions, [Action::Stop(C), Action::Stop(B), Action::Start(B)]);
        assert_eq!(core.handle(BootTime(1), Input::Started(B)), [Action::Start(C)]);
        assert_eq!(core.handle(BootTime(1), Input::Started(C)), []);
    }
    assert_eq!(core.handle(BootTime(2), Input::Failed(C)), [restart(1, &[C], 100)], "the first failure");
}

#[test]
fn ordered_restart_ends_a_wait_whose_timer_then_does_nothing() {
    let mut core = started(Strategy::OneForOne);
    assert_eq!(core.handle(BootTime(1), Input::Failed(B)), [restart(1, &[B], 100)]);
    assert_eq!(core.handle(BootTime(2), Input::RestartOrdered(B)), [Action::Start(B)]);
    assert_eq!(core.handle(BootTime(2), Input::Started(B)), []);
    assert_eq!(core.handle(BootTime(101), Input::RestartDue(Ticket(1))), []);
}

#[test]
fn one_for_all_failure_stops_the_rest_backwards_and_starts_all_forwards() {
    let mut core = started(Strategy::OneForAll);
    assert_eq!(
        core.handle(BootTime(5), Input::Failed(B)),
        [Action::Stop(C), Action::Stop(A), restart(1, &[A, B, C], 100)]
    );
    assert_eq!(core.handle(BootTime(105), Input::RestartDue(Ticket(1))), [Action::Start(A)]);
    assert_eq!(core.handle(BootTime(105), Input::Started(A)), [Action::Start(B)]);
}

#[test]
fn rest_for_one_failure_leaves_earlier_children_alone() {
    let mut core = started(Strategy::RestForOne);
    assert_eq!(core.handle(BootTime(5), Input::Failed(B)), [Action::Stop(C), restart(1, &[B, C], 100)]);
}

#[test]
fn one_for_all_start_failure_stops_those_already_started_again() {
    let mut core = started(Strategy::OneForAll);
    let _ = core.handle(BootTime(5), Input::Failed(C));
    assert_eq!(core.handle(BootTime(105), Input::RestartDue(Ticket(1))), [Action::Start(A)]);
    assert_eq!(core.handle(BootTime(105), Input::Started(A)), [Action::Start(B)]);
    assert_eq!(core.handle(BootTime(106), Input::Failed(B)), [Action::Stop(A), restart(2, &[A, B, C], 100)]);
}

#[test]
fn start_failure_does_not_hold_up_the_children_after_it() {
    let mut core = RestartCore::new(Strategy::OneForOne, &[policy(); 2], 7);
    assert_eq!(core.handle(BootTime(0), Input::Begin), [Action::Start(A)]);
    assert_eq!(core.handle(BootTime(0), Input::Failed(A)), [restart(1, &[A], 100), Action::Start(B)]);
}

#[test]
fn backoff_doubles_up_to_its_maximum() {
    let mut core = RestartCore::new(Strategy::OneForOne, &[policy_with_restarts(4)], 7);
    assert_eq!(core.handle(BootTime(0), Input::Begin), [Action::Start(A)]);
    for (round, wait) in [(1, 100), (2, 200), (3, 250), (4, 250)] {
        assert_eq!(core.handle(BootTime(round), Input::Failed(A)), [restart(round, &[A], wait)]);
        assert_eq!(core.handle(BootTime(round), Input::RestartDue(Ticket(round))), [Action::Start(A)]);
    }
}

fn policy_with_restarts(restarts_max: u32) -> Policy {
    Policy { intensity: Intensity { restarts_max, ..policy().intensity }, ..policy() }
}

/// Returns the expected action that gives `children` up under `ticket`, after `failures` failures within the
/// window.
fn give_up(ticket: u64, children: &[ChildIndex], failures: u32) -> Action {
    let (ticket, children, after) = (Ticket(ticket), children.to_vec(), Micros::from_secs(60));
    Action::GiveUp { ticket, children, failures, after }
}

#[test]
fn failures_beyond_intensity_give_the_child_up() {
    let mut core = started(Strategy::OneForOne);
    for round in 1..=2 {
        let _ = core.handle(BootTime(round), Input::Failed(B));
        assert_eq!(core.handle(BootTime(round), Input::RestartDue(Ticket(round))), [Action::Start(B)]);
    }
    assert_eq!(core.handle(BootTime(3), Input::Failed(B)), [give_up(3, &[B], 3)]);
    assert!(core.is_given_up(B) && !core.is_given_up(A) && !core.is_given_up(C));
    assert_eq!(core.handle(BootTime(9), Input::RestartDue(Ticket(2))), []);
}

#[test]
fn rest_for_one_beyond_intensity_gives_up_those_that_need_the_failed_child() {
    let mut core = RestartCore::new(Strategy::RestForOne, &[policy_with_restarts(0); 3], 7);
    let _ = core.handle(BootTime(0), Input::Begin);
    for child in [A, B, C] {
        let _ = core.handle(BootTime(0), Input::Started(child));
    }
    assert_eq!(core.handle(BootTime(1), Input::Failed(B)), [Action::Stop(C), give_up(1, &[B, C], 1)]);
    assert!(!core.is_given_up(A));
}

#[test]
fn given_up_child_is_retried_until_it_outlasts_the_window() {
    let mut core = started(Strategy::RestForOne);
    for round in 1..=2 {
        let _ = core.handle(BootTime(round), Input::Failed(B));
        let _ = core.handle(BootTime(round), Input::RestartDue(Ticket(round)));
    }
    assert_eq!(core.handle(BootTime(3), Input::Failed(B)), [give_up(3, &[B, C], 3)]);
    let mut now = BootTime(3) + Micros::from_secs(60);
    assert_eq!(core.handle(now, Input::RestartDue(Ticket(3))), [Action::Start(B)]);
    assert_eq!(core.handle(now, Input::Started(B)), [Action::Start(C)]);
    assert_eq!(core.handle(now, Input::Started(C)), []);
    assert!(!core.is_given_up(B));
    assert_eq!(
        core.handle(now, Input::Failed(B)),
        [Action::Stop(C), give_up(4, &[B, C], 1)],
        "nothing has changed: one failure is enough"
    );

    now = now + Micros::from_secs(60);
    assert_eq!(core.handle(now, Input::RestartDue(Ticket(4))), [Action::Start(B)]);
    assert_eq!(core.handle(now, Input::Started(B)), [Action::Start(C)]);
    now = now + Micros::from_secs(11);
    assert_eq!(core.handle(now, Input::Failed(B)), [restart(5, &[B, C], 100)], "it outlasted the window");
}

#[test]
fn failures_older_than_the_window_are_forgotten() {
    let mut core = started(Strategy::OneForOne);
    let mut now = BootTime(0);
    for round in 1..=20 {
        now = now + Micros::from_secs(11);
        assert_eq!(core.handle(now, Input::Failed(A)), [restart(round, &[A], 100)]);
        assert_eq!(core.handle(now, Input::RestartDue(Ticket(round))), [Action::Start(A)]);
        assert_eq!(core.handle(now, Input::Started(A)), []);
    }
}

#[test]
fn finished_child_is_restarted_only_under_any_exit() {
    let once = Policy { restart_on: RestartOn::Failure, ..policy() };
    let mut core = RestartCore::new(Strategy::OneForOne, &[once, policy()], 7);
    let _ = core.handle(BootTime(0), Input::Begin);
    let _ = core.handle(BootTime(0), Input::Started(A));
    let _ = core.handle(BootTime(0), Input::Started(B));
    assert_eq!(core.handle(BootTime(1), Input::Finished(A)), [Action::Rest(A)]);
    assert_eq!(core.handle(BootTime(1), Input::Finished(B)), [restart(1, &[B], 100)]);
}

#[test]
fn outdated_ticket_starts_nothing() {
    let mut core = started(Strategy::RestForOne);
    assert_eq!(core.handle(BootTime(1), Input::Failed(B)), [Action::Stop(C), restart(1, &[B, C], 100)]);
    assert_eq!(core.handle(BootTime(2), Input::Failed(A)), [restart(2, &[A, B, C], 100)]);
    assert_eq!(core.handle(BootTime(101), Input::RestartDue(Ticket(1))), []);
    assert_eq!(core.handle(BootTime(102), Input::RestartDue(Ticket(2))), [Action::Start(A)]);
}

#[test]
fn given_up_child_waits_for_the_child_it_depends_on() {
    let mut core = started(Strategy::RestForOne);
    for round in 1..=2 {
        let _ = core.handle(BootTime(round), Input::Failed(C));
        let _ = core.handle(BootTime(round), Input::RestartDue(Ticket(round)));
    }
    assert_eq!(core.handle(BootTime(3), Input::Failed(C)), [give_up(3, &[C], 3)]);
    let due = BootTime(3) + Micros::from_secs(60);
    assert_eq!(core.handle(due, Input::Failed(B)), [restart(4, &[B], 100)]);
    assert_eq!(core.handle(due, Input::RestartDue(Ticket(3))), []);
    assert_eq!(core.handle(due, Input::RestartDue(Ticket(4))), [Action::Start(B)]);
    assert_eq!(core.handle(due, Input::Started(B)), [Action::Start(C)]);
}

/// A shell that keeps to the contract and checks it.
struct Shell {
    core: RestartCore,
    up: Vec<bool>,
    given_up: Vec<bool>,
    timers: Vec<(BootTime, Ticket)>,
    // For each child, the times of the failures that led to a restart.
    restarts: Vec<Vec<BootTime>>,
    strategy: Strategy,
}

impl Shell {
    fn new(strategy: Strategy, children: usize, seed: u64) -> Self {
        let core = RestartCore::new(strategy, &vec![jittery(); children], seed);
        let mut shell = Self {
            core,
            up: vec![false; children],
            given_up: vec![false; children],
            timers: Vec::new(),
            restarts: vec![Vec::new(); children],
            strategy,
        };
        shell.feed(BootTime(0), Input::Begin, &mut |_| true);
        shell
    }

    /// Feeds `input` and all inputs that follow from it; `start_succeeds` decides the outcome of each start.
    fn feed(&mut self, now: BootTime, input: Input, start_succeeds: &mut dyn FnMut(ChildIndex) -> bool) {
        let mut inputs = VecDeque::from([input]);
        while let Some(input) = inputs.pop_front() {
            let mut last_stopped = usize::MAX;
            for action in self.core.handle(now, input) {
                match action {
                    Action::Start(child) => {
                        assert!(!self.up[child.0], "started twice");
                        self.given_up[child.0] = false;
                        let needs_others = self.strategy == Strategy::RestForOne;
                        assert!(
                            !needs_others || self.up[..child.0].iter().all(|up| *up),
                            "started too early"
                        );
                        self.up[child.0] = start_succeeds(child);
                        inputs.push_back(if self.up[child.0] {
                            Input::Started(child)
                        } else {
                            Input::Failed(child)
                        });
                    }
                    Action::Stop(child) => {
                        assert!(
                            self.up[child.0] && child.0 < last_stopped,
                            "stops only what runs, backwards"
                        );
                        assert_ne!(self.strategy, Strategy::OneForOne, "siblings are left alone");
                        last_stopped = child.0;
                        self.up[child.0] = false;
                    }
                    Action::RestartAfter { ticket, children, after } => {
                        // From the first back-off to the maximum plus 50 % jitter.
                        assert!(after.0 >= 100 && after.0 <= 375, "{after:?}");
                        assert!(children.is_sorted());
                        if let Input::Failed(failed) = input {
                            self.restarts[failed.0].push(now);
                        }
                        self.timers.push((now + after, ticket));
                    }
                    Action::GiveUp { ticket, children, after, .. } => {
                        for child in children {
                            self.given_up[child.0] = true;
                        }
                        self.timers.push((now + after, ticket));
                    }
                    Action::Rest(_) => unreachable!("no child may rest here"),
                }
            }
        }
    }
}

fn jittery() -> Policy {
    Policy { jitter_percent: 50, ..policy() }
}

proptest! {
    #[test]
    fn any_schedule_of_failures_keeps_the_contract(
        strategy in prop_oneof![Just(Strategy::OneForOne), Just(Strategy::OneForAll), Just(Strategy::RestForOne)],
        children in 1_usize..6,
        seed: u64,
        steps in proptest::collection::vec((0_usize..6, 0_u64..4_000_000, any::<bool>()), 1..60),
    ) {
        let mut shell = Shell::new(strategy, children, seed);
        let mut now = BootTime(0);
        // In each step, `later` microseconds pass and the due timers fire; then child `who` fails if it is
        // up.
        for (who, later, starts_well) in steps {
            now = now + Micros(later);
            let due: Vec<Ticket> = shell.timers.extract_if(.., |(at, _)| *at <= now).map(|(_, t)| t).collect();
            for ticket in due {
                let mut first = true;
                // Only the first start after this timer may fail, and it does unless `starts_well` is set.
                shell.feed(now, Input::RestartDue(ticket), &mut |_| !std::mem::take(&mut first) || starts_well);
            }
            if who < children && shell.up[who] {
                shell.up[who] = false;
                shell.feed(now, Input::Failed(ChildIndex(who)), &mut |_| true);
            }
        }
        let Intensity { restarts_max, window } = policy().intensity;
        for times in &shell.restarts {
            for run in times.windows(restarts_max as usize + 1) {
                prop_assert!(run[run.len() - 1].since(run[0]) > window, "too many restarts within the window");
            }
        }
        // Once all timers have fired, every child runs.
        for _ in 0..1_000 {
            let Some((_, ticket)) = shell.timers.pop() else { break };
            shell.feed(now, Input::RestartDue(ticket), &mut |_| true);
        }
        for child in 0..children {
            prop_assert!(shell.up[child] && !shell.given_up[child], "child {child} is down");
        }
    }
}
