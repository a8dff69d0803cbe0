//! Restart decisions: the pure core of a supervisor.
//!
//! The three strategies are those of Erlang's supervisors. The shell feeds [`Input`]s and carries out the
//! [`Action`]s in order. Each [`Action::Start`] must be answered with [`Input::Started`] or [`Input::Failed`]
//! before the next one is issued. So children always start one at a time, in the order they are listed.
//!
//! A child that fails more than [`Intensity::restarts_max`] times within [`Intensity::window`] is given up:
//! it is no longer restarted promptly.
//! Under [`Strategy::OneForAll`] and [`Strategy::RestForOne`] the children that would have restarted with it
//! are given up too, because they cannot run without it; all others stay up.
//!
//! The cause of the failure, such as a full disk, may go away, and there may be no operator to restart the
//! process. So a child that was given up is retried periodically ([`Policy::retry_after`]).

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::VecDeque;

use codeco_protocol::backoff::Backoff;
use codeco_protocol::units::{BootTime, Micros};

/// Selects the children that restart when one fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Strategy {
    /// Only the one that failed.
    OneForOne,
    /// All of them.
    OneForAll,
    /// The one that failed and those listed after it.
    RestForOne,
}

/// Selects the kinds of exit that cause a restart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RestartOn {
    /// Any end is a failure: the child is meant to run as long as its supervisor.
    AnyExit,
    /// Only a panic or an error; a child that returns has done its work.
    Failure,
}

/// The number of failures tolerated before a child is given up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Intensity {
    /// Restarts allowed within the window.
    pub restarts_max: u32,
    /// Length of the sliding window.
    pub window: Micros,
}

/// Rules for one child.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Policy {
    /// The kinds of exit that count as failures.
    pub restart_on: RestartOn,
    /// The limit at which the child is given up.
    pub intensity: Intensity,
    /// The wait before a restart, which doubles with each failure within the intensity window.
    pub backoff: Backoff,
    /// Maximum random addition to the wait, in percent, so that many children do not restart at once.
    pub jitter_percent: u32,
    /// Delay before a child that was given up is retried. If it fails again within the window, it is given up
    /// at once.
    pub retry_after: Micros,
}

impl Default for Policy {
    /// Restarts on any exit, up to five times a minute, 50 ms to 5 s apart with 25 % jitter; then retries
    /// every 30 s.
    fn default() -> Self {
        Self {
            restart_on: RestartOn::AnyExit,
            intensity: Intensity { restarts_max: 5, window: Micros::from_secs(60) },
            backoff: Backoff { first: Micros::from_millis(50), max: Micros::from_secs(5) },
            jitter_percent: 25,
            retry_after: Micros::from_secs(30),
        }
    }
}

/// The position of a child in the supervisor's list.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ChildIndex(pub usize);

/// Names one planned restart; a timer that fires with an outdated ticket does nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// An input of the core.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Input {
    /// The supervisor began: start every child.
    Begin,
    /// The child of the last [`Action::Start`] is running.
    Started(ChildIndex),
    /// A child panicked, returned an error or could not be started.
    Failed(ChildIndex),
    /// A child ended on its own, without an error.
    Finished(ChildIndex),
    /// The wait of [`Action::RestartAfter`] or [`Action::GiveUp`] is over.
    RestartDue(Ticket),
    /// An operator wants this child restarted. That is no failure, so it has no wait and counts against no limit.
    RestartOrdered(ChildIndex),
}

/// An action for the shell; actions must be carried out in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Start this child and report [`Input::Started`] or [`Input::Failed`].
    Start(ChildIndex),
    /// Stop this running child; its end is not to be reported.
    Stop(ChildIndex),
    /// Report [`Input::RestartDue`] after the wait. The children will then be started in this order.
    RestartAfter {
        /// The ticket to pass back.
        ticket: Ticket,
        /// The children that will be restarted.
        children: Vec<ChildIndex>,
        /// The wait.
        after: Micros,
    },
    /// These children are given up. Report [`Input::RestartDue`] after the wait. The first child is the one
    /// that failed.
    GiveUp {
        /// The ticket to pass back.
        ticket: Ticket,
        /// The child that failed and those that cannot run without it.
        children: Vec<ChildIndex>,
        /// Failures seen within the window.
        failures: u32,
        /// The wait.
        after: Micros,
    },
    /// The child has finished without an error and is not restarted.
    Rest(ChildIndex),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ChildState {
    // Down until the restart with this ticket is due. Ticket 0 stands for `Input::Begin`.
    Waiting(Ticket),
    // Due to start; children start one at a time.
    Queued,
    Starting,
    Running,
    // Finished without an error; never restarted.
    Resting,
    // Down until the retry with this ticket is due.
    GivenUp(Ticket),
}

