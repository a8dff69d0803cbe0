//! The actor `trainer`: runs each job of the site in a process of its own. The tensor library, its memory and its
//! crashes stay out of the agent.

use std::ffi::OsString;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use codeco_fabric::process::Member;
use codeco_fabric::supervision::{ChildSpec, loop_child};
use codeco_learning::forecaster::Forecaster;
use codeco_learning::job::model_from_bytes;
use codeco_protocol::api::EventType;
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;

use super::state::{Federation, record_event};

/// The longest job takes seconds, but the trainer has a low priority.
const DEADLINE: Duration = Duration::from_secs(600);
/// A trainer that was killed, as for lack of memory, gets the same job again.
const ATTEMPTS_MAX: usize = 3;

pub(super) fn child(command: Vec<OsString>, member: &Arc<Member>) -> ChildSpec {
    let member = Arc::clone(member);
    loop_child("trainer", move || run(command.clone(), Arc::clone(&member)))
}

async fn run(command: Vec<OsString>, member: Arc<Member>) {
    let federation = Federation::of(&member);
    loop {
        let next = federation.with_seat(|seat| seat.site.poll_job().map(|(id, job)| (id, job.to_bytes())));
        let Some((id, job)) = next.await.flatten() else {
            federation.may_have_job.notified().await;
            continue;
        };
        let mut trained = None;
        for _ in 0..ATTEMPTS_MAX {
            let late = format!("it has not ended within {} s", DEADLINE.as_secs());
            let result = tokio::time::timeout(DEADLINE, train(&command, &job)).await.unwrap_or(Err(late));
            note(&member, &federation, result.as_ref().err());
            trained = result.ok();
            if trained.is_some() {
                break;
            }
        }
        federation.with_seat(move |seat| seat.site.handle_trained(id, trained)).await;
    }
}

/// Counts an attempt. A fault raises an event unless the last attempt had the same.
fn note(member: &Member, federation: &Federation, fault: Option<&String>) {
    *federation
        .counters
        .lock()
        .trainings
        .entry(if fault.is_some() { "failed" } else { "done" })
        .or_default() += 1;
    let earlier = std::mem::replace(&mut *federation.trainer_fault.lock(), fault.cloned());
    if let Some(why) = fault.filter(|why| earlier.as_ref() != Some(*why)) {
        record_event(member, EventType::Warning, "TrainingFailed", format!("the trainer has failed: {why}"));
    }
}

async fn train(command: &[OsString], job: &[u8]) -> Result<Forecaster, String> {
    let (program, arguments) = command.split_first().ok_or("no program is known")?;
    let mut command = Command::new(program);
    // The agent's environment may hold its join token.
    command.args(arguments).env_clear().kill_on_drop(true);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().map_err(|error| format!("{}: {error}", program.display()))?;
    if let Some(mut input) = child.stdin.take() {
        // A trainer that does not read has ended, and its status says why.
        let _ = input.write_all(job).await;
    }
    let output = child.wait_with_output().await.map_err(|error| error.to_string())?;
    if !output.status.success() {
        let said = String::from_utf8_lossy(&output.stderr);
        return Err(said
            .lines()
            .next()
            .map_or_else(|| output.status.to_string(), |line| format!("{line:.200}")));
    }
    model_from_bytes(&output.stdout)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn trainer_that_is_missing_killed_or_answers_nonsense_gives_its_reason() {
        let fault = async |command: &[&str]| {
            train(&command.iter().map(OsString::from).collect::<Vec<_>>(), &[0; 1 << 20]).await.unwrap_err()
        };
        assert!(fault(&["/no/trainer"]).await.starts_with("/no/trainer: No such file"));
        assert_eq!(fault(&["/bin/sh", "-c", "kill -9 $$"]).await, "signal: 9 (SIGKILL)");
        assert_eq!(fault(&["/bin/sh", "-c", "echo no burn >&2; exit 1"]).await, "no burn");
        assert!(fault(&["/bin/sh", "-c", "echo abc"]).await.starts_with("weights: found 1"));
    }
}
