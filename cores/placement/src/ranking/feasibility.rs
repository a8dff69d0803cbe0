//! Explains why no node can take a replica and what would make it fit. It summarizes the *filter reasons*:
//! for each node, the constraint that ruled it out.

use std::collections::BTreeMap;

use codeco_protocol::api::StatusReason;
use codeco_protocol::messages::{FilterReason, Shortage, watts};
use codeco_protocol::resources::{PODS, Resources};
use codeco_protocol::units::{Bytes, MilliCpu};

/// Maximum number of nodes named in one sentence.
const NAMED_MAX: usize = 3;

/// Returns every resource of which `wanted` needs more than is `free`; empty if it fits.
#[must_use]
pub fn shortages(wanted: &Resources, free: &Resources) -> Vec<Shortage> {
    let mut list = Vec::new();
    let mut push = |resource: &str, wanted: u64, free: u64| {
        if wanted > free {
            list.push(Shortage { resource: resource.to_owned(), wanted, free });
        }
    };
    push("cpu", wanted.cpu.0, free.cpu.0);
    push("memory", wanted.memory.0, free.memory.0);
    for (name, amount) in &wanted.extended {
        push(name, *amount, free.extended.get(name).copied().unwrap_or(0));
    }
    list
}

/// Formats an amount of a resource in its unit.
#[must_use]
pub fn format_amount(resource: &str, value: u64) -> String {
    match resource {
        "cpu" => MilliCpu(value).to_string(),
        "memory" => Bytes(value).to_string(),
        _ => value.to_string(),
    }
}

/// Summarizes in one sentence how many nodes each constraint rules out, and what would make the replica fit.
/// `reasons` lists the nodes of all clusters that were asked (`cluster/node`, or just the cluster if its
/// nodes are unknown), each with its filter reason.
#[must_use]
pub fn explain(wanted: &Resources, reasons: &[(String, FilterReason)]) -> String {
    if reasons.is_empty() {
        return "there is no node".into();
    }
    let mut groups: BTreeMap<String, Vec<&(String, FilterReason)>> = BTreeMap::new();
    for entry in reasons {
        groups.entry(kind(&entry.1)).or_default().push(entry);
    }
    let mut parts: Vec<(usize, String)> =
        groups.values().map(|list| (list.len(), describe_group(wanted, list))).collect();
    // The largest group comes first.
    parts.sort_by(|a, b| b.0.cmp(&a.0).then_with(|| a.1.cmp(&b.1)));
    let parts: Vec<String> = parts.into_iter().map(|(_, text)| text).collect();
    let nodes = reasons.len();
    let noun = if nodes == 1 { "candidate" } else { "candidates" };
    let remedies = remedies(wanted, reasons);
    let remedy_clause = if remedies.is_empty() {
        String::new()
    } else {
        format!("; it would fit {}", remedies.join(", or "))
    };
    format!("{nodes} {noun}: {}{remedy_clause}", parts.join(", "))
}

/// Returns the obstacle of the candidates that come closest to fitting. A filter reason about a source has no kind of
/// its own, so `untyped` names the obstacle that such reasons stand for, if the replica has a likely one.
#[must_use]
pub fn main_obstacle(reasons: &[(String, FilterReason)], untyped: Option<StatusReason>) -> StatusReason {
    let obstacles = reasons.iter().filter_map(|(_, reason)| match reason {
        FilterReason::Link { free: Some(_), .. } => Some((0, StatusReason::LinkFull)),
        FilterReason::Insufficient(_) => Some((1, StatusReason::InsufficientCapacity)),
        FilterReason::Other(_) => Some((2, untyped?)),
        FilterReason::Cordoned => Some((3, StatusReason::NodeCordoned)),
        FilterReason::Label { .. } | FilterReason::Level { .. } | FilterReason::Region { .. } => {
            Some((4, StatusReason::NoMatchingNode))
        }
        _ => None,
    });
    obstacles.min().map_or(StatusReason::Unschedulable, |(_distance, obstacle)| obstacle)
}

