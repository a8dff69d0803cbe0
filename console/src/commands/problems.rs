//! The problems of an application, with the last log line of a replica that has crashed.
//!
//! The CLI reads that line with the user's token. Members do not gossip it, because logs may hold secrets and never
//! leave a private cluster.

use codeco_api::LogTail;
use codeco_api::feed::Attention;
use codeco_hub::fleet::Filter;
use codeco_protocol::api::{AppView, Problem, StatusReason, codes};

use crate::client::Client;
use crate::failure::{ExitClass, Failure};
use crate::render::clean;

/// Maximum number of logs that one command reads.
const LOGS_MAX: usize = 5;
/// Maximum number of characters shown of a log line.
const LINE_CHARS_MAX: usize = 300;
/// Number of lines that are read, because the very last ones may be empty.
const TAIL_LINES: u32 = 5;

/// Returns the last line that the replica with `problem` has logged, if it can be read.
fn last_log_line(client: &Client, app: &AppView, problem: &Problem) -> Option<String> {
    let (service, index) = problem.replica_with_log()?;
    let replica = (app.namespace.clone(), app.name.clone(), service.clone(), index);
    let log = client.logs(&replica, None, LogTail::Lines(TAIL_LINES), None).ok()?;
    let log = String::from_utf8_lossy(&log);
    let line = log.lines().map(str::trim).rfind(|line| !line.is_empty())?;
    // A node also logs its own reason for a failed start.
    let reason = line.strip_prefix("codeco:").map(str::trim);
    let is_repeated =
        reason.zip(problem.detail.as_ref()).is_some_and(|(reason, detail)| detail.ends_with(reason));
    (!is_repeated).then(|| format!("{:.LINE_CHARS_MAX$}", clean(line)))
}

/// Renders the problems of an application with their next steps; empty if it has none. `verb` is the command that
/// prints them, and is not suggested again.
pub(super) fn section(client: &Client, app: &AppView, verb: &str) -> String {
    let own = format!("codeco {verb} app/{}", app.name);
    let own = [format!("{own} -n {}", app.namespace), own];
    let mut lines = Vec::new();
    for (position, problem) in app.problems.iter().enumerate() {
        lines.push(format!("  {}: {problem}", problem.reason));
        if position < LOGS_MAX {
            lines.extend(last_log_line(client, app, problem).map(|line| format!("    Log:  {line}")));
        }
        lines.extend(problem.next.as_ref().map(|next| format!("    Next: {next}")));
        let command = problem.command.as_ref().filter(|command| !own.contains(command));
        lines.extend(command.map(|command| format!("    Run:  {command}")));
    }
    let body: String = lines.iter().map(|line| clean(line) + "\n").collect();
    if body.is_empty() { body } else { format!("\nProblems:\n{body}") }
}

/// Adds the last log line to the message of a problem, if there is one.
fn with_log_line(client: &Client, app: &AppView, problem: &Problem) -> String {
    match last_log_line(client, app, problem) {
        Some(line) => format!("{problem}; its last log line is \"{line}\""),
        None => problem.to_string(),
    }
}

/// Returns the error of a command that fails because of a problem.
pub(super) fn failure_of(client: &Client, app: &AppView, problem: &Problem) -> Failure {
    let failure = Failure::new(ExitClass::Error, codes::APP_NOT_READY, with_log_line(client, app, problem));
    failure.next(problem.next.clone().unwrap_or_default())
}

/// Adds the last log line and the next step of the application's worst problem to the error of a wait.
pub(super) fn with_worst_problem(client: &Client, app: &AppView, mut failure: Failure) -> Failure {
    let Some(problem) = app.problems.first() else { return failure };
    // The last progress is less clear, and may even look healthy because the old copies serve.
    if problem.reason.health().is_some() && failure.class == ExitClass::Timeout {
        failure.body.message = format!("timed out: {problem}");
    }
    if let Some(line) = last_log_line(client, app, problem) {
        failure.body.message = format!("{}; its last log line is \"{line}\"", failure.body.message);
    }
    match problem.next.as_ref().zip(problem.command.as_ref()) {
        Some((next, command)) => failure.next(format!("{next}. Start with `{command}`")),
        None => failure,
    }
}

/// Adds the last log line to the first entries that are about a crash of one application.
pub(super) fn add_log_lines(client: &Client, entries: &mut [Attention]) {
    use StatusReason::{CrashLoop, JobFailed, ReplicaFailed, RolloutStopped};
    let is_crash = |entry: &&mut Attention| {
        entry.count == 1
            && matches!(entry.reason, Some(RolloutStopped | JobFailed | CrashLoop | ReplicaFailed))
    };
    for entry in entries.iter_mut().filter(is_crash).take(LOGS_MAX) {
        let Some(subject) = entry.subjects.first() else { continue };
        let filter =
            Filter { namespace: subject.namespace.clone(), app: subject.app.clone(), ..Filter::default() };
        let Some(app) = client.list::<AppView>("apps", &filter).ok().and_then(|mut list| list.items.pop())
        else {
            continue;
        };
        // The command names the replica, so it tells two problems of one reason apart.
        let is_same =
            |problem: &&Problem| Some(problem.reason) == entry.reason && problem.command == entry.command;
        if let Some(problem) = app.problems.iter().find(is_same) {
            entry.message = with_log_line(client, &app, problem);
        }
    }
}
