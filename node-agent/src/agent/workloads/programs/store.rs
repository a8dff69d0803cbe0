//! The fetched programs on a node's disk, by namespace and checksum. A team that knows the checksum of another's
//! program therefore does not get the file.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use codeco_fabric::http::download::DownloadError;
use codeco_protocol::api::ProgramFile;
use codeco_protocol::atomic_file::{self, Durability};
use codeco_protocol::ids::Namespace;
use codeco_protocol::objects::Digest;
use serde::{Deserialize, Serialize};

use crate::guard::PROGRAMS_FOLDER;

/// The verified file in the folder of a checksum. Each name of the program is a link to it, and none begins with a dot.
const CONTENT: &str = ".content";
const PARTIAL_PREFIX: &str = ".partial-";
/// No namespace has a dot in its name.
const RECORD: &str = "versions.json";
/// Days for which the programs of a service stay after its last copy has left the node. They outlast the
/// pause of a monthly job.
const DAYS_KEPT: u64 = 35;

/// The programs of one copy.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Needs {
    pub(super) namespace: Namespace,
    /// The application and the service, as `APP/SERVICE`.
    pub(super) service: String,
    pub(super) files: Vec<ProgramFile>,
}

impl Needs {
    fn checksums(&self) -> BTreeSet<String> {
        self.files.iter().map(|file| file.checksum.to_string()).collect()
    }
}

/// The checksums of the last two versions of a service that have started here.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
struct Versions {
    present: BTreeSet<String>,
    previous: BTreeSet<String>,
    /// The last day, counted from 1970, on which the service is known to have had a copy here.
    day: u64,
}

/// [`Versions`] by namespace and service.
type Record = BTreeMap<String, BTreeMap<String, Versions>>;

#[derive(Debug, Clone)]
pub(super) struct Store {
    folder: PathBuf,
}

impl Store {
    pub(super) fn new(state: &Path) -> Self {
        Self { folder: state.join(PROGRAMS_FOLDER) }
    }

    fn folder_of(&self, namespace: &str, checksum: Digest) -> PathBuf {
        self.folder.join(namespace).join(checksum.to_string())
    }

    /// Gives each stored file its name, and returns the first that is missing.
    pub(super) fn link(&self, needs: &Needs) -> io::Result<Option<ProgramFile>> {
        for file in &needs.files {
            let folder = self.folder_of(needs.namespace.as_str(), file.checksum);
            match fs::hard_link(folder.join(CONTENT), folder.join(&file.name)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Some(file.clone())),
                Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
                _ => {}
            }
        }
        Ok(None)
    }

    /// Stores the file that `write` makes and verifies. It can be run only once it is whole and synced.
    pub(super) fn put(
        &self,
        namespace: &str,
        program: &ProgramFile,
        write: impl FnOnce(&File) -> Result<(), DownloadError>,
    ) -> Result<(), DownloadError> {
        let folder = self.folder_of(namespace, program.checksum);
        fs::create_dir_all(&folder)?;
        for open in [&self.folder.join(namespace), &folder] {
            fs::set_permissions(open, Permissions::from_mode(0o755))?;
        }
        // A download from another URL may be under way, and one from this URL is left by a crash.
        let prefix = format!("{PARTIAL_PREFIX}{}-", Digest::of(program.url.as_bytes()).short());
        remove_files(&folder, &prefix);
        let partial = folder.join(format!("{prefix}{:x}", fastrand::u64(..)));
        let file = File::options().write(true).create_new(true).mode(0o600).open(&partial)?;
        let _cleanup = scopeguard::guard(&partial, |partial| drop(fs::remove_file(partial)));
        write(&file)?;
        file.set_permissions(Permissions::from_mode(0o555))?;
        file.sync_all()?;
        // A file that is open for writing cannot be executed.
        drop(file);
        fs::rename(&partial, folder.join(CONTENT))?;
        remove_files(&folder, PARTIAL_PREFIX);
        Ok(File::open(&folder)?.sync_all()?)
    }

    /// Notes that `starting` is now the present version of its service. Then removes each program that belongs neither
    /// to a `held` copy nor to the last two versions of a service.
    pub(super) fn sweep(&self, starting: Option<&Needs>, held: &[Needs], today: u64) -> io::Result<()> {
        let path = self.folder.join(RECORD);
        let before: Record = match fs::read(&path) {
            Ok(bytes) => serde_json::from_slice(&bytes).unwrap_or_default(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Record::new(),
            Err(error) => return Err(error),
        };
        let record = updated(before.clone(), starting, held, today);
        for (namespace, folder) in entries(&self.folder).filter(|(_, path)| path.is_dir()) {
            let versions = record.get(&namespace).into_iter().flat_map(BTreeMap::values);
            let recent = versions.flat_map(|it| it.present.union(&it.previous).cloned());
            let in_use =
                held.iter().filter(|it| it.namespace.as_str() == namespace).flat_map(Needs::checksums);
            let kept: BTreeSet<String> = recent.chain(in_use).collect();
            for (_, unused) in entries(&folder).filter(|(checksum, _)| !kept.contains(checksum)) {
                fs::remove_dir_all(unused)?;
            }
        }
        if record != before {
            atomic_file::replace(
                &path,
                &serde_json::to_vec(&record)?,
                atomic_file::PRIVATE,
                Durability::Synced,
            )?;
        }
        Ok(())
    }
}