/// Returns the kinds of filter reasons without their figures, so the result stays the same while only the
/// figures change.
#[must_use]
pub fn reason_kinds(reasons: &[(String, FilterReason)]) -> String {
    let mut kinds: Vec<String> = reasons.iter().map(|(_, reason)| kind(reason)).collect();
    kinds.sort();
    kinds.dedup();
    kinds.join("; ")
}

/// Returns the key by which filter reasons are grouped for counting.
fn kind(reason: &FilterReason) -> String {
    match reason {
        FilterReason::Silent(_) => "silent".into(),
        FilterReason::Insufficient(list) => format!("short {}", list.first().map_or("", |s| &s.resource)),
        FilterReason::Level { field, wanted, .. } => format!("{field} {wanted}"),
        FilterReason::Spread { max, place, .. } => format!("spread {place} {max}"),
        FilterReason::Power { draws, .. } => format!("power known: {}", draws.is_some()),
        FilterReason::Delay { channel, delay, .. } => {
            format!("delay of {channel} known: {}", delay.is_some())
        }
        FilterReason::Link { link, free, .. } => format!("{link} declared: {}", free.is_some()),
        FilterReason::Region { allowed, .. } => format!("region {}", allowed.join(",")),
        FilterReason::Other(text) => crate::sources::without_age(text).to_owned(),
        other => other.to_string(),
    }
}

/// Describes a group of nodes whose filter reasons are of the same kind.
fn describe_group(wanted: &Resources, list: &[&(String, FilterReason)]) -> String {
    let count = list.len();
    let verb = |one: &str, many: &str| if count == 1 { one.to_owned() } else { many.to_owned() };
    let Some((_, first)) = list.first() else { return String::new() };
    match first {
        FilterReason::Label { key, value } => {
            format!("{count} {} label {key}={value}", verb("lacks", "lack"))
        }
        FilterReason::Insufficient(shortages) => {
            // A private cluster leaves out the amounts.
            let Some(shortage) = shortages.first() else {
                return format!("{count} {} insufficient capacity", verb("has", "have"));
            };
            // The node with the most free; the first by name among equals.
            let largest = list
                .iter()
                .filter_map(|(name, reason)| match reason {
                    FilterReason::Insufficient(list) => list.first().map(|s| (s.free, name)),
                    _ => None,
                })
                .max_by(|a, b| a.0.cmp(&b.0).then_with(|| b.1.cmp(a.1)));
            let largest_note = largest.map_or_else(String::new, |(free, name)| {
                format!(" (largest free: {} on {name})", format_amount(&shortage.resource, free))
            });
            let requested = requested_amount(wanted, &shortage.resource);
            // A replica that is admitted by use needs less than its request.
            let needed = shortage.wanted.min(requested);
            let by_use = if needed < requested { ", which it needs by its learned use" } else { "" };
            format!(
                "{count} {} less than {} {} free{by_use}{largest_note}",
                verb("has", "have"),
                format_amount(&shortage.resource, needed),
                shortage.resource
            )
        }
        FilterReason::Silent(_) => {
            let silences = list.iter().filter_map(|(_, o)| match o {
                FilterReason::Silent(age) => *age,
                _ => None,
            });
            match silences.max() {
                Some(age) => format!("{count} unreachable for {age}"),
                None => format!("{count} unreachable since this leader took over"),
            }
        }
        FilterReason::Cordoned => format!("{count} {} cordoned ({})", verb("is", "are"), names(list)),
        other => format!("{count} ({}): {other}", names(list)),
    }
}

fn requested_amount(wanted: &Resources, resource: &str) -> u64 {
    match resource {
        "cpu" => wanted.cpu.0,
        "memory" => wanted.memory.0,
        PODS => 1,
        other => wanted.extended.get(other).copied().unwrap_or(0),
    }
}

fn names(list: &[&(String, FilterReason)]) -> String {
    let mut named: Vec<&str> = list.iter().take(NAMED_MAX).map(|(name, _)| name.as_str()).collect();
    if list.len() > NAMED_MAX {
        named.push("…");
    }
    named.join(", ")
}

