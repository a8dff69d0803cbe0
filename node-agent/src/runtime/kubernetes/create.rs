//! Creates the pod of a run, which is one copy under one fencing token, and its namespace if that is missing.

use std::collections::BTreeMap;

use codeco_fabric::clock::boot_now;
use codeco_protocol::messages::Rejection;
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::workload::Workload;
use k8s_openapi::api::core::v1::{Namespace, Pod};
use kube::api::{Api, ListParams, Patch, PatchParams, PostParams};
use kube::{Resource as _, ResourceExt as _};
use serde_json::Value;

use super::fenced::is_fenced;
use super::objects::Provided;
use super::pods::{Requests, Variant};
use super::{Shared, pods, references, ways};
use crate::kubernetes::call::{CallError, call};
use crate::replica::copies;
use crate::replica::{RuntimeEventKind, StartError, Unavailable};

/// Time for which the uid of a namespace is remembered. A pod that names the uid of a deleted namespace is
/// collected as garbage, and then created again.
const UID_LIFETIME: Micros = Micros::from_secs(5);
/// Start of the message with which server-side apply refuses an object that does not fit its schema. The
/// status is 500 (`Apply` in k8s.io/apimachinery, pkg/util/managedfields/internal/structuredmerge.go).
pub(super) const UNTYPED: &str = "failed to create typed patch object";
/// Part of the message with which a pod is refused whose service account is missing (`Admit` in
/// plugin/pkg/admission/serviceaccount).
const NO_ACCOUNT: &str = "error looking up service account";

/// Uids of recently used namespaces, with the time of their lookup.
pub(super) type NamespaceUids = tokio::sync::Mutex<BTreeMap<String, (String, BootTime)>>;

/// The reason why a pod was not created.
#[derive(Debug)]
pub(super) enum NotCreated {
    /// The pod cannot run on this node.
    Rejected(Rejection),
    /// A later attempt may succeed.
    Later(String),
}

impl From<CallError> for NotCreated {
    fn from(error: CallError) -> Self {
        if error.is_refusal() {
            Self::Rejected(error.to_string().into())
        } else {
            Self::Later(error.to_string())
        }
    }
}

/// Returns the variants of a pod, the preferred one first.
fn variants(gate_image: Option<&str>) -> impl Iterator<Item = Variant<'_>> {
    let with = |gate_image| {
        [Requests::Reserved, Requests::Manifest].map(|requests| Variant { requests, gate_image })
    };
    gate_image.into_iter().map(Some).chain([None]).flat_map(with)
}

/// Returns `true` if validation or admission has refused a pod, so that another variant may pass.
fn is_about_the_pod(error: &CallError) -> bool {
    matches!(error, CallError::Refused(400 | 403 | 422, message) if !message.contains(NO_ACCOUNT))
}

/// Each attempt's pod has another name, which would keep equal events from being merged.
fn without_pod_name(workload: &Workload, message: &str) -> String {
    message.replace(&format!("pods \"{}\"", pods::name_of(workload)), "its pod")
}

/// Returns the consequence of a failed request for the pod of `workload`.
fn not_created(workload: &Workload, mut error: CallError) -> NotCreated {
    if let CallError::Refused(_, message) = &mut error {
        *message = without_pod_name(workload, message);
    }
    match error {
        CallError::Refused(403, message) if message.contains(NO_ACCOUNT) => {
            let pod = serde_json::from_str(&workload.spec.pod_spec_json).unwrap_or_default();
            match references::own_account(&pod) {
                Some(_) => NotCreated::Rejected(Rejection::NoObject(message)),
                // A new namespace does not have its own account yet.
                None => NotCreated::Later(message),
            }
        }
        // The namespace was deleted since its lookup (404), or the pod exists already (409).
        CallError::Refused(404 | 409, message) => NotCreated::Later(message),
        error => error.into(),
    }
}

