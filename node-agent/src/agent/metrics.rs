//! Collects this agent's metrics, for `/metrics` and for remote write.

use std::sync::Arc;

use codeco_actors::acm::duplicates::DuplicateReplicas;
use codeco_actors::acm::home::HomeRef;
use codeco_actors::acm::metrics::{app_metrics, cluster_metrics};
use codeco_actors::acm::serve::refusals_metric;
use codeco_actors::pdlc::usage::usage_metrics;
use codeco_api::Refusals;
use codeco_fabric::clock::boot_now;
use codeco_fabric::monitoring::RemoteWrite;
use codeco_fabric::process::{
    ConditionKind, Conditions, Member, Metric, Samples, catalog, with_external_labels,
};
use codeco_fabric::supervision::{ChildSpec, Policy};
use codeco_protocol::gossip::{FULL_LOAD, LoadSeries};

use super::channels::Carrier;
use super::energy::Energy;
use super::options::AgentConfig;
use super::workloads::RunLog;

/// The sources of metrics.
#[derive(Clone)]
pub(super) struct Exporter {
    member: Arc<Member>,
    home: HomeRef,
    energy: Arc<Energy>,
    carrier: Arc<Carrier>,
    run_log: Arc<RunLog>,
    fleet: Option<String>,
    /// The guard's folder, if the guard forwards logs to journald.
    forwarding_guard: Option<std::path::PathBuf>,
    remote_write: Option<Arc<RemoteWrite>>,
}

impl Exporter {
    pub(super) fn open(
        config: &AgentConfig,
        member: &Arc<Member>,
        home: HomeRef,
        energy: Arc<Energy>,
        carrier: Arc<Carrier>,
        run_log: Arc<RunLog>,
    ) -> Self {
        let cluster = member.shared_state.own.cluster().map_or_default(ToString::to_string);
        let labels = [("cluster".to_owned(), cluster), ("member".to_owned(), member.name.clone())];
        let folder = config.state.join("samples");
        let opened =
            config.remote_write.clone().map(|config| RemoteWrite::open(config, &folder, labels.into()));
        let remote_write = opened.transpose().unwrap_or_else(|error| {
            let message = format!("remote write is off, because {} is unusable: {error}", folder.display());
            Conditions::set(member, ConditionKind::ComponentFailed, Some(message));
            None
        });
        Self {
            member: Arc::clone(member),
            home,
            energy,
            carrier,
            run_log,
            fleet: config.fleet.clone(),
            forwarding_guard: config.logs.journald.is_some().then(|| config.guard_folder()),
            remote_write,
        }
    }

    /// Returns the actors of remote write, if it is on.
    pub(super) fn children(&self) -> impl Iterator<Item = ChildSpec> {
        self.remote_write
            .iter()
            .flat_map(move |writer| writer.children(&self.member, self.samples(None), Policy::default()))
    }

    /// Returns the function that collects all metrics.
    pub(super) fn samples(&self, refusals: Option<Arc<Refusals>>) -> Samples {
        let (sources, runtime) = (self.clone(), tokio::runtime::Handle::current());
        let samples = Arc::new(move || {
            let Self { member, home, energy, carrier, run_log, remote_write, .. } = &sources;
            let mut metrics = member.metrics();
            metrics.extend(energy.metrics());
            metrics.extend(carrier.metrics());
            metrics.extend(run_log.metrics());
            metrics.push(super::tunnels::metric(member));
            metrics.extend(sources.forwarding_guard.as_deref().map(journald_metric));
            metrics.extend(cluster_metrics(member));
            metrics.extend(codeco_actors::acm::changes::change_metrics(member));
            metrics.extend(app_metrics(&runtime, member, home));
            metrics.push(member.components.get::<DuplicateReplicas>().metric());
            metrics.push(codeco_actors::swm::reasons::KeptReasons::of(member).metric());
            metrics.extend(codeco_actors::swm::FollowingFigures::of(member).metrics(member));
            metrics.extend(refusals.as_deref().map(refusals_metric));
            metrics.push(codeco_actors::acm::passed_requests_metric(member));
            metrics.extend(codeco_actors::acm::parcels::Deliveries::of(member).metrics());
            metrics.extend(crate::runtime::containers::images::Counts::metrics(member));
            metrics.extend(node_metrics(member));
            metrics.extend(codeco_actors::mdm::sources::metrics(member));
            metrics.extend(usage_metrics(member));
            metrics.extend(codeco_actors::pdlc::scaling::Scalers::of(member).metrics());
            metrics.extend(codeco_actors::pdlc::federation::federation_metrics(member));
            metrics.extend(member.traces.get().into_iter().flat_map(|exporter| exporter.metrics()));
            metrics.extend(remote_write.iter().flat_map(|writer| writer.metrics()));
            metrics
        });
        let cluster = self.member.shared_state.own.cluster().map(ToString::to_string);
        with_external_labels(samples, self.fleet.clone(), cluster)
    }
}

#[allow(clippy::cast_precision_loss)]
fn journald_metric(guard_folder: &std::path::Path) -> Metric {
    catalog::JOURNALD_DROPPED_LINES.value(crate::guard::logs::dropped_lines(guard_folder) as f64)
}

fn node_metrics(member: &Member) -> Vec<Metric> {
    let Some(facts) = member.fact().node else { return Vec::new() };
    let last = |(resource, series): (&str, &LoadSeries)| {
        Some((
            vec![("resource", resource.to_owned())],
            f64::from(*series.window.last()?) / f64::from(FULL_LOAD),
        ))
    };
    let view = member.shared_state.own_view(boot_now());
    let loads = view.load().into_iter().flat_map(|load| [("cpu", &load.cpu), ("memory", &load.memory)]);
    vec![
        catalog::NODE_CPU_CORES.value(facts.capacity.cpu.as_f64() / 1e3),
        catalog::NODE_CPU_FREE_CORES.value(facts.free.cpu.as_f64() / 1e3),
        catalog::NODE_MEMORY_BYTES.value(facts.capacity.memory.as_f64()),
        catalog::NODE_MEMORY_FREE_BYTES.value(facts.free.memory.as_f64()),
        catalog::NODE_LOAD_RATIO.with(loads.filter_map(last).collect()),
    ]
}