/// Returns changes that a user or operator could make. Each one would be enough, judging by the filter
/// reasons.
fn remedies(wanted: &Resources, reasons: &[(String, FilterReason)]) -> Vec<String> {
    let mut remedies = Vec::new();
    // Find the node that comes nearest to fitting. `missing_ppm` is the largest missing share of any request,
    // in millionths.
    let missing_ppm = |list: &[Shortage]| {
        let share =
            |s: &Shortage| (s.wanted - s.free.min(s.wanted)).saturating_mul(1_000_000) / s.wanted.max(1);
        list.iter().map(share).max().unwrap_or(0)
    };
    let nearest = reasons
        .iter()
        .filter_map(|(name, reason)| match reason {
            FilterReason::Insufficient(list) if !list.is_empty() => Some((missing_ppm(list), name, list)),
            _ => None,
        })
        .min_by(|a, b| (a.0, a.1).cmp(&(b.0, b.1)));
    if let Some((_, name, list)) = nearest {
        let amounts: Vec<String> =
            list.iter().map(|s| format!("{}: {}", s.resource, format_amount(&s.resource, s.free))).collect();
        // A request of nothing is no remedy.
        remedies.push(if list.iter().any(|s| s.free == 0) {
            format!("on a node with {wanted} free")
        } else {
            format!("with {} (on {name})", amounts.join(" and "))
        });
    }
    let label = reasons.iter().find_map(|(_, reason)| match reason {
        FilterReason::Label { key, value } => Some(format!("{key}={value}")),
        _ => None,
    });
    if let Some(label) = label {
        remedies.push(format!("on another node with label {label} and {wanted} free"));
    }
    remedies.extend(remedies_of_demands(reasons));
    if let Some((name, _)) = reasons.iter().find(|(_, reason)| *reason == FilterReason::Cordoned) {
        remedies.push(format!("perhaps after `codeco uncordon {name}`"));
    }
    remedies
}

/// Returns one remedy for each constraint other than resources and labels.
fn remedies_of_demands(reasons: &[(String, FilterReason)]) -> Vec<String> {
    let mut remedies = Vec::new();
    let mut seen = std::collections::BTreeSet::new();
    for (name, reason) in reasons {
        let remedy = match reason {
            FilterReason::Level { field, wanted, .. } => {
                let flag = if field == "securityClass" { "--security" } else { "--compliance" };
                format!("on a node that declares {wanted} (agent option {flag}), or with a lower {field}")
            }
            FilterReason::Spread { max: 1, .. } => {
                "if `placement.spread` allowed more than 1 replica".to_owned()
            }
            FilterReason::Spread { max, .. } => {
                format!("if `placement.spread` allowed more than {max} replicas")
            }
            FilterReason::Power { draws: None, .. } => {
                format!("if {name} declared its power (agent option --power-watts)")
            }
            FilterReason::Power { draws: Some(draws), max } => {
                format!("with an appEnergyLimit that gives it {} (now {})", watts(*draws), watts(*max))
            }
            FilterReason::Delay { channel, delay: Some(delay), .. } => {
                format!("with a maxDelay of channel {channel} of {delay} (on {name})")
            }
            FilterReason::Delay { channel, .. } => format!("once the delay of channel {channel} is measured"),
            FilterReason::Link { link, free: None, .. } => {
                let flag = if link.starts_with("uplink") { "--uplink" } else { "--link" };
                format!("if the capacity of the {link} were declared (agent option {flag})")
            }
            FilterReason::Link { free: Some(free), .. } => {
                format!("with {free} in ASSURED channels (on {name})")
            }
            FilterReason::Region { allowed, .. } => format!("in region {}", allowed.join(" or ")),
            FilterReason::Unfenced => {
                "on a node with a guard (agent option --cri-socket), or with partitionPolicy: autonomous"
                    .into()
            }
            _ => continue,
        };
        if seen.insert(kind(reason)) {
            remedies.push(remedy);
        }
    }
    remedies
}

