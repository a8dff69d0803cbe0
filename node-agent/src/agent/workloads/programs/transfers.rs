//! The downloads of programs that are under way. Copies that need the same file share one, which ends when the last of
//! them stops waiting.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::sync::{Arc, Weak};

use codeco_fabric::http::download::{Author, Download, Progress};
use codeco_protocol::api::ProgramFile;
use codeco_protocol::objects::Digest;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::store::Store;

const PROGRAM_LEN_MAX: u64 = 1 << 30;
/// Space that a download leaves free, because the node's journals are on the same disk.
const RESERVE_BYTES: u64 = 128 << 20;

#[derive(Debug, Clone)]
pub(super) enum State {
    Running(Progress),
    Ended(Result<(), String>),
}

pub(super) type Transfer = Arc<watch::Receiver<State>>;

/// A namespace, a checksum and a URL. A version that corrects only the URL must not wait for the old one.
type Key = (String, Digest, String);

#[derive(Default)]
pub(super) struct Transfers(Mutex<BTreeMap<Key, Weak<watch::Receiver<State>>>>);

impl Transfers {
    /// Returns the running download of `file`, or starts one.
    pub(super) fn join(
        &self,
        store: &Store,
        namespace: &str,
        file: &ProgramFile,
        author: Author,
    ) -> Transfer {
        let mut all = self.0.lock();
        all.retain(|_, it| it.upgrade().is_some_and(|it| matches!(*it.borrow(), State::Running(_))));
        let key = (namespace.to_owned(), file.checksum, file.url.clone());
        if let Some(transfer) = all.get(&key).and_then(Weak::upgrade) {
            return transfer;
        }
        let (reporter, receiver) = watch::channel(State::Running(Progress::default()));
        let transfer = Arc::new(receiver);
        all.insert(key, Arc::downgrade(&transfer));
        let store = store.clone();
        let namespace = namespace.to_owned();
        let program = file.clone();
        let work = move || {
            let download =
                Download { url: &program.url, checksum: program.checksum, len_max: PROGRAM_LEN_MAX, author };
            let outcome = store.put(&namespace, &program, |file| {
                download.run(&mut &*file, |progress| {
                    ensure_room(file, progress)?;
                    reporter
                        .send(State::Running(progress))
                        .map_err(|_| io::Error::other("no copy waits for it"))
                })
            });
            reporter.send_replace(State::Ended(outcome.map_err(|error| error.to_string())));
        };
        // The work ends by itself once no copy waits for it.
        drop(tokio::task::spawn_blocking(work));
        transfer
    }
}

fn ensure_room(file: &File, progress: Progress) -> io::Result<()> {
    let disk = rustix::fs::fstatvfs(file)?;
    let free = disk.f_bavail.saturating_mul(disk.f_frsize);
    let outstanding = progress.total.unwrap_or(0).saturating_sub(progress.received);
    if free < RESERVE_BYTES.saturating_add(outstanding) {
        let message = format!("its disk is full, since {} MiB must stay free", RESERVE_BYTES >> 20);
        return Err(io::Error::new(io::ErrorKind::StorageFull, message));
    }
    Ok(())
}
