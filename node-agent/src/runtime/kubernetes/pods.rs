//! Builds the pod of a replica, and reads its workload back. Uses no client and no clock. A run is one copy of a
//! replica under one fencing token, and a managed pod is the pod of a run.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use codeco_protocol::api::{
    ENV_APP, ENV_FENCING_TOKEN, ENV_INDEX, ENV_NAMESPACE, ENV_SERVICE, is_reserved_annotation,
    is_reserved_label,
};
use codeco_protocol::checkpoint::ENV_CHECKPOINT_FILE;
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::taints::{TaintEffect, Toleration, tolerations_of};
use codeco_protocol::token::Token;
use codeco_protocol::workload::{PartitionPolicy, Workload, WorkloadSpec};
use k8s_openapi::api::core::v1::Pod;
use serde_json::{Value, json};

use super::start_gate;
use crate::guard::pods::LABEL as FENCE_LABEL;
use crate::guard::{ENV_REPLICA, replica_label};
use crate::kubernetes::claims::SELECTED_NODE;

/// The field manager, and the value of the managed-by label.
pub(super) const MANAGER: &str = "codeco";
/// Label that marks the objects managed by CODECO.
pub(super) const MANAGED_BY: &str = "app.kubernetes.io/managed-by";
/// Label with the application.
pub(super) const APP: &str = "app.kubernetes.io/name";
/// Label with the service.
pub(super) const SERVICE: &str = "app.kubernetes.io/component";
/// Annotation with the replica, token and specification that the agent passed to the runtime. It keeps the promise
/// with which the pod was created.
pub(super) const WORKLOAD: &str = "codeco.he-codeco.eu/workload";
/// Annotation without which Cluster Autoscaler keeps the node of a pod whose controller it does not know
/// (cluster-autoscaler/FAQ.md, «What types of pods can prevent CA from removing a node?»).
pub(super) const SAFE_TO_EVICT: &str = "cluster-autoscaler.kubernetes.io/safe-to-evict";
/// Fields of a Deployment that some existing application manifests have in their pod specs. The API server
/// would reject them in a pod.
const DEPLOYMENT_FIELDS: [&str; 3] = ["replicas", "selector", "template"];
/// Taints that every managed pod tolerates.
const TOLERATED_TAINTS: [&str; 2] = ["node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable"];
/// Default path of a container's termination message.
const TERMINATION_MESSAGE: &str = "/dev/termination-log";
/// Maximum length of a pod name that is not truncated in its host name.
const NAME_MAX: usize = 63;
/// Maximum size of an annotation that is read back: the limit for all annotations of an object.
const ANNOTATION_MAX: usize = 256 * 1024;

/// The source of a pod's requests.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Requests {
    /// The node's reservation, which follows learned usage if the service has `admitBy`.
    #[default]
    Reserved,
    Manifest,
}

/// The parts of a pod that its cluster may refuse, and that the pod can do without.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Variant<'a> {
    pub(super) requests: Requests,
    /// The image of its [`start_gate`], if it has one.
    pub(super) gate_image: Option<&'a str>,
}

/// Returns the name of a run's pod. Each run of a replica has a different name.
pub(crate) fn name_of(workload: &Workload) -> String {
    // Pods of earlier versions are found by this name, so the `Debug` text of a token must not change.
    let token = format!("{:?}", workload.token);
    // FNV-1a suffices to distinguish runs: there is no incentive to collide with a pod of the same replica.
    let hash = token.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    });
    let (app, replica) = (&workload.spec.app, &workload.replica);
    let suffix = format!("-{}-{:08x}", replica.index, hash >> 32);
    let mut name = format!("{app}-{}", replica.service);
    name.truncate(NAME_MAX - suffix.len());
    name.trim_end_matches('-').to_owned() + &suffix
}

/// Returns the replica and token of a managed pod.
pub(crate) fn run_of(pod: &Pod) -> Option<(ReplicaId, Token)> {
    workload_of(pod).map(|workload| (workload.replica, workload.token))
}

