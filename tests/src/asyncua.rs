//! Python's library for OPC UA, which pip installs beside the other build products.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::Daemon;

/// The pinned versions.
const REQUIREMENTS: &str = include_str!("../asyncua/requirements.txt");

fn packages() -> PathBuf {
    crate::outside::profile_folder().join("asyncua")
}

/// Returns the output of a line of Python, if it succeeds.
fn python(line: &str) -> Option<String> {
    let output = Command::new("python3").args(["-c", line]).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}

pub(crate) fn missing_pip() -> Option<String> {
    let found = python("import pip, sys; assert sys.version_info >= (3, 11)");
    found.is_none().then(|| "Python 3.11 or newer with pip: apt-get install python3-pip".to_owned())
}

/// Installs the packages, unless these versions are there for this Python.
pub(crate) fn install_asyncua() -> Result<(), String> {
    let wanted = format!("{REQUIREMENTS}{}", python("import sys; print(sys.version)").unwrap_or_default());
    let note = packages().join("installed");
    if std::fs::read_to_string(&note).is_ok_and(|installed| installed == wanted) {
        return Ok(());
    }
    println!("installing asyncua (some twenty seconds the first time)");
    // The folder need not exist.
    let _ = std::fs::remove_dir_all(packages());
    let mut pip = Command::new("python3");
    pip.args(["-m", "pip", "install", "--quiet", "--no-deps", "--only-binary=:all:", "--target"])
        .arg(packages());
    pip.arg("--requirement").arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("asyncua/requirements.txt"));
    let output = pip.output().map_err(|error| format!("pip: {error}"))?;
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).into_owned());
    }
    std::fs::write(note, wanted).map_err(|error| error.to_string())
}

/// Starts a Python script that imports `asyncua`. `arguments` are split at spaces.
#[must_use]
pub fn with_asyncua(script: &Path, arguments: &str, log: &Path) -> Daemon {
    Daemon::start(
        "env",
        &format!("PYTHONPATH={} python3 {} {arguments}", packages().display(), script.display()),
        log,
    )
}
