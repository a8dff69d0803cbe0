//! The events that a lead's notes become.

use std::sync::Arc;

use codeco_fabric::evidence::NewEvent;
use codeco_fabric::process::Member;
use codeco_placement::lead::{DataOnNode, LeadNote, SourceMove};
use codeco_protocol::api::EventType;
use codeco_protocol::ids::{ClusterName, NodeName, ReplicaId};

use super::kept_events::copy_next_warnings;
use super::sources::FollowingFigures;

/// Records the event of a note. Steps that another event tells of go to the debug log.
pub(super) fn record_lead_note(member: &Arc<Member>, cluster: &ClusterName, note: LeadNote) {
    use EventType::{Normal, Warning};
    let cluster_event = |kind, reason, message| {
        member.events.record(NewEvent {
            kind,
            reason,
            object_kind: "Cluster",
            object: cluster.to_string(),
            message,
        });
    };
    let node_event = |kind, reason, name: &NodeName, message: String| {
        member.events.record(NewEvent {
            kind,
            reason,
            object_kind: "Node",
            object: name.to_string(),
            message,
        });
    };
    let replica_event = |kind, reason, replica: &ReplicaId, message| {
        if kind == Warning {
            copy_next_warnings(member);
        }
        member.record_about(replica, kind, reason, message);
    };
    match note {
        LeadNote::TermStarted(term) => cluster_event(Normal, "TookOffice", format!("a leader has started term {term}")),
        LeadNote::Ready(term) => cluster_event(Normal, "LeadReady", format!("the leader of term {term} can place replicas")),
        LeadNote::Enrolled(name) => node_event(Normal, "NodeJoined", &name, format!("joined cluster {cluster}")),
        LeadNote::NodeSilent(name) => node_event(
            Warning,
            "NodeSilent",
            &name,
            "does not answer: its `autonomous` replicas are placed elsewhere, unless their data is on it; \
             its `fence` replicas wait until its lease has ended"
                .into(),
        ),
        LeadNote::NodeDeleted(name) => node_event(
            Normal,
            "NodeForgotten",
            &name,
            "was removed from the cluster, because its Node is deleted in Kubernetes and its lease has ended".into(),
        ),
        LeadNote::DeletedNodeKept(name, replica) => replica_event(
            Warning,
            "AwaitsDeletedNode",
            &replica,
            format!(
                "node {name} is deleted in Kubernetes, but has its data or may run an earlier copy: it waits for \
                 that node, or for `codeco node forget {cluster}/{name}`"
            ),
        ),
        LeadNote::NodeLost(name) => node_event(
            Warning,
            "NodeLost",
            &name,
            "is unreachable and its lease has expired: its replicas move to other nodes that fit, unless their data is on it; check its machine and network".into(),
        ),
        LeadNote::Forgotten(name) => {
            node_event(Normal, "NodeForgotten", &name, "was removed from the cluster by an operator".into());
        }
        LeadNote::NodeBack(name) => node_event(Normal, "NodeBack", &name, "answers again".into()),
        LeadNote::Unplaceable(replica, why) => {
            replica_event(Warning, "Unplaceable", &replica, format!("no node can run it: {why}"));
        }
        LeadNote::Placed(replica, node, _) => {
            replica_event(Normal, "Placed", &replica, format!("placed on node {cluster}/{node}"));
        }
        LeadNote::Overlaps(replica, node, _) => replica_event(
            Normal,
            "Replacing",
            &replica,
            format!("the copy on node {node} keeps serving until the next one is ready"),
        ),
        LeadNote::Preempted(replica, node, other) => {
            // A confined token reads this event, so it names no replica of another namespace.
            let is_neighbour = member.namespace_of(replica.app).is_some_and(|own| other.starts_with(&format!("{own}/")));
            let other = if is_neighbour { &other } else { "a replica of another namespace" };
            let message = format!("the copy on node {node} is to give way to {other}, which is of a higher class and fits nowhere");
            replica_event(Normal, "Preempted", &replica, message);
        }
        LeadNote::Outgrown(replica, node, needs) => replica_event(
            Normal,
            "Outgrown",
            &replica,
            format!("it needs {} and {}, more than node {node} can give, so it moves", needs.cpu, needs.memory),
        ),
        LeadNote::MoveSkipped(replica, node, why) => {
            replica_event(Normal, "Stays", &replica, format!("it does not move to node {node} as planned: {why}"));
        }
        LeadNote::Revoked(replica, node, _) => replica_event(
            Normal,
            "Revoked",
            &replica,
            format!("the copy on node {node} is stopped, because it was replaced or is no longer wanted"),
        ),
        LeadNote::Adopted(replica, node, _) => replica_event(
            Normal,
            "Adopted",
            &replica,
            format!("runs on node {node}, and is kept"),
        ),
        LeadNote::HandedBack(replica, why) => {
            replica_event(Normal, "HandedBack", &replica, format!("cluster {cluster} gives it back to its home: {why}"));
        }
        LeadNote::Recalled(replica) => {
            replica_event(Normal, "Stopped", &replica, format!("its home has taken it out of cluster {cluster}"));
        }
        LeadNote::HomeLost(replica) => replica_event(
            Warning,
            "HomeLost",
            &replica,
            "its home has been unreachable for lostAfter: it is stopped here before it may start elsewhere".into(),
        ),
        LeadNote::AwaitsHome(replica) => replica_event(
            Warning,
            "AwaitsHome",
            &replica,
            "its cluster was off, and it may have moved meanwhile: it starts when its home responds (`coldStart`)".into(),
        ),
        LeadNote::AwaitsNode(replica, node) => replica_event(
            Warning,
            "AwaitsNode",
            &replica,
            format!("node {node} is unreachable and may still run it without a lease; it waits for that node, or for `codeco node forget {cluster}/{node}` if the machine is off for good"),
        ),
        LeadNote::AwaitsData(replica, DataOnNode { volumes, node }) => replica_event(
            Warning,
            "AwaitsData",
            &replica,
            format!(
                "it waits for its data ({volumes}), which it last used on node {node}; it starts without them after \
                 `dataPolicy: leaveBehind`, or `codeco node forget {cluster}/{node}`"
            ),
        ),
        LeadNote::DataLeft(replica, DataOnNode { volumes, node }, to) => {
            let place = to.map_or_else(|| "may go to another cluster".to_owned(), |to| format!("starts on node {to}"));
            let message = format!("it {place}; what it wrote to {volumes} stays on node {node}");
            replica_event(Warning, "DataLeftBehind", &replica, message);
        }
        LeadNote::FollowsSource(replica, SourceMove { lost, reason, to, next_id, .. }) => {
            FollowingFigures::of(member).count_move();
            let message = format!("{reason}; it moves to {}/{next_id} on node {to}", lost.class);
            replica_event(Normal, "FollowsSource", &replica, message);
        }
        LeadNote::StoppedForSource(replica, node, _, reason) => {
            replica_event(Warning, "StoppedForSource", &replica, format!("the copy on node {node} is stopped: {reason}"));
        }
        LeadNote::WithoutSource(replica, without) => {
            let message = format!("has lost its device or stream, and recovers when you restore it: {}", without.reason);
            replica_event(Warning, "WithoutSource", &replica, message);
        }
        LeadNote::SourceBrakeEngaged(class, brake) => cluster_event(
            Warning,
            "SourceBrakeEngaged",
            format!("class {class}: {brake}, so their copies wait for them for a few minutes, and move to no other source"),
        ),
        LeadNote::SourceBrakeReleased(class) => {
            cluster_event(Normal, "SourceBrakeReleased", format!("class {class}: copies follow its sources again"));
        }
        LeadNote::SchedulePaused(replica, reached) => replica_event(
            Warning,
            "SchedulePaused",
            &replica,
            format!(
                "its schedule has reached {}, and the leader's clock is behind that: set the clock, or if it is right, \
                 `codeco restart` runs the job and counts from now",
                codeco_protocol::api::rfc3339(reached)
            ),
        ),
        LeadNote::HomeBack(replica) => {
            replica_event(Normal, "HomeHeard", &replica, "its home responds again: it may run here".into());
        }
        LeadNote::Rehomed(replica, home) => replica_event(
            Normal,
            "Rehomed",
            &replica,
            format!("{} is its home now; what runs is left alone", member.shared_state.name_of(home.owner)),
        ),
        LeadNote::BrakeEngaged(missing) => cluster_event(
            Warning,
            "BrakeEngaged",
            format!(
                "{} of {} nodes went missing at once: their replicas are not replaced until enough are back \
                 or an operator runs `codeco brake release {cluster}`",
                missing.silent, missing.total
            ),
        ),
        LeadNote::BrakeReleased { by_operator } => cluster_event(
            Normal,
            "BrakeReleased",
            if by_operator {
                "an operator has confirmed that the missing nodes are gone: their replicas are rescheduled"
            } else {
                "enough nodes are back: the replicas that are still missing are rescheduled"
            }
            .into(),
        ),
        LeadNote::Unassured(replica, link) => replica_event(
            Warning,
            "Unassured",
            &replica,
            format!("runs on without the bandwidth of its ASSURED channels: {link}"),
        ),
        LeadNote::ChangeRefused(replica, rule) => {
            replica_event(Warning, "ChangeRefused", &replica, format!("it keeps its version: {rule}"));
        }
        LeadNote::Ignored(message) => cluster_event(Warning, "MessageIgnored", message),
    }
}