/// Builds the pod of a run: the user's pod spec plus CODECO's labels, annotations and variables.
///
/// Its controller is its namespace, whose uid is `owner`. `kubectl drain` refuses a pod without a controller
/// (`unreplicatedFilter` in k8s.io/kubectl, pkg/drain/filters.go), and any other owner would take the pod with
/// it when it is deleted.
///
/// # Errors
/// The pod spec is invalid, or the workload cannot be encoded.
pub(super) fn pod_of(
    workload: &Workload,
    node: &str,
    owner: &str,
    variant: Variant<'_>,
) -> Result<Value, String> {
    let (spec, replica) = (&workload.spec, &workload.replica);
    let mut pod: Value =
        serde_json::from_str(&spec.pod_spec_json).map_err(|e| format!("its pod spec: {e}"))?;
    if pod.get("metadata").is_some() {
        return Err("metadata is no field of a pod spec; use podMetadata, beside podspec".to_owned());
    }
    if let Some(image) = variant.gate_image {
        start_gate::add_to(&mut pod, image);
    } else if needs_limited_restarts(workload) {
        pod["restartPolicy"] = "Never".into();
    }
    if variant.requests == Requests::Reserved {
        super::requests::set_on(&mut pod, spec);
    }
    super::ports::name_targets(&mut pod, spec);
    super::sources::set_on(&mut pod, &spec.given_sources());
    let mut injected = vec![
        (ENV_APP, spec.app.to_string()),
        (ENV_SERVICE, replica.service.to_string()),
        (ENV_NAMESPACE, spec.namespace.to_string()),
        (ENV_INDEX, replica.index.to_string()),
        (ENV_FENCING_TOKEN, workload.token.to_string()),
        // The guard uses this variable to find processes that it has not seen yet.
        (ENV_REPLICA, replica_label(replica)),
    ];
    // Escape `$`, or the kubelet would expand variable references.
    injected.extend(spec.told_variables().into_iter().map(|(name, value)| (name, value.replace('$', "$$"))));
    for containers in ["containers", "initContainers"] {
        for container in pod.get_mut(containers).and_then(Value::as_array_mut).into_iter().flatten() {
            let env = &mut container["env"];
            let mut variables = env.as_array().cloned().unwrap_or_default();
            variables.extend(injected.iter().map(|(name, value)| json!({ "name": name, "value": value })));
            *env = variables.into();
        }
    }
    // A pod's checkpoint is its termination message, which the kubelet reports in the pod's status.
    if spec.partition == PartitionPolicy::Fence {
        for container in pod.get_mut("containers").and_then(Value::as_array_mut).into_iter().flatten() {
            let path = container.get("terminationMessagePath").cloned().unwrap_or(TERMINATION_MESSAGE.into());
            if let Some(env) = container["env"].as_array_mut() {
                env.push(json!({ "name": ENV_CHECKPOINT_FILE, "value": path }));
            }
        }
    }
    pod["schedulerName"] = MANAGER.into();
    pod["nodeName"] = node.into();
    // Remove the node selector and the required node affinity: the agent has already checked them, also against
    // labels that the kubelet does not know.
    if let Some(affinity) = pod.pointer_mut("/affinity/nodeAffinity").and_then(Value::as_object_mut) {
        affinity.remove("requiredDuringSchedulingIgnoredDuringExecution");
    }
    if let Some(pod) = pod.as_object_mut() {
        pod.remove("nodeSelector");
        DEPLOYMENT_FIELDS.iter().for_each(|field| drop(pod.remove(*field)));
    }
    // Pods on a disconnected node keep running, so Kubernetes must not evict them. Only CODECO may stop them.
    let mut tolerations = pod["tolerations"].as_array().cloned().unwrap_or_default();
    for taint in TOLERATED_TAINTS {
        tolerations.push(json!({ "key": taint, "operator": "Exists", "effect": "NoExecute" }));
    }
    pod["tolerations"] = tolerations.into();
    let mut has_host_data = false;
    for volume in pod.get_mut("volumes").and_then(Value::as_array_mut).into_iter().flatten() {
        has_host_data |= volume.get("hostPath").is_some();
        // The claim of an ephemeral volume is made after the pod, with the annotations of this template.
        if let Some(template) =
            volume.pointer_mut("/ephemeral/volumeClaimTemplate").and_then(Value::as_object_mut)
            && let Some(metadata) = template.entry("metadata").or_insert(json!({})).as_object_mut()
            && let Some(annotations) = metadata.entry("annotations").or_insert(json!({})).as_object_mut()
        {
            annotations.insert(SELECTED_NODE.to_owned(), node.into());
        }
    }
    let mut annotations = json!({
        WORKLOAD: encoded(workload)?,
        "codeco.he-codeco.eu/token": workload.token.to_string(),
        SAFE_TO_EVICT: (!has_host_data).to_string(),
    });
    for (key, value) in
        spec.pod_metadata().annotations.into_iter().filter(|(key, _)| !is_reserved_annotation(key))
    {
        annotations[key] = value.into();
    }
    let namespace = spec.namespace.as_str();
    Ok(json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {
            "name": name_of(workload),
            "namespace": namespace,
            "labels": all_labels(workload, node),
            "ownerReferences": owned_by(namespace, owner),
            "annotations": annotations,
        },
        "spec": pod,
    }))
}

