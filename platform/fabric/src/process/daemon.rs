//! Setup and shutdown of a long-running program: logging, threads, signals.

use std::io::IsTerminal as _;

use clap::{Args, ValueEnum};
use codeco_protocol::text::OneLine;
use futures::FutureExt as _;
use futures::future::{BoxFuture, LocalBoxFuture};
use serde::{Deserialize, Serialize};
use tokio::io::AsyncReadExt as _;
use tokio::signal::unix::{SignalKind, signal};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::format::{DefaultFields, FormatFields, Writer};

/// The default log filter.
const LOG_DEFAULT: &str = "info,ractor=error,ractor_cluster=error,kube_client=off";

/// Format of log lines.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// Human-readable text.
    #[default]
    Text,
    /// One JSON object per line.
    Json,
}

/// The usual text of a message and its fields, kept on one line.
struct OneLineFields;

impl<'writer> FormatFields<'writer> for OneLineFields {
    fn format_fields<R: RecordFields>(&self, writer: Writer<'writer>, fields: R) -> std::fmt::Result {
        DefaultFields::new().format_fields(Writer::new(&mut OneLine(writer)), fields)
    }
}

/// Options every long-running program has.
#[derive(Debug, Clone, Args)]
pub struct DaemonOptions {
    /// Log filter, such as info or codeco_actors=debug [default: info, with less output from libraries].
    #[arg(long, env = "CODECO_LOG")]
    pub log: Option<String>,
    /// Format of log lines, which are written to standard error [default: text].
    #[arg(long, env = "CODECO_LOG_FORMAT", value_enum)]
    pub log_format: Option<LogFormat>,
    /// Shut down cleanly when standard input closes, which means that the parent process is gone.
    #[arg(long, env = "CODECO_EXIT_WITH_STDIN", hide = true)]
    pub exit_with_stdin: bool,
}

impl DaemonOptions {
    /// Returns these options, with unset ones filled from the values of a configuration file.
    #[must_use]
    pub fn or(&self, log: Option<&str>, log_format: Option<LogFormat>) -> Self {
        Self {
            log: self.log.as_deref().or(log).map(str::to_owned),
            log_format: self.log_format.or(log_format),
            ..*self
        }
    }
}

/// Sets up logging and runs `work` on a runtime with one worker thread and a few threads for blocking calls.
/// The future passed to `work` resolves when the process is asked to stop.
///
/// # Errors
/// The error of `work`, or the reason why the runtime could not start.
pub fn run_daemon<F, Fut>(options: &DaemonOptions, work: F) -> Result<(), String>
where
    F: FnOnce(BoxFuture<'static, ()>) -> Fut,
    Fut: Future<Output = Result<(), String>>,
{
    run_boxed(options, Box::new(|stop| work(stop).boxed_local()))
}

type Work<'a> = Box<dyn FnOnce(BoxFuture<'static, ()>) -> LocalBoxFuture<'a, Result<(), String>> + 'a>;

/// Not generic, so that the runtime and logging are compiled once here instead of in every program.
fn run_boxed(options: &DaemonOptions, work: Work<'_>) -> Result<(), String> {
    let log = options.log.as_deref().unwrap_or(LOG_DEFAULT);
    let filter = EnvFilter::try_new(log).map_err(|e| format!("--log {log:?}: {e}"))?;
    // The HTTP client traces the bytes of its requests, and so their credentials.
    let filter = filter.add_directive("ureq_proto::util=off".parse().map_err(|e| format!("--log: {e}"))?);
    // A full disk or a closed pipe must cost only the line. The subscriber would report it with `eprintln!`, which
    // panics when standard error cannot be written.
    let builder = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(std::io::stderr)
        .log_internal_errors(false);
    match options.log_format.unwrap_or_default() {
        LogFormat::Text => {
            builder.with_ansi(std::io::stderr().is_terminal()).fmt_fields(OneLineFields).init();
        }
        LogFormat::Json => builder.json().flatten_event(true).init(),
    }
    // One worker makes calls cheaper than two. Journals sync in `block_in_place`, so they do not stall it.
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .max_blocking_threads(8)
        // A thread outlasts the pauses of periodic work, because starting one costs more than most calls.
        .thread_keep_alive(std::time::Duration::from_secs(70))
        .enable_all()
        .build()
        .map_err(|e| format!("cannot start the runtime: {e}"))?;
    let with_stdin = options.exit_with_stdin;
    let result = runtime.block_on(async { work(Box::pin(shutdown_signal(with_stdin))).await });
    // A blocked read of standard input must not keep the process alive.
    runtime.shutdown_timeout(std::time::Duration::from_millis(200));
    result
}

/// Resolves on SIGTERM, on SIGINT, or at the end of standard input if `with_stdin` is set.
async fn shutdown_signal(with_stdin: bool) {
    let (Ok(mut terminate), Ok(mut interrupt)) =
        (signal(SignalKind::terminate()), signal(SignalKind::interrupt()))
    else {
        tracing::warn!("signals cannot be handled: stop this process with SIGKILL");
        return std::future::pending().await;
    };
    let stdin_ends = async {
        if !with_stdin {
            return std::future::pending().await;
        }
        let mut stdin = tokio::io::stdin();
        let mut buffer = [0_u8; 64];
        while stdin.read(&mut buffer).await.is_ok_and(|n| n > 0) {}
    };
    tokio::select! {
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
        () = stdin_ends => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_message_nor_field_makes_a_line_of_its_own() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let log = tracing_subscriber::fmt().with_ansi(false).fmt_fields(OneLineFields);
        let log = log.with_writer(file.reopen().unwrap()).finish();
        let written_by_a_user = "a\nb\rc\u{2028}d\té";
        tracing::subscriber::with_default(log, || {
            tracing::warn!(object = %written_by_a_user, "{written_by_a_user}");
        });
        let text = std::fs::read_to_string(file.path()).unwrap();
        let escaped = r"a\nb\u000dc\u2028d\u0009é";
        assert!(text.ends_with(&format!(": {escaped} object={escaped}\n")), "{text}");
    }
}
