//! A service's `autoscale` in typed units. It is a field of the specification that the home keeps. No workload has
//! it, so a change of the limits replaces no copy.

use crate::api::{
    AUTOSCALE_MIN_DEFAULT, Autoscale, Choice as _, METRIC_PATH_DEFAULT, QuantityError, ScalingMode,
    SignalKind, TARGET_PERCENT_DEFAULT,
};
use crate::extension::{Content, numbers};
use crate::resources::Resources;
use crate::workload::WorkloadSpec;

/// The limits of a scaled service, and the measure of its load.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct Scaling {
    /// Fewest replicas.
    #[prost(uint32, tag = "1")]
    pub min: u32,
    /// Most replicas.
    #[prost(uint32, tag = "2")]
    pub max: u32,
    /// The word of the [`SignalKind`].
    #[prost(string, tag = "3")]
    signal: String,
    #[prost(string, tag = "4")]
    query: String,
    #[prost(string, tag = "5")]
    metric_name: String,
    #[prost(uint32, tag = "6")]
    metric_port: u32,
    #[prost(string, tag = "7")]
    metric_path: String,
    /// The load that one replica can serve, in thousandths of the signal's unit; absent for the request.
    #[prost(uint64, optional, tag = "8")]
    per_replica_thousandths: Option<u64>,
    /// The share of that load to aim for.
    #[prost(uint32, tag = "9")]
    pub target_percent: u32,
    /// The word of the [`ScalingMode`].
    #[prost(string, tag = "10")]
    mode: String,
}

impl Content for Scaling {
    const NUMBER: u16 = numbers::SCALING;
}

/// A measure of load.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Signal<'a> {
    /// Cores that the copies use.
    Cpu,
    /// Bytes of the copies' working sets.
    Memory,
    /// Open connections and flows of the channels that end at the service.
    Connections,
    /// Bits per second of those channels, in both directions.
    Traffic,
    /// The result of a query.
    Prometheus {
        /// The query, with `$cluster` yet to be replaced.
        query: &'a str,
    },
    /// A metric that the copies serve.
    Metric {
        /// Its name.
        name: &'a str,
        /// The port of each copy.
        port: u16,
        /// The path of the request.
        path: &'a str,
    },
}

impl Scaling {
    /// Converts a manifest's section.
    ///
    /// # Errors
    /// [`QuantityError`] for a wrong `perReplica`.
    pub fn of(autoscale: &Autoscale) -> Result<Self, QuantityError> {
        let kind = autoscale.signal_kind();
        let metric = autoscale.metric.as_ref();
        let per_replica = autoscale.per_replica.as_deref().map(|text| kind.parse_thousandths(text));
        Ok(Self {
            min: autoscale.min.unwrap_or(AUTOSCALE_MIN_DEFAULT),
            max: autoscale.max,
            signal: kind.as_str().to_owned(),
            query: autoscale.query.clone().unwrap_or_default(),
            metric_name: metric.map_or_default(|it| it.name.clone()),
            metric_port: metric.map_or(0, |it| it.port.into()),
            metric_path: metric.map_or("", |it| it.path.as_deref().unwrap_or(METRIC_PATH_DEFAULT)).to_owned(),
            per_replica_thousandths: per_replica.transpose()?,
            target_percent: autoscale.target.unwrap_or(TARGET_PERCENT_DEFAULT),
            mode: autoscale.mode.unwrap_or_default().as_str().to_owned(),
        })
    }

    /// Returns the kind of the signal; `None` for that of a later version.
    #[must_use]
    pub fn signal_kind(&self) -> Option<SignalKind> {
        SignalKind::from_name(&self.signal)
    }

    /// Returns the signal; `None` for that of a later version.
    #[must_use]
    pub fn signal(&self) -> Option<Signal<'_>> {
        Some(match self.signal_kind()? {
            SignalKind::Cpu => Signal::Cpu,
            SignalKind::Memory => Signal::Memory,
            SignalKind::Connections => Signal::Connections,
            SignalKind::Traffic => Signal::Traffic,
            SignalKind::Prometheus => Signal::Prometheus { query: &self.query },
            SignalKind::Metric => Signal::Metric {
                name: &self.metric_name,
                port: u16::try_from(self.metric_port).ok()?,
                path: &self.metric_path,
            },
        })
    }

    /// Returns the mode. That of a later version counts as the default.
    #[must_use]
    pub fn mode(&self) -> ScalingMode {
        ScalingMode::from_name(&self.mode).unwrap_or_default()
    }

    /// Returns the load that one replica with this request can serve, in the unit of the signal; `None` if that is
    /// not above zero.
    #[must_use]
    pub fn per_replica(&self, request: &Resources) -> Option<f64> {
        let amount = match (self.per_replica_thousandths, self.signal_kind()?) {
            (Some(thousandths), _) => thousandths as f64 / 1_000.0,
            (None, SignalKind::Cpu) => request.cpu.0 as f64 / 1_000.0,
            (None, SignalKind::Memory) => request.memory.0 as f64,
            (None, _) => 0.0,
        };
        (amount > 0.0).then_some(amount)
    }

    /// Returns the number of replicas that start whatever the load is. A service that may go to zero starts one, which
    /// proves its version.
    #[must_use]
    pub fn base(&self) -> u32 {
        self.min.max(1)
    }
}

impl WorkloadSpec {
    /// Returns the scaling of a specification at its home.
    #[must_use]
    pub fn scaling(&self) -> Option<Scaling> {
        self.extensions.get().ok().flatten()
    }
}
