//! Network names for services: one Kubernetes `Service` for each, with the ports of its pod spec, or headless
//! if there are none. Agents only create pods that match the selector. A receiver of channels that has no copy
//! in this cluster gets a Service without a selector, which leads each pod to its node's agent.

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::ids::{AppName, Namespace, ServiceName};
use k8s_openapi::api::core::v1::Service;
use kube::api::{Api, DeleteParams, ListParams, Patch, PatchParams, PostParams, Preconditions};
use kube::{Client, ResourceExt as _};
use serde_json::{Value, json};

use super::DesiredServices;
use super::pods::{APP, MANAGED_BY, MANAGER, SERVICE};
use super::slices::channel_ports;
use crate::kubernetes::call::{CallError, call};

/// Annotation with the spec that a Service was created from. The live spec cannot be compared, because the
/// API server fills in many defaults.
const MADE_FROM: &str = "codeco.he-codeco.eu/made-from";
/// Maximum number of ports of a Service.
const PORTS_MAX: usize = 64;

/// One reconciliation step.
#[derive(Debug, PartialEq)]
enum Step {
    Create(Value),
    Update(Value),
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

pub(super) async fn reconcile(
    client: &Client,
    names: &DesiredServices,
    warned: &mut BTreeSet<String>,
) -> Result<(), CallError> {
    let managed = ListParams::default().labels(&format!("{MANAGED_BY}={MANAGER}"));
    let existing = call(Api::<Service>::all(client.clone()).list(&managed)).await?.items;
    let mut first_error = None;
    for step in steps(&existing, names) {
        let result = match step {
            Step::Create(service) => create(client, &service, warned).await,
            Step::Update(service) => update(client, &service).await,
            Step::Remove { namespace, name, uid } => remove(client, &namespace, &name, uid).await,
            Step::Taken { name, by } => {
                if warned.insert(name.clone()) {
                    tracing::warn!(name, "no service of this name is made: it belongs to application {by}");
                }
                Ok(())
            }
        };
        first_error = first_error.or(result.err());
    }
    first_error.map_or(Ok(()), Err)
}

fn api(client: &Client, service: &Value) -> Api<Service> {
    let namespace = service["metadata"]["namespace"].as_str().unwrap_or_default();
    Api::namespaced(client.clone(), namespace)
}

async fn create(client: &Client, service: &Value, warned: &mut BTreeSet<String>) -> Result<(), CallError> {
    let object: Service =
        serde_json::from_value(service.clone()).map_err(|e| CallError::Inconclusive(e.to_string()))?;
    match call(api(client, service).create(&PostParams::default(), &object)).await {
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

async fn update(client: &Client, service: &Value) -> Result<(), CallError> {
    let name = service["metadata"]["name"].as_str().unwrap_or_default();
    // A merge patch replaces lists whole, and removes a field that is null (RFC 7386).
    let mut patch = service.clone();
    for field in ["selector", "internalTrafficPolicy", "ports"] {
        patch["spec"][field] = service["spec"][field].clone();
    }
    call(api(client, service).patch(name, &PatchParams::default(), &Patch::Merge(patch))).await.map(drop)
}

async fn remove(client: &Client, namespace: &str, name: &str, uid: Option<String>) -> Result<(), CallError> {
    let preconditions = Some(Preconditions { uid, resource_version: None });
    let parameters = DeleteParams { preconditions, ..DeleteParams::default() };
    let services: Api<Service> = Api::namespaced(client.clone(), namespace);
    match call(services.delete(name, &parameters)).await {
        Err(error) if !error.is_missing() => Err(error),
        _ => Ok(()),
    }
}

/// Returns the spec of each Service that the cluster needs.
fn specs(names: &DesiredServices) -> BTreeMap<(&Namespace, &AppName, &ServiceName), Value> {
    let (mut specs, mut abroad) = (BTreeMap::new(), BTreeMap::<_, (&AppName, BTreeSet<u16>)>::new());
    let local: BTreeSet<_> = names.keys().map(|(namespace, _, name)| (namespace, name)).collect();
    for ((namespace, app, name), desired) in names {
        let (selector, ports) = (labels_of(app, name), ports_of(&desired.pod_spec));
        let spec = if ports.is_empty() {
            json!({ "selector": selector, "clusterIP": "None" })
        } else {
            json!({ "selector": selector, "ports": ports })
        };
        specs.insert((namespace, app, name), spec);
        for outlet in desired.outlets.iter().filter(|outlet| !local.contains(&(namespace, &outlet.to))) {
            let app = outlet.app.as_ref().unwrap_or(app);
            abroad.entry((namespace, &outlet.to)).or_insert((app, BTreeSet::new())).1.insert(outlet.port);
        }
    }
    for ((namespace, name), (app, ports)) in abroad {
        let ports: Vec<_> =
            ports.iter().flat_map(|port| channel_ports(*port, (*port, *port))).take(PORTS_MAX).collect();
        specs.insert((namespace, app, name), json!({ "ports": ports, "internalTrafficPolicy": "Local" }));
    }
    specs
}

/// Returns the steps that turn the `existing` Services into the desired ones.
fn steps(existing: &[Service], names: &DesiredServices) -> Vec<Step> {
    let (mut steps, specs) = (Vec::new(), specs(names));
    let app_of = |service: &Service| service.labels().get(APP).cloned().unwrap_or_default();
    let is_headless =
        |service: &Service| service.spec.as_ref().and_then(|it| it.cluster_ip.as_deref()) == Some("None");
    // A Service cannot become headless, or cease to be, so it is made anew then.
    let wanted: BTreeSet<_> = specs
        .iter()
        .map(|((n, a, s), spec)| (n.as_str(), a.as_str(), s.as_str(), spec["clusterIP"] == "None"))
        .collect();
    // The application that owns each namespace and name, and the spec that it was made from.
    let mut owners = BTreeMap::new();
    for service in existing {
        let (namespace, app, name) =
            (service.namespace().unwrap_or_default(), app_of(service), service.name_any());
        if wanted.contains(&(namespace.as_str(), app.as_str(), name.as_str(), is_headless(service))) {
            owners.insert((namespace, name), (app, service.annotations().get(MADE_FROM).cloned()));
        } else {
            steps.push(Step::Remove { namespace, name, uid: service.uid() });
        }
    }
    for ((namespace, app, name), spec) in &specs {
        let key = (namespace.to_string(), name.to_string());
        let service = || service_of(namespace, app, name, spec);
        match owners.get(&key).cloned() {
            Some((by, _)) if by != app.as_str() => steps.push(Step::Taken { name: key.1, by }),
            Some((_, made_from)) if made_from == Some(spec.to_string()) => {}
            Some(_) => steps.push(Step::Update(service())),
            None => {
                owners.insert(key, (app.to_string(), None));
                steps.push(Step::Create(service()));
            }
        }
    }
    steps
}

fn labels_of(app: &AppName, name: &ServiceName) -> Value {
    json!({ MANAGED_BY: MANAGER, APP: app.as_str(), SERVICE: name.as_str() })
}

fn service_of(namespace: &Namespace, app: &AppName, name: &ServiceName, spec: &Value) -> Value {
    json!({
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {
            "name": name.as_str(),
            "namespace": namespace.as_str(),
            "labels": labels_of(app, name),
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
    let (mut seen_ports, mut seen_names) = (BTreeSet::new(), BTreeSet::new());
    let mut list = Vec::new();
    for port in ports {
        let Some(number) = port["containerPort"].as_u64() else { continue };
        let protocol = port["protocol"].as_str().unwrap_or("TCP");
        if list.len() >= PORTS_MAX || !seen_ports.insert((number, protocol)) {
            continue;
        }
        // Port names must be unique in a Service, so a missing or repeated name is generated.
        let declared_name = port["name"].as_str().filter(|name| seen_names.insert((*name).to_owned()));
        let port_name =
            declared_name.map_or_else(|| format!("{}-{number}", protocol.to_lowercase()), str::to_owned);
        list.push(json!({ "name": port_name, "port": number, "targetPort": number, "protocol": protocol }));
    }
    list
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds the desired services from (application, service, pod spec).
    fn names(apps: &[(&str, &str, &str)]) -> DesiredServices {
        let key = |app: &str, service: &str| {
            (
                Namespace::new("default").unwrap(),
                AppName::new(app).unwrap(),
                ServiceName::new(service).unwrap(),
            )
        };
        let desired =
            |pod: &str| super::super::DesiredService { pod_spec: pod.to_owned(), ..Default::default() };
        apps.iter().map(|(app, service, pod)| (key(app, service), desired(pod))).collect()
    }

    fn written_services(steps: &[Step]) -> Vec<Service> {
        let made = steps.iter().filter_map(|step| match step {
            Step::Create(service) | Step::Update(service) => Some(service.clone()),
            _ => None,
        });
        made.map(|service| serde_json::from_value(service).unwrap()).collect()
    }

    #[test]
    fn services_follow_the_desired_names_and_ports() {
        let pod = r#"{"containers":[{"ports":[{"containerPort":80,"name":"http"},{"containerPort":80}]},
                      {"ports":[{"containerPort":53,"protocol":"UDP","name":"http"}]}]}"#;
        let existing =
            written_services(&steps(&[], &names(&[("shop", "front", pod), ("shop", "back", "{}")])));
        let ports = |service: &Service| {
            let ports = service.spec.clone().unwrap().ports.unwrap_or_default();
            ports.into_iter().map(|port| (port.name.unwrap(), port.port)).collect::<Vec<_>>()
        };
        // The Services are sorted by name: `back` has no ports and is headless, and `front` follows.
        assert_eq!(existing[0].spec.as_ref().unwrap().cluster_ip.as_deref(), Some("None"));
        assert_eq!(ports(&existing[1]), [("http".to_owned(), 80), ("udp-53".to_owned(), 53)]);

        let same = names(&[("shop", "front", pod), ("shop", "back", "{}")]);
        assert_eq!(steps(&existing, &same), []);
        let changed = steps(&existing, &names(&[("shop", "front", pod), ("shop", "back", pod)]));
        assert!(matches!(&changed[..], [Step::Remove { .. }, Step::Create(_)]), "{changed:?}");
        let other_port = pod.replace("53", "54");
        let changed = steps(&existing, &names(&[("shop", "front", &other_port), ("shop", "back", "{}")]));
        assert!(matches!(&changed[..], [Step::Update(_)]), "{changed:?}");
        let gone = steps(&existing, &names(&[("shop", "front", pod)]));
        assert!(matches!(&gone[..], [Step::Remove { name, .. }] if name == "back"), "{gone:?}");

        let conflicting = names(&[("shop", "front", pod), ("shop", "back", "{}"), ("art", "front", pod)]);
        let taken = steps(&existing, &conflicting);
        assert!(matches!(&taken[..], [Step::Taken { by, .. }] if by == "shop"), "{taken:?}");
    }
}