/// Returns the owner references of a pod whose controller is its namespace.
pub(super) fn owned_by(namespace: &str, uid: &str) -> Value {
    json!([{ "apiVersion": "v1", "kind": "Namespace", "name": namespace, "uid": uid, "controller": true }])
}

/// Returns the value of the annotation [`WORKLOAD`].
pub(super) fn encoded(workload: &Workload) -> Result<String, String> {
    let bytes = bincode::encode_to_vec(workload, bincode::config::standard()).map_err(|e| e.to_string())?;
    Ok(STANDARD_NO_PAD.encode(bytes))
}

/// The kubelet must not restart a pod that the guard has killed, and it knows no limit on retries.
fn needs_limited_restarts(workload: &Workload) -> bool {
    workload.spec.partition == PartitionPolicy::Fence || workload.spec.backoff_limit().is_some()
}

/// Returns `true` if the agent replaces the pod to restart a container.
pub(super) fn is_restarted_by_agent(pod: &Pod, workload: &Workload) -> bool {
    needs_limited_restarts(workload) && !start_gate::is_in(pod)
}

/// Returns the labels of a run's pod.
pub(super) fn all_labels(workload: &Workload, node: &str) -> BTreeMap<String, String> {
    let mut labels = service_labels(&workload.spec, workload.replica.service.as_str());
    if workload.spec.partition == PartitionPolicy::Fence {
        labels.insert(FENCE_LABEL.to_owned(), node.to_owned());
    }
    labels
}

/// Returns those of them that are the same on every node.
pub(super) fn service_labels(spec: &WorkloadSpec, service: &str) -> BTreeMap<String, String> {
    let given = spec.pod_metadata().labels.into_iter().filter(|(key, _)| !is_reserved_label(key));
    let own = labels_of(spec.app.as_str(), service).into_iter();
    given.chain(own.map(|(key, value)| (key.to_owned(), value.to_owned()))).collect()
}

/// Returns the labels that all pods of a service have.
pub(super) fn labels_of<'a>(app: &'a str, service: &'a str) -> BTreeMap<&'static str, &'a str> {
    // The Services of existing application manifests select on `serviceName`.
    BTreeMap::from([(MANAGED_BY, MANAGER), (APP, app), (SERVICE, service), ("serviceName", service)])
}

/// Returns the names of the claims that must exist before the pod of a run.
pub(super) fn claims_of(workload: &Workload) -> Vec<String> {
    let pod: Value = serde_json::from_str(&workload.spec.pod_spec_json).unwrap_or_default();
    let volumes = pod["volumes"].as_array().into_iter().flatten();
    let names = volumes.filter_map(|volume| volume["persistentVolumeClaim"]["claimName"].as_str());
    // The API server refuses a pod with any other name, which must not become part of a URL.
    let is_name = |name: &&str| {
        name.starts_with(|c: char| c.is_ascii_alphanumeric())
            && name.chars().all(|c| c.is_ascii_alphanumeric() || "-.".contains(c))
    };
    names.filter(is_name).map(str::to_owned).collect()
}

/// Returns the workload that a managed pod was created from, or `None` for a foreign pod.
pub(super) fn workload_of(pod: &Pod) -> Option<Workload> {
    if pod.metadata.labels.as_ref()?.get(MANAGED_BY)? != MANAGER {
        return None;
    }
    let text =
        pod.metadata.annotations.as_ref()?.get(WORKLOAD).filter(|text| text.len() <= ANNOTATION_MAX)?;
    let bytes = STANDARD_NO_PAD.decode(text).ok()?;
    let limit = bincode::config::standard().with_limit::<ANNOTATION_MAX>();
    bincode::decode_from_slice(&bytes, limit).ok().map(|(workload, _)| workload)
}

