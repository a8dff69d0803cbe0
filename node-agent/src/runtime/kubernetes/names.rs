//! Network names for services: one Kubernetes `Service` for each, with the ports of its pod spec, or headless
//! if there are none. The cluster's lead maintains them, because only it knows all copies, including those
//! moving between nodes. Agents only create pods that match the selector.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use codeco_protocol::ids::{AppName, Namespace, ServiceName};
use k8s_openapi::api::core::v1::Service;
use kube::api::{Api, DeleteParams, ListParams, Patch, PatchParams, PostParams, Preconditions};
use kube::{Client, ResourceExt as _};
use serde_json::{Value, json};
use tokio::sync::watch;

use super::pods::{APP, MANAGED_BY, MANAGER, SERVICE};
use super::{RequestError, request};

/// Resync interval, in case a Service was changed or deleted externally.
const RESYNC_INTERVAL: Duration = Duration::from_secs(300);
/// Retry delay after a failure.
const RETRY: Duration = Duration::from_secs(2);
/// Annotation with the spec that a Service was created from. The live spec cannot be compared, because the
/// API server fills in many defaults.
const MADE_FROM: &str = "codeco.he-codeco.eu/made-from";
/// Maximum number of ports of a Service.
const PORTS_MAX: usize = 64;

/// The services with copies in this cluster, each with its generation and pod spec.
pub type DesiredServices = BTreeMap<(Namespace, AppName, ServiceName), (u64, String)>;

/// One reconciliation step.
#[derive(Debug, PartialEq)]
enum Step {
    Make(Value),
    Change(Value),
    Remove {
        namespace: String,
        name: String,
        uid: Option<String>,
    },
    /// The name belongs to another application's service.
    Taken {
        name: String,
        by: String,
    },
}

/// Reconciles the Services with `wanted` until its sender is dropped. `None` means that this agent is not the
/// lead.
pub(super) async fn maintain(client: Client, mut wanted: watch::Receiver<Option<DesiredServices>>) {
    let mut warned = BTreeSet::new();
    loop {
        let names = wanted.borrow_and_update().clone();
        let wait = match names {
            None => Duration::MAX,
            Some(names) => match reconcile(&client, &names, &mut warned).await {
                Ok(()) => RESYNC_INTERVAL,
                Err(error) => {
                    tracing::debug!(%error, "names of services are not all as they should be; trying again");
                    RETRY
                }
            },
        };
        if let Ok(Err(_)) = tokio::time::timeout(wait, wanted.changed()).await {
            return;
        }
    }
}

async fn reconcile(
    client: &Client,
    names: &DesiredServices,
    warned: &mut BTreeSet<String>,
) -> Result<(), RequestError> {
    let ours = ListParams::default().labels(&format!("{MANAGED_BY}={MANAGER}"));
    let there = request(Api::<Service>::all(client.clone()).list(&ours)).await?.items;
    let mut failed = None;
    for step in steps(&there, names) {
        let done = match step {
            Step::Make(service) => make(client, &service, warned).await,
            Step::Change(service) => change(client, &service).await,
            Step::Remove { namespace, name, uid } => remove(client, &namespace, &name, uid).await,
            Step::Taken { name, by } => {
                if warned.insert(name.clone()) {
                    tracing::warn!(name, "no service of this name is made: it is application {by}'s");
                }
                Ok(())
            }
        };
        failed = failed.or(done.err());
    }
    failed.map_or(Ok(()), Err)
}

fn api(client: &Client, service: &Value) -> Api<Service> {
    let namespace = service["metadata"]["namespace"].as_str().unwrap_or_default();
    Api::namespaced(client.clone(), namespace)
}

async fn make(client: &Client, service: &Value, warned: &mut BTreeSet<String>) -> Result<(), RequestError> {
    let object: Service =
        serde_json::from_value(service.clone()).map_err(|e| RequestError::Inconclusive(e.to_string()))?;
    match request(api(client, service).create(&PostParams::default(), &object)).await {
        Ok(_) => Ok(()),
        // The namespace is created with its first pod, so retry later.
        Err(error) if error.is_missing() => Err(error),
        Err(error) if error.is_refusal() => {
            let name = object.name_any();
            if warned.insert(name.clone()) {
                tracing::warn!(name, %error, "no service of this name was made");
            }
            Ok(())
        }
        Err(error) => Err(error),
    }
}

async fn change(client: &Client, service: &Value) -> Result<(), RequestError> {
    let name = service["metadata"]["name"].as_str().unwrap_or_default();
    let namespace = service["metadata"]["namespace"].as_str().unwrap_or_default();
    let parameters = PatchParams::apply(MANAGER).force();
    match request(api(client, service).patch(name, &parameters, &Patch::Apply(service))).await {
        // Changing to or from a headless Service requires recreating it.
        Err(RequestError::Refused(422, _)) => {
            remove(client, namespace, name, None).await?;
            make(client, service, &mut BTreeSet::new()).await
        }
        other => other.map(drop),
    }
}

async fn remove(
    client: &Client,
    namespace: &str,
    name: &str,
    uid: Option<String>,
) -> Result<(), RequestError> {
    let preconditions = Some(Preconditions { uid, resource_version: None });
    let parameters = DeleteParams { preconditions, ..DeleteParams::default() };
    let services: Api<Service> = Api::namespaced(client.clone(), namespace);
    match request(services.delete(name, &parameters)).await {
        Err(error) if !error.is_missing() => Err(error),
        _ => Ok(()),
    }
}

