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
        let worth = self.published.as_ref().is_none_or(|(at, told)| {
            *told != *fact && (now.since(*at) >= PUBLISH_INTERVAL || differs_significantly(told, fact))
        });
        if worth {
            self.published = Some((now, fact.clone()));
        }
        worth
    }
}

fn differs_significantly(published: &EnergyFact, fact: &EnergyFact) -> bool {
    let known: BTreeMap<_, _> =
        published.apps.iter().map(|app| ((app.app, app.source), app.energy)).collect();
    let grown = |told: MicroJoules, now: MicroJoules| now.0.saturating_sub(told.0) > told.0 / 10;
    (published.source, &published.trouble, published.range) != (fact.source, &fact.trouble, fact.range)
        || published.power.is_some() != fact.power.is_some()
        || published.apps.len() != fact.apps.len()
        || grown(published.node, fact.node)
        || fact
            .apps
            .iter()
            .any(|app| known.get(&(app.app, app.source)).is_none_or(|told| grown(*told, app.energy)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn news_of_counts_become_rarer_as_they_grow() {
        let mut news = EnergyThrottle::default();
        let steady =
            |second: u64| EnergyFact { node: MicroJoules(second * 50_000_000), ..EnergyFact::default() };
        let told = |news: &mut EnergyThrottle, seconds: std::ops::Range<u64>| {
            seconds.step_by(30).filter(|s| news.should_publish(BootTime(s * 1_000_000), &steady(*s))).count()
        };
        let first_hour = told(&mut news, 0..3_600);
        assert!(first_hour < 40, "{first_hour}");
        let a_day = told(&mut news, 3_600..90_000);
        assert!(a_day <= 288, "at most every five minutes: {a_day}");
        let last = BootTime(100_000_000_000);
        assert!(news.should_publish(last, &EnergyFact { trouble: "x".into(), ..steady(100_000) }));
        assert!(
            !news.should_publish(last, &EnergyFact { trouble: "x".into(), ..steady(100_000) }),
            "told already"
        );
    }
}
