//! `codeco-agent once FILE`: succeeds only the first time that it runs for a file. It is the init container that keeps
//! the kubelet from starting a stopped `fence` pod again (`runtime/kubernetes/start_gate.rs`).

use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::path::Path;
use std::process::ExitCode;

/// The exit code of every run but the first.
pub(crate) const ALREADY_RUN: u8 = 3;

/// Runs the command.
pub fn run(arguments: &[OsString]) -> ExitCode {
    let [file] = arguments else {
        eprintln!("codeco-agent once: expected FILE");
        return ExitCode::FAILURE;
    };
    match mark(Path::new(file)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            eprintln!(
                "This fence pod was stopped, and must not start again. Its agent replaces it if it may."
            );
            ExitCode::from(ALREADY_RUN)
        }
        Err(error) => {
            eprintln!("codeco-agent once: {}: {error}", file.display());
            ExitCode::FAILURE
        }
    }
}

/// Creates the file, so that it outlasts a power failure.
fn mark(file: &Path) -> io::Result<()> {
    File::create_new(file)?.sync_all()?;
    File::open(file.parent().unwrap_or(file))?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_run_succeeds_and_an_error_is_no_earlier_run() {
        let folder = tempfile::tempdir().unwrap();
        let once = |name: &str| run(&[folder.path().join(name).into()]);
        assert_eq!(
            [once("a"), once("a"), once("no/a")],
            [ExitCode::SUCCESS, ALREADY_RUN.into(), ExitCode::FAILURE]
        );
    }
}
