//! The process that runs one [`Job`] for an agent, and ends.

use std::io::{self, Read as _, Write as _};
use std::process::ExitCode;

use codeco_learning::job::{JOB_BYTES_MAX, Job, model_to_bytes};

use crate::run_job;

/// The node's workloads come first (setpriority(2)). At the lowest priority a busy node would miss its rounds.
const NICENESS: i32 = 10;

/// Reads a job from standard input, and writes its model to standard output or one line to standard error.
pub fn trainer() -> ExitCode {
    // A refusal of either does no harm: every job ends by itself.
    let _ = rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL));
    let _ = rustix::process::setpriority_process(None, NICENESS);
    match train() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn train() -> Result<(), String> {
    let mut bytes = Vec::new();
    io::stdin().take(JOB_BYTES_MAX as u64).read_to_end(&mut bytes).map_err(|error| error.to_string())?;
    let job = Job::from_bytes(&bytes)
        .map_err(|error| format!("standard input holds no job of an agent: {error}"))?;
    drop(bytes);
    let model = run_job(job).ok_or("the training gave no valid weights")?;
    let mut output = io::stdout();
    output.write_all(&model_to_bytes(&model)).and_then(|()| output.flush()).map_err(|error| error.to_string())
}
