//! The backup file: a tar archive of the hub's state, whose last entry lists the checksums of all others.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs::{self, DirBuilder};
use std::io::{self, Read, Write};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Component, Path, PathBuf};

use codeco_fabric::journal::JOURNAL_LEN_MAX;
use codeco_protocol::atomic_file::{self, Durability};
use codeco_protocol::objects::Digest;

use super::{BackupError, CA_FOLDER, Folders, swap};

/// The list of checksums, in the format of `sha256sum`.
const CHECKSUMS: &str = "SHA256SUMS";
const JOURNAL: &str = "home.journal";
const AUTHORITY: &str = "ca/ca.pem";
const FILES_MAX: usize = 1 << 20;

/// The checksum of each file, by its name in the archive.
#[derive(Default)]
struct Checksums(BTreeMap<PathBuf, Digest>);

impl Checksums {
    fn text(&self) -> String {
        self.0.iter().fold(String::new(), |mut text, (name, digest)| {
            let _ = writeln!(text, "{digest}  {}", name.display());
            text
        })
    }
}

/// Lists the files below `folder` by their names in the archive. The hub may remove some meanwhile.
fn list(folder: &Path, name: &Path, files: &mut BTreeMap<PathBuf, PathBuf>) -> io::Result<()> {
    let entries = match fs::read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        let (path, name) = (entry.path(), name.join(entry.file_name()));
        if !swap::is_state(&name) {
            continue;
        }
        if entry.file_type()?.is_dir() {
            list(&path, &name, files)?;
        } else if path.is_file() {
            files.insert(name, path);
        }
    }
    Ok(())
}

fn files_of(folders: &Folders) -> Result<BTreeMap<PathBuf, PathBuf>, BackupError> {
    let mut files = BTreeMap::new();
    list(&folders.state, Path::new(""), &mut files).map_err(BackupError::at(&folders.state))?;
    files.retain(|name, _| !name.starts_with(CA_FOLDER));
    list(&folders.ca, Path::new(CA_FOLDER), &mut files).map_err(BackupError::at(&folders.ca))?;
    Ok(files)
}

/// Reads the keys and certificates, which are valid only together.
fn credentials(folders: &Folders) -> Result<Vec<Option<Vec<u8>>>, BackupError> {
    let mut files = files_of(folders)?;
    files.retain(|name, _| name.extension().is_some_and(|it| it == "pem" || it == "key"));
    Ok(files.values().map(|path| fs::read(path).ok()).collect())
}

/// Writes the state of a hub that may be running, and returns the number of files.
///
/// The hub only appends to a file or replaces it in one step, so each is whole when it is read. The journal refers to
/// stored objects, so those are collected both before it and after it.
pub(super) fn write(folders: &Folders, target: impl Write) -> Result<usize, BackupError> {
    let mut before = files_of(folders)?;
    if !before.contains_key(Path::new(AUTHORITY)) {
        return Err(BackupError::NoHub(folders.state.clone()));
    }
    let credentials_before = credentials(folders)?;
    let journal = before.remove_entry(Path::new(JOURNAL));
    before.retain(|name, _| name.starts_with("parcels"));

    let mut archive = tar::Builder::new(target);
    let mut checksums = Checksums::default();
    let mut add = |(name, path): (PathBuf, PathBuf)| {
        if checksums.0.contains_key(&name) {
            return Ok(());
        }
        let bytes = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            bytes => bytes.map_err(BackupError::at(&path))?,
        };
        append(&mut archive, &name, &bytes)?;
        checksums.0.insert(name, Digest::of(&bytes));
        Ok::<_, BackupError>(())
    };
    before.into_iter().chain(journal).try_for_each(&mut add)?;
    files_of(folders)?.into_iter().try_for_each(&mut add)?;
    if credentials(folders)? != credentials_before {
        return Err(BackupError::CredentialsChanged);
    }
    append(&mut archive, Path::new(CHECKSUMS), checksums.text().as_bytes())?;
    archive.into_inner().and_then(|mut target| target.flush()).map_err(BackupError::Unwritable)?;
    Ok(checksums.0.len())
}

fn append(archive: &mut tar::Builder<impl Write>, name: &Path, bytes: &[u8]) -> Result<(), BackupError> {
    let mut header = tar::Header::new_gnu();
    header.set_size(bytes.len() as u64);
    header.set_mode(atomic_file::PRIVATE);
    header.set_mtime(codeco_fabric::clock::wall_now().0 / 1_000);
    archive.append_data(&mut header, name, bytes).map_err(BackupError::Unwritable)
}

/// Unpacks a backup into `folder` and checks it. After an error the folder may hold a part of it.
pub(super) fn unpack(source: impl Read, folder: &Path) -> Result<(), BackupError> {
    let mut archive = tar::Archive::new(source);
    let mut checksums = Checksums::default();
    let unreadable = |_| BackupError::Damaged("it is no tar archive, or a part of it is broken");
    for entry in archive.entries().map_err(unreadable)?.take(FILES_MAX) {
        let mut entry = entry.map_err(unreadable)?;
        let name = entry.path().map_err(unreadable)?.into_owned();
        let stays_inside = name.components().all(|step| matches!(step, Component::Normal(_)));
        let is_file = entry.header().entry_type().is_file() && entry.size() <= JOURNAL_LEN_MAX;
        if !stays_inside || !is_file || !swap::is_state(&name) {
            return Err(BackupError::Damaged("it has an entry that `codeco backup` does not write"));
        }
        let mut bytes = Vec::new();
        entry.read_to_end(&mut bytes).map_err(unreadable)?;
        if name == Path::new(CHECKSUMS) {
            let is_whole =
                bytes == checksums.text().as_bytes() && checksums.0.contains_key(Path::new(AUTHORITY));
            return if is_whole {
                Ok(())
            } else {
                Err(BackupError::Damaged("its files do not match its checksums"))
            };
        }
        let path = folder.join(&name);
        let parent = path.parent().unwrap_or(folder);
        DirBuilder::new().recursive(true).mode(0o700).create(parent).map_err(BackupError::at(parent))?;
        atomic_file::replace(&path, &bytes, atomic_file::PRIVATE, Durability::Unsynced)
            .map_err(|error| BackupError::at(&path)(error.into()))?;
        checksums.0.insert(name, Digest::of(&bytes));
    }
    Err(BackupError::Damaged("it ends before its list of checksums"))
}
