//! `codeco scale`: changes the number of replicas of a service, or the limits of a scaled one.

use clap::Args;
use codeco_protocol::api::{
    AUTOSCALE_MIN_DEFAULT, Autoscale, CodecoApp, Placement, PlacementRules, REPLICAS_PER_SERVICE_MAX, codes,
    load_manifests,
};
use codeco_protocol::ids::{AppName, Namespace};

use super::AppArg;
use super::apply::apply_all;
use super::bypass::BypassArg;
use super::waiting::WaitArgs;
use crate::client::Client;
use crate::failure::Failure;
use crate::session::Session;

/// Maximum number of times that the manifest is read again because another change has come between.
const RETRIES_MAX: u32 = 5;

/// Arguments of `scale`.
#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("count").required(true).multiple(true))]
pub(crate) struct ScaleArgs {
    #[command(flatten)]
    app: AppArg,
    /// Desired number of replicas. Applying a manifest with a different number overrides it.
    #[arg(long, value_parser = up_to_most(0), group = "count", conflicts_with_all = ["min", "max"])]
    replicas: Option<u32>,
    /// Fewest replicas of a service that has `autoscale`.
    #[arg(long, value_parser = up_to_most(0), group = "count")]
    min: Option<u32>,
    /// Most replicas of a service that has `autoscale`.
    #[arg(long, value_parser = up_to_most(1), group = "count")]
    max: Option<u32>,
    /// Service to scale. Required if the application has more than one.
    #[arg(long)]
    service: Option<String>,
    #[command(flatten)]
    wait: WaitArgs,
    #[command(flatten)]
    bypass: BypassArg,
}

fn up_to_most(least: i64) -> clap::builder::RangedI64ValueParser<u32> {
    clap::value_parser!(u32).range(least..=i64::from(REPLICAS_PER_SERVICE_MAX))
}

/// The change that `scale` makes.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Count {
    Replicas(u32),
    Limits { min: Option<u32>, max: Option<u32> },
}

impl ScaleArgs {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let (namespace, name) = self.app.names()?;
        let count = self.replicas.map_or(Count::Limits { min: self.min, max: self.max }, Count::Replicas);
        let mut retries = 0..RETRIES_MAX;
        loop {
            let client = self.bypass.client(session)?;
            let (apps, generation) = scaled(&client, &namespace, &name, self.service.as_deref(), count)?;
            match apply_all(session, &client.expecting(generation), None, &apps, &[], &self.wait) {
                Err(failure)
                    if failure.body.code == codes::APP_CHANGED.as_str() && retries.next().is_some() => {}
                outcome => return outcome,
            }
        }
    }
}

/// Returns the manifest of an application and its generation. Only the home has the history, whereas the list of
/// manifests may come from an outdated backup.
pub(super) fn stored(
    client: &Client,
    namespace: &Namespace,
    name: &AppName,
) -> Result<(Vec<CodecoApp>, u64), Failure> {
    let object = format!("app/{name}");
    let present = match client.history(namespace, name) {
        Err(failure) if failure.body.code == codes::APP_NOT_FOUND.as_str() => None,
        answer => answer?.items.pop(),
    };
    let present = present
        .ok_or_else(|| Failure::not_found(&object).next("check the name and -n with `codeco get apps -A`"))?;
    let apps = load_manifests(&object, &present.manifest.to_string()).map_err(Failure::manifests)?;
    Ok((apps, present.generation))
}

/// Returns the stored manifest of an application, with a new count for one service, and its generation.
pub(crate) fn scaled(
    client: &Client,
    namespace: &Namespace,
    name: &AppName,
    service: Option<&str>,
    count: Count,
) -> Result<(Vec<CodecoApp>, u64), Failure> {
    let object = format!("app/{name}");
    let (mut apps, generation) = stored(client, namespace, name)?;
    for app in &mut apps {
        let service = service_of(app, service)?;
        let placement = app.spec.placement.get_or_insert_with(Placement::default);
        let present = placement.rules_for(&service);
        let own = placement.services.entry(service.clone()).or_default();
        set_count(own, present, count, &format!("service {service} of {object}"))?;
        // A number for all services that none takes any longer would draw a warning.
        let has_own = |name: &String| {
            let own = placement.services.get(name);
            own.is_some_and(|own| own.replicas.is_some() || own.each.is_some() || own.autoscale.is_some())
        };
        if app.spec.services.iter().all(|service| has_own(&service.service_name)) {
            placement.all.replicas = None;
        }
    }
    Ok((apps, generation))
}

/// Changes a service's `own` rules. `present` are the effective ones, and `subject` names it.
fn set_count(
    own: &mut PlacementRules,
    present: PlacementRules,
    count: Count,
    subject: &str,
) -> Result<(), Failure> {
    match (count, present.autoscale, present.each) {
        (Count::Limits { min, max }, Some(autoscale), _) => {
            let changed =
                Autoscale { min: min.or(autoscale.min), max: max.unwrap_or(autoscale.max), ..autoscale };
            let least = changed.min.unwrap_or(AUTOSCALE_MIN_DEFAULT);
            if least > changed.max {
                let message =
                    format!("{subject} would have a minimum of {least} above its maximum of {}", changed.max);
                return Err(Failure::usage(message).next("give both --min and --max"));
            }
            own.autoscale = Some(changed);
        }
        (Count::Limits { .. }, None, _) => {
            return Err(Failure::usage(format!("{subject} has no autoscale, so it has no limits"))
                .next("give --replicas, or add placement.autoscale to its manifest"));
        }
        (Count::Replicas(replicas), Some(autoscale), _) => {
            let (min, max) = (autoscale.min.unwrap_or(AUTOSCALE_MIN_DEFAULT), autoscale.max);
            let next = match replicas {
                0 => "change its limits with --min and --max; to stop it, put replicas: 0 in place of autoscale".to_owned(),
                _ => format!("change its limits with --min and --max; --min {replicas} --max {replicas} holds that number"),
            };
            return Err(Failure::usage(format!("{subject} follows its load, with {min} to {max} replicas"))
                .next(next));
        }
        // `each` makes a service run one replica per node or cluster, so it has no count to set.
        (Count::Replicas(_), None, Some(each)) => {
            return Err(Failure::usage(format!("{subject} has one replica for each {each}"))
                .next("change its selectors, or the labels of the nodes or clusters"));
        }
        (Count::Replicas(replicas), None, None) => own.replicas = Some(replicas),
    }
    Ok(())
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
