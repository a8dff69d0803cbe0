//! Creates the folders for the claims of a `statefulSet`.

use std::fs::{self, DirBuilder, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use codeco_protocol::ids::AppUid;
use codeco_protocol::workload::Workload;

/// Creates the missing claims of a replica in the agent's state folder.
pub(super) async fn create_all(state: &Path, workload: &Workload) -> io::Result<()> {
    for claim in workload.spec.own_claims() {
        let (state, app) = (PathBuf::from(state), workload.replica.app);
        let namespace = workload.spec.namespace.to_string();
        tokio::task::spawn_blocking(move || create(&state, &namespace, &claim.name, app)).await??;
    }
    Ok(())
}

/// Creates a claim at most once for an application. If its folder disappears later, as with a disk that is not
/// mounted, the replica must fail to start instead of starting empty.
fn create(state: &Path, namespace: &str, name: &str, app: AppUid) -> io::Result<()> {
    if !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-') {
        return Err(io::Error::other(format!("{name:?} is not a valid claim name")));
    }
    let claims = state.join("claims").join(namespace);
    let markers = state.join("created-claims").join(namespace);
    let owner = app.0.to_string();
    if fs::read_to_string(markers.join(name)).is_ok_and(|known| known == owner) {
        return Ok(());
    }
    for parent in [&claims, &markers] {
        DirBuilder::new().recursive(true).mode(0o700).create(parent)?;
    }
    match fs::create_dir(claims.join(name)) {
        // Containers may run as any user. They reach the folder only through their mounts.
        Ok(()) => fs::set_permissions(claims.join(name), Permissions::from_mode(0o777))?,
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        Err(error) => return Err(error),
    }
    fs::write(markers.join(name), owner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_folder_is_created_again_only_for_a_new_application() {
        let state = tempfile::tempdir().unwrap();
        let folder = state.path().join("claims/shop/data-db-0");
        let start = |app| create(state.path(), "shop", "data-db-0", AppUid(app)).unwrap();
        start(1);
        fs::remove_dir(&folder).unwrap();
        start(1);
        assert!(!folder.exists());
        start(2);
        fs::write(folder.join("rows"), "").unwrap();
        start(3);
        assert!(folder.join("rows").exists());
        assert!(create(state.path(), "shop", "../data-db-0", AppUid(1)).is_err());
    }
}
