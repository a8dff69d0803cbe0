//! Rate limit for publishing changes of a member's own facts.
//!
//! Every member of the cluster receives, verifies and forwards each change. A busy cluster, such as one that
//! is starting or electing a lead, must not spend all its time on that. So the larger the cluster, the less
//! often a member sends an update, and each update carries all changes since the previous one. Short bursts
//! go out at once.

use codeco_protocol::token_bucket::{Rate, TokenBucket};
use codeco_protocol::units::{BootTime, Micros};

/// Average interval between updates, per member of the cluster. All members together then send at most twenty
/// updates per second, which take about 1 % of a CPU to verify.
const PER_MEMBER: Micros = Micros::from_millis(50);
/// Upper bound of the interval between updates.
const PERIOD_MAX: Micros = Micros::from_secs(10);
/// Number of updates that the whole cluster may send without delay. Each member gets an equal share, but at
/// least one.
const BURST_OF_ALL: u64 = 64;
/// Upper bound of a member's burst, and the burst for urgent updates.
const BURST_MAX: u64 = 8;

/// Rate limiter for the updates of a member's own facts.
#[derive(Debug, Default)]
pub struct Pacing {
    bucket: TokenBucket,
}

impl Pacing {
    /// Returns the time at which a change made at `now` may be sent in a cluster of `members`, and counts it
    /// as sent.
    pub fn due(&mut self, now: BootTime, members: usize) -> BootTime {
        let members = u64::try_from(members).unwrap_or(u64::MAX).max(1);
        let rate = Rate::every(period(members), (BURST_OF_ALL / members).clamp(1, BURST_MAX));
        let due = now + self.bucket.wait_for(now, rate, 1);
        self.bucket.take(now, rate, 1);
        due
    }

    /// Returns `true` if an urgent change may be sent now, and counts it as sent in that case.
    pub fn try_send_urgent(&mut self, now: BootTime, members: usize) -> bool {
        let members = u64::try_from(members).unwrap_or(u64::MAX).max(1);
        self.bucket.try_take(now, Rate::every(period(members), BURST_MAX), 1)
    }
}

fn period(members: u64) -> Micros {
    Micros(PER_MEMBER.0.saturating_mul(members)).min(PERIOD_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the delay of each of `changes` simultaneous changes in a cluster of `members`.
    fn delays_ms(members: usize, changes: u64) -> Vec<u64> {
        let mut pacing = Pacing::default();
        let now = BootTime(1_000_000);
        (0..changes).map(|_| pacing.due(now, members).since(now).0 / 1_000).collect()
    }

    #[test]
    fn changes_beyond_the_burst_are_paced_by_cluster_size() {
        assert_eq!(delays_ms(4, 10), [0, 0, 0, 0, 0, 0, 0, 0, 200, 400]);
        assert_eq!(delays_ms(100, 3), [0, 5_000, 10_000]);
        assert_eq!(delays_ms(10_000, 3), [0, 10_000, 20_000], "the interval is capped");
    }

    #[test]
    fn urgent_changes_go_at_once_up_to_the_burst() {
        let (mut pacing, now) = (Pacing::default(), BootTime(1_000_000));
        // With 100 members the interval is 5 s. The first `BURST_MAX` changes pass.
        let allowed: Vec<bool> = (0..10).map(|_| pacing.try_send_urgent(now, 100)).collect();
        assert_eq!(allowed, [true, true, true, true, true, true, true, true, false, false]);
        assert!(pacing.try_send_urgent(now + Micros::from_secs(5), 100), "what was refused costs nothing");
        assert!(!pacing.try_send_urgent(now + Micros::from_secs(5), 100));
    }

    #[test]
    fn rare_changes_are_sent_at_once() {
        let mut pacing = Pacing::default();
        for second in 1..100 {
            let now = BootTime(second * 6_000_000);
            assert_eq!(pacing.due(now, 100), now);
        }
    }
}
