//! API views of a node's facts, and selection of nodes by fact.

use codeco_membership::View;
use codeco_protocol::api::{FactSource, FactView, NodeView, Selector};
use codeco_protocol::demands::{ARCH_LABEL, Level, architecture};
use codeco_protocol::gossip::{EnergyFact, HOST_ITEMS_MAX};
use codeco_protocol::messages::{NodeFacts, watts};
use codeco_protocol::passwords::without_passwords;
use codeco_protocol::units::{BootTime, MilliWatts};

/// Maximum length of a displayed error text, in characters.
const VALUE_MAX: usize = 300;

/// Returns all facts of a node, each with its maximum age and its source: discovered by the node, or declared
/// by an operator.
#[must_use]
pub fn fact_views(view: &View, now: BootTime) -> Vec<FactView> {
    let heartbeat_age_ms = view.age(now).0 / 1_000;
    let mut facts = Vec::new();
    let mut add = |name: &str, value: String, source, age_ms| {
        facts.push(FactView { name: name.to_owned(), value, source, age_ms });
    };
    if let Some(host) = view.host() {
        let scan_age_ms = heartbeat_age_ms.saturating_add(u64::from(host.scan_interval_seconds) * 1_000);
        for (name, value) in host.discovered.iter().take(HOST_ITEMS_MAX) {
            add(name, value.clone(), FactSource::Discovered, scan_age_ms);
        }
        let images = host.images.as_ref();
        let text = images.map_or("not listed".to_owned(), |images| {
            images.iter().take(HOST_ITEMS_MAX).cloned().collect::<Vec<_>>().join(", ")
        });
        add("images", text, FactSource::Discovered, scan_age_ms);
        for (name, value) in host.data_sources.iter().take(HOST_ITEMS_MAX) {
            // Nodes up to 0.2.0 publish their passwords.
            add(
                &format!("data-source/{name}"),
                without_passwords(value),
                FactSource::Declared,
                heartbeat_age_ms,
            );
        }
    }
    for (name, value) in view.energy().into_iter().flat_map(energy_facts) {
        add(name, value, FactSource::Discovered, heartbeat_age_ms);
    }
    if let Some(accounts) = view.accounts() {
        add("energy-idle", accounts.idle.microjoules.to_string(), FactSource::Discovered, heartbeat_age_ms);
        add("carbon", accounts.node.carbon_text(), FactSource::Discovered, heartbeat_age_ms);
    }
    // The measured range is a pair: the idle power, if it was measured, and the power at full load.
    let measured = view.energy().and_then(|energy| energy.range);
    if let Some(node) = view.member().and_then(|member| member.node.as_ref()) {
        for (name, value) in declared_facts(node) {
            // A power value counts as discovered if the node has measured it.
            let is_measured = match name {
                "power-full" => measured.is_some(),
                "power-idle" => measured.is_some_and(|(idle, _)| idle.is_some()),
                _ => false,
            };
            add(
                name,
                value,
                if is_measured { FactSource::Discovered } else { FactSource::Declared },
                heartbeat_age_ms,
            );
        }
    }
    facts
}

/// Puts the word `private` in place of the facts about a node's energy.
pub(crate) fn hide_measurements(facts: &mut Vec<FactView>) {
    facts
        .retain(|fact| !["energy", "energy-source", "energy-idle", "power", "carbon"].contains(&&*fact.name));
    let (name, value) = ("energy".to_owned(), "private".to_owned());
    facts.push(FactView { name, value, source: FactSource::Discovered, age_ms: 0 });
}

/// Returns a node's energy facts. If its energy is unknown, the fact gives the reason.
fn energy_facts(fact: &EnergyFact) -> Vec<(&'static str, String)> {
    let trouble = fact.problem.chars().take(VALUE_MAX).collect::<String>();
    let Some(source) = fact.source else { return vec![("energy", format!("unknown: {trouble}"))] };
    let trouble_suffix = if trouble.is_empty() { String::new() } else { format!("; {trouble}") };
    let mut facts =
        vec![("energy", fact.node.to_string()), ("energy-source", format!("{source}{trouble_suffix}"))];
    facts.extend(fact.power.map(|power| ("power", watts(power))));
    facts
}

/// Returns the facts that an operator declared for a node. Undeclared facts are omitted, not shown as none.
fn declared_facts(node: &NodeFacts) -> Vec<(&'static str, String)> {
    let watts = |power: MilliWatts| format!("{} W", power.as_f64() / 1_000.0);
    let level = |level: Option<Level>| level.map(|level| level.as_str().to_owned());
    let traits = &node.traits;
    let all = [
        ("compliance", level(traits.compliance)),
        ("cost", traits.cost.map(|cost| format!("{} a core and hour", Thousandths(cost)))),
        ("link", traits.link.map(|link| link.to_string())),
        ("portability", level(traits.portability)),
        ("power-full", node.power.map(|(_, full)| watts(full))),
        ("power-idle", node.power.map(|(idle, _)| watts(idle))),
        ("security", level(traits.security)),
    ];
    all.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
}

