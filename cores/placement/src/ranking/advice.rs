//! The forecast part of a node's score, called advice. It is shown like every other part, and applies only
//! while the cluster's lead trusts the forecast model.
//!
//! Without advice nothing is added or recomputed, so scores are bit-identical to those of the heuristic.

use std::collections::BTreeMap;

use codeco_protocol::ids::NodeId;
use codeco_protocol::messages::Profile;
use codeco_protocol::resources::Resources;
use codeco_protocol::units::BootTime;
use codeco_protocol::usage::Use;

use crate::ranking::score::{Candidate, Part, SAFETY_SHARE, Site};

/// Name of this part in a score.
pub const PART: &str = "advice";
/// Lower bound on the divisor that normalizes the excess, so that a small mean excess is not magnified. The
/// excess is the load above `SAFETY_SHARE`, the share of a node's capacity that is safe to use.
const EXCESS_DIVISOR_MIN: f64 = 0.1;

/// Forecast peak load of a node, as shares of its capacity: the largest 95th percentile in the forecast
/// period.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Peak {
    /// CPU.
    pub cpu: f64,
    /// Memory.
    pub memory: f64,
}

/// The forecast for one node, if there is one.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub enum Outlook {
    /// Forecasts are not in use.
    #[default]
    Off,
    /// There is no forecast for this node. Never interpreted as «no load».
    Unknown,
    /// A forecast.
    Peak(Peak),
}

/// Forecasts for a cluster, which its lead may use until they expire.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Advice {
    /// The model's name, version and trust level, for decision records.
    pub model: String,
    /// True if the forecasts affect scores.
    pub active: bool,
    /// Forecasts by node.
    pub peaks: BTreeMap<NodeId, Peak>,
    /// Expiry time, because the forecaster may have died.
    pub until: BootTime,
}

impl Advice {
    /// Returns the forecast for `node` at `now`.
    #[must_use]
    pub fn outlook(&self, now: BootTime, node: NodeId) -> Outlook {
        if !self.active || now >= self.until {
            return Outlook::Off;
        }
        let is_finite = |peak: &&Peak| peak.cpu.is_finite() && peak.memory.is_finite();
        self.peaks.get(&node).filter(is_finite).map_or(Outlook::Unknown, |peak| Outlook::Peak(*peak))
    }
}

pub(super) fn weight(profile: Profile) -> f64 {
    match profile {
        Profile::Balanced => 1.0,
        Profile::Resilience => 1.5,
        Profile::Latency => 0.75,
        Profile::Greenness | Profile::Cost => 0.5,
    }
}

/// Adds the advice part to the score of every candidate that passed the filters. `candidates` are in the
/// order of `sites`.
pub(crate) fn add(candidates: &mut [Candidate], sites: &[Site], wanted: &Resources, profile: Profile) {
    let uses_forecast = |site: &Site| site.outlook != Outlook::Off;
    if !sites.iter().any(uses_forecast) {
        return;
    }
    let feasible = || candidates.iter().zip(sites).filter(|(candidate, _)| candidate.filter_reason.is_none());
    let worst = feasible().fold(Peak { cpu: 0.0, memory: 0.0 }, |worst, (_, site)| match site.outlook {
        Outlook::Peak(peak) => Peak { cpu: worst.cpu.max(peak.cpu), memory: worst.memory.max(peak.memory) },
        Outlook::Off | Outlook::Unknown => worst,
    });
    let values: Vec<f64> = sites.iter().map(|site| over_safety(site, wanted, worst)).collect();
    let feasible_values: Vec<f64> = candidates
        .iter()
        .zip(&values)
        .filter(|(candidate, _)| candidate.filter_reason.is_none())
        .map(|(_, value)| *value)
        .collect();
    #[allow(clippy::cast_precision_loss)]
    let mean = feasible_values.iter().sum::<f64>() / (feasible_values.len().max(1) as f64);
    let weight = weight(profile);
    for ((candidate, site), raw) in candidates.iter_mut().zip(sites).zip(values) {
        if candidate.filter_reason.is_some() {
            continue;
        }
        let normalized = raw / mean.max(EXCESS_DIVISOR_MIN);
        let contribution = normalized * weight;
        let note = match site.outlook {
            Outlook::Peak(_) => "forecast load above the safety share",
            Outlook::Off | Outlook::Unknown => {
                "no forecast: the worst one known, or the reserved load, is assumed"
            }
        };
        candidate.total += contribution;
        candidate.parts.push(Part {
            name: PART,
            raw,
            unit: "share",
            normalized,
            weight,
            contribution,
            note: Some(note),
        });
    }
}

