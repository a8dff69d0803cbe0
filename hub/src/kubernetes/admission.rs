//! Decides whether the hub may apply a `CodecoApp`, and tells `doctor` what an administrator should tighten.

use codeco_actors::acm::doctor::set_permission_checks;
use codeco_actors::acm::objects::KubernetesObjects;
use codeco_fabric::kubernetes::IN_CLUSTER;
use codeco_protocol::api::{CheckView, Verdict};
use futures::FutureExt as _;
use kube::api::DynamicObject;

use super::controller::{Server, key};
use super::pod_security::{ENFORCE, Level};

/// Maximum number of findings that `doctor` names.
const FINDINGS_NAMED_MAX: usize = 8;

/// The reason why an object is not applied.
#[derive(Debug)]
pub(super) enum NotAdmitted {
    Refused(String),
    /// The API server has not answered.
    Undecided(String),
}

/// Checks an object against the hub's namespaces and its own namespace's Pod Security level.
pub(super) async fn admit(server: &Server, object: &DynamicObject) -> Result<(), NotAdmitted> {
    let key = key(object);
    let (namespace, name) = &key;
    if !server.namespaces.is_empty() && !server.namespaces.iter().any(|it| it.as_str() == namespace) {
        return Err(NotAdmitted::Refused(format!(
            "the hub does not serve namespace {namespace}; add it to applications.namespaces in the hub's chart"
        )));
    }
    let level = Level::read(&server.client, namespace).await.map_err(NotAdmitted::Undecided)?;
    let weakness = match level.violation(namespace, &object.data["spec"]) {
        Some(reason) if server.objects.is_exempt_from_pod_security(&key) => {
            Some(format!("CodecoApp {namespace}/{name} is exempt because it predates this check ({reason})"))
        }
        Some(reason) => return Err(NotAdmitted::Refused(reason)),
        None => {
            if level != Level::Unreadable {
                server.objects.enforce_pod_security(&key);
            }
            level.weakness(namespace)
        }
    };
    server.objects.set_weakness(&key, weakness);
    Ok(())
}

pub(super) fn offer_checks(server: &Server) {
    let reads_all_secrets =
        server.kubeconfig == IN_CLUSTER && !server.skips_objects && server.namespaces.is_empty();
    let objects = server.objects.clone();
    set_permission_checks(&server.member, move || {
        let mut checks = Vec::from_iter(check_pod_security(&objects));
        if reads_all_secrets {
            let found = "the hub can read the Secrets of all namespaces".to_owned();
            let check = CheckView::new("permissions", Verdict::Warning, "looked at its settings", found);
            checks.push(
                check.with_fix("list the applications' namespaces in the chart's applications.namespaces"),
            );
        }
        std::future::ready(checks).boxed()
    });
}

fn check_pod_security(objects: &KubernetesObjects) -> Option<CheckView> {
    let mut findings = Vec::from_iter(objects.weaknesses());
    if findings.is_empty() {
        return None;
    }
    if findings.len() > FINDINGS_NAMED_MAX {
        let unnamed = findings.split_off(FINDINGS_NAMED_MAX);
        findings.push(format!("and {} more", unnamed.len()));
    }
    let method = "looked at each CodecoApp's namespace when it was last applied";
    Some(CheckView::new("pod security", Verdict::Warning, method, findings.join("; ")).with_fix(format!(
        "label these namespaces {ENFORCE}=baseline or restricted and make their applications comply, or label them \
         privileged on purpose"
    )))
}