fn steps(there: &[Service], names: &DesiredServices) -> Vec<Step> {
    let mut steps = Vec::new();
    let label = |service: &Service, key: &str| service.labels().get(key).cloned().unwrap_or_default();
    let is_wanted = |service: &Service| {
        let namespace = service.namespace().unwrap_or_default();
        let (app, name) = (label(service, APP), service.name_any());
        names.keys().any(|(n, a, s)| (n.as_str(), a.as_str(), s.as_str()) == (&namespace, &app, &name))
    };
    let mut held: BTreeMap<(String, String), String> = BTreeMap::new();
    for service in there {
        let (namespace, name) = (service.namespace().unwrap_or_default(), service.name_any());
        if is_wanted(service) {
            held.insert((namespace, name), label(service, APP));
        } else {
            steps.push(Step::Remove { namespace, name, uid: service.uid() });
        }
    }
    for ((namespace, app, name), (_, pod_spec)) in names {
        let key = (namespace.to_string(), name.to_string());
        let owner = held.get(&key).cloned();
        let wanted = service_of(namespace, app, name, pod_spec);
        match owner {
            Some(by) if by != app.as_str() => steps.push(Step::Taken { name: key.1, by }),
            Some(_) => {
                let found = there
                    .iter()
                    .find(|s| (s.namespace().unwrap_or_default(), s.name_any()) == key)
                    .and_then(|service| service.annotations().get(MADE_FROM));
                if found.map(String::as_str) != wanted["metadata"]["annotations"][MADE_FROM].as_str() {
                    steps.push(Step::Change(wanted));
                }
            }
            None => {
                held.insert(key, app.to_string());
                steps.push(Step::Make(wanted));
            }
        }
    }
    steps
}

fn service_of(namespace: &Namespace, app: &AppName, name: &ServiceName, pod_spec: &str) -> Value {
    let ports = ports_of(pod_spec);
    let mine = json!({ MANAGED_BY: MANAGER, APP: app.as_str(), SERVICE: name.as_str() });
    let mut spec = json!({ "selector": mine });
    if ports.is_empty() {
        spec["clusterIP"] = "None".into();
    } else {
        spec["ports"] = ports.into();
    }
    json!({
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {
            "name": name.as_str(),
            "namespace": namespace.as_str(),
            "labels": mine,
            "annotations": { MADE_FROM: spec.to_string() },
        },
        "spec": spec,
    })
}

/// Returns the distinct ports of all containers in the pod spec.
fn ports_of(pod_spec: &str) -> Vec<Value> {
    let pod: Value = serde_json::from_str(pod_spec).unwrap_or_default();
    let containers = pod["containers"].as_array().into_iter().flatten();
    let ports = containers.filter_map(|container| container["ports"].as_array()).flatten();
    let (mut known, mut words) = (BTreeSet::new(), BTreeSet::new());
    let mut list = Vec::new();
    for port in ports {
        let Some(number) = port["containerPort"].as_u64() else { continue };
        let protocol = port["protocol"].as_str().unwrap_or("TCP");
        if list.len() >= PORTS_MAX || !known.insert((number, protocol)) {
            continue;
        }
        let own = port["name"].as_str().filter(|name| words.insert((*name).to_owned()));
        let word = own.map_or_else(|| format!("{}-{number}", protocol.to_lowercase()), str::to_owned);
        list.push(json!({ "name": word, "port": number, "targetPort": number, "protocol": protocol }));
    }
    list
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(apps: &[(&str, &str, &str)]) -> DesiredServices {
        let key = |app: &str, service: &str| {
            (
                Namespace::new("default").unwrap(),
                AppName::new(app).unwrap(),
                ServiceName::new(service).unwrap(),
            )
        };
        apps.iter().map(|(app, service, pod)| (key(app, service), (1, (*pod).to_owned()))).collect()
    }

    fn made(steps: &[Step]) -> Vec<Service> {
        let made = steps.iter().filter_map(|step| match step {
            Step::Make(service) | Step::Change(service) => Some(service.clone()),
            _ => None,
        });
        made.map(|service| serde_json::from_value(service).unwrap()).collect()
    }

    #[test]
    fn services_are_made_once_changed_with_their_ports_and_removed_with_their_application() {
        let pod = r#"{"containers":[{"ports":[{"containerPort":80,"name":"http"},{"containerPort":80}]},
                      {"ports":[{"containerPort":53,"protocol":"UDP","name":"http"}]}]}"#;
        let there = made(&steps(&[], &names(&[("shop", "front", pod), ("shop", "back", "{}")])));
        let ports = |service: &Service| {
            let ports = service.spec.clone().unwrap().ports.unwrap_or_default();
            ports.into_iter().map(|port| (port.name.unwrap(), port.port)).collect::<Vec<_>>()
        };
        assert_eq!(there[0].spec.as_ref().unwrap().cluster_ip.as_deref(), Some("None"));
        assert_eq!(ports(&there[1]), [("http".to_owned(), 80), ("udp-53".to_owned(), 53)]);

        let same = names(&[("shop", "front", pod), ("shop", "back", "{}")]);
        assert_eq!(steps(&there, &same), []);
        let changed = steps(&there, &names(&[("shop", "front", pod), ("shop", "back", pod)]));
        assert!(matches!(&changed[..], [Step::Change(_)]), "{changed:?}");
        let gone = steps(&there, &names(&[("shop", "front", pod)]));
        assert!(matches!(&gone[..], [Step::Remove { name, .. }] if name == "back"), "{gone:?}");

        let two = names(&[("shop", "front", pod), ("shop", "back", "{}"), ("art", "front", pod)]);
        let taken = steps(&there, &two);
        assert!(matches!(&taken[..], [Step::Taken { by, .. }] if by == "shop"), "{taken:?}");
    }
}
