//! The folder `parcels` of a member's state: one sealed file for each parcel, named by its digest.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use codeco_protocol::atomic_file::{self, Durability};
use codeco_protocol::ids::{AppName, Namespace};
use codeco_protocol::objects::{Digest, Parcel};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;

use super::seal::SealKey;

const FOLDER: &str = "parcels";
const KEY_FILE: &str = "parcels.key";

/// Time for which a parcel stays after it was stored. An apply stores its parcels before the home journals their
/// digests, and may wait for the home for half of this.
const STAY_MIN: Duration = Duration::from_secs(10);
/// The same for a parcel that nothing has needed since it was stored, or found at the start. Its apply may be very
/// late, and a home with an old journal has yet to hear from its keepers.
const STAY_UNCLAIMED: Duration = Duration::from_secs(600);

/// A member's parcels. Folder and key are made with the first. Clones share one store, and a process has only one
/// for a folder. All calls may block on the disk.
#[derive(Clone)]
pub struct ParcelStore(Arc<Inner>);

struct Inner {
    state: PathBuf,
    /// Held while files are written, removed or listed. It is taken before `index`.
    files: Mutex<()>,
    /// `None` until the folder has been read.
    index: Mutex<Option<Index>>,
    /// Counts the calls of `put`, and the files that were found damaged.
    changes: watch::Sender<u64>,
}

type Index = BTreeMap<Digest, Entry>;

#[derive(Debug, Clone)]
struct Entry {
    /// `None` if the file cannot be opened.
    owner: Option<(Namespace, AppName)>,
    /// The time of the last `put`, or at which the folder was read.
    stored_at: Instant,
    /// True if a sweep has found it needed since.
    is_claimed: bool,
}

impl Entry {
    fn stays_until(&self) -> Instant {
        self.stored_at + if self.is_claimed { STAY_MIN } else { STAY_UNCLAIMED }
    }
}

/// The result of [`ParcelStore::sweep`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Sweep {
    /// The number of parcels that were removed.
    pub removed: usize,
    /// The time from which the next of those that are not needed may go.
    pub next: Option<Instant>,
}

impl std::fmt::Debug for ParcelStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "ParcelStore({})", self.0.state.display())
    }
}

impl ParcelStore {
    /// Returns the store in the state folder `state`. It touches no file yet.
    #[must_use]
    pub fn open(state: &Path) -> Self {
        Self(Arc::new(Inner {
            state: state.to_owned(),
            files: Mutex::default(),
            index: Mutex::default(),
            changes: watch::Sender::new(0),
        }))
    }

    /// Stores a parcel, synced.
    ///
    /// # Errors
    /// It could not be written; all others are intact.
    pub fn put(&self, parcel: &Parcel) -> io::Result<()> {
        let digest = parcel.digest();
        let files = self.0.files.lock();
        self.load(&files)?;
        if !matches!(self.read(digest), Ok(Some(_))) {
            let key_file = self.0.state.join(KEY_FILE);
            DirBuilder::new().recursive(true).mode(0o700).create(self.0.state.join(FOLDER))?;
            let key = SealKey::read(&key_file)?.map_or_else(|| SealKey::create(&key_file), Ok)?;
            let sealed = key.seal(digest, parcel.as_bytes())?;
            atomic_file::replace(&self.path_of(digest), &sealed, atomic_file::PRIVATE, Durability::Synced)?;
            // The folder's own entry may be new.
            File::open(&self.0.state)?.sync_all()?;
        }
        let entry = Entry { owner: Some(parcel.owner()), stored_at: Instant::now(), is_claimed: false };
        self.0.index.lock().get_or_insert_default().insert(digest, entry);
        self.0.changes.send_modify(|count| *count += 1);
        Ok(())
    }

    /// Returns a parcel, or `None` if it is not here. A damaged one is logged and counts as missing, so that it is
    /// fetched again.
    ///
    /// # Errors
    /// Its file or the key could not be read.
    pub fn get(&self, digest: Digest) -> io::Result<Option<Parcel>> {
        if let Some(parcel) = self.read(digest)? {
            return Ok(Some(parcel));
        }
        // A `put` may have been under way.
        let _files = self.0.files.lock();
        let parcel = self.read(digest)?;
        let mut index = self.0.index.lock();
        if parcel.is_none()
            && let Some(entry) = index.as_mut().and_then(|index| index.get_mut(&digest))
            && entry.owner.take().is_some()
        {
            self.0.changes.send_modify(|count| *count += 1);
        }
        Ok(parcel)
    }

    /// Returns `true` if the parcel is here and can be read.
    #[must_use]
    pub fn has(&self, digest: Digest) -> bool {
        matches!(self.get(digest), Ok(Some(_)))
    }