#[derive(Debug)]
struct Child {
    policy: Policy,
    state: ChildState,
    /// Times of the failures within the window, oldest first; rarely more than `restarts_max + 1` entries.
    failures: VecDeque<BootTime>,
    /// End of the trial period after a retry: a failure before then gives the child up again at once.
    trial_until: BootTime,
}

/// The state machine. See the module for the contract.
#[derive(Debug)]
pub struct RestartCore {
    strategy: Strategy,
    children: Vec<Child>,
    next_ticket: u64,
    rng: fastrand::Rng,
}

impl RestartCore {
    /// A core for children with these policies; nothing runs before [`Input::Begin`].
    #[must_use]
    pub fn new(strategy: Strategy, policies: &[Policy], seed: u64) -> Self {
        let child = |policy: &Policy| Child {
            policy: *policy,
            state: ChildState::Waiting(Ticket(0)),
            failures: VecDeque::new(),
            trial_until: BootTime(0),
        };
        Self {
            strategy,
            children: policies.iter().map(child).collect(),
            next_ticket: 1,
            rng: fastrand::Rng::with_seed(seed),
        }
    }

    /// Returns `true` if the child is given up.
    #[must_use]
    pub fn is_given_up(&self, child: ChildIndex) -> bool {
        self.children.get(child.0).is_some_and(|c| matches!(c.state, ChildState::GivenUp(_)))
    }

    /// Handles one input and returns the actions. Inputs that no longer apply (an outdated ticket, the end of
    /// a child that is not up) yield none.
    #[must_use]
    pub fn handle(&mut self, now: BootTime, input: Input) -> Vec<Action> {
        match input {
            Input::Begin => self.queue_waiting(now, Ticket(0)),
            Input::RestartDue(ticket) => self.queue_waiting(now, ticket),
            Input::RestartOrdered(child) => self.handle_order(now, child),
            Input::Started(child) => self.handle_started(child),
            Input::Failed(child) => self.handle_failed(now, child),
            Input::Finished(child) => self.handle_finished(now, child),
        }
    }

    /// Queues the children that wait for `ticket`, and starts the first of them.
    fn queue_waiting(&mut self, now: BootTime, ticket: Ticket) -> Vec<Action> {
        // Under `RestForOne`, the ticket of an earlier child that is still down.
        let mut blocking_ticket = None;
        for child in &mut self.children {
            // The cases, in order:
            // 1. Given up and due, but an earlier child is still down: it waits for that child's ticket.
            // 2. Given up and due: it is retried, on trial.
            // 3. Waiting and due: it is restarted.
            // 4. Down with another ticket: under `RestForOne` it blocks the given-up children after it.
            match (child.state, blocking_ticket) {
                (ChildState::GivenUp(due), Some(blocking)) if due == ticket => {
                    child.state = ChildState::GivenUp(blocking);
                }
                (ChildState::GivenUp(due), None) if due == ticket => {
                    child.trial_until = now + child.policy.intensity.window;
                    child.state = ChildState::Queued;
                }
                (ChildState::Waiting(due), _) if due == ticket => child.state = ChildState::Queued,
                (ChildState::GivenUp(other) | ChildState::Waiting(other), _)
                    if self.strategy == Strategy::RestForOne =>
                {
                    blocking_ticket = Some(other);
                }
                _ => {}
            }
        }
        self.start_next().into_iter().collect()
    }

    /// Restarts a running child with its group. For one that is down, the wait ends now.
    fn handle_order(&mut self, now: BootTime, index: ChildIndex) -> Vec<Action> {
        let group = match self.children.get(index.0).map(|child| child.state) {
            Some(ChildState::Running) => self.group_of(index),
            Some(ChildState::Resting) => vec![index],
            Some(ChildState::Waiting(ticket) | ChildState::GivenUp(ticket)) => {
                return self.queue_waiting(now, ticket);
            }
            Some(ChildState::Queued | ChildState::Starting) | None => return Vec::new(),
        };
        let running =
            group.iter().rev().filter(|member| self.children[member.0].state == ChildState::Running);
        let mut actions: Vec<Action> = running.copied().map(Action::Stop).collect();
        self.set_all(&group, ChildState::Queued);
        actions.extend(self.start_next());
        actions
    }

