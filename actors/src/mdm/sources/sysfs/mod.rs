//! The connector for the devices that the kernel lists in sysfs.
//!
//! | file | concept |
//! |---|---|
//! | `identity` | the devices that match a class, and their ids |
//! | `scan` | reads the devices of a subsystem |

mod identity;
mod scan;
#[cfg(test)]
mod tests;

use std::path::Path;
use std::sync::Arc;

use codeco_fabric::clock::GridTimer;
use codeco_protocol::sources::{ClassReport, Subsystem, Sysfs, WatchState};
use futures::future::OptionFuture;

use super::SourceFolders;
use super::job::{Reporter, blind};
use crate::mdm::watching::{FAST_SCAN, FileWatch, GATHER, SLOW_SCAN, Uevents, scan_patiently};
use identity::Identities;

/// Scans after each notice of a change. `node` is the full name of this node.
pub(super) async fn watch(
    rule: Sysfs,
    node: String,
    folders: &SourceFolders,
    reporter: &Reporter,
) -> Result<(), String> {
    let subsystem = rule.subsystem;
    let mut identities = Identities::new(rule, node, folders.dev.clone());
    // The kernel's sysfs tells inotify nothing, and a tree in a folder sends no uevents.
    let is_of_kernel = is_of_kernel(&folders.sysfs);
    let uevents = is_of_kernel.then(|| Uevents::open(kernel_name(subsystem)).ok()).flatten();
    let files = Arc::new(if is_of_kernel { FileWatch::default() } else { FileWatch::open() });
    let timer = GridTimer::default();
    loop {
        let root = folders.sysfs.clone();
        let watches = Arc::clone(&files);
        let on_late = || reporter.report(blind(format!("reading {} hangs", folders.sysfs.display())));
        let scanned = scan_patiently(move || scan::devices(&root, subsystem, &watches), on_late).await?;
        let is_notified = files.end_round() || uevents.is_some();
        let interval = if is_notified && scanned.is_ok() { SLOW_SCAN } else { FAST_SCAN };
        reporter.report(scanned.map_or_else(blind, |devices| ClassReport {
            watch: WatchState::Watching.into(),
            sources: identities.sources(devices),
            ..ClassReport::default()
        }));
        tokio::select! {
            () = timer.until(Some(GridTimer::next(interval))) => continue,
            () = files.changed() => {}
            Some(()) = OptionFuture::from(uevents.as_ref().map(Uevents::changed)) => {}
        }
        tokio::time::sleep(GATHER).await;
        files.take_notices();
        if let Some(uevents) = &uevents {
            uevents.take_notices();
        }
    }
}

/// Compares the type of the file system with `SYSFS_MAGIC` (statfs(2)).
fn is_of_kernel(root: &Path) -> bool {
    rustix::fs::statfs(root).is_ok_and(|stat| stat.f_type == 0x6265_6572)
}

fn kernel_name(subsystem: Subsystem) -> &'static str {
    match subsystem {
        Subsystem::Usb => "usb",
        Subsystem::Pci => "pci",
        Subsystem::Serial => "tty",
        Subsystem::Video => "video4linux",
    }
}