#[cfg(test)]
mod tests {
    use codeco_protocol::demands::Level;
    use codeco_protocol::units::{BitsPerSecond, Micros, MilliWatts};

    use super::*;

    /// Returns the filter reason of a node with `cpu` millicores and 1 GiB free.
    fn short(wanted: &Resources, cpu: u64) -> FilterReason {
        FilterReason::Insufficient(shortages(wanted, &Resources::new(MilliCpu(cpu), Bytes(1 << 30))))
    }

    #[test]
    fn sentence_about_nodes_that_tell_no_amounts_names_no_remedy() {
        let found = [("edge-1/node-1".to_owned(), FilterReason::Insufficient(Vec::new()))];
        assert_eq!(explain(&Resources::default(), &found), "1 candidate: 1 has insufficient capacity");
    }

    #[test]
    fn sentence_counts_each_constraint_and_says_what_would_make_it_fit() {
        let wanted = Resources::new(MilliCpu(4_000), Bytes(1 << 20));
        let label = FilterReason::Label { key: "x".into(), value: "y".into() };
        let mut found: Vec<_> = (0..7).map(|i| (format!("edge-2/node-{i}"), label.clone())).collect();
        found.push(("edge-1/node-1".into(), short(&wanted, 500)));
        found.push(("edge-1/node-2".into(), short(&wanted, 2_500)));
        found.push(("edge-1/node-3".into(), short(&wanted, 1_000)));
        found.push(("edge-3/node-1".into(), FilterReason::Silent(Some(Micros::from_secs(9)))));
        found.push(("edge-3/node-2".into(), FilterReason::Silent(Some(Micros::from_secs(2)))));
        assert_eq!(
            explain(&wanted, &found),
            "12 candidates: 7 lack label x=y, 3 have less than 4 cpu free (largest free: 2500m on \
             edge-1/node-2), 2 unreachable for 9.0 s; it would fit with cpu: 2500m (on edge-1/node-2), or on \
             another node with label x=y and cpu 4, memory 1Mi free"
        );
    }

    #[test]
    fn sentence_about_two_short_resources_names_both_in_its_remedy() {
        let wanted = Resources::new(MilliCpu(4_000), Bytes(4 << 30));
        let found = [("a/n".to_owned(), short(&wanted, 1_000))];
        let sentence = explain(&wanted, &found);
        assert!(sentence.ends_with("it would fit with cpu: 1 and memory: 1Gi (on a/n)"), "{sentence}");
    }

    #[test]
    fn sentence_about_a_node_that_never_reported_has_no_age() {
        let sentence = explain(&Resources::default(), &[("a/n".to_owned(), FilterReason::Silent(None))]);
        assert!(sentence.starts_with("1 candidate: 1 unreachable since this leader took over"), "{sentence}");
    }

    #[test]
    fn sentence_without_nodes_says_so() {
        assert_eq!(explain(&Resources::default(), &[]), "there is no node");
    }

    /// Gives the reasons to the nodes `n0`, `n1` and so on.
    fn on_nodes(reasons: impl IntoIterator<Item = FilterReason>) -> Vec<(String, FilterReason)> {
        (0..).map(|index| format!("n{index}")).zip(reasons).collect()
    }