/// Returns the amount by which the node's forecast load, including the replica, exceeds the safety share.
fn over_safety(site: &Site, wanted: &Resources, worst: Peak) -> f64 {
    let share = |part: f64, total: f64| if total > 0.0 { part / total } else { 1.0 };
    let (cpu, memory) = (site.capacity.cpu.as_f64(), site.capacity.memory.as_f64());
    let peak = match site.outlook {
        Outlook::Peak(peak) => peak,
        // Without a forecast, assume the worst one among the candidates, or the node's reservations if they
        // are higher.
        Outlook::Off | Outlook::Unknown => Peak {
            cpu: worst.cpu.max(share(cpu - site.free.cpu.as_f64(), cpu)),
            memory: worst.memory.max(share(memory - site.free.memory.as_f64(), memory)),
        },
    };
    // The forecast adds only the load that no profile explains, such as the host's own.
    let (added, explained) = match site.usage.expected {
        Some(expected) => (expected.own, site.shares_of(expected.peak)),
        None => (Use::of(wanted), [0.0; 2]),
    };
    let after_cpu = peak.cpu.clamp(0.0, 1.0) + share(added.cpu.as_f64(), cpu);
    let after_memory = peak.memory.clamp(0.0, 1.0) + share(added.memory.as_f64(), memory);
    let limits = explained.map(|share| share.max(SAFETY_SHARE));
    (after_cpu - limits[0]).max(after_memory - limits[1]).max(0.0)
}

/// Returns a candidate's total score without the advice part, so that bids of clusters with and without
/// advice are comparable.
#[must_use]
pub fn total_without_advice(candidate: &Candidate) -> f64 {
    let advised = candidate.parts.iter().filter(|part| part.name == PART).map(|part| part.contribution);
    candidate.total - advised.sum::<f64>()
}

#[cfg(test)]
mod tests {
    use codeco_protocol::ids::MemberId;
    use codeco_protocol::units::{Bytes, MilliCpu};
    use proptest::prelude::*;

    use super::*;
    use crate::ranking::score::rank;

    /// Returns a node of 1,000 millicores, of which `free` are free.
    fn site(name: &str, free: u64, outlook: Outlook) -> Site {
        Site { outlook, ..crate::ranking::score::tests::site(name, free) }
    }

    fn peak(cpu: f64) -> Outlook {
        Outlook::Peak(Peak { cpu, memory: 0.1 })
    }

    fn wanted() -> Resources {
        Resources::new(MilliCpu(100), Bytes(100))
    }

    fn best(sites: &[Site]) -> Option<String> {
        rank(sites, &wanted(), &[], Profile::Balanced).best().map(|best| best.name.clone())
    }

    #[test]
    fn overload_forecast_changes_the_decision_and_shows_as_a_part() {
        let unadvised = [site("a", 1_000, Outlook::Off), site("b", 1_000, Outlook::Off)];
        assert_eq!(best(&unadvised).as_deref(), Some("a"), "alike: the name decides");
        let advised = [site("a", 1_000, peak(0.95)), site("b", 1_000, peak(0.2))];
        assert_eq!(best(&advised).as_deref(), Some("b"));
        let ranking = rank(&advised, &wanted(), &[], Profile::Balanced);
        for candidate in &ranking.candidates {
            let part = candidate.parts.iter().find(|part| part.name == PART).unwrap();
            assert!((part.normalized * part.weight - part.contribution).abs() < 1e-12);
            let sum: f64 = candidate.parts.iter().map(|part| part.contribution).sum();
            assert!((sum - candidate.total).abs() < 1e-9);
        }
        let overloaded = ranking.candidates.iter().find(|c| c.name == "a").unwrap();
        // The forecast, plus the replica's request, minus `SAFETY_SHARE`.
        assert!((overloaded.parts.last().unwrap().raw - 0.25).abs() < 1e-9, "0.95 + 0.1 - 0.8");
        assert!(total_without_advice(overloaded) < overloaded.total);
    }

    #[test]
    fn forecast_below_the_safety_share_changes_nothing() {
        let advised = [site("a", 1_000, peak(0.5)), site("b", 1_000, peak(0.1))];
        assert_eq!(best(&advised).as_deref(), Some("a"));
    }

