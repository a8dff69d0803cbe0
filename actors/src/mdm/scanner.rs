//! Reads host information from the kernel.

use std::path::{Path, PathBuf};

use codeco_protocol::gossip::{HOST_ITEMS_MAX, HostFact};
use codeco_protocol::passwords::without_passwords;
use codeco_protocol::units::Bytes;
use parking_lot::Mutex;

use super::host::{Readings, facts, free_percent};

/// Interval between two scans, in seconds.
pub const SCAN_SECONDS: u32 = 60;
/// Name and value of the fact of a node whose processes cannot run as other users than its agent's.
pub(crate) const UNPRIVILEGED_FACT: (&str, &str) = ("agent-user", "not root");
/// Maximum number of bytes read from one file.
const FILE_MAX: usize = 64 << 10;

/// Collects the host's facts.
#[derive(Debug, Default)]
pub struct HostScanner {
    /// The state directory, whose file system is measured.
    pub state: PathBuf,
    /// Name of the runtime, which is the way this node runs copies, such as `process`.
    pub runtime: String,
    /// True if the `process` runtime can set CPU and memory limits on this host.
    pub limits: bool,
    /// Data sources that the operator declares for this node; they are published without their passwords.
    pub data_sources: Vec<(String, String)>,
    /// Last published free share of the disk, in percent.
    pub published_free: Mutex<Option<u64>>,
}

impl HostScanner {
    /// Scans the host once. Blocks briefly.
    #[must_use]
    pub fn scan(&self) -> HostFact {
        let mut readings = read_host(&self.state);
        let mut published = self.published_free.lock();
        readings.disk_free_percent = free_percent(readings.disk, *published);
        *published = readings.disk_free_percent;
        drop(published);
        let mut found = facts(&readings);
        found.push(("runtime".to_owned(), self.runtime.clone()));
        found.extend(self.limits.then(|| ("limits".to_owned(), "cgroup".to_owned())));
        if self.runtime == "process" {
            // A lead asks only such a node for the programs of a next copy.
            found.push(("programs".to_owned(), "fetched".to_owned()));
        }
        if self.runtime == "process" && !rustix::process::geteuid().is_root() {
            found.push((UNPRIVILEGED_FACT.0.to_owned(), UNPRIVILEGED_FACT.1.to_owned()));
        }
        found.truncate(HOST_ITEMS_MAX);
        let declared = self.data_sources.iter().take(HOST_ITEMS_MAX);
        let data_sources = declared.map(|(name, value)| (name.clone(), without_passwords(value))).collect();
        // No decision needs a node's images, and their list would go to every member with each pull.
        HostFact { discovered: found, data_sources, images: None, scan_interval_seconds: SCAN_SECONDS }
    }
}

fn read_host(state: &Path) -> Readings {
    let uname = rustix::system::uname();
    let info = rustix::system::sysinfo();
    let text = |text: &std::ffi::CStr| text.to_string_lossy().into_owned();
    let disk = rustix::fs::statvfs(state).ok().map(|stat| {
        let size = |blocks: u64| Bytes(blocks.saturating_mul(stat.f_frsize));
        (size(stat.f_blocks), size(stat.f_bavail))
    });
    let machine: Vec<String> = ["sys_vendor", "product_name"]
        .iter()
        .filter_map(|name| read_file(&format!("/sys/class/dmi/id/{name}")))
        .map(|text| text.trim().to_owned())
        .collect();
    let container = if Path::new("/.dockerenv").exists() {
        Some("docker")
    } else {
        Path::new("/run/.containerenv").exists().then_some("podman")
    };
    Readings {
        os_release: read_file("/etc/os-release"),
        cpuinfo: read_file("/proc/cpuinfo"),
        boot_id: read_file("/proc/sys/kernel/random/boot_id"),
        machine: (!machine.is_empty()).then(|| machine.join(" ")),
        container,
        kernel: (text(uname.release()), text(uname.machine())),
        cores: std::thread::available_parallelism().map_or(1, std::num::NonZeroUsize::get),
        memory: Bytes(info.totalram.saturating_mul(u64::from(info.mem_unit.max(1)))),
        disk,
        disk_free_percent: None,
    }
}

/// Reads the first `FILE_MAX` bytes of a file.
pub(crate) fn read_file(path: &str) -> Option<String> {
    use std::io::Read as _;
    // Files of /proc have no size, and would be read in steps from 32 bytes up.
    let mut bytes = Vec::with_capacity(4_096);
    std::fs::File::open(path).ok()?.take(FILE_MAX as u64).read_to_end(&mut bytes).ok()?;
    Some(String::from_utf8_lossy(&bytes).into_owned())
}
