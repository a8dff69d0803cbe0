//! The needs that containers have of their machine, besides images and networks.

use std::fs;
use std::path::Path;

use codeco_protocol::api::{CheckView, Verdict};

use super::runc::PROGRAM;
use crate::guard::spawn::PATH;

/// Describes each thing that this machine lacks to run an image, with its remedy.
pub(crate) fn missing_on_machine() -> Vec<String> {
    let mut missing = Vec::new();
    if !rustix::process::geteuid().is_root() {
        missing.push("the agent is not root; start it with its unit, or with sudo".to_owned());
    }
    if !PATH.split(':').any(|folder| Path::new(folder).join(PROGRAM).is_file()) {
        missing.push(format!("{PROGRAM} is not in {PATH}; install the package {PROGRAM}"));
    }
    if !has_overlayfs() {
        missing.push("the kernel has no overlayfs; load it with `modprobe overlay`".to_owned());
    }
    missing
}

/// Returns `true` if the kernel has overlayfs, or loads it at the first mount.
fn has_overlayfs() -> bool {
    let is_loaded = fs::read_to_string("/proc/filesystems")
        .is_ok_and(|list| list.lines().any(|line| line.ends_with("\toverlay")));
    let release = rustix::system::uname().release().to_string_lossy().into_owned();
    is_loaded || Path::new("/lib/modules").join(release).join("kernel/fs/overlayfs").exists()
}

/// Returns the check of `codeco doctor`.
pub(crate) fn check_machine() -> CheckView {
    let mut missing = missing_on_machine();
    if missing.is_empty()
        && let Err(error) = crate::guard::probe_namespaces()
    {
        missing.push(format!("the agent cannot make namespaces ({error}); give it CAP_SYS_ADMIN"));
    }
    let (verdict, found) = match missing.is_empty() {
        true => (Verdict::Ok, "all are there".to_owned()),
        false => (Verdict::Failed, missing.join(", and ")),
    };
    CheckView::new("runc", verdict, "looked for runc, overlayfs and root permissions", found)
        .with_fix("no container starts on this node until then; or start its agent with --runtime process")
}