fn updated(mut record: Record, starting: Option<&Needs>, held: &[Needs], today: u64) -> Record {
    if let Some(needs) = starting {
        let versions =
            record.entry(needs.namespace.to_string()).or_default().entry(needs.service.clone()).or_default();
        if versions.present != needs.checksums() {
            versions.previous = std::mem::replace(&mut versions.present, needs.checksums());
        }
    }
    for needs in held.iter().chain(starting) {
        if let Some(versions) =
            record.get_mut(needs.namespace.as_str()).and_then(|it| it.get_mut(&needs.service))
        {
            versions.day = today;
        }
    }
    record.retain(|_, services| {
        services.retain(|_, versions| today.saturating_sub(versions.day) <= DAYS_KEPT);
        !services.is_empty()
    });
    record
}

fn remove_files(folder: &Path, prefix: &str) {
    for (_, path) in entries(folder).filter(|(name, _)| name.starts_with(prefix)) {
        // A file that stays goes with its folder.
        let _ = fs::remove_file(path);
    }
}

fn entries(folder: &Path) -> impl Iterator<Item = (String, PathBuf)> + use<> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries.map(|entry| (entry.file_name().to_string_lossy().into_owned(), entry.path()))
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    fn needs(service: &str, content: &str) -> Needs {
        let file =
            ProgramFile { name: "web".into(), url: String::new(), checksum: Digest::of(content.as_bytes()) };
        Needs { namespace: Namespace::new("team").unwrap(), service: service.into(), files: vec![file] }
    }

    #[test]
    fn held_present_and_previous_programs_stay_and_all_others_go() {
        let state = tempfile::tempdir().unwrap();
        let store = Store::new(state.path());
        let start = |needs: &Needs, others: &[Needs], day| {
            store.put("team", &needs.files[0], |mut file| Ok(file.write_all(b"x")?)).unwrap();
            store.sweep(Some(needs), others, day).unwrap();
        };
        let versions = ["1", "2", "3", "4"].map(|content| needs("shop/web", content));
        let stored = || versions.each_ref().map(|needs| store.link(needs).unwrap().is_none());
        for version in &versions {
            start(version, &versions[..1], 100);
        }
        assert_eq!(stored(), [true, false, true, true]);
        let other = needs("blog/web", "other");
        start(&other, &versions[3..], 200);
        assert_eq!(stored(), [false, false, true, true], "a service that runs keeps its previous version");
        start(&other, &[], 200 + DAYS_KEPT + 1);
        assert_eq!(stored(), [false; 4]);
        let foreign = Needs { namespace: Namespace::new("rival").unwrap(), ..other };
        assert!(store.link(&foreign).unwrap().is_some());
    }

    #[test]
    fn failed_download_leaves_no_file() {
        let state = tempfile::tempdir().unwrap();
        let store = Store::new(state.path());
        let program = needs("shop/web", "1").files.remove(0);
        store.put("team", &program, |_| Err(DownloadError::Checksum(None))).unwrap_err();
        assert_eq!(entries(&store.folder_of("team", program.checksum)).count(), 0);
    }
}
