//! Builds the programs of released commits from this repository's history, for stories with two versions.
//!
//! Each is built once and kept in `CODECO_RELEASED_PROGRAMS`, by default `target/released`.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Names the folder that keeps the programs between runs.
const FOLDER_VARIABLE: &str = "CODECO_RELEASED_PROGRAMS";

/// The settings of today's profile `dev` that releases lack. With others, all dependencies are compiled again.
const TODAYS_PROFILE: [&str; 3] = [
    r#"profile.dev.package."*".debug-assertions=false"#,
    r#"profile.dev.package."*".overflow-checks=false"#,
    "profile.dev.package.codeco-solver.opt-level=0",
];

/// A program of a released version.
#[derive(Debug)]
pub struct ReleasedProgram {
    pub(crate) commit: &'static str,
    name: &'static str,
}

/// `codeco` of 0.3.0, which is hub, agent and guard.
pub const CODECO_OF_0_3_0: ReleasedProgram =
    ReleasedProgram { commit: "9a2661a5c3b38b6f4a007a74ab45be974079ba3b", name: "codeco" };

impl ReleasedProgram {
    /// Path of the program. It exists once the story's need for it is met.
    #[must_use]
    pub fn path(&self) -> PathBuf {
        let in_target = || Path::new(env!("CARGO_MANIFEST_DIR")).join("../target/released");
        let folder = std::env::var_os(FOLDER_VARIABLE).map_or_else(in_target, PathBuf::from);
        folder.join(self.commit).join(self.name)
    }

    pub(crate) fn missing(&self) -> Option<String> {
        let has_commit = || run(git().args(["cat-file", "-e", self.commit]).stderr(Stdio::null())).is_ok();
        let is_available = self.path().exists() || has_commit();
        (!is_available).then(|| format!("commit {} in the clone: git fetch --unshallow", self.commit))
    }

    /// Builds the program, unoptimised, unless it exists.
    pub(crate) fn build(&self) -> Result<(), String> {
        let program = self.path();
        let Some(folder) = program.parent().filter(|_| !program.exists()) else { return Ok(()) };
        println!("building {} of {}: once, in some minutes", self.name, self.commit);
        let in_folder = |error: std::io::Error| format!("{}: {error}", folder.display());
        std::fs::create_dir_all(folder).map_err(in_folder)?;
        let source = tempfile::tempdir_in(folder).map_err(in_folder)?;
        let archive = source.path().join("source.tar");
        run(git().args(["archive", self.commit, "--output"]).arg(&archive))?;
        // The files get the present time. Cargo would take old ones for the sources of another release's build.
        run(Command::new("tar").args(["--touch", "-xf"]).arg(&archive).current_dir(&source))?;
        let manifest = std::fs::read_to_string(source.path().join("Cargo.toml")).map_err(in_folder)?;
        // The programs go to a folder of their own, or they would replace today's.
        let target = source.path().join("target");
        let intermediates = shared_build_folder(&manifest).unwrap_or_else(|| target.clone());
        // The `cargo` on the path is rustup's, which pins one compiler for all dependencies.
        run(Command::new("cargo")
            .args(["build", "--quiet", "--locked", "--bin", self.name])
            // The same crates as in `cargo test`, so that the compiled dependencies are reused.
            .arg("--workspace")
            .args(TODAYS_PROFILE.iter().flat_map(|setting| ["--config", setting]))
            .env("CARGO_TARGET_DIR", &target)
            .env("CARGO_BUILD_BUILD_DIR", intermediates)
            .envs([("CARGO_INCREMENTAL", "0"), ("CARGO_PROFILE_DEV_DEBUG", "false")])
            .current_dir(&source))?;
        std::fs::rename(target.join("debug").join(self.name), &program).map_err(in_folder)
    }
}

/// Returns the folder in which the running test was built, whose compiled dependencies a release can use.
/// Cargo tells the release's own crates from today's by their version alone, so that must differ.
fn shared_build_folder(released_manifest: &str) -> Option<PathBuf> {
    let version_line = concat!("version = \"", env!("CARGO_PKG_VERSION"), "\"");
    if released_manifest.lines().any(|line| line == version_line) {
        return None;
    }
    let profile = crate::outside::profile_folder();
    Some(profile.parent().filter(|_| profile.ends_with("debug"))?.to_owned())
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
