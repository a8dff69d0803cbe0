//! Rate limit for publishing a node's energy fact. Counters change constantly, and each update is signed and
//! sent to the whole fleet.

use std::collections::BTreeMap;

use codeco_protocol::gossip::EnergyFact;
use codeco_protocol::units::{BootTime, MicroJoules, Micros};

/// Any change, however small, is published after this interval.
const PUBLISH_INTERVAL: Micros = Micros::from_secs(300);

/// Decides when to publish, by comparing with the last published fact.
#[derive(Debug, Default)]
pub struct EnergyThrottle {
    published: Option<(BootTime, EnergyFact)>,
}

impl EnergyThrottle {
    /// Returns `true` if `fact` should be published now: a field other than a counter has changed, or a
    /// counter has grown by a tenth. Smaller changes wait for `PUBLISH_INTERVAL`.
    pub fn should_publish(&mut self, now: BootTime, fact: &EnergyFact) -> bool {
        let is_due = self.published.as_ref().is_none_or(|(at, published)| {
            *published != *fact
                && (now.since(*at) >= PUBLISH_INTERVAL || differs_significantly(published, fact))
        });
        if is_due {
            self.published = Some((now, fact.clone()));
        }
        is_due
    }
}

/// Returns `true` if the source, problem or range has changed, power has become known or unknown, the set of
/// applications has changed, or a counter has grown by a tenth.
fn differs_significantly(published: &EnergyFact, fact: &EnergyFact) -> bool {
    let published_energy: BTreeMap<_, _> =
        published.apps.iter().map(|app| ((app.app, app.source), app.energy)).collect();
    let grew_by_a_tenth = |old: MicroJoules, now: MicroJoules| now.0.saturating_sub(old.0) > old.0 / 10;
    (published.source, &published.problem, published.range) != (fact.source, &fact.problem, fact.range)
        || published.power.is_some() != fact.power.is_some()
        || published.apps.len() != fact.apps.len()
        || grew_by_a_tenth(published.node, fact.node)
        || fact.apps.iter().any(|app| {
            published_energy.get(&(app.app, app.source)).is_none_or(|old| grew_by_a_tenth(*old, app.energy))
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn updates_become_rarer_as_counters_grow() {
        let mut throttle = EnergyThrottle::default();
        // The fact of a node that has drawn 50 W for `second` seconds.
        let steady =
            |second: u64| EnergyFact { node: MicroJoules(second * 50_000_000), ..EnergyFact::default() };
        let count_published = |throttle: &mut EnergyThrottle, seconds: std::ops::Range<u64>| {
            seconds
                .step_by(30)
                .filter(|s| throttle.should_publish(BootTime(s * 1_000_000), &steady(*s)))
                .count()
        };
        let first_hour = count_published(&mut throttle, 0..3_600);
        assert!(first_hour < 40, "{first_hour}");
        let a_day = count_published(&mut throttle, 3_600..90_000);
        assert!(a_day <= 288, "at most every five minutes: {a_day}");
        let last = BootTime(100_000_000_000);
        assert!(throttle.should_publish(last, &EnergyFact { problem: "x".into(), ..steady(100_000) }));
        assert!(
            !throttle.should_publish(last, &EnergyFact { problem: "x".into(), ..steady(100_000) }),
            "already published"
        );
    }
}