impl Shared {
    /// Makes one attempt to create the pod of a run that is in the state.
    pub(super) async fn create_pod(&self, workload: &Workload) -> Result<(), StartError> {
        let objects = match self.prepare(workload).await {
            Ok(objects) => objects,
            Err(reason) => return self.on_not_created(workload, reason).await,
        };
        if is_fenced(workload)
            && let Err(error) = self.admit(workload, &pods::name_of(workload)).await
        {
            self.state().runs.retain(|known, run| *known != copies::id_of(workload) || run.pod_confirmed);
            return Err(error);
        }
        let result = self.apply_pod(workload, &objects).await;
        if let Some(run) = self.state().run_mut(workload) {
            match &result {
                // A uid that the watch has already seen stays.
                Ok(uid) => (run.pod_confirmed, run.uid) = (true, run.uid.take().or_else(|| uid.clone())),
                Err(CallError::Refused(409, _) | CallError::Inconclusive(_)) => run.may_have_pod = true,
                Err(CallError::Refused(..)) => {}
            }
        }
        match result {
            Ok(_) => Ok(()),
            Err(error) => self.on_not_created(workload, not_created(workload, error)).await,
        }
    }

    /// Succeeds once this node and its cluster have all that the pod needs.
    async fn prepare(&self, workload: &Workload) -> Result<Provided, NotCreated> {
        if let Some(taint) = self.taint_against(workload) {
            return Err(NotCreated::Rejected(format!("its node has the taint {taint}").into()));
        }
        self.provide_claims(workload).await?;
        self.prepare_volumes(workload).await?;
        self.prepare_objects(workload).await
    }

    async fn on_not_created(&self, workload: &Workload, reason: NotCreated) -> Result<(), StartError> {
        let (replica, token) = (&workload.replica, workload.token);
        let (reason, may_have_pod) = {
            let mut state = self.state();
            match (state.run_mut(workload), reason) {
                // The watch has seen the pod of an earlier attempt, whose answer was lost.
                (Some(run), _) if run.pod_confirmed => return Ok(()),
                (run, NotCreated::Later(message)) => {
                    if run.is_some_and(|run| {
                        run.explanation.replace(message.clone()).as_ref() != Some(&message)
                    }) {
                        self.emit(replica, token, RuntimeEventKind::Unready { message: message.clone() });
                    }
                    return Err(Unavailable::new(message).into());
                }
                (None, NotCreated::Rejected(reason)) => (reason, false),
                (Some(run), NotCreated::Rejected(reason)) => {
                    let may_have_pod = run.may_have_pod;
                    state.runs.remove(&(replica.clone(), token));
                    (reason, may_have_pod)
                }
            }
        };
        if may_have_pod {
            // The replica goes to another node, so a pod that still appears here must not run.
            self.expect_late_pod(replica, token);
            self.unregister(replica, token).await.map_err(|error| Unavailable::new(error.to_string()))?;
        }
        Err(StartError::Rejected { replica: replica.clone(), reason })
    }

    /// Applies the pod and returns its uid. A pod that the cluster refuses is tried without the parts that its manifest
    /// does not ask for. Idempotent.
    async fn apply_pod(&self, workload: &Workload, objects: &Provided) -> Result<Option<String>, CallError> {
        let owner = self.namespace_uid(workload.spec.namespace.as_str()).await?;
        let gate_image = self.state().guarded.gate_image(workload);
        let mut tried = Vec::new();
        let mut refusal = None;
        for variant in variants(gate_image.as_deref()) {
            // An invalid pod spec is refused with 422, as the API server would do.
            let mut pod = pods::pod_of(workload, &self.node, &owner, variant)
                .map_err(|reason| CallError::Refused(422, reason))?;
            objects.apply_to(&mut pod["spec"]);
            if self.state().has_sleep_hooks {
                ways::delay_stop_signal(&mut pod["spec"], workload);
            }
            if tried.contains(&pod) {
                continue;
            }
            match self.send_pod(workload, &pod).await {
                Err(error) if is_about_the_pod(&error) => refusal = Some(error),
                Err(error) => return Err(error),
                Ok(created) => {
                    if let Some(refusal) = refusal {
                        self.report_fallback(workload, variant, gate_image.is_some(), &refusal);
                    }
                    return Ok(created.uid());
                }
            }
            tried.push(pod);
        }
        Err(refusal.unwrap_or_else(|| CallError::Inconclusive("no pod was sent".to_owned())))
    }