    /// Returns the parcels of one application.
    ///
    /// # Errors
    /// The folder or a file could not be read.
    pub fn of_app(&self, namespace: &Namespace, app: &AppName) -> io::Result<Vec<Parcel>> {
        let wanted = (namespace.clone(), app.clone());
        let digests = self.select(|owner| *owner == wanted)?;
        digests.into_iter().filter_map(|digest| self.get(digest).transpose()).collect()
    }

    /// Returns the digests of all parcels that are not known to be damaged. Only the first call reads the disk.
    ///
    /// # Errors
    /// The folder could not be read.
    pub fn digests(&self) -> io::Result<BTreeSet<Digest>> {
        self.select(|_| true)
    }

    /// Removes the parcels that are not `needed`, except those that were stored a moment before `now`. `now` must
    /// not be later than the time at which `needed` was true.
    ///
    /// # Errors
    /// A file could not be removed; some others may be gone.
    pub fn sweep(&self, now: Instant, needed: &BTreeSet<Digest>) -> io::Result<Sweep> {
        let files = self.0.files.lock();
        self.load(&files)?;
        let mut sweep = Sweep::default();
        let mut unneeded = Vec::new();
        for (digest, entry) in self.0.index.lock().iter_mut().flatten() {
            let until = entry.stays_until();
            if needed.contains(digest) {
                entry.is_claimed = true;
            } else if now < until {
                sweep.next = Some(sweep.next.map_or(until, |next| next.min(until)));
            } else {
                unneeded.push(*digest);
            }
        }
        for digest in unneeded {
            match fs::remove_file(self.path_of(digest)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    tracing::warn!(%error, %digest, "an unused object payload cannot be removed; the next start \
                        tries again");
                }
                _ => sweep.removed += 1,
            }
            self.0.index.lock().get_or_insert_default().remove(&digest);
        }
        Ok(sweep)
    }

    /// Subscribes to parcels being stored, or found damaged.
    #[must_use]
    pub fn subscribe(&self) -> watch::Receiver<u64> {
        self.0.changes.subscribe()
    }

    fn path_of(&self, digest: Digest) -> PathBuf {
        self.0.state.join(FOLDER).join(digest.to_string())
    }

    fn select(&self, is_wanted: impl Fn(&(Namespace, AppName)) -> bool) -> io::Result<BTreeSet<Digest>> {
        self.load(&self.0.files.lock())?;
        let index = self.0.index.lock();
        let wanted = index.iter().flatten().filter(|(_, entry)| entry.owner.as_ref().is_some_and(&is_wanted));
        Ok(wanted.map(|(digest, _)| *digest).collect())
    }

    fn read(&self, digest: Digest) -> io::Result<Option<Parcel>> {
        let path = self.path_of(digest);
        let sealed = match fs::read(&path) {
            Ok(sealed) => sealed,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error),
        };
        let plain = SealKey::read(&self.0.state.join(KEY_FILE))?.and_then(|key| key.open(digest, &sealed));
        let parcel = plain.and_then(|plain| Parcel::from_bytes(plain).ok());
        let parcel = parcel.filter(|parcel| parcel.digest() == digest);
        if parcel.is_none() {
            tracing::warn!(path = %path.display(), "an object payload is damaged, or {KEY_FILE} is not its key");
        }
        Ok(parcel)
    }

    /// Reads the folder, once.
    fn load(&self, _files: &MutexGuard<'_, ()>) -> io::Result<()> {
        if self.0.index.lock().is_some() {
            return Ok(());
        }
        let files = match fs::read_dir(self.0.state.join(FOLDER)) {
            Ok(files) => files.collect::<io::Result<Vec<_>>>()?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            Err(error) => return Err(error),
        };
        let mut index = Index::new();
        for file in files {
            let name = file.file_name().to_string_lossy().into_owned();
            if let Ok(digest) = name.parse::<Digest>() {
                // One file that cannot be read must not keep all others from being used. It is fetched again.
                let parcel = self.read(digest).unwrap_or_else(|error| {
                    tracing::warn!(%error, %digest, "an object payload cannot be read");
                    None
                });
                let owner = parcel.map(|parcel| parcel.owner());
                index.insert(digest, Entry { owner, stored_at: Instant::now(), is_claimed: false });
            } else if name.ends_with(".new") {
                // A crash has left it, and it does no harm if it stays.
                let _ = fs::remove_file(file.path());
            }
        }
        *self.0.index.lock() = Some(index);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    fn owner(app: &str) -> (Namespace, AppName) {
        (Namespace::new("default").unwrap(), AppName::new(app).unwrap())
    }

    fn parcel(app: &str, value: &str) -> Parcel {
        let (namespace, app) = owner(app);
        let object = serde_json::json!({
            "apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "c"}, "data": {"key": value}
        });
        Parcel::pack(&namespace, &app, &object, [0; 32]).unwrap()
    }

    #[test]
    fn store_without_parcels_makes_no_file() {
        let state = tempfile::tempdir().unwrap();
        let store = ParcelStore::open(state.path());
        assert!(!store.has(parcel("shop", "a").digest()));
        assert_eq!(store.sweep(Instant::now(), &BTreeSet::new()).unwrap(), Sweep::default());
        assert_eq!(fs::read_dir(state.path()).unwrap().count(), 0);
    }

    #[test]
    fn parcels_rest_sealed_and_outlast_a_restart() {
        let state = tempfile::tempdir().unwrap();
        let (shop, blog) = (parcel("shop", "plain-to-see"), parcel("blog", "other"));
        let store = ParcelStore::open(state.path());
        store.put(&shop).unwrap();
        store.put(&blog).unwrap();
        let file = store.path_of(shop.digest());
        assert!(!String::from_utf8_lossy(&fs::read(&file).unwrap()).contains("plain-to-see"));
        for private in [file, state.path().join(KEY_FILE)] {
            assert_eq!(fs::metadata(private).unwrap().permissions().mode() & 0o777, 0o600);
        }
        let (namespace, app) = owner("shop");
        let restarted = ParcelStore::open(state.path());
        assert_eq!(
            restarted.sweep(Instant::now(), &BTreeSet::new()).unwrap().removed,
            0,
            "needs may come late"
        );
        let found = restarted.of_app(&namespace, &app).unwrap();
        assert_eq!(found.iter().map(Parcel::as_bytes).collect::<Vec<_>>(), [shop.as_bytes()]);
    }

    #[test]
    fn exchanged_file_or_lost_key_counts_as_missing_until_the_next_put() {
        let state = tempfile::tempdir().unwrap();
        let (first, second) = (parcel("shop", "a"), parcel("shop", "b"));
        let store = ParcelStore::open(state.path());
        store.put(&first).unwrap();
        store.put(&second).unwrap();
        fs::copy(store.path_of(second.digest()), store.path_of(first.digest())).unwrap();
        assert!(!store.has(first.digest()));
        assert_eq!(store.digests().unwrap(), BTreeSet::from([second.digest()]));

        fs::remove_file(state.path().join(KEY_FILE)).unwrap();
        let store = ParcelStore::open(state.path());
        assert!(store.digests().unwrap().is_empty());
        store.put(&first).unwrap();
        assert!(store.has(first.digest()) && !store.has(second.digest()));
    }

    #[test]
    fn unreadable_file_hinders_no_other() {
        let state = tempfile::tempdir().unwrap();
        let (good, bad) = (parcel("shop", "a"), parcel("shop", "b"));
        let store = ParcelStore::open(state.path());
        store.put(&good).unwrap();
        fs::create_dir(store.path_of(bad.digest())).unwrap();
        let store = ParcelStore::open(state.path());
        assert_eq!(store.digests().unwrap(), BTreeSet::from([good.digest()]));
        assert_eq!(store.sweep(Instant::now() + STAY_UNCLAIMED, &BTreeSet::new()).unwrap().removed, 1);
    }

    #[test]
    fn sweep_spares_what_is_needed_and_what_an_apply_has_just_stored() {
        let state = tempfile::tempdir().unwrap();
        let (used, unclaimed) = (parcel("shop", "a"), parcel("shop", "b"));
        let store = ParcelStore::open(state.path());
        let before = Instant::now();
        store.put(&used).unwrap();
        store.put(&unclaimed).unwrap();
        let after = Instant::now();
        let nothing = BTreeSet::new();
        assert_eq!(store.sweep(before, &BTreeSet::from([used.digest()])).unwrap().removed, 0);
        let early = store.sweep(before, &nothing).unwrap();
        assert!(early.removed == 0 && early.next.is_some_and(|next| next <= after + STAY_MIN));

        assert_eq!(store.sweep(before + STAY_MIN / 2, &nothing).unwrap().removed, 0);
        store.sweep(after + STAY_MIN, &nothing).unwrap();
        assert!(!store.has(used.digest()));
        let last = store.sweep(after + STAY_UNCLAIMED, &nothing).unwrap();
        assert_eq!(last.next, None);
        assert_eq!(fs::read_dir(state.path().join(FOLDER)).unwrap().count(), 0);
    }
}
