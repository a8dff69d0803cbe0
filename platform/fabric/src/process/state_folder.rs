//! The privacy of a state folder. It holds keys and journals, and on a node the secrets and volumes of all
//! teams.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

const OWNER_ONLY: u32 = 0o700;
const GROUP_AND_OTHERS: u32 = 0o077;
const STICKY: u32 = 0o1000;

/// Creates `folder` if it is missing, and closes it to other users, also if an earlier version has left it
/// open.
///
/// Two kinds of folder stay as they are, which is logged: one that is meant to be shared, such as /tmp, and
/// one whose mode this user may not change, such as a pod's volume with an `fsGroup`.
///
/// # Errors
/// The folder cannot be made or examined.
pub fn make_private(folder: &Path) -> io::Result<()> {
    // The folders above keep the usual mode, because another user's state may lie beside this one.
    fs::create_dir_all(folder)?;
    let mode = fs::metadata(folder)?.permissions().mode();
    if mode & GROUP_AND_OTHERS == 0 {
        return Ok(());
    }
    let path = folder.display();
    if mode & STICKY != 0 {
        tracing::warn!(%path, "the state folder is shared with other users; give it a folder of its own");
    } else if let Err(error) = fs::set_permissions(folder, Permissions::from_mode(OWNER_ONLY)) {
        tracing::info!(%path, %error, "the state folder keeps its mode {:o}", mode & 0o777);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_and_open_folders_are_closed_but_a_shared_one_is_not() {
        let parent = tempfile::tempdir().unwrap();
        let folder = parent.path().join("codeco/agent");
        let mode_after_closing = || {
            make_private(&folder).unwrap();
            fs::metadata(&folder).unwrap().permissions().mode() & 0o1777
        };
        assert_eq!(mode_after_closing(), 0o700);
        for (before, after) in [(0o755, 0o700), (0o1777, 0o1777)] {
            fs::set_permissions(&folder, Permissions::from_mode(before)).unwrap();
            assert_eq!(mode_after_closing(), after);
        }
    }
}
