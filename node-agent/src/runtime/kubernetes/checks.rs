//! The checks of `codeco doctor` that concern an agent's API server.

use std::sync::Arc;
use std::time::Duration;

use codeco_actors::acm::doctor::{set_api_server_check, set_permission_checks};
use codeco_fabric::kubernetes::{IN_CLUSTER, check_api_server};
use codeco_fabric::process::Member;
use codeco_protocol::api::{CheckView, Verdict};
use k8s_openapi::api::authorization::v1::SelfSubjectAccessReview;
use k8s_openapi::api::core::v1::Node;
use kube::Client;
use kube::api::{Api, PostParams};
use serde_json::json;
use tokio::sync::watch;

use super::{DesiredServices, Shared};

/// Timeout of a check. The member that asks for a node's checks waits little longer.
const TIMEOUT: Duration = Duration::from_millis(900);

/// `services` has a value while this agent leads.
pub(super) fn offer(
    member: &Member,
    shared: &Arc<Shared>,
    services: watch::Receiver<Option<DesiredServices>>,
) {
    let (nodes, name) = (Api::<Node>::all(shared.client.clone()), shared.node.clone());
    set_api_server_check(member, move || {
        let (nodes, name) = (nodes.clone(), name.clone());
        Box::pin(async move {
            let did = "read its Node from the API server";
            check_api_server(did, nodes.get(&name), TIMEOUT, Verdict::Warning).await
        })
    });
    if shared.kubeconfig != IN_CLUSTER {
        return;
    }
    let client = shared.client.clone();
    set_permission_checks(member, move || {
        // All agents of a cluster share one account, so one of them reports on it.
        let (client, is_leader) = (client.clone(), services.borrow().is_some());
        Box::pin(async move {
            if is_leader { Vec::from_iter(check_permissions(client).await) } else { Vec::new() }
        })
    });
}

/// Returns `None` without an answer, which the check of the API server reports.
async fn check_permissions(client: Client) -> Option<CheckView> {
    let review = json!({ "spec": { "resourceAttributes": { "verb": "create", "resource": "pods" } } });
    let review: SelfSubjectAccessReview = crate::kubernetes::from_json(review).ok()?;
    let answer =
        tokio::time::timeout(TIMEOUT, Api::all(client).create(&PostParams::default(), &review)).await;
    let (verdict, found) = if answer.ok()?.ok()?.status?.allowed {
        (Verdict::Warning, "this cluster's agents can create pods and read logs in all namespaces")
    } else {
        (Verdict::Ok, "this cluster's agents are confined to some namespaces")
    };
    let check = CheckView::new("permissions", verdict, "asked the API server", found.to_owned());
    Some(check.with_fix("list the applications' namespaces in the value `namespaces` of the agents' chart"))
}