    fn handle_started(&mut self, index: ChildIndex) -> Vec<Action> {
        match self.children.get_mut(index.0) {
            Some(child) if child.state == ChildState::Starting => child.state = ChildState::Running,
            _ => return Vec::new(),
        }
        self.start_next().into_iter().collect()
    }

    fn handle_finished(&mut self, now: BootTime, index: ChildIndex) -> Vec<Action> {
        match self.children.get_mut(index.0) {
            Some(child) if child.policy.restart_on == RestartOn::Failure && is_up(child.state) => {
                child.state = ChildState::Resting;
                let mut actions = vec![Action::Rest(index)];
                actions.extend(self.start_next());
                actions
            }
            _ => self.handle_failed(now, index),
        }
    }

    fn handle_failed(&mut self, now: BootTime, index: ChildIndex) -> Vec<Action> {
        let Some(child) = self.children.get_mut(index.0) else { return Vec::new() };
        if !is_up(child.state) {
            return Vec::new();
        }
        let failures = child.record_failure(now);
        let (policy, on_trial) = (child.policy, now < child.trial_until);
        let mut group = self.group_of(index);
        let mut actions = self.stop_others(&group, index);
        let ticket = Ticket(self.next_ticket);
        self.next_ticket += 1;
        if on_trial || failures > policy.intensity.restarts_max {
            self.set_all(&group, ChildState::GivenUp(ticket));
            // The child that failed is listed first.
            group.retain(|member| *member != index);
            group.insert(0, index);
            actions.push(Action::GiveUp { ticket, children: group, failures, after: policy.retry_after });
        } else {
            self.set_all(&group, ChildState::Waiting(ticket));
            let after = self.backoff_delay(policy, failures);
            actions.push(Action::RestartAfter { ticket, children: group, after });
        }
        actions.extend(self.start_next());
        actions
    }

    /// Returns the children that restart with this one, in order, except those that have finished or were
    /// given up.
    fn group_of(&self, index: ChildIndex) -> Vec<ChildIndex> {
        let range = match self.strategy {
            Strategy::OneForOne => index.0..index.0 + 1,
            Strategy::OneForAll => 0..self.children.len(),
            Strategy::RestForOne => index.0..self.children.len(),
        };
        let is_down = |state| matches!(state, ChildState::GivenUp(_) | ChildState::Resting);
        range.filter(|i| !is_down(self.children[*i].state)).map(ChildIndex).collect()
    }

    /// Returns the actions that stop the running children of `group`, other than `failed`, last first.
    fn stop_others(&self, group: &[ChildIndex], failed: ChildIndex) -> Vec<Action> {
        let running = |i: &&ChildIndex| **i != failed && self.children[i.0].state == ChildState::Running;
        group.iter().rev().filter(running).map(|i| Action::Stop(*i)).collect()
    }

    fn set_all(&mut self, group: &[ChildIndex], state: ChildState) {
        for index in group {
            self.children[index.0].state = state;
        }
    }

    fn start_next(&mut self) -> Option<Action> {
        if self.children.iter().any(|c| c.state == ChildState::Starting) {
            return None;
        }
        let index = self.children.iter().position(|c| c.state == ChildState::Queued)?;
        self.children[index].state = ChildState::Starting;
        Some(Action::Start(ChildIndex(index)))
    }

    fn backoff_delay(&mut self, policy: Policy, failures: u32) -> Micros {
        let base = policy.backoff.delay(failures.saturating_sub(1)).0;
        let jitter_max = base.saturating_mul(u64::from(policy.jitter_percent)) / 100;
        Micros(base.saturating_add(self.rng.u64(0..=jitter_max)))
    }
}

fn is_up(state: ChildState) -> bool {
    matches!(state, ChildState::Starting | ChildState::Running)
}

impl Child {
    /// Records a failure and returns the number of failures within the window.
    fn record_failure(&mut self, now: BootTime) -> u32 {
        let window = self.policy.intensity.window;
        while self.failures.front().is_some_and(|first| now.since(*first) > window) {
            self.failures.pop_front();
        }
        self.failures.push_back(now);
        u32::try_from(self.failures.len()).unwrap_or(u32::MAX)
    }
}

#[cfg(test)]
mod tests;
