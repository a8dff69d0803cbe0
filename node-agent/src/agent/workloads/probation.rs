//! Probation: a copy counts as ready only after it has run healthily for a while. Otherwise a program that
//! exits soon after starting would pass as ready, and a rollout would stop healthy copies in its favour.

use codeco_protocol::units::{BootTime, Micros};

use crate::replica::{Exit, RuntimeEventKind};

/// A run that fails sooner than this counts as short. The next probation is then extended by that run's
/// length.
const SHORT_RUN: Micros = Micros::from_secs(10);
/// The least time by which a run must outlast a short one, since no two crashes take exactly as long.
const MARGIN_MIN: Micros = Micros::from_secs(1);

/// The probation of one copy.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(in crate::agent) struct Probation {
    /// Length of probation for a copy that has not failed before.
    pub(super) span: Micros,
    /// Length of the previous run, if it was short.
    penalty: Micros,
    running_since: Option<BootTime>,
    /// End of the probation, while it is in progress.
    pub(super) until: Option<BootTime>,
}

impl Probation {
    /// Handles a runtime event of the copy.
    pub(super) fn on_event(&mut self, now: BootTime, event: &RuntimeEventKind) {
        use RuntimeEventKind as E;
        match event {
            E::Ready => self.begin(now),
            // One container of a job may finish while the others keep running.
            E::Exited { exit: Exit::Code(0), .. } => {}
            // This may tell of an earlier run. An exit of the present one has its own event.
            E::Killed { .. } => {}
            // These stops are not the copy's fault, so reset the penalty.
            E::LeaseExpired | E::Lost { .. } | E::Stopped | E::Leaving { .. } => {
                *self = Self { span: self.span, ..Self::default() };
            }
            _ => self.interrupt(now),
        }
    }

    /// Starts the probation: the copy is running and its probes pass.
    fn begin(&mut self, now: BootTime) {
        let since = *self.running_since.get_or_insert(now);
        // A probe makes `span` zero, but cannot tell that the copy is about to crash again.
        let span = if self.penalty == Micros::ZERO { self.span } else { self.span.max(MARGIN_MIN) };
        self.until = Some(since + span + self.penalty);
    }

    /// Aborts the probation: the copy is no longer ready.
    fn interrupt(&mut self, now: BootTime) {
        if let Some(since) = self.running_since.take() {
            self.penalty =
                Some(now.since(since)).filter(|run_length| *run_length < SHORT_RUN).unwrap_or_default();
        }
        self.until = None;
    }

    /// Returns `true` exactly once, when the probation has been passed.
    pub(super) fn passes(&mut self, now: BootTime) -> bool {
        self.until.take_if(|until| *until <= now).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn crash_looping_copy_is_ready_in_its_first_run_at_most() {
        let at = |ms: u64| BootTime(ms * 1_000);
        // Simulates runs of the given lengths in milliseconds, and returns for each whether it passed its
        // probation.
        let ready_in = |run_lengths: &[u64]| {
            let (mut probation, mut now) =
                (Probation { span: Micros::from_secs(1), ..Probation::default() }, 0);
            let run_once = |length: &u64| {
                probation.begin(at(now));
                now += length;
                let passed = probation.passes(at(now));
                probation.interrupt(at(now));
                assert!(!probation.passes(at(now + 60_000)));
                passed
            };
            run_lengths.iter().map(run_once).collect::<Vec<_>>()
        };
        // The probation is 1,000 ms plus the previous run, if that was short. The third run needs 1,400 ms.
        assert_eq!(ready_in(&[400, 400, 1_500]), [false, false, true]);
        // The first run adds 3,000 ms to the next probation, and so on.
        assert_eq!(ready_in(&[3_000, 3_100, 3_000]), [true, false, false]);
        // A run of 60 s is not short, so it adds nothing.
        assert_eq!(ready_in(&[60_000, 1_000]), [true, true]);
    }

    #[test]
    fn copy_with_a_probe_is_ready_at_once_unless_its_last_run_was_short() {
        let at = |seconds: u64| BootTime(seconds * 1_000_000);
        let mut probation = Probation::default();
        probation.begin(at(0));
        assert!(probation.passes(at(0)));
        probation.interrupt(at(5));
        probation.begin(at(10));
        assert!(!probation.passes(at(15)), "it crashed at this age before");
        assert!(probation.passes(at(16)));
    }
}