/// Thousandths of a unit, written as a decimal number.
struct Thousandths(u64);

impl std::fmt::Display for Thousandths {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}.{:03}", self.0 / 1_000, self.0 % 1_000)
    }
}

/// Returns `true` if the node matches the selector. A key is a label, a fact as `fact/NAME`, or a data source
/// as `data-source/NAME`.
#[must_use]
pub fn is_selected(node: &NodeView, selector: &Selector) -> bool {
    let text = selector.to_string();
    // An architecture has two names, such as `amd64` and `x86_64`; compare the node's under the name that the
    // selector uses.
    let selector_spelling = |node_architecture: &str| {
        text.split([',', '=', '(', ')', ' '])
            .find(|word| architecture(word) == architecture(node_architecture))
    };
    selector.matches(|key| {
        let label = node.labels.get(key).map(String::as_str);
        // The value of a key is, in this order: the architecture as the selector spells it, the node's label,
        // or a fact.
        label.filter(|_| key == ARCH_LABEL).and_then(selector_spelling).or(label).or_else(|| {
            let name =
                key.strip_prefix("fact/").or_else(|| key.starts_with("data-source/").then_some(key))?;
            node.facts.iter().find(|fact| fact.name == name).map(|fact| fact.value.as_str())
        })
    })
}

#[cfg(test)]
mod tests {
    use codeco_membership::{OwnState, Views};
    use codeco_protocol::demands::NodeTraits;
    use codeco_protocol::gossip::FactKey;
    use codeco_protocol::gossip::{Fact, HostFact};
    use codeco_protocol::ids::{ClusterName, Identity, MemberId, Role};

    use super::*;

    fn view(host: HostFact) -> View {
        let owner = Identity { role: Role::Node(ClusterName::new("c").unwrap()), id: MemberId(1) };
        let (mut own, mut views) = (OwnState::new(1), Views::default());
        own.set(&FactKey::Host, Fact::Host(Box::new(host)));
        views.apply(BootTime(0), &owner, own.delta(0)).unwrap();
        views.get(MemberId(1)).unwrap().clone()
    }

    #[test]
    fn fact_age_is_the_heartbeat_age_plus_one_scan() {
        let host = HostFact {
            discovered: vec![("os".into(), "Debian".into())],
            data_sources: vec![("camera".into(), "rtsp://user:password@c".into())],
            images: None,
            scan_interval_seconds: 30,
        };
        let facts = fact_views(&view(host), BootTime(2_000_000));
        let age = |name: &str| facts.iter().find(|fact| fact.name == name).map(|fact| fact.age_ms);
        // The heartbeat is 2 s old, and the scan interval is 30 s.
        assert_eq!(age("os"), Some(32_000));
        assert_eq!(age("data-source/camera"), Some(2_000), "declared facts need no scan");
        assert!(facts.iter().any(|fact| fact.value == "rtsp://***@c"), "{facts:?}");
        let images = facts.iter().find(|fact| fact.name == "images").unwrap();
        assert_eq!(images.value, "not listed");
    }

    #[test]
    fn facts_of_an_oversized_report_are_bounded() {
        let many = |n: usize| (0..n).map(|at| (format!("k{at}"), "v".to_owned())).collect::<Vec<_>>();
        let host = HostFact {
            discovered: many(10_000),
            data_sources: many(10_000),
            images: Some(vec!["i".into(); 10_000]),
            scan_interval_seconds: u32::MAX,
        };
        let facts = fact_views(&view(host), BootTime(1));
        // The discovered facts and the data sources are each cut to the limit; the images are one fact.
        assert_eq!(facts.len(), 2 * HOST_ITEMS_MAX + 1);
        assert!(facts.iter().all(|fact| fact.value.len() < 1_000));
    }

    #[test]
    fn undeclared_traits_are_omitted() {
        let node = NodeFacts {
            name: codeco_protocol::ids::NodeName::new("n").unwrap(),
            incarnation: codeco_protocol::ids::Incarnation(1),
            capacity: Default::default(),
            free: Default::default(),
            labels: vec![],
            power: Some((MilliWatts(30_000), MilliWatts(120_500))),
            cordoned: false,
            round_trips: vec![],
            draining: false,
            coordinate: None,
            traits: NodeTraits { security: Some(Level::Good), cost: Some(50), ..NodeTraits::default() },
            taints: vec![],
        };
        let shown: Vec<String> =
            declared_facts(&node).iter().map(|(name, value)| format!("{name}={value}")).collect();
        let expected =
            ["cost=0.050 a core and hour", "power-full=120.5 W", "power-idle=30 W", "security=Good"];
        assert_eq!(shown, expected);
    }
}
