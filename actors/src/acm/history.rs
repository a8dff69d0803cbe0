//! The energy and carbon of applications in the last day, from a Prometheus. Nodes keep only running totals.

use std::collections::BTreeMap;

use codeco_fabric::monitoring::Server;
use codeco_fabric::process::{MetricSpec, catalog};
use codeco_protocol::api::{CheckView, Verdict};
use codeco_protocol::carbon::Consumption;
use codeco_protocol::units::{MicroGrams, MicroJoules, WallTime};
use parking_lot::RwLock;

/// Values by namespace and application.
type ByApp<T> = BTreeMap<(String, String), T>;

/// The result of the latest reading.
#[derive(Debug, Default)]
pub struct LastDay(RwLock<ByApp<Consumption>>);

/// The check of `codeco doctor` for a hub's latest reading, once there has been one.
#[derive(Debug, Default)]
pub struct HistoryCheck(RwLock<Option<CheckView>>);

impl HistoryCheck {
    /// Notes a reading of `server`, and its problem if it has failed.
    pub fn note(&self, server: &Server, problem: Option<&str>) {
        let verdict = if problem.is_some() { Verdict::Warning } else { Verdict::Ok };
        let method = format!("looked at the latest queries of {}", server.shown());
        let check = CheckView::new("history", verdict, method, problem.unwrap_or("answered").to_owned());
        *self.0.write() =
            Some(check.with_fix("check --prometheus, the way to it, and the files of its options"));
    }

    pub(super) fn latest(&self) -> Option<CheckView> {
        self.0.read().clone()
    }
}

/// Returns the growth of a counter in the day before `now`, in millionths.
#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
fn growth(server: &Server, metric: MetricSpec, selector: &str, now: WallTime) -> Result<ByApp<u64>, String> {
    let query = format!("sum by (app_namespace, app) (increase({}{selector}[1d]))", metric.exported_name());
    let all = server.query(&query, now)?.into_iter().filter_map(|mut series| {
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