/// Returns a run's tolerations: the user's, plus those of every managed pod.
pub(super) fn tolerations(workload: &Workload) -> Vec<Toleration> {
    let built_in = TOLERATED_TAINTS.map(|key| Toleration {
        key: Some(key.to_owned()),
        value: None,
        effect: Some(TaintEffect::NoExecute),
    });
    tolerations_of(&workload.spec.pod_spec_json).into_iter().chain(built_in).collect()
}

#[cfg(test)]
pub(super) mod tests {
    use codeco_protocol::api::load_manifests;
    use codeco_protocol::checkpoint::{Checkpoint, ENV_CHECKPOINT, ENV_CHECKPOINT_FRESH, Reference};
    use codeco_protocol::ids::{AppUid, MemberId, ReplicaId};
    use codeco_protocol::resources::Resources;
    use codeco_protocol::token::{Attempt, Epoch, MandateId, Term, Token};
    use codeco_protocol::units::{Bytes, MilliCpu};
    use codeco_protocol::workload::RestartPolicy;

    use super::super::pod_resources::requests_of;
    use super::super::pod_status::{checkpoint_message, container_to_restart};
    use super::*;

    /// Returns the specification of an application's only service, which has these fields in YAML.
    pub(in crate::runtime::kubernetes) fn spec_with(app: &str, fields: &str) -> WorkloadSpec {
        let text = format!(
            "{{apiVersion: codeco.he-codeco.eu/v1alpha1, kind: CodecoApp, metadata: {{name: {app}}}, \
             spec: {{codecoapp-msspec: [{{serviceName: s, {fields}}}]}}}}"
        );
        load_manifests("a.yaml", &text).unwrap()[0].resolve(1).unwrap().services.remove(0).workload
    }

    pub(in crate::runtime::kubernetes) fn workload(attempt: u64) -> Workload {
        let text = include_str!("../../../../deploy/examples/media-streaming.yaml");
        let app = load_manifests("media-streaming.yaml", text).unwrap().remove(0).resolve(1).unwrap();
        let service = app.services.into_iter().next().unwrap();
        let owner = MemberId(7);
        let token = Token {
            epoch: Epoch { number: 1, owner },
            mandate: MandateId(1),
            term: Term { number: 1, owner },
            attempt: Attempt(attempt),
        };
        let replica = ReplicaId { app: AppUid(uuid::Uuid::nil().as_u128()), service: service.name, index: 3 };
        Workload { replica, token, spec: service.workload }
    }

    pub(in crate::runtime::kubernetes) fn build_pod(workload: &Workload) -> Pod {
        crate::kubernetes::from_json(pod_of(workload, "node-1", "uid", Default::default()).unwrap()).unwrap()
    }

    #[test]
    fn pod_records_its_workload_and_keeps_the_user_spec() {
        let workload = workload(1);
        let mut pod = build_pod(&workload);
        assert_eq!(workload_of(&pod), Some(workload));
        let spec = pod.spec.as_ref().unwrap();
        assert_eq!(spec.node_name.as_deref(), Some("node-1"));
        assert_eq!(spec.containers[0].ports.as_ref().unwrap()[0].name.as_deref(), Some("http"));
        let env = spec.containers[0].env.as_ref().unwrap();
        assert!(env.iter().any(|v| v.name == ENV_FENCING_TOKEN && v.value.as_deref() == Some("1.1.1.1")));
        assert_eq!(requests_of(&pod), Resources::new(MilliCpu(250), Bytes(128 << 20)));
        pod.metadata.labels.as_mut().unwrap().insert(MANAGED_BY.into(), "Helm".into());
        assert_eq!(workload_of(&pod), None, "it is somebody else's");
    }

