//! Builds the agent of the released commit from this repository's history, for stories with two versions.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

const COMMIT: &str = "9b392f5e146c62cac4bc9611dc2c1d3b02fa24e1";
/// Names the folder that keeps the program between runs.
const FOLDER_VARIABLE: &str = "CODECO_RELEASED_PROGRAMS";

/// Path of the released agent. It exists once the story's need [`RELEASED_AGENT`](crate::RELEASED_AGENT) is
/// met.
#[must_use]
pub fn released_agent() -> PathBuf {
    let in_target = || Path::new(env!("CARGO_MANIFEST_DIR")).join("../target/released");
    let folder = std::env::var_os(FOLDER_VARIABLE).map_or_else(in_target, PathBuf::from);
    folder.join(COMMIT).join("codeco-agent")
}

fn git() -> Command {
    let mut git = Command::new("git");
    git.arg("-C").arg(Path::new(env!("CARGO_MANIFEST_DIR")).join(".."));
    git
}

fn run(command: &mut Command) -> Result<(), String> {
    match command.stdin(Stdio::null()).status() {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(format!("{command:?}: {status}")),
        Err(error) => Err(format!("{command:?}: {error}")),
    }
}

pub(crate) fn missing() -> Option<String> {
    let has_commit = || run(git().args(["cat-file", "-e", COMMIT]).stderr(Stdio::null())).is_ok();
    let is_available = released_agent().exists() || has_commit();
    (!is_available).then(|| format!("commit {COMMIT} in the clone: git fetch --unshallow"))
}

pub(crate) fn build() -> Result<(), String> {
    let program = released_agent();
    // Nothing is to be done if the program exists already.
    let Some(folder) = program.parent().filter(|_| !program.exists()) else { return Ok(()) };
    println!("building the agent of {COMMIT}: once, in some six minutes on two cores");
    let in_folder = |error: std::io::Error| format!("{}: {error}", folder.display());
    std::fs::create_dir_all(folder).map_err(in_folder)?;
    // Build in a separate folder: cargo would otherwise mistake the build products of today's crates for
    // those of the old ones.
    let source = tempfile::tempdir_in(folder).map_err(in_folder)?;
    let (archive, target) = (source.path().join("source.tar"), source.path().join("target"));
    run(git().args(["archive", COMMIT, "--output"]).arg(&archive))?;
    run(Command::new("tar").arg("-xf").arg(&archive).current_dir(&source))?;
    // The `cargo` on the path is rustup's, which pins one compiler for all dependencies.
    run(Command::new("cargo")
        .args(["build", "--quiet", "--locked", "--package", "codeco-node-agent", "--bin", "codeco-agent"])
        .env("CARGO_TARGET_DIR", &target)
        .envs([("CARGO_INCREMENTAL", "0"), ("CARGO_PROFILE_DEV_DEBUG", "false")])
        .current_dir(&source))?;
    std::fs::rename(target.join("debug/codeco-agent"), &program).map_err(in_folder)
}
