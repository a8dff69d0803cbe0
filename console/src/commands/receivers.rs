//! Warnings about channels to other applications that lead nowhere. None is refused, because the receiver may come
//! later. The client judges them, because a member gets one application at a time and cannot know those that follow.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use codeco_hub::fleet::Filter;
use codeco_protocol::api::{AppView, CodecoApp, ResolvedApp, load_manifests, nearest};
use codeco_protocol::ids::{AppName, Namespace};
use codeco_protocol::workload::ChannelSpec;
use serde_json::Value;

use crate::client::Client;
use crate::failure::Failure;
use crate::session::Session;

/// The application that a channel names.
#[derive(Debug)]
enum Target {
    Known(Box<ResolvedApp>),
    /// The reason why nothing is known of it.
    Unknown(String),
}

/// Warns of each channel of `apps` whose receiver will be missing once all of them are applied.
pub(super) fn warn_of_missing(session: &mut Session<'_>, apps: &[CodecoApp]) -> Result<(), Failure> {
    let services = apps.iter().flat_map(|app| &app.spec.services);
    let mut channels = services.flat_map(|service| &service.service_channels);
    if channels.all(|channel| channel.other_service.app_name.is_none()) {
        return Ok(());
    }
    let given: Vec<ResolvedApp> = apps.iter().filter_map(|app| app.resolve(1).ok()).collect();
    let client = session.client()?;
    let warnings = warnings(&client, &given).unwrap_or_else(|failure| {
        vec![format!("the channels to other applications are not checked: {}", failure.body.message)]
    });
    session.warn(&warnings)
}

fn warnings(client: &Client, given: &[ResolvedApp]) -> Result<Vec<String>, Failure> {
    let mut targets = BTreeMap::new();
    let mut warnings = Vec::new();
    for app in given {
        for channel in &app.channels {
            let Some(name) = &channel.to_app else { continue };
            let target = match targets.entry((&app.namespace, name)) {
                Entry::Occupied(entry) => entry.into_mut(),
                Entry::Vacant(entry) => entry.insert(find(client, given, &app.namespace, name)?),
            };
            let lack = match &*target {
                Target::Known(receiver) => lack_in(receiver, channel),
                Target::Unknown(why) => Some(why.clone()),
            };
            let warning =
                |why| format!("channel {} of app/{} has no receiver now: {why}", channel.name, app.name);
            warnings.extend(lack.map(warning));
        }
    }
    Ok(warnings)
}

/// Looks for an application among the `given` ones, and then in the fleet.
fn find(
    client: &Client,
    given: &[ResolvedApp],
    namespace: &Namespace,
    name: &AppName,
) -> Result<Target, Failure> {
    let neighbours = || given.iter().filter(|app| app.namespace == *namespace);
    if let Some(app) = neighbours().find(|app| app.name == *name) {
        return Ok(Target::Known(Box::new(app.clone())));
    }
    let of_namespace = Filter { namespace: Some(namespace.clone()), ..Filter::default() };
    let by_name = Filter { app: Some(name.clone()), ..of_namespace.clone() };
    if let Some(manifest) = client.list::<Value>("manifests", &by_name)?.items.first() {
        let stored =
            load_manifests(&format!("app/{name}"), &manifest.to_string()).map_err(Failure::manifests)?;
        if let Some(app) = stored.first() {
            return Ok(Target::Known(Box::new(app.resolve(1).map_err(Failure::manifests)?)));
        }
    }
    let listed = client.list_in_pages::<AppView>("apps", &of_namespace)?.items;
    let names = listed.iter().map(|app| app.name.as_str()).chain(neighbours().map(|app| app.name.as_str()));
    // An application that is being deleted is listed, but has no manifest.
    let others: Vec<&str> = names.filter(|other| *other != name.as_str()).collect();
    let meant = suggestion(name.as_str(), &others);
    Ok(Target::Unknown(format!("no app {name} is known in namespace {namespace}{meant}")))
}

/// Returns the reason why `receiver` would not take the channel.
fn lack_in(receiver: &ResolvedApp, channel: &ChannelSpec) -> Option<String> {
    let app = &receiver.name;
    let wanted = &channel.to;
    let Some(service) = receiver.services.iter().find(|service| service.name == *wanted) else {
        let names: Vec<&str> = receiver.services.iter().map(|service| service.name.as_str()).collect();
        return Some(format!("app {app} has no service {wanted}{}", suggestion(wanted.as_str(), &names)));
    };
    let port = channel.port.filter(|port| !service.workload.container_ports().contains(port))?;
    Some(format!("{app}/{wanted} does not declare {port} as a containerPort"))
}

fn suggestion(word: &str, known: &[&str]) -> String {
    nearest(word, known).map_or_default(|meant| format!("; did you mean {meant:?}?"))
}
