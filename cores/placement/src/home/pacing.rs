//! Bounds on the messages that a large home repeats: polls of copies, retries of waiting replicas, and the
//! burst after a restart or a partition.

use std::collections::BTreeSet;

use codeco_protocol::ids::{MemberId, ReplicaId};
use codeco_protocol::units::{BootTime, Micros};

use super::Home;
use super::adoption::weight;
use crate::rules::brake::StepLimiter;

/// Maximum number of clusters in a small fleet, where every decision lists them all and nothing is paced.
pub(super) const SMALL_FLEET_MAX: usize = 32;
/// Maximum number of recipients of repeated messages in a second. Half may come at once, which is half of
/// what a shell has in flight.
const RECIPIENTS_PER_SECOND_MAX: u64 = 1_000;
/// Maximum number of polls in a second, of all copies at rest.
const POLLS_PER_SECOND_MAX: u64 = 5;
/// Shortest interval for repeating an accepted offer. A lead reports a replica's move only once, and that
/// message may be lost.
pub(super) const ASK_AGAIN: Micros = Micros::from_secs(10);
/// Number of full passes in which a busy home repeats a message once.
const PASSES_PER_RESEND: u64 = 10;
/// Number of waiting applications that share one unit of retry delay; more of them stretch it.
const WAITING_PER_STRETCH: usize = 10;
/// Maximum factor by which retry delays are stretched.
const STRETCH_MAX: usize = 120;

/// Limits the recipients of repeated messages. A shell sends all of a pass's messages to one member together,
/// so recipients count and messages do not.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Pacer {
    limiter: StepLimiter,
    /// The recipients of the current pass.
    admitted: BTreeSet<MemberId>,
    /// True while a pass serves a user's command.
    pub(super) exempt: bool,
}

impl Pacer {
    pub(super) fn end_pass(&mut self) {
        self.admitted.clear();
        self.exempt = false;
    }
}

impl Home {
    pub(super) fn is_fleet_large(&self) -> bool {
        self.clusters.len() > SMALL_FLEET_MAX
    }

    /// Returns `true` if a repeated message may go to `to` now. If not, a later pass sends it.
    pub(super) fn may_repeat_to(&mut self, now: BootTime, to: MemberId) -> bool {
        if !self.is_fleet_large() || self.pacer.exempt || self.pacer.admitted.contains(&to) {
            return true;
        }
        self.pacer.limiter.try_step_within(now, RECIPIENTS_PER_SECOND_MAX) && self.pacer.admitted.insert(to)
    }

    /// Returns the time after which an unanswered offer, recall or backup is repeated. It grows with the
    /// backlog, in which an answer is more likely queued than lost.
    pub(super) fn resend_interval(&self) -> Micros {
        self.config.resend.max(Micros(self.agenda.pause().0 * PASSES_PER_RESEND).min(ASK_AGAIN))
    }

    /// Returns the interval between polls of a copy at rest. It grows by doubling, so that a few more
    /// mandates leave each copy its turn.
    pub(super) fn poll_interval(&self) -> Micros {
        let per_interval = POLLS_PER_SECOND_MAX * ASK_AGAIN.0 / 1_000_000;
        Micros(ASK_AGAIN.0 * (self.index.mandates as u64).div_ceil(per_interval).next_power_of_two())
    }

    /// Returns the time of the next poll of a copy at rest. In a large home each replica has its turn in the
    /// interval, so that the polls of copies that were reported together are spread.
    pub(super) fn next_poll(&self, now: BootTime, replica: &ReplicaId) -> BootTime {
        let (earliest, interval) = (now + ASK_AGAIN, self.poll_interval().0);
        if interval == ASK_AGAIN.0 {
            return earliest;
        }
        let turn = turn_of(replica, Micros(interval)).0;
        earliest + Micros((turn + interval - earliest.0 % interval) % interval)
    }

    /// Stretches the retry delay of a waiting replica, so that many of them together cost no more than a few.
    pub(super) fn stretched(&self, delay: Micros) -> Micros {
        let stretch = self.agenda.waiting.len().div_ceil(WAITING_PER_STRETCH).clamp(1, STRETCH_MAX);
        Micros(delay.0 * stretch as u64)
    }
}

/// Returns the time within a poll interval at which a replica is polled. Turns are [`ASK_AGAIN`] apart, because a poll
/// costs home and lead a pass over its application, and the polls of one turn share that.
fn turn_of(replica: &ReplicaId, interval: Micros) -> Micros {
    let mix = |sum: u128, byte: u8| sum.rotate_left(8) ^ u128::from(byte);
    let salt = replica.service.as_str().bytes().chain(replica.index.to_le_bytes()).fold(0, mix);
    let turns = interval.0 / ASK_AGAIN.0;
    Micros(weight(replica.app, MemberId(salt)) % turns * ASK_AGAIN.0)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use codeco_protocol::ids::AppUid;

    use super::*;

    #[test]
    fn polls_share_a_turn_every_ten_seconds_and_are_spread_over_all_turns() {
        let mut polls: BTreeMap<Micros, u32> = BTreeMap::new();
        for index in 0..200 {
            let replica = ReplicaId { app: AppUid(7), service: "web".parse().unwrap(), index };
            *polls.entry(turn_of(&replica, Micros::from_secs(40))).or_default() += 1;
        }
        assert!(polls.keys().copied().eq([0, 10, 20, 30].map(Micros::from_secs)), "{polls:?}");
        assert!(polls.values().all(|count| (25..=75).contains(count)), "{polls:?}");
    }
}