    #[test]
    fn kubelet_is_not_asked_for_labels_that_only_the_agent_knows() {
        let term = "{matchExpressions: [{key: fact/cores, operator: Gt, values: ['2']}]}";
        let fields = format!(
            "podspec: {{containers: [{{name: c, image: i}}], nodeSelector: {{fact/runtime: kubernetes}}, affinity: \
             {{nodeAffinity: {{requiredDuringSchedulingIgnoredDuringExecution: {{nodeSelectorTerms: [{term}]}}}}}}}}"
        );
        let pod = build_pod(&Workload { spec: spec_with("a", &fields), ..workload(1) });
        let spec = serde_json::to_string(&pod.spec).unwrap();
        assert!(!spec.contains("fact/"), "{spec}");
    }

    #[test]
    fn pod_gets_the_labels_and_annotations_of_its_manifest_but_keeps_ours() {
        let labels = format!("{{tier: web, {APP}: other, {FENCE_LABEL}: node-2}}");
        let annotations = format!("{{scrape: 'true', {WORKLOAD}: x, {SAFE_TO_EVICT}: 'false'}}");
        let fields = format!(
            "podspec: {{containers: [{{name: c, image: i}}]}}, podMetadata: {{labels: {labels}, annotations: {annotations}}}"
        );
        let workload = Workload { spec: spec_with("shop", &fields), ..workload(1) };
        let pod = build_pod(&workload);
        assert_eq!(workload_of(&pod), Some(workload));
        let (labels, annotations) = (pod.metadata.labels.unwrap(), pod.metadata.annotations.unwrap());
        assert_eq!([&labels["tier"], &labels[APP]], ["web", "shop"]);
        assert_ne!(labels.get(FENCE_LABEL).map(String::as_str), Some("node-2"));
        assert_eq!([&annotations["scrape"], &annotations[SAFE_TO_EVICT]], ["true", "false"]);
    }

    #[test]
    fn volumes_decide_on_claims_and_on_eviction_by_an_autoscaler() {
        let with_volumes = |volumes: Value| {
            let mut workload = workload(1);
            workload.spec.pod_spec_json = json!({ "containers": [], "volumes": volumes }).to_string();
            workload
        };
        let workload = with_volumes(json!([
            { "name": "a", "persistentVolumeClaim": { "claimName": "data" } },
            { "name": "b", "persistentVolumeClaim": { "claimName": "../secrets/x" } },
            { "name": "c", "ephemeral": { "volumeClaimTemplate": { "spec": {} } } },
        ]));
        assert_eq!(claims_of(&workload), ["data"]);
        let pod = pod_of(&workload, "node-1", "uid", Default::default()).unwrap();
        let template = &pod["spec"]["volumes"][2]["ephemeral"]["volumeClaimTemplate"];
        assert_eq!(template["metadata"]["annotations"][SELECTED_NODE], "node-1");
        assert_eq!(pod["metadata"]["annotations"][SAFE_TO_EVICT], "true");
        let workload = with_volumes(json!([{ "name": "a", "hostPath": { "path": "/data" } }]));
        let pod = pod_of(&workload, "node-1", "uid", Default::default()).unwrap();
        assert_eq!(pod["metadata"]["annotations"][SAFE_TO_EVICT], "false", "its data would go with the node");
    }

    /// An agent that cannot read the annotation of a running pod takes it for a foreign one, and starts a
    /// second copy.
    #[test]
    fn workload_annotation_keeps_its_bytes() {
        let mut workload = workload(1);
        workload.spec.pod_spec_json = r#"{"containers":[]}"#.into();
        workload.spec.extensions = codeco_protocol::extension::Extensions::NONE;
        let container = &mut workload.spec.containers[0];
        (container.image, container.env) = ("i".into(), vec![("A".into(), "b".into())]);
        (container.command, container.args) = (vec!["c".into()], Vec::new());
        let pinned = "AAZvcmlnaW4DAQcBAQcBB2RlZmF1bHQPbWVkaWEtc3RyZWFtaW5nAQEGb3JpZ2luAWkBAWMAAQFBAWIA+vwAAAAIAAD8gMPJ\
                      Afr8AAAACAAAEXsiY29udGFpbmVycyI6W119AA";
        assert_eq!(build_pod(&workload).metadata.annotations.unwrap()[WORKLOAD], pinned);
    }

    #[test]
    fn pod_names_are_unique_per_run_and_fit_a_host_name() {
        let (first, mut second) = (workload(1), workload(2));
        assert_ne!(name_of(&first), name_of(&second));
        second.spec.app = codeco_protocol::ids::AppName::new("a".repeat(63)).unwrap();
        let name = name_of(&second);
        assert!(name.len() <= NAME_MAX && name.starts_with("aaa") && !name.contains("--"), "{name}");
    }