    fn report_fallback(
        &self,
        workload: &Workload,
        variant: Variant<'_>,
        wanted_gate: bool,
        refusal: &CallError,
    ) {
        let cause = without_pod_name(workload, &refusal.to_string());
        if wanted_gate && variant.gate_image.is_none() {
            self.warn_of_missing_gate(workload, &cause);
        }
        if variant.requests == Requests::Manifest {
            let service = &workload.replica.service;
            let message =
                format!("{service} runs with its manifest's requests in place of learned ones: {cause}");
            self.warn_once(workload, "LearnedRequestRefused", message);
        }
    }

    async fn send_pod(&self, workload: &Workload, pod: &Value) -> Result<Pod, CallError> {
        self.clear_placeholders().await?;
        let (api, parameters) = (self.pods(workload), PatchParams::apply(pods::MANAGER).force());
        match self.write(api.patch(&pods::name_of(workload), &parameters, &Patch::Apply(pod))).await {
            Err(CallError::Inconclusive(message)) if message.contains(UNTYPED) => {
                self.create_strictly(workload.spec.namespace.as_str(), pod).await
            }
            answer => answer,
        }
    }

    /// Creates a pod that cannot be applied. This accepts a variable or port that is listed twice
    /// (kubernetes/kubernetes#113482), and refuses an unknown or mistyped field by its name.
    async fn create_strictly(&self, namespace: &str, pod: &Value) -> Result<Pod, CallError> {
        let invalid = |error: &dyn std::fmt::Display| CallError::Refused(422, error.to_string());
        let parameters = PostParams { field_manager: Some(pods::MANAGER.to_owned()), dry_run: false };
        let mut request = kube::core::Request::new(Pod::url_path(&(), Some(namespace)))
            .create(&parameters, pod.to_string().into_bytes())
            .map_err(|error| invalid(&error))?;
        let strict = format!("{}&fieldValidation=Strict", request.uri());
        *request.uri_mut() = strict.parse().map_err(|error| invalid(&error))?;
        self.write(self.client.request(request)).await
    }

    /// Returns the uid of a namespace, which is created if it is missing. It is never deleted, because others
    /// may have put objects into it.
    pub(super) async fn namespace_uid(&self, name: &str) -> Result<String, CallError> {
        let mut known = self.namespaces.lock().await;
        known.retain(|_, (_, since)| boot_now().since(*since) < UID_LIFETIME);
        if let Some((uid, _)) = known.get(name) {
            return Ok(uid.clone());
        }
        let api: Api<Namespace> = Api::all(self.client.clone());
        // A list needs no permission beyond those for watching.
        let by_name = ListParams::default().fields(&format!("metadata.name={name}"));
        let namespace = if let Some(found) = call(api.list(&by_name)).await?.items.pop() {
            found
        } else {
            let mut namespace = Namespace::default();
            namespace.metadata.name = Some(name.to_owned());
            namespace.labels_mut().insert(pods::MANAGED_BY.to_owned(), pods::MANAGER.to_owned());
            match call(api.create(&PostParams::default(), &namespace)).await {
                // Another agent has created it.
                Err(CallError::Refused(409, message)) => {
                    call(api.list(&by_name)).await?.items.pop().ok_or(CallError::Inconclusive(message))?
                }
                answer => answer?,
            }
        };
        let uid = namespace.uid().unwrap_or_default();
        known.insert(name.to_owned(), (uid.clone(), boot_now()));
        Ok(uid)
    }
}
