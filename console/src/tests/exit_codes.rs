//! The exit codes on which pipelines rely follow from an application's state, whatever its messages say.

use codeco_protocol::api::{AppHealth, AppView, Problem, ReplicaPhase, ReplicaView, StatusReason};

use super::fixture::Fixture;
use super::fleet;
use crate::failure::ExitClass::{self, Done, Error, Timeout};

const COMMANDS: [&[&str]; 3] = [
    &["rollout", "status", "app/media"],
    &["rollout", "status", "app/media", "--timeout", "1s"],
    &["wait", "app/media", "--for=condition=Ready", "--timeout", "0s"],
];

/// The phase of a replica, the problem of its application, and the outcome of each command.
const STATES: [(ReplicaPhase, Option<StatusReason>, [ExitClass; 3]); 5] = [
    (ReplicaPhase::Running, None, [Done, Done, Done]),
    (ReplicaPhase::Starting, None, [Done, Timeout, Timeout]),
    (ReplicaPhase::Starting, Some(StatusReason::RolloutStopped), [Error, Error, Timeout]),
    (ReplicaPhase::Running, Some(StatusReason::RolledBack), [Error, Error, Done]),
    (ReplicaPhase::Failed, Some(StatusReason::ReplicaFailed), [Done, Error, Error]),
];

fn state(phase: ReplicaPhase, reason: Option<StatusReason>, text: &str) -> (AppView, Vec<ReplicaView>) {
    let mut app = fleet::app();
    app.health = Some(reason.and_then(StatusReason::health).unwrap_or(AppHealth::Well));
    app.problems.extend(reason.map(|reason| Problem::new(reason, text.to_owned())));
    text.clone_into(&mut app.conditions[0].message);
    let ready = phase == ReplicaPhase::Running;
    (
        app,
        vec![ReplicaView {
            phase,
            ready,
            mandate: Some(1),
            message: text.to_owned(),
            ..fleet::replicas().remove(0)
        }],
    )
}

#[test]
fn no_message_changes_an_exit_code() {
    let fixture = Fixture::new();
    for (phase, reason, expected) in STATES {
        for text in ["", "zzz", "its rollout has stopped; rolled back (ImageNotFound)", "every replica runs"]
        {
            *fixture.fleet.app.lock().unwrap() = Some(state(phase, reason, text));
            let outcomes = COMMANDS.map(|command| fixture.run(command).class);
            assert_eq!(outcomes, expected, "{phase:?}, {reason:?}, {text:?}");
        }
    }
}
