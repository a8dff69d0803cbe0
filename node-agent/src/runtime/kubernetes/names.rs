//! Network names for services: one Kubernetes `Service` for each, with the ports of its pod spec, or headless
//! if there are none. Agents only create pods that match the selector.

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::ids::{AppName, Namespace, ServiceName};
use k8s_openapi::api::core::v1::Service;
use kube::api::{Api, DeleteParams, ListParams, Patch, PatchParams, PostParams, Preconditions};
use kube::{Client, ResourceExt as _};
use serde_json::{Value, json};

use super::DesiredServices;
use super::pods::{APP, MANAGED_BY, MANAGER, SERVICE};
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
    let namespace = service["metadata"]["namespace"].as_str().unwrap_or_default();
    let parameters = PatchParams::apply(MANAGER).force();
    match call(api(client, service).patch(name, &parameters, &Patch::Apply(service))).await {
        // Changing to or from a headless Service is refused as invalid (422), and requires recreating it.
        Err(CallError::Refused(422, _)) => {
            remove(client, namespace, name, None).await?;
            create(client, service, &mut BTreeSet::new()).await
        }
        other => other.map(drop),
    }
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

/// Returns the steps that turn the `existing` Services into the desired ones.
fn steps(existing: &[Service], names: &DesiredServices) -> Vec<Step> {
    let mut steps = Vec::new();
    let label = |service: &Service, key: &str| service.labels().get(key).cloned().unwrap_or_default();
    let wanted: BTreeSet<_> = names.keys().map(|(n, a, s)| (n.as_str(), a.as_str(), s.as_str())).collect();
    let is_wanted = |service: &Service| {
        let namespace = service.namespace().unwrap_or_default();
        wanted.contains(&(namespace.as_str(), label(service, APP).as_str(), service.name_any().as_str()))
    };
    // The application that owns each namespace and name.
    let mut owners: BTreeMap<(String, String), String> = BTreeMap::new();
    for service in existing {
        let (namespace, name) = (service.namespace().unwrap_or_default(), service.name_any());
        if is_wanted(service) {
            owners.insert((namespace, name), label(service, APP));
        } else {
            steps.push(Step::Remove { namespace, name, uid: service.uid() });
        }
    }
    for ((namespace, app, name), desired) in names {
        let key = (namespace.to_string(), name.to_string());
        // The name belongs to another application, to this one (its Service is updated if the spec differs),
        // or to none.
        let owner = owners.get(&key).cloned();
        let wanted = service_of(namespace, app, name, &desired.pod_spec);
        match owner {
            Some(by) if by != app.as_str() => steps.push(Step::Taken { name: key.1, by }),
            Some(_) => {
                let made_from = existing
                    .iter()
                    .find(|s| (s.namespace().unwrap_or_default(), s.name_any()) == key)
                    .and_then(|service| service.annotations().get(MADE_FROM));
                if made_from.map(String::as_str) != wanted["metadata"]["annotations"][MADE_FROM].as_str() {
                    steps.push(Step::Update(wanted));
                }
            }
            None => {
                owners.insert(key, app.to_string());
                steps.push(Step::Create(wanted));
            }
        }
    }
    steps
}

fn service_of(namespace: &Namespace, app: &AppName, name: &ServiceName, pod_spec: &str) -> Value {
    let ports = ports_of(pod_spec);
    let labels = json!({ MANAGED_BY: MANAGER, APP: app.as_str(), SERVICE: name.as_str() });
    let mut spec = json!({ "selector": labels });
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
            "labels": labels,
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
        assert!(matches!(&changed[..], [Step::Update(_)]), "{changed:?}");
        let gone = steps(&existing, &names(&[("shop", "front", pod)]));
        assert!(matches!(&gone[..], [Step::Remove { name, .. }] if name == "back"), "{gone:?}");

        let conflicting = names(&[("shop", "front", pod), ("shop", "back", "{}"), ("art", "front", pod)]);
        let taken = steps(&existing, &conflicting);
        assert!(matches!(&taken[..], [Step::Taken { by, .. }] if by == "shop"), "{taken:?}");
    }
}
