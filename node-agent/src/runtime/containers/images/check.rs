//! The check of containerd, for `codeco doctor`.

use std::path::Path;
use std::time::Duration;

use codeco_protocol::api::{CheckView, Verdict};
use tonic::Code;

use super::containerd::{Containerd, USABLE_SNAPSHOTTERS};
use super::disk::Disk;

/// Timeout of the check. Together with the other checks it stays below the caller's.
const TIMEOUT: Duration = Duration::from_millis(900);

/// Checks that the containerd at `socket` can give images to the runtime `containers`.
pub async fn check_containerd(socket: &Path) -> CheckView {
    check(socket, 100).await
}

/// Like [`check_containerd`], with a warning if the disk is fuller than `high_percent`.
pub(super) async fn check(socket: &Path, high_percent: u8) -> CheckView {
    let did = format!("asked CRI at {} for the folder of images", socket.display());
    let view = |verdict, found: String, fix: &str| {
        CheckView::new("containerd", verdict, did.clone(), found).with_fix(fix)
    };
    let restart =
        "`systemctl restart containerd`, which stops no copy; `journalctl -u containerd` has its log";
    if matches!(socket.try_exists(), Ok(false)) {
        let fix = "`apt install containerd` and `systemctl start containerd`, or name its socket in --containerd-socket";
        return view(Verdict::Failed, "there is no such socket, so no new image can run".to_owned(), fix);
    }
    let containerd = match Containerd::new(socket) {
        Ok(containerd) => containerd,
        Err(error) => return view(Verdict::Failed, error, "name its socket in --containerd-socket"),
    };
    let snapshotter = match tokio::time::timeout(TIMEOUT, containerd.snapshotter()).await {
        Ok(Ok(snapshotter)) => snapshotter,
        Ok(Err(status)) if status.code() == Code::Unimplemented => {
            let fix = "take \"cri\" out of disabled_plugins in /etc/containerd/config.toml, and restart containerd; \
                       `ctr plugins ls` shows a snapshotter that has failed";
            return view(Verdict::Failed, "CRI is switched off, or could not start".to_owned(), fix);
        }
        Ok(Err(status)) => {
            return view(Verdict::Failed, format!("it does not answer: {}", status.message()), restart);
        }
        Err(_) => return view(Verdict::Failed, format!("it does not answer within {TIMEOUT:?}"), restart),
    };
    let name = &snapshotter.name;
    if !USABLE_SNAPSHOTTERS.contains(&name.as_str()) {
        let fix = "set CRI's snapshotter to overlayfs in /etc/containerd/config.toml, and restart containerd";
        return view(Verdict::Failed, format!("its snapshotter {name} does not keep layers as folders"), fix);
    }
    match Disk::of(&snapshotter.folder).map(Disk::used_percent) {
        Ok(used) => view(
            if used > u64::from(high_percent) { Verdict::Warning } else { Verdict::Ok },
            format!("its snapshotter is {name}, on a disk that is {used} % full"),
            "free space on that disk: the agent removes only unused images that it has pulled",
        ),
        Err(error) => view(
            Verdict::Failed,
            format!("{} cannot be read: {error}", snapshotter.folder.display()),
            "run the agent as root, on the machine of containerd",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn missing_socket_and_silent_one_fail_with_their_own_remedies() {
        let folder = tempfile::tempdir().unwrap();
        let socket = folder.path().join("containerd.sock");
        assert!(check_containerd(&socket).await.next.unwrap().contains("apt install containerd"));
        let _silent = std::os::unix::net::UnixListener::bind(&socket).unwrap();
        let check = check_containerd(&socket).await;
        assert_eq!(check.verdict, Verdict::Failed);
        assert!(check.found.starts_with("it does not answer"), "{check:?}");
    }
}
