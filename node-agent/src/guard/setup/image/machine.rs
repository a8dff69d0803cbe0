//! The needs that containers have of their machine, besides images and networks.

use std::fs;
use std::path::Path;

use codeco_protocol::api::{CheckView, Verdict};

use super::runc::PROGRAM;
use crate::guard::groups::limits;
use crate::guard::spawn::PATH;

/// Something that a machine lacks to run images.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Missing {
    /// A description, with the remedy unless that is a package.
    pub what: String,
    /// The package that has it, as Debian and Fedora name it.
    pub package: Option<&'static str>,
}

impl Missing {
    /// Looks for a program whose package has the same name.
    pub(crate) fn program(name: &'static str) -> Option<Self> {
        if PATH.split(':').any(|folder| Path::new(folder).join(name).is_file()) {
            return None;
        }
        Some(Self { what: format!("{name} is not installed in {PATH}"), package: Some(name) })
    }

    fn without_package(what: &str) -> Self {
        Self { what: what.to_owned(), package: None }
    }
}

/// Returns all that this machine lacks to start a container.
pub(crate) fn missing_on_machine() -> Vec<Missing> {
    let mut missing = Vec::new();
    if !rustix::process::geteuid().is_root() {
        missing.push(Missing::without_package("the agent is not root; start it with its unit, or with sudo"));
    }
    missing.extend(Missing::program(PROGRAM));
    if !has_overlayfs() {
        missing
            .push(Missing::without_package("the kernel has no overlayfs; load it with `modprobe overlay`"));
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
    let did =
        "looked for runc, overlayfs and root permissions, and set CPU and memory limits on a trial cgroup";
    let check = |verdict, found: String| CheckView::new("runc", verdict, did, found);
    let mut missing: Vec<String> = missing_on_machine().into_iter().map(|missing| missing.what).collect();
    if missing.is_empty()
        && let Err(error) = crate::guard::probe_namespaces()
    {
        missing.push(format!("the agent cannot make namespaces ({error}); give it CAP_SYS_ADMIN"));
    }
    if !missing.is_empty() {
        return check(Verdict::Failed, missing.join(", and ")).with_fix(
            "no container starts on this node until then; or start its agent with --runtime process",
        );
    }
    let unset = limits::try_out();
    if unset.is_empty() {
        return check(Verdict::Ok, "all are there".to_owned());
    }
    let kernel_options = fs::read_to_string("/proc/cmdline").unwrap_or_default();
    check(Verdict::Warning, unset.join(", and ")).with_fix(remedy_for_limits(&kernel_options))
}

fn remedy_for_limits(kernel_options: &str) -> &'static str {
    let mut disabled = kernel_options.split_whitespace().filter_map(|it| it.strip_prefix("cgroup_disable="));
    if disabled.any(|controllers| controllers.split(',').any(|controller| controller == "memory")) {
        // The firmware of a Raspberry Pi adds that option itself (github.com/raspberrypi/linux, pull request 6439).
        "the kernel was started with cgroup_disable=memory: remove that option, or on Raspberry Pi OS append \
         cgroup_enable=memory to /boot/firmware/cmdline.txt, and reboot"
    } else {
        "run the agent from its systemd unit, which has Delegate=yes, on a kernel with CONFIG_MEMCG and CONFIG_CFS_BANDWIDTH"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disabled_memory_controller_has_its_own_remedy() {
        assert!(
            remedy_for_limits("quiet cgroup_disable=pressure,memory rw").contains("cgroup_enable=memory")
        );
        assert!(!remedy_for_limits("quiet cgroup_disable=pressure").contains("cgroup_enable"));
    }
}
