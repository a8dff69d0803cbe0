//! `codeco install ocm`: a hub beside that of Open Cluster Management (OCM), and the add-on that brings agents to its
//! managed clusters.

use std::time::Duration;

use clap::Args;
use codeco_fabric::process::HubAddress;
use codeco_hub::ocm::Allowance;
use codeco_protocol::units::Micros;
use serde_json::Value;

use super::addon::{self, AddonSettings};
use super::cluster::{Cluster, failed};
use super::objects::{self, InstallComponent, InstallSettings};
use super::preflight::Preset;
use super::takeover;
use super::{AgentFeatures, Expose, TargetArgs, check_context, hubs_setting};
use crate::failure::Failure;
use crate::render::numbers::seconds;
use crate::session::Session;

/// The versions of `ClusterManagementAddOn`, the preferred one first.
const VERSIONS: [&str; 2] = ["v1beta1", "v1alpha1"];
/// The field manager of the add-on's objects.
const MANAGER: &str = "codeco-install-addon";

/// Arguments of `install ocm`. `--image` and `--preset` are the hub's; `--set` goes to hub and agents.
#[derive(Debug, Args)]
pub(crate) struct OcmArgs {
    #[command(flatten)]
    target: TargetArgs,
    /// Type of the Service through which agents reach the hub.
    #[arg(long, value_enum, default_value = "load-balancer")]
    expose: Expose,
    /// UDP addresses of the hubs, as reachable from pods of the managed clusters [default: that of the load
    /// balancer].
    #[arg(long = "hub", value_name = "HOST:PORT", value_delimiter = ',')]
    hubs: Vec<HubAddress>,
    /// Container image of the agents, including its tag [default: codeco-agent of this version].
    #[arg(long, value_name = "IMAGE")]
    agent_image: Option<String>,
    /// Kubernetes distribution of the managed clusters.
    #[arg(long, value_enum, value_name = "PRESET")]
    agent_preset: Option<Preset>,
    #[command(flatten)]
    features: AgentFeatures,
    /// A `Placement` in the hub's namespace that selects the clusters [default: a new one, for all clusters].
    #[arg(long, value_name = "NAME")]
    placement: Option<String>,
    /// Clusters that may fail before an update of the agents stops: a number, or a share such as 10%. A canary that
    /// fails always stops it.
    #[arg(long, value_name = "COUNT", default_value = "10%")]
    max_failures: Allowance,
    /// Time after which a cluster has failed if its new agents do not run.
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = seconds)]
    update_deadline: u64,
}

fn served_version(cluster: &Cluster) -> Result<&'static str, Failure> {
    // An unreachable cluster gets its own message.
    cluster.version()?;
    let is_served = |version: &&str| {
        cluster.sample(&format!("{}/{version}", addon::GROUP), "ClusterManagementAddOn", 1).is_some()
    };
    VERSIONS.into_iter().find(is_served).ok_or_else(|| {
        failed(format!(
            "{} is no hub of Open Cluster Management: its ClusterManagementAddOns cannot be listed",
            cluster.name()
        ))
        .next("name that hub with --kube-context; nothing was installed")
    })
}

impl OcmArgs {
    fn addon_objects(&self, hubs: &[HubAddress], version: &'static str) -> Result<Vec<Value>, Failure> {
        let preset = self.agent_preset.map_or_default(Preset::name);
        let mut agent = InstallSettings {
            image: self.agent_image.clone(),
            values: format!("preset={preset},{}", self.features.chart_values()),
            host_port: self.features.host_port,
            cri_socket: self.features.guard.cri_socket.clone(),
            ..self.target.install_settings("")?
        };
        // OCM fills in these two variables.
        let from_ocm =
            [("CODECO_OCM_KUBECONFIG", "{{HUB_KUBECONFIG}}"), ("CODECO_OCM_CLUSTER", "{{CLUSTER_NAME}}")];
        agent.settings.extend(from_ocm.map(|(name, value)| (name.to_owned(), value.to_owned())));
        agent.settings.push(hubs_setting(hubs));
        let settings = AddonSettings {
            namespace: self.target.namespace.to_string(),
            version,
            placement: self.placement.clone(),
            max_failures: self.max_failures,
            deadline: Micros::from_secs(self.update_deadline.min(u32::MAX.into())),
            has_hook: self.features.guard.guard,
        };
        Ok(addon::objects(objects::render(InstallComponent::Agent, &agent)?, &settings))
    }

    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        check_context(session)?;
        let (target, namespace) = (&self.target, self.target.namespace.as_str());
        let is_preview = target.dry_run || target.output.is_some();
        if self.hubs.is_empty() && (is_preview || self.expose != Expose::LoadBalancer) {
            return Err(Failure::usage("the address at which managed clusters reach the hub is not known")
                .next("name it: --hub HOST:PORT; nothing was installed"));
        }
        let mut hub = target.install_settings(&self.expose.chart_value())?;
        hub.settings.push(("CODECO_OCM_ADDON".to_owned(), "true".to_owned()));
        hub.further = addon::hub_rights(namespace).to_vec();
        if let Some(format) = target.output {
            target.install(InstallComponent::Hub, hub, session)?;
            return format.print(&self.addon_objects(&self.hubs, VERSIONS[0])?, session);
        }
        let cluster = target.cluster.connect()?;
        let version = served_version(&cluster)?;
        takeover::check(&cluster, version)?;
        target.install(InstallComponent::Hub, hub, session)?;
        let hubs = match self.hubs.as_slice() {
            [] => vec![cluster.load_balancer(namespace, Duration::from_secs(target.timeout))?],
            named => named.to_vec(),
        };
        let adopted = takeover::adopt(&cluster, version, target.dry_run)?;
        if adopted > 0 {
            writeln!(session.stdout, "  add-ons that keep their agents until their wave: {adopted}")?;
        }
        for object in self.addon_objects(&hubs, version)? {
            writeln!(session.stdout, "  {}", cluster.apply(&object, MANAGER, target.dry_run)?)?;
        }
        if !is_preview {
            let context = target.kubectl_context();
            writeln!(
                session.stdout,
                "\nAgents are on their way. `codeco doctor` follows them, and OCM lists them:\n  kubectl{context} get managedclusteraddons --all-namespaces"
            )?;
            target.write_access(session)?;
        }
        Ok(())
    }
}
