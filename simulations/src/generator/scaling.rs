//! Draws `autoscale`, and the changes of it.

use codeco_protocol::api::{Autoscale, CodecoApp, Each, ScalingMode, ServedMetric, SignalKind};

use super::Dice;
use super::changes::{placement, rules};

/// The source of the numbers of replicas in one run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Sizing {
    /// The manifests give them.
    #[default]
    Fixed,
    /// Most services have `autoscale`, and their leads get orders to scale.
    Scaled,
}

impl Sizing {
    /// Returns the sizing of a seed. Every thirteenth scales, so that scaling meets every other choice.
    pub(crate) fn for_seed(seed: u64) -> Self {
        if seed % 13 == 9 { Self::Scaled } else { Self::Fixed }
    }

    /// Returns `true` with the given probability in a run that scales. It leaves the draws of other runs as they are.
    pub(super) fn chance(self, percent: u32, rng: &mut fastrand::Rng) -> bool {
        self == Self::Scaled && rng.chance(percent)
    }
}

/// Draws limits and a signal. No core reads the signal.
pub(super) fn draw_autoscale(rng: &mut fastrand::Rng) -> Autoscale {
    let min = rng.pick(&[None, Some(0), Some(0), Some(1), Some(2)]);
    let mut autoscale = Autoscale {
        min,
        max: min.unwrap_or(1).max(1) + rng.pick(&[0, 1, 2, 2, 3, 4]),
        target: rng.chance(20).then_some(60),
        mode: rng.chance(20).then_some(ScalingMode::Reactive),
        ..Autoscale::default()
    };
    match rng.u8(..if min == Some(0) { 2 } else { 4 }) {
        0 => autoscale.signal = Some(SignalKind::Connections),
        1 => autoscale.query = Some("sum(orders)".to_owned()),
        2 => {
            let path = Some("/load".to_owned());
            autoscale.metric = Some(ServedMetric { name: "orders".to_owned(), port: 80, path });
        }
        _ => return autoscale,
    }
    autoscale.per_replica = Some("50".to_owned());
    autoscale
}

/// Writes drawn limits as YAML.
pub(super) fn written(autoscale: &Autoscale) -> String {
    let metric = |it: &ServedMetric| {
        format!(
            "metric: {{name: {}, port: {}, path: {}}}",
            it.name,
            it.port,
            it.path.as_deref().unwrap_or("/")
        )
    };
    let fields = [
        autoscale.min.map(|min| format!("min: {min}")),
        Some(format!("max: {}", autoscale.max)),
        autoscale.signal.map(|signal| format!("signal: {signal}")),
        autoscale.query.as_ref().map(|query| format!("query: {query:?}")),
        autoscale.metric.as_ref().map(metric),
        autoscale.per_replica.as_ref().map(|load| format!("perReplica: {load}")),
        autoscale.target.map(|target| format!("target: {target}")),
        autoscale.mode.map(|mode| format!("mode: {mode}")),
    ];
    format!("{{{}}}", fields.into_iter().flatten().collect::<Vec<_>>().join(", "))
}

/// Gives a service other limits, or its first.
pub(super) fn change_limits(manifest: &mut CodecoApp, service: usize, rng: &mut fastrand::Rng) {
    let rules = rules(manifest, service);
    rules.replicas = None;
    rules.autoscale = Some(draw_autoscale(rng));
}

/// Counts a service for each cluster in place of the fleet or the other way round, with limits or without.
pub(super) fn change_counting(manifest: &mut CodecoApp, service: usize, rng: &mut fastrand::Rng) {
    let name = manifest.spec.services[service].service_name.clone();
    let effective = placement(manifest).rules_for(&name);
    // A service's own rules cannot take a general one back.
    let general = &mut placement(manifest).all;
    general.each = None;
    general.replicas = None;
    general.autoscale = None;
    let rules = rules(manifest, service);
    rules.replicas = None;
    rules.each = effective.each.is_none().then_some(Each::Cluster);
    rules.autoscale = rng.chance(70).then(|| effective.autoscale.unwrap_or_else(|| draw_autoscale(rng)));
}
