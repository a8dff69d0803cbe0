//! A timer that needs few events in the simulator's queue. Postponing it queues no new event: when the
//! pending event fires too early, it is queued again for the new deadline.

/// A timer with one deadline and the queue events that are pending for it.
#[derive(Debug, Default, Clone)]
pub(crate) struct Alarm {
    due: Option<u64>,
    /// Times of the pending events, latest first.
    pending: Vec<u64>,
}

impl Alarm {
    /// Sets the deadline to `when` unless it is already earlier. Returns the time of a new event to queue, if
    /// one is needed.
    pub(crate) fn set_no_later_than(&mut self, when: u64) -> Option<u64> {
        let when = self.due.map_or(when, |due| due.min(when));
        self.set(when)
    }

    /// Sets the deadline to `when`, replacing the previous one. Returns the time of a new event to queue, if
    /// one is needed.
    pub(crate) fn set(&mut self, when: u64) -> Option<u64> {
        self.due = Some(when);
        // No new event is needed if the earliest pending one fires by `when`.
        if self.pending.last().is_some_and(|next| *next <= when) {
            return None;
        }
        self.pending.push(when);
        Some(when)
    }

    /// Sets the deadline of a failure detector's tick. A reply postpones the tick that would have repeated
    /// its ping, but a tick that `is_soon` stays, or a steady flow of messages would postpone it for ever.
    pub(crate) fn follow(&mut self, when: u64, is_soon: bool) -> Option<u64> {
        if is_soon { self.set_no_later_than(when) } else { self.set(when) }
    }

    /// Returns the deadline.
    pub(crate) fn due(&self) -> Option<u64> {
        self.due
    }

    /// Handles one of the alarm's events. Returns `true` if the deadline is reached, and the time of a new
    /// event to queue, if any.
    pub(crate) fn on_event(&mut self, now: u64) -> (bool, Option<u64>) {
        self.pending.pop();
        match self.due {
            Some(due) if due <= now => {
                self.due = None;
                (true, None)
            }
            Some(due) => (false, self.set(due)),
            None => (false, None),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn postponed_alarm_fires_once_at_the_new_deadline() {
        let mut alarm = Alarm::default();
        assert_eq!(alarm.set(100), Some(100));
        assert_eq!(alarm.set(150), None);
        assert_eq!(alarm.set_no_later_than(170), None);
        assert_eq!(alarm.on_event(100), (false, Some(150)));
        assert_eq!(alarm.on_event(150), (true, None));
        assert_eq!(alarm.due(), None);
    }

    #[test]
    fn advanced_alarm_fires_early_and_can_be_set_again() {
        let mut alarm = Alarm::default();
        assert_eq!(alarm.set(100), Some(100));
        assert_eq!(alarm.set_no_later_than(40), Some(40));
        assert_eq!(alarm.on_event(40), (true, None));
        // The event queued for 100 is still pending. It will queue the one for 130, so none is needed now.
        assert_eq!(alarm.set(130), None, "the event at 100 finds it");
        assert_eq!(alarm.on_event(100), (false, Some(130)));
        assert_eq!(alarm.on_event(130), (true, None));
    }
}