    #[test]
    fn each_constraint_has_one_remedy_that_names_what_to_change() {
        let level =
            |field: &str| FilterReason::Level { field: field.into(), wanted: Level::High, declared: None };
        let power = |draws| FilterReason::Power { draws, max: MilliWatts(2_000) };
        let delay =
            |delay| FilterReason::Delay { channel: "c".into(), other: "p".into(), delay, max: Micros(1) };
        let link =
            |link: &str, free| FilterReason::Link { link: link.into(), wanted: BitsPerSecond(9_000), free };
        for (reason, remedy) in [
            (level("securityClass"), "--security"),
            (level("complianceClass"), "--compliance"),
            (
                FilterReason::Spread { place: "node".into(), present: 3, max: 2 },
                "allowed more than 2 replicas",
            ),
            (power(None), "--power-watts"),
            (power(Some(MilliWatts(3_000))), "appEnergyLimit that gives it 3.0 W"),
            (delay(Some(Micros(7_000))), "maxDelay of channel c of 7.0 ms"),
            (delay(None), "channel c is measured"),
            (link("uplink of edge", None), "--uplink"),
            (link("link of n0", None), "--link"),
            (link("link of n0", Some(BitsPerSecond(4_000))), "4 kbit/s in ASSURED"),
            (
                FilterReason::Region { region: None, allowed: vec!["eu".into(), "us".into()] },
                "region eu or us",
            ),
            (FilterReason::Unfenced, "partitionPolicy: autonomous"),
        ] {
            let reasons = on_nodes(vec![reason; 2]);
            let sentence = explain(&Resources::default(), &reasons);
            let (_, remedies) = sentence.split_once("it would fit").expect(&sentence);
            assert_eq!(remedies.matches(remedy).count(), 1, "{sentence}");
            assert_eq!(
                main_obstacle(&reasons, None) == StatusReason::LinkFull,
                remedy.contains("kbit/s"),
                "{sentence}"
            );
        }
    }

    #[test]
    fn obstacle_is_that_of_the_node_that_comes_closest() {
        let label = || FilterReason::Label { key: "disk".into(), value: "ssd".into() };
        let obstacle = |reasons, untyped| main_obstacle(&on_nodes(reasons), untyped);
        let untyped = || FilterReason::Other("not enough cpu".into());
        assert_eq!(obstacle(vec![label()], None), StatusReason::NoMatchingNode);
        assert_eq!(obstacle(vec![label(), FilterReason::Cordoned], None), StatusReason::NodeCordoned);
        assert_eq!(obstacle(vec![untyped()], None), StatusReason::Unschedulable);
        let source = StatusReason::SourceUnavailable;
        assert_eq!(obstacle(vec![label(), untyped()], Some(source)), source);
    }

    #[test]
    fn sentence_names_at_most_three_nodes() {
        for (count, names) in [(2, "(n0, n1)"), (3, "(n0, n1, n2)"), (4, "(n0, n1, n2, …)")] {
            let sentence = explain(&Resources::default(), &on_nodes(vec![FilterReason::Cordoned; count]));
            assert!(sentence.contains(names), "{sentence}");
        }
    }

    #[test]
    fn remedy_names_the_node_that_lacks_the_smallest_share_of_a_request() {
        let wanted = Resources::new(MilliCpu(4_000), Bytes(1 << 30));
        let half_the_memory = shortages(&wanted, &Resources::new(wanted.cpu, Bytes(1 << 29)));
        let found = on_nodes([FilterReason::Insufficient(half_the_memory), short(&wanted, 3_600)]);
        let sentence = explain(&wanted, &found);
        assert!(sentence.ends_with("with cpu: 3600m (on n1)"), "{sentence}");
    }

    #[test]
    fn sentence_says_if_learned_usage_lowers_what_a_replica_needs() {
        let cpu = |millicores| Resources::new(MilliCpu(millicores), Bytes(0));
        let sentence = explain(&cpu(4_000), &on_nodes([short(&cpu(1_500), 500)]));
        assert!(
            sentence.contains("less than 1500m cpu free, which it needs by its learned use"),
            "{sentence}"
        );
    }

    #[test]
    fn kinds_of_reasons_change_with_the_constraint_but_not_with_its_figures() {
        let wanted = Resources::new(MilliCpu(4_000), Bytes(0));
        let kinds = reason_kinds(&on_nodes([short(&wanted, 500)]));
        assert_eq!(kinds, reason_kinds(&on_nodes([short(&wanted, 600), short(&wanted, 700)])));
        assert_ne!(kinds, reason_kinds(&on_nodes([FilterReason::Cordoned])));
    }
}
