//! The next step for each problem of an application.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use codeco_protocol::api::{NAMESPACE_DEFAULT, ObjectView, Problem, StatusReason};

use super::states::{AppKey, AppState};

/// Returns the next step for the stopped rollout of an application that a Kubernetes object owns.
pub(in crate::acm) fn revert_in_object(object: &ObjectView) -> String {
    format!(
        "find out why the new version fails; then fix or revert the change in the source of {object}, or with \
         `kubectl -n {} edit codecoapp {}`",
        object.namespace, object.name
    )
}

/// Builds the commands for one application.
struct Commands<'a>(&'a AppKey);

impl Commands<'_> {
    fn with_namespace(&self, command: &str) -> String {
        match self.0.namespace.as_str() {
            NAMESPACE_DEFAULT => format!("codeco {command}"),
            namespace => format!("codeco {command} -n {namespace}"),
        }
    }

    fn on_app(&self, verb: &str) -> String {
        self.with_namespace(&format!("{verb} app/{}", self.0.name))
    }

    /// Returns the command that shows more about a problem.
    fn first(&self, problem: &Problem) -> String {
        use StatusReason as R;
        if let Some((service, index)) = problem.replica_with_log() {
            return self.with_namespace(&format!("logs replica/{}/{service}-{index}", self.0.name));
        }
        match (problem.reason, &problem.cluster, &problem.node) {
            (R::NodeUnreachable | R::NotReported, Some(cluster), Some(node)) => {
                format!("codeco describe node/{cluster}/{node}")
            }
            (R::ClusterUnreachable | R::NoLeader, Some(cluster), _) => {
                format!("codeco describe cluster/{cluster}")
            }
            (R::SourceLost | R::SourceUnknown | R::SourceUnavailable, ..) => "codeco get sources".to_owned(),
            (R::TwoHomes, Some(cluster), _) => format!("{} --agent {cluster}", self.on_app("describe")),
            (R::RolledBack, ..) => self.with_namespace(&format!("get events --app {}", self.0.name)),
            (R::ServiceUnreachable, ..) => self.with_namespace("get channels -o wide"),
            (R::ScalingImpaired, ..) => self.on_app("get scalers"),
            (
                R::InsufficientCapacity
                | R::LinkFull
                | R::NodeCordoned
                | R::NoMatchingNode
                | R::Unschedulable
                | R::DrainBlocked
                | R::ReplacementBlocked,
                ..,
            ) => self.on_app("explain"),
            _ => self.on_app("describe"),
        }
    }
}