    #[test]
    fn fence_pod_is_labelled_and_never_restarted_by_the_kubelet() {
        let mut workload = workload(1);
        workload.spec.partition = PartitionPolicy::Autonomous;
        assert!(!build_pod(&workload).metadata.labels.unwrap().contains_key(FENCE_LABEL));
        workload.spec.partition = PartitionPolicy::Fence;
        let mut pod = build_pod(&workload);
        assert_eq!(pod.metadata.labels.as_ref().unwrap()[FENCE_LABEL], "node-1");
        assert_eq!(pod.spec.as_ref().unwrap().restart_policy.as_deref(), Some("Never"));
        // Returns, for each restart policy, whether the agent restarts a container that exited with `code`.
        let mut restarts_after = |code: i32, reason: Option<&str>| {
            let state = json!({ "terminated": { "exitCode": code } });
            let main = json!({ "name": "a", "image": "", "imageID": "", "ready": false, "restartCount": 0, "state": state });
            let status = json!({ "phase": "Running", "reason": reason, "containerStatuses": [main] });
            pod.status = crate::kubernetes::from_json(status).unwrap();
            let policies = [RestartPolicy::Always, RestartPolicy::OnFailure, RestartPolicy::Never];
            policies.map(|policy| container_to_restart(&pod, policy).is_some())
        };
        // The three results are for `Always`, `OnFailure` and `Never`.
        assert_eq!(restarts_after(0, None), [true, false, false]);
        assert_eq!(restarts_after(1, None), [true, true, false]);
        assert_eq!(restarts_after(137, Some("Evicted")), [false; 3]);
    }

    #[test]
    fn pod_receives_a_checkpoint_and_leaves_one_as_termination_message() {
        let mut workload = workload(1);
        let variable = |pod: &Pod, name: &str| {
            let env = pod.spec.as_ref().unwrap().containers[0].env.as_ref().unwrap();
            env.iter().find(|variable| variable.name == name).and_then(|variable| variable.value.clone())
        };
        workload.spec.partition = PartitionPolicy::Autonomous;
        assert_eq!(
            variable(&build_pod(&workload), ENV_CHECKPOINT_FILE),
            None,
            "two copies may run: none is the last"
        );
        workload.spec.partition = PartitionPolicy::Fence;
        let first = build_pod(&workload);
        assert_eq!(variable(&first, ENV_CHECKPOINT_FILE).as_deref(), Some("/dev/termination-log"));
        assert_eq!(variable(&first, ENV_CHECKPOINT), None);
        let reference = Reference::read(b"s3://b/$(HOME)?v=7").unwrap();
        workload.spec.checkpoint = Some(Checkpoint { reference, fresh: true });
        let mut pod = build_pod(&workload);
        assert_eq!(
            variable(&pod, ENV_CHECKPOINT).as_deref(),
            Some("s3://b/$$(HOME)?v=7"),
            "as kubelet reads it"
        );
        assert_eq!(variable(&pod, ENV_CHECKPOINT_FRESH).as_deref(), Some("true"));

        // Takes the name, exit code and termination message of each container, and returns whose message
        // counts.
        let mut checkpoint_container = |exits: &[(&str, i32, &str)]| {
            let ended = exits.iter().map(|(name, code, message)| {
                let state = json!({ "terminated": { "exitCode": code, "message": message } });
                json!({ "name": name, "image": "", "imageID": "", "ready": false, "restartCount": 0, "state": state })
            });
            let status = json!({ "phase": "Running", "containerStatuses": ended.collect::<Vec<_>>() });
            pod.status = crate::kubernetes::from_json(status).unwrap();
            checkpoint_message(&pod).map(|(name, _)| name)
        };
        assert_eq!(checkpoint_container(&[("b", 0, "8"), ("a", 0, "9")]).as_deref(), Some("a"));
        assert_eq!(
            checkpoint_container(&[("a", 1, "the end of its log"), ("b", 0, "8")]).as_deref(),
            Some("b")
        );
        assert_eq!(checkpoint_container(&[("a", 0, "\n")]), None);
    }
}
