//! Programs and definitions of Thanos, OpenTelemetry, Kepler and Open Cluster Management (OCM), and the processes of
//! such programs.
//!
//! `CODECO_OCM` names a folder with OCM's `registration`, `work`, `placement` and `addon`, and
//! `CODECO_KEPLER` names Kepler's binary. No registry serves them, so their tests are skipped without these
//! variables, even with `CODECO_NO_SKIP=1`. Kepler must be able to read every process; if it cannot, run the
//! test under `unshare --pid --fork --mount-proc`. That test leaves the cgroup `kubepods` behind.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// Returns the folder of the running test's build profile, such as `target/debug`. Downloads there outlast the test's
/// own folder, which changes with every dependency.
pub(crate) fn profile_folder() -> PathBuf {
    let test = std::env::current_exe().unwrap_or_default();
    let profile = test.ancestors().find(|folder| folder.ends_with("build")).and_then(|build| build.parent());
    profile.or(test.parent()).map_or_default(ToOwned::to_owned)
}

/// The module with OCM's definitions, and its checksum as in a `go.sum`.
const OCM_API: (&str, &str) =
    ("open-cluster-management.io/api@v1.4.0", "h1:pHcuT0dljNVWqiMmwo7OjJ+CW8lZODBzAFJ5u4cgiqg=");
/// OCM's controllers, which are not published as a module.
const OCM_PROGRAMS: [&str; 4] = ["registration", "work", "placement", "addon"];

/// Runs Go in the module that is in this folder of the crate.
fn go(module: &str, arguments: &[&str]) -> Result<String, String> {
    let mut go = Command::new("go");
    // Thanos needs a newer Go than Kubernetes does, which Go then fetches as a module.
    go.args(arguments)
        .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(module))
        .env("GOTOOLCHAIN", "auto");
    let output =
        go.env("GOGC", "400").env("GOMEMLIMIT", "2GiB").output().map_err(|error| format!("go: {error}"))?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    if output.status.success() {
        Ok(text(&output.stdout))
    } else {
        Err(text(&output.stderr) + &text(&output.stdout))
    }
}

pub(crate) fn missing_go() -> Option<String> {
    Command::new("go").arg("version").output().is_err().then(|| "Go 1.27 or newer".to_owned())
}

/// The path of Thanos' program, beside the other build products.
#[must_use]
pub fn thanos() -> PathBuf {
    profile_folder().join("thanos")
}

/// Builds Thanos. Go leaves an up-to-date program alone.
pub(crate) fn build_thanos() -> Result<(), String> {
    println!("building Thanos (some four minutes the first time)");
    let flags = [
        "build",
        "-mod=readonly",
        "-buildvcs=false",
        "-tags=slicelabels",
        "-gcflags=all=-dwarf=false",
        "-ldflags=-s -w",
        "-o",
    ];
    go(
        "thanos",
        &[&flags[..], &[&thanos().to_string_lossy(), "github.com/thanos-io/thanos/cmd/thanos"]].concat(),
    )
    .map(drop)
}

/// The path of the OpenTelemetry Collector's receiver of OTLP, beside the other build products.
#[must_use]
pub fn otlp_receiver() -> PathBuf {
    profile_folder().join("otlp-receiver")
}

/// Builds that receiver. It is not optimised, because it handles a few requests.
pub(crate) fn build_otlp_receiver() -> Result<(), String> {
    println!("building the receiver of OTLP (about a minute the first time)");
    let flags =
        ["build", "-mod=readonly", "-buildvcs=false", "-gcflags=all=-dwarf=false -N -l", "-ldflags=-s -w"];
    go("otlp", &[&flags[..], &["-o", &otlp_receiver().to_string_lossy(), "."]].concat()).map(drop)
}

/// Returns the definitions in these folders of OCM's module, such as `addon/v1beta1`.
///
/// # Errors
/// The module cannot be fetched, or has another checksum.
pub fn ocm_definitions(folders: &[&str]) -> Result<Vec<String>, String> {
    let module: serde_json::Value =
        serde_json::from_str(&go("thanos", &["mod", "download", "-json", OCM_API.0])?)
            .map_err(|error| error.to_string())?;
    let root = module["Dir"]
        .as_str()
        .filter(|_| module["Sum"] == OCM_API.1)
        .ok_or(format!("unexpected: {module}"))?;
    let files =
        folders.iter().filter_map(|folder| std::fs::read_dir(Path::new(root).join(folder)).ok()).flatten();
    let files = files
        .filter_map(Result::ok)
        .map(|file| file.path())
        .filter(|path| path.to_string_lossy().ends_with(".crd.yaml"));
    files.map(|path| std::fs::read_to_string(path).map_err(|error| error.to_string())).collect()
}

/// The path of one of OCM's programs.
#[must_use]
pub fn ocm_program(name: &str) -> PathBuf {
    PathBuf::from(std::env::var_os("CODECO_OCM").unwrap_or_default()).join(name)
}

pub(crate) fn missing_ocm() -> Option<String> {
    let are_present = OCM_PROGRAMS.iter().all(|name| ocm_program(name).is_file());
    (!are_present).then(|| {
        format!(
            "CODECO_OCM: a folder with the programs {} of Open Cluster Management",
            OCM_PROGRAMS.join(", ")
        )
    })
}

/// The path of Kepler's program.
#[must_use]
pub fn kepler() -> PathBuf {
    PathBuf::from(std::env::var_os("CODECO_KEPLER").unwrap_or_default())
}

pub(crate) fn missing_kepler() -> Option<String> {
    (!kepler().is_file()).then(|| "CODECO_KEPLER: the program of Kepler".to_owned())
}

/// A process that is killed on drop. A failing story prints the end of its log.
#[derive(Debug)]
pub struct Daemon {
    process: Child,
    log: PathBuf,
}

impl Daemon {
    /// Starts `program` with `arguments`, which are split at spaces.
    ///
    /// # Panics
    /// If it cannot be started.
    #[must_use]
    pub fn start(program: impl AsRef<std::ffi::OsStr>, arguments: &str, log: &Path) -> Self {
        let file = || File::options().create(true).append(true).open(log).expect("a log");
        let mut command = Command::new(program);
        command.args(arguments.split_whitespace()).stdin(Stdio::null()).stdout(file()).stderr(file());
        Self { process: command.spawn().expect("a program"), log: log.to_owned() }
    }

    /// Returns `true` once the process has ended with success.
    pub fn has_succeeded(&mut self) -> bool {
        self.process.try_wait().is_ok_and(|status| status.is_some_and(|status| status.success()))
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        // The process may already have exited.
        let _ = self.process.kill();
        let _ = self.process.wait();
        if std::thread::panicking() {
            let log = std::fs::read_to_string(&self.log).unwrap_or_default();
            let lines: Vec<&str> = log.lines().collect();
            lines[lines.len().saturating_sub(4)..]
                .iter()
                .for_each(|line| eprintln!("{}: {line:.400}", self.log.display()));
        }
    }
}
