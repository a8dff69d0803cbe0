//! The energy and carbon of applications in the last day, from a Prometheus. Nodes keep only running totals.

use std::collections::BTreeMap;

use codeco_fabric::monitoring::Server;
use codeco_fabric::process::{MetricSpec, catalog};
use codeco_protocol::carbon::Consumption;
use codeco_protocol::units::{MicroGrams, MicroJoules, WallTime};
use parking_lot::RwLock;

/// Values by namespace and application.
type ByApp<T> = BTreeMap<(String, String), T>;

/// The result of the latest reading.
#[derive(Debug, Default)]
pub struct LastDay(RwLock<ByApp<Consumption>>);

/// Returns the growth of a counter in the day before `now`, in millionths.
#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
fn growth(server: &Server, metric: MetricSpec, selector: &str, now: WallTime) -> Result<ByApp<u64>, String> {
    let query = format!("sum by (app_namespace, app) (increase({}{selector}[1d]))", metric.exported_name());
    let all = server.query_range(&query, (now, now), 1_000)?.into_iter().filter_map(|mut series| {
        let name = (series.labels.remove("app_namespace")?, series.labels.remove("app")?);
        Some((name, (series.points.last()?.1 * 1e6) as u64))
    });
    Ok(all.collect())
}

impl LastDay {
    /// Reads the figures anew; after a failure they are unknown. `selector` picks the fleet's series. Blocks.
    ///
    /// # Errors
    /// The server, and the reason.
    pub fn read(&self, server: &Server, selector: &str, now: WallTime) -> Result<(), String> {
        let read = || -> Result<ByApp<Consumption>, String> {
            let grams = growth(server, catalog::SERVICE_CARBON_GRAMS, selector, now)?;
            let joules = growth(server, catalog::SERVICE_ENERGY_JOULES, selector, now)?;
            let combined = joules.into_iter().map(|(name, energy)| {
                let carbon = grams.get(&name).copied();
                let used = Consumption::of(MicroJoules(energy), carbon.map(|_| 0));
                (name, Consumption { micrograms: MicroGrams(carbon.unwrap_or(0)), ..used })
            });
            Ok(combined.collect())
        };
        let result = read();
        *self.0.write() = result.clone().unwrap_or_default();
        result.map(drop)
    }

    /// Returns an application's consumption, if known.
    #[must_use]
    pub fn of(&self, namespace: &str, app: &str) -> Option<Consumption> {
        self.0.read().get(&(namespace.to_owned(), app.to_owned())).copied()
    }
}
