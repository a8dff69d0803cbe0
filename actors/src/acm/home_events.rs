//! The events that a home's notes become.

use codeco_fabric::evidence::NewEvent;
use codeco_fabric::process::Member;
use codeco_placement::home::HomeNote;
use codeco_protocol::api::EventType;
use codeco_protocol::ids::{AppName, AppUid, MemberId, Namespace};

const FAILED_VERSION_ADVICE: &str = "`codeco describe` on the app shows why";

/// Records the event of a note. Steps that another event tells of go to the debug log.
pub(super) fn record_home_note(member: &Member, note: HomeNote) {
    use EventType::{Normal, Warning};
    let named = |kind, reason, namespace: Option<Namespace>, name: &AppName, message: String| {
        let event = NewEvent { kind, reason, object_kind: "App", object: name.to_string(), message };
        member.events.record_in(namespace, event);
    };
    let app = |kind, reason, uid: AppUid, name: &AppName, message: String| {
        named(kind, reason, member.namespace_of(uid), name, message);
    };
    let home = |kind, reason, message: String| {
        member.events.record(NewEvent {
            kind,
            reason,
            object_kind: "Home",
            object: member.name.clone(),
            message,
        });
    };
    let name_of = |id: MemberId| member.shared_state.name_of(id);
    match note {
        HomeNote::Applied(uid, name, generation) => {
            app(Normal, "Applied", uid, &name, format!("generation {generation} was accepted"));
        }
        HomeNote::Removed(_, namespace, name) => {
            named(Normal, "Removed", Some(namespace), &name, "it is deleted in every cluster".into());
        }
        HomeNote::Stalled(id, generation, waited) => {
            let remedy =
                if generation > 1 { ", `codeco rollback` restores the previous version" } else { "" };
            let message = format!(
                "its new copy, of generation {generation}, has not been ready for {} s, and other replicas wait for it; \
                 `codeco logs` shows its output{remedy}",
                waited.0 / 1_000_000
            );
            member.record_about(&id, Warning, "RolloutStalled", message);
        }
        HomeNote::Wave(note) => {
            let (kind, reason) = note.event();
            let message = if kind == Warning {
                format!("{}; {FAILED_VERSION_ADVICE}", note.message)
            } else {
                note.message
            };
            named(kind, reason, Some(note.namespace), &note.app, message);
        }
        HomeNote::RolledBack(uid, name, rollback) => {
            app(Warning, "RolledBack", uid, &name, format!("{rollback}; {FAILED_VERSION_ADVICE}"));
        }
        HomeNote::NotRolledBack(uid, name, generation, obstacle) => {
            let message = format!("generation {generation} has failed and stays, because {obstacle}");
            app(Warning, "NotRolledBack", uid, &name, message);
        }
        HomeNote::Relabelled(uid, name, generation, clusters) => {
            let names: Vec<&str> = clusters.iter().map(codeco_protocol::ids::ClusterName::as_str).collect();
            let names = codeco_protocol::api::first_names(&names);
            let message =
                format!("the labels of {names} select other overrides, which generation {generation} brings");
            app(Normal, "OverridesChanged", uid, &name, message);
        }
        HomeNote::Finished(id) => {
            member.record_about(&id, Normal, "Finished", "it has finished and will not run again".into());
        }
        HomeNote::Accepted(id, cluster, node) => {
            member.record_about(&id, Normal, "Accepted", format!("cluster {cluster} runs it on node {node}"));
        }
        HomeNote::HandedBack(id, cluster, why) => {
            member.record_about(&id, Normal, "HandedBack", format!("cluster {cluster} returned it: {why}"));
        }
        HomeNote::ClusterLost(id, cluster, has_surely_stopped) => {
            let effect = if has_surely_stopped {
                "has stopped it: the replica may start elsewhere"
            } else {
                "may still run it: a second copy may start elsewhere"
            };
            let message = format!("cluster {cluster} is unreachable, and {effect}");
            member.record_about(&id, Warning, "ClusterLost", message);
        }
        HomeNote::Reconciled(id, kept, dropped) => {
            let message = format!("of two copies the one in {kept} stays; the one in {dropped} is stopped");
            member.record_about(&id, Normal, "Reconciled", message);
        }
        HomeNote::AdoptedApp(uid, name, previous_epoch) => {
            let message = format!(
                "its home (the hub or agent that manages it), {}, has been unreachable for longer than adoptAfter, so \
                 {} has adopted the application; its replicas keep running",
                name_of(previous_epoch.owner),
                member.full_name()
            );
            app(Warning, "AppAdopted", uid, &name, message);
        }
        HomeNote::NotAdopted(uid, name) => {
            let message = "its home has been unreachable for adoptAfter, but one of its services has the policy fence: \
                           no other member may act for it, and it stays as it is until its home is back, or \
                           `codeco take-over`";
            app(Warning, "NotAdopted", uid, &name, message.into());
        }
        HomeNote::DeletionWaits(uid, name, members) => {
            let message = format!(
                "its replicas have stopped, but members that could adopt it have yet to learn \
                 of its deletion: {}. The deletion completes when they reconnect. Only for a node that is gone for \
                 good, run `codeco node forget`",
                members.into_iter().map(name_of).collect::<Vec<_>>().join(", ")
            );
            app(Warning, "DeletionWaits", uid, &name, message);
        }
        HomeNote::Superseded(uid, name, epoch) => {
            let message = format!(
                "{} has stepped down, and {} is its only home.",
                member.full_name(),
                name_of(epoch.owner)
            );
            app(Normal, "HomeGaveUp", uid, &name, message);
        }
        HomeNote::ChangeConflict { app: uid, name, kept, discarded } => {
            let message = format!(
                "{kept} and {discarded} both managed this app while they were disconnected. The state at {kept} stays, \
                 and the last apply or delete at {discarded} was discarded. If you still want it, repeat it at the \
                 `Home` that `codeco describe` names.",
                kept = name_of(kept),
                discarded = name_of(discarded)
            );
            app(Warning, "ChangeConflict", uid, &name, message);
        }
        HomeNote::LostNameConflict(uid, rival) => {
            let message = format!(
                "it is deleted: home {} has an earlier application of this name",
                name_of(rival.epoch.owner)
            );
            app(Warning, "NameTaken", uid, &rival.name, message);
        }
        HomeNote::CaughtUp(uid, name) => {
            let message =
                "the journal was older than other members' state, as after a restore: their state is used";
            app(Warning, "JournalBehind", uid, &name, message.into());
        }
        HomeNote::TookOver(uid, name, previous_epoch) => {
            let former = name_of(previous_epoch.owner);
            let message =
                format!("by an operator's word {} is its home in place of {former}", member.full_name());
            app(Warning, "AppTakenOver", uid, &name, message);
        }
        HomeNote::BrakeEngaged(missing) => {
            let message = format!(
                "{} of {} clusters are unreachable at once, so this home may be the one that is cut off: none \
                 counts as lost until enough are reachable again, or an operator runs `codeco brake release \
                 CLUSTER`",
                missing.silent, missing.total
            );
            home(Warning, "BrakeEngaged", message);
        }
        HomeNote::BrakeReleased => {
            let message = "enough clusters are reachable again: those that are still unreachable will count as \
                lost after the usual time";
            home(Normal, "BrakeReleased", message.into());
        }
        HomeNote::Unplaceable(id, why) => {
            member.record_about(&id, Warning, "Unplaceable", format!("no cluster can run it: {why}"));
        }
        HomeNote::DataLeft(id, volumes, from, to) => {
            let to = to.map_or_else(|| "another place".to_owned(), |to| format!("cluster {to}"));
            let message = format!("it continues in {to}; what it wrote to {volumes} stays in cluster {from}");
            member.record_about(&id, Warning, "DataLeftBehind", message);
        }
        HomeNote::SourceGotReplica(id, source) => {
            member.record_about(
                &id,
                Normal,
                "ReplicaForSource",
                format!("it is the replica for the source {source}"),
            );
        }
        HomeNote::SourceLostReplica(id, source, loss) => {
            let message = format!("it ends, because its source {source} {loss}; it returns with that source");
            member.record_about(&id, Normal, "ReplicaRetired", message);
        }
        HomeNote::SourcesLeftOut(uid, name, limit, count) => {
            let message = format!("{count} sources get no replica, because {limit}; {}", limit.remedy());
            app(Warning, "SourcesLeftOut", uid, &name, message);
        }
        HomeNote::FollowsSource(id, from, to, lack) => {
            let message = format!("it leaves cluster {from}, because {to} has a fresh source for it: {lack}");
            member.record_about(&id, Normal, "FollowsSource", message);
        }
        HomeNote::SourceBrake(id, class) => {
            let message = format!(
                "it stays for up to five minutes, because most copies have lost their sources of the class {class} at once"
            );
            member.record_about(&id, Warning, "FollowingBraked", message);
        }
        HomeNote::CannotMigrate(id, why) => {
            let message = format!("it keeps running, but its replacement fits nowhere: {why}");
            member.record_about(&id, Warning, "Unplaceable", message);
        }
    }
}