    #[test]
    fn unknown_forecast_counts_as_the_worst_known_or_the_reserved_load() {
        let sites =
            [site("a", 1_000, Outlook::Unknown), site("b", 1_000, peak(0.95)), site("c", 1_000, peak(0.3))];
        assert_eq!(best(&sites).as_deref(), Some("c"));
        let full = [site("a", 150, Outlook::Unknown), site("b", 150, peak(0.2))];
        let ranking = rank(&full, &wanted(), &[], Profile::Balanced);
        let raw = |name: &str| {
            let found = ranking.candidates.iter().find(|c| c.name == name).unwrap();
            found.parts.iter().find(|part| part.name == PART).unwrap().raw
        };
        assert!((raw("a") - 0.15).abs() < 1e-9, "0.85 promised, 0.1 more: {}", raw("a"));
        assert!(raw("b").abs() < 1e-9);
    }

    #[test]
    fn inactive_expired_or_nan_advice_is_ignored() {
        let node = MemberId(1);
        let mut advice = Advice {
            model: "load/1".into(),
            active: true,
            peaks: [(node, Peak { cpu: 0.9, memory: 0.1 })].into(),
            until: BootTime(100),
        };
        assert!(matches!(advice.outlook(BootTime(99), node), Outlook::Peak(_)));
        assert_eq!(advice.outlook(BootTime(99), MemberId(2)), Outlook::Unknown);
        assert_eq!(advice.outlook(BootTime(100), node), Outlook::Off);
        advice.peaks.insert(node, Peak { cpu: f64::NAN, memory: 0.1 });
        assert_eq!(advice.outlook(BootTime(99), node), Outlook::Unknown);
        advice.active = false;
        assert_eq!(advice.outlook(BootTime(99), node), Outlook::Off);
    }

    #[test]
    fn excess_of_either_resource_is_weighted_relative_to_the_mean_of_the_nodes_that_fit() {
        let sites = [
            site("forecast", 1_000, Outlook::Peak(Peak { cpu: 0.1, memory: 0.8 })),
            Site {
                free: Resources::new(MilliCpu(1_000), Bytes(100)),
                ..site("reserved", 0, Outlook::Unknown)
            },
            site("full", 0, peak(1.0)),
        ];
        let ranking = rank(&sites, &wanted(), &[], Profile::Resilience);
        // The excesses of memory are 0.1 and 0.2, and the profile's weight is 1.5.
        for (name, expected) in [("forecast", 1.0), ("reserved", 2.0)] {
            let candidate = ranking.candidates.iter().find(|candidate| candidate.name == name).unwrap();
            assert!(
                (candidate.total - total_without_advice(candidate) - expected).abs() < 1e-9,
                "{candidate:?}"
            );
        }
    }

    proptest! {
        #[test]
        fn ranking_without_advice_equals_the_other_parts_bit_for_bit(
            sites in proptest::collection::vec((100_u64..1_000, 0_u32..4, 0_u64..9, 0.0_f64..1.2), 1..12),
        ) {
            // Each tuple holds the free millicores, two numbers that add up to the node's copies, and the
            // forecast CPU load.
            let with = |advised: bool| -> Vec<Site> {
                let of = |(at, (free, copies, delay, cpu)): (usize, &(u64, u32, u64, f64))| {
                    let outlook = if advised { peak(*cpu) } else { Outlook::Off };
                    let mut site = site(&format!("n{at}"), *free, outlook);
                    site.copies = *copies + u32::try_from(*delay).unwrap();
                    site
                };
                sites.iter().enumerate().map(of).collect()
            };
            let plain = rank(&with(false), &wanted(), &[], Profile::Balanced);
            let advised = rank(&with(true), &wanted(), &[], Profile::Balanced);
            for candidate in &plain.candidates {
                prop_assert!(candidate.parts.iter().all(|part| part.name != PART));
                let same = advised.candidates.iter().find(|c| c.name == candidate.name).unwrap();
                let rest = &same.parts[..same.parts.len() - 1];
                prop_assert_eq!(rest.len(), candidate.parts.len());
                for (a, b) in rest.iter().zip(&candidate.parts) {
                    prop_assert_eq!(a.contribution.to_bits(), b.contribution.to_bits());
                }
                let sum = rest.iter().fold(0.0_f64, |sum, part| sum + part.contribution);
                prop_assert_eq!(sum.to_bits(), candidate.total.to_bits());
            }
        }
    }
}