fn step(reason: StatusReason) -> &'static str {
    use StatusReason as R;
    match reason {
        R::RolloutStopped => {
            "look at the app's logs and events to see why the new version failed, and apply a fixed one"
        }
        R::JobFailed => "find the cause in this message or in the log, and apply a fixed manifest",
        R::CrashLoop | R::ReplicaFailed => {
            "find the cause in this message or in the log, and apply a fixed version"
        }
        R::ImageUnavailable => {
            "fix the cause in this message, such as the image's name or tag, its pull secret, or the node's access to \
             the registry"
        }
        R::CannotStart => {
            "fix that cause in the manifest or in the cluster; the start is retried automatically"
        }
        R::NotReady => {
            "find the cause in this message or in the log, and apply a fixed version; if a readiness probe fails, \
             check its port and path"
        }
        R::NodeUnreachable => {
            "check the node's power, network and agent, or remove the node with `codeco node forget` if it is gone \
             for good"
        }
        R::NotReported => "check that the node is up and that its agent runs",
        R::StillStopping => {
            "check that the container exits on SIGTERM, and that its node and cluster are reachable"
        }
        R::WaitingForData => {
            "bring that node back, run `codeco uncordon` for it, or free resources on it; if it is gone for good, \
             `codeco node forget` lets the replica start elsewhere without its data"
        }
        R::ServiceNameTaken => "give this Service another name, or delete the app that has the name",
        R::SourceUnavailable => "connect a matching device or stream, or free one that another replica holds",
        R::InsufficientCapacity => "lower its requests, remove other work, or add a node",
        R::LinkFull => "lower the channel's bandwidth, make it BESTEFFORT, or remove other ASSURED channels",
        R::NodeCordoned => {
            "if a cordoned node suits it, run `codeco uncordon` for that node after its maintenance; otherwise \
             correct its selectors or add a node"
        }
        R::NoMatchingNode => {
            "correct the selectors, host ports or other requirements in its manifest, or give a node the missing label"
        }
        R::SourceLost | R::SourceUnknown => {
            "check the device or stream; the replica recovers when its source is back"
        }
        R::ServiceUnreachable => "check that the Service has ready replicas and the right target port",
        R::ClusterUnreachable => {
            "check the site's power and network; a site that has only lost its uplink keeps running"
        }
        R::NoLeader => {
            "start the cluster's nodes that are down, or restore the network to them; a leader is then elected within \
             seconds"
        }
        R::HomeUnreachable => {
            "start that hub or agent again, or restore the network to it; replicas normally keep running meanwhile"
        }
        R::DrainBlocked => {
            "add or free a node that can run it, scale its service to 0, or cancel the drain with `codeco uncordon`. To move a \
             replica without its volumes' data, set `dataPolicy: leaveBehind`"
        }
        R::ReplacementBlocked => {
            "allow a short outage by raising `placement.disruptionBudget.maxUnavailable`, or add a node on which the \
             new version can start first"
        }
        R::TwoHomes => {
            "start that machine again, or restore the network to it; the latest change then wins. An agent of that \
             cluster names the machine as the app's `Home`"
        }
        R::RolledBack => {
            "the previous version is running again; read in the app's logs and events why the new replicas did not stay ready, and \
             apply a fixed version"
        }
        R::PortNotOpened => {
            "choose another `nodePort` in its manifest, or free this one on the node; it then opens automatically"
        }
        R::ObjectNotSynced => {
            "correct the manifest, or remove the obstacle in that cluster; the object is then written automatically"
        }
        R::ScalingImpaired => "fix the autoscaler's signal, or add capacity for its replicas",
        R::Unschedulable
        | R::Scheduling
        | R::WaitingForWave
        | R::Deferred
        | R::NextCopyStarting
        | R::ReportedByLeader
        | R::Other => {
            "change the manifest, or the clusters and nodes, so that one of them suits it; placement is retried \
             automatically"
        }
    }
}

/// Returns a problem with its next step. `object` is the Kubernetes object that owns the application.
pub(super) fn advise(
    problem: &Problem,
    key: &AppKey,
    state: &AppState,
    object: Option<&ObjectView>,
) -> Problem {
    let commands = Commands(key);
    let step = step(problem.cause.unwrap_or(problem.reason));
    let next = match (problem.reason, object) {
        (StatusReason::RolloutStopped, Some(object)) => revert_in_object(object),
        // There is no earlier version.
        (StatusReason::RolloutStopped, None) if state.generation == 1 => step.to_owned(),
        // A replica that has gone back to the last good version does not try again by itself.
        (StatusReason::RolloutStopped, None) if problem.cause == Some(StatusReason::CannotStart) => format!(
            "fix that cause in the manifest, or fix it in the cluster and run `{}`; or roll back with `{}`",
            commands.on_app("restart"),
            commands.on_app("rollback")
        ),
        // This version has run before, so the previous one may be no better.
        (StatusReason::RolloutStopped, None) if state.rollback.is_some() => {
            format!("{step}; or choose a version that worked from `{}`", commands.on_app("history"))
        }
        (StatusReason::RolloutStopped, None) => {
            format!("{step}; or roll back with `{}`", commands.on_app("rollback"))
        }
        (StatusReason::ReplacementBlocked, _) if problem.cause.is_some() => {
            "the old version keeps running; correct the new one's requests or selectors, add or free a node, or undo the \
             change"
                .to_owned()
        }
        (StatusReason::JobFailed, _) => format!("{step}; or try again with `{}`", commands.on_app("run")),
        _ => step.to_owned(),
    };
    let next = match (problem.reason, &state.home) {
        (StatusReason::RolloutStopped, Some(_)) => {
            format!(
                "{next}. Either needs the hub or agent that manages the app, so start that first if it is down"
            )
        }
        _ => next,
    };
    Problem { next: Some(next), command: Some(commands.first(problem)), ..problem.clone() }
}
