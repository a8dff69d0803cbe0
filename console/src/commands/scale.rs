//! `codeco scale`: changes the number of replicas of a service.

use clap::Args;
use codeco_hub::fleet::Filter;
use codeco_protocol::api::{CodecoApp, Placement, REPLICAS_PER_SERVICE_MAX, load_manifests};
use codeco_protocol::ids::{AppName, Namespace};
use serde_json::Value;

use super::NamespaceArg;
use super::apply::apply_all;
use super::bypass::BypassArg;
use super::waiting::WaitArgs;
use crate::client::Client;
use crate::failure::Failure;
use crate::object::{Kind, name_of, parse_arg};
use crate::session::Session;

/// Arguments of `scale`.
#[derive(Debug, Args)]
pub(crate) struct ScaleArgs {
    /// Application to scale: app/NAME or app NAME.
    #[arg(num_args = 1..=2, required = true, value_name = "app/NAME")]
    object: Vec<String>,
    /// Desired number of replicas. Applying a manifest with a different number overrides it.
    #[arg(long, value_parser = clap::value_parser!(u32).range(..=i64::from(REPLICAS_PER_SERVICE_MAX)))]
    replicas: u32,
    /// Service to scale. Required if the application has more than one.
    #[arg(long)]
    service: Option<String>,
    #[command(flatten)]
    namespace: NamespaceArg,
    #[command(flatten)]
    wait: WaitArgs,
    #[command(flatten)]
    bypass: BypassArg,
}

impl ScaleArgs {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let name = parse_arg(&name_of(&self.object, Kind::App)?)?;
        let client = session.client()?;
        let namespace = parse_arg(&self.namespace.namespace)?;
        let apps = scaled(&client, &namespace, &name, self.service.as_deref(), self.replicas)?;
        apply_all(session, &apps, &[], &self.wait, &self.bypass)
    }
}

/// Returns the stored manifest of an application, with a new number of replicas for one service.
pub(crate) fn scaled(
    client: &Client,
    namespace: &Namespace,
    name: &AppName,
    service: Option<&str>,
    replicas: u32,
) -> Result<Vec<CodecoApp>, Failure> {
    let object = format!("app/{name}");
    let filter = Filter { namespace: Some(namespace.clone()), app: Some(name.clone()), ..Filter::default() };
    let manifests = client.list::<Value>("manifests", &filter)?;
    let manifest =
        manifests.items.first().ok_or_else(|| Failure::not_found(&object).next("codeco get apps -A"))?;
    let mut apps = load_manifests(&object, &manifest.to_string()).map_err(Failure::manifests)?;
    for app in &mut apps {
        let service = service_of(app, service)?;
        let placement = app.spec.placement.get_or_insert_with(Placement::default);
        // `each` makes a service run one replica per node or cluster, so it has no count to set.
        if let Some(each) = placement.rules_for(&service).each {
            let message = format!("service {service} of {object} has one replica for each {each}");
            return Err(
                Failure::usage(message).next("change its selectors, or the labels of the nodes or clusters")
            );
        }
        placement.services.entry(service).or_default().replicas = Some(replicas);
    }
    Ok(apps)
}

/// Returns the service to scale: the one named by `--service`, or the only one.
fn service_of(app: &CodecoApp, named: Option<&str>) -> Result<String, Failure> {
    let names: Vec<&str> = app.spec.services.iter().map(|service| service.service_name.as_str()).collect();
    let hint = format!("name one with --service: {}", names.join(", "));
    match (named, names.as_slice()) {
        (Some(service), _) if names.contains(&service) => Ok(service.to_owned()),
        (Some(service), _) => {
            Err(Failure::not_found(format!("service {service} of app/{}", app.metadata.name)).next(hint))
        }
        (None, [only]) => Ok((*only).to_owned()),
        (None, _) => {
            Err(Failure::usage(format!("app/{} has {} services", app.metadata.name, names.len())).next(hint))
        }
    }
}
