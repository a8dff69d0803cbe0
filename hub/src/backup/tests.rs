use std::collections::BTreeMap;

use super::*;

fn hub(root: &Path, ca: &str, text: &str) -> Folders {
    let folders = Folders { state: root.join("state"), ca: root.join(ca) };
    let Folders { state, ca } = &folders;
    for path in [ca.join("ca.pem"), state.join("home.journal"), state.join("parcels/shop").join(text)] {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    folders
}

fn backup_of(folders: &Folders) -> Vec<u8> {
    let mut bytes = Vec::new();
    archive::write(folders, &mut bytes).unwrap();
    bytes
}

fn contents(folders: &Folders) -> BTreeMap<PathBuf, Vec<u8>> {
    let bytes = backup_of(folders);
    let mut archive = tar::Archive::new(&bytes[..]);
    let read = |entry: io::Result<tar::Entry<'_, &[u8]>>| {
        let (mut entry, mut bytes) = (entry.unwrap(), Vec::new());
        entry.read_to_end(&mut bytes).unwrap();
        (entry.path().unwrap().into_owned(), bytes)
    };
    archive.entries().unwrap().map(read).collect()
}

fn replaced(folders: &Folders) -> Folders {
    let mut entries = fs::read_dir(&folders.state).unwrap().map(|entry| entry.unwrap().path());
    let state = entries.find(|path| path.to_string_lossy().contains(swap::REPLACED)).unwrap();
    Folders { ca: state.join("ca"), state }
}

#[test]
fn restore_brings_back_exactly_the_backup_and_keeps_the_replaced_state() {
    for ca in ["state/ca", "apart"] {
        let (first, second) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (old, new) = (hub(first.path(), "state/ca", "old"), hub(second.path(), ca, "new"));

        restore(&new, &backup_of(&old)[..]).unwrap();

        assert_eq!(contents(&new), contents(&old));
        let kept = contents(&replaced(&new));
        assert_eq!(kept[Path::new("ca/ca.pem")], b"new");
        assert_eq!(kept[Path::new("parcels/shop/new")], b"new");
    }
}

#[test]
fn damaged_backup_is_refused_and_changes_nothing() {
    let (first, second) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (old, new) = (hub(first.path(), "state/ca", "old"), hub(second.path(), "state/ca", "new"));
    let (whole, present) = (backup_of(&old), contents(&new));
    // Padding carries nothing.
    let used = (0..whole.len()).filter(|at| whole[*at] != 0);
    let mut random = fastrand::Rng::with_seed(86);
    for at in used.filter(|_| random.u8(..4) == 0) {
        let mut flipped = whole.clone();
        flipped[at] ^= 0x41;
        for damaged in [&flipped[..], &whole[..at]] {
            assert!(matches!(restore(&new, damaged), Err(BackupError::Damaged(_))), "at {at}");
        }
    }
    assert_eq!(contents(&new), present);
    assert!(!swap::is_pending(&new.state));
}

#[test]
fn interrupted_restore_is_completed_at_the_next_start() {
    let (first, second) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (old, new) = (hub(first.path(), "state/ca", "old"), hub(second.path(), "state/ca", "new"));
    archive::unpack(&backup_of(&old)[..], &new.state.join(swap::READY)).unwrap();
    fs::create_dir(new.state.join("restore-moving-out")).unwrap();
    fs::rename(&new.ca, new.state.join("restore-moving-out/ca")).unwrap();

    swap::complete(&new).unwrap();

    assert_eq!(contents(&new), contents(&old));
    assert_eq!(contents(&replaced(&new))[Path::new("ca/ca.pem")], b"new");
}
