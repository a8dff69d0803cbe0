//! The file and the metrics of this node's accounts of energy and carbon.

use std::collections::BTreeMap;
use std::path::Path;

use codeco_actors::mdm::energy::Accounts;
use codeco_fabric::process::{Metric, MetricSpec, catalog};
use codeco_protocol::carbon::Consumption;
use codeco_protocol::text;
use codeco_protocol::units::MicroGrams;

/// Maximum size of the file, in bytes.
const FILE_BYTES_MAX: usize = 8 << 20;

/// Loads the accounts. Without them, the meter's totals are taken over with an unknown intensity.
pub(super) fn load(path: &Path) -> Accounts {
    if !path.exists() {
        return Accounts::default();
    }
    let text = text::read_file(path, FILE_BYTES_MAX).map_err(|error| error.to_string());
    text.and_then(|text| serde_json::from_str(&text).map_err(|error| error.to_string())).unwrap_or_else(
        |why| {
            tracing::warn!(path = %path.display(), %why, "carbon accounts restart from zero");
            Accounts::default()
        },
    )
}

/// Returns the metrics. Unknown carbon has no sample.
pub(super) fn metrics(accounts: &Accounts, intensity: Option<u16>) -> Vec<Metric> {
    let unlabelled =
        |spec: MetricSpec, value: Option<f64>| spec.with(Vec::from_iter(value.map(|it| (Vec::new(), it))));
    let (node, idle) = accounts.node_and_idle().unzip();
    let has_carbon = node.is_some_and(|node| node.carbon().is_some());
    let grams = |used: Option<Consumption>| used.filter(|_| has_carbon).map(|used| used.micrograms.grams());
    let services: BTreeMap<[&str; 3], Consumption> = accounts.by_name();
    let by_service = |spec: MetricSpec, read: fn(&Consumption) -> Option<f64>| {
        let sample = |(names, used): (&[&str; 3], &Consumption)| {
            Some((spec.labels.iter().copied().zip(names.map(str::to_owned)).collect(), read(used)?))
        };
        spec.with(services.iter().filter_map(sample).collect())
    };
    vec![
        by_service(catalog::SERVICE_ENERGY_JOULES, |used| Some(used.microjoules.joules())),
        by_service(catalog::SERVICE_CARBON_GRAMS, |used| used.carbon().map(MicroGrams::grams)),
        unlabelled(catalog::NODE_IDLE_ENERGY_JOULES, idle.map(|idle| idle.microjoules.joules())),
        unlabelled(catalog::NODE_CARBON_GRAMS, grams(node)),
        unlabelled(catalog::NODE_IDLE_CARBON_GRAMS, grams(idle)),
        unlabelled(catalog::CARBON_INTENSITY, intensity.map(f64::from)),
    ]
}
