//! Persists the state that a pod guard needs after its own restart: the lease expiry and the allowed
//! workloads.
//!
//! A separate thread writes it, so that a slow disk delays no kill. An update lost in a crash only causes
//! extra kills, because a pod that is not known to be allowed is killed. Nothing is synced, because the state
//! is void after a reboot. The folder is best placed on a tmpfs.

use std::fs;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;

use codeco_protocol::atomic_file::{self, Durability};
use codeco_protocol::units::BootTime;
use codeco_protocol::workload::Workload;

use super::super::codec::{decode, encode};
use super::super::engine::RecoveredState;

const LEASE_FILE: &str = "lease";
const ALLOWED_FILE: &str = "allowed";
/// Identifies the current boot of the machine.
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

/// A value to persist. It replaces earlier values of the same kind.
#[derive(Debug)]
pub(super) enum StateUpdate {
    Lease(BootTime),
    Allowed(Vec<Workload>),
}

/// The guard's handle to the writer thread.
#[derive(Debug)]
pub(super) struct Persister {
    updates: Sender<StateUpdate>,
    /// Number of updates that the thread has not tried to write yet.
    unwritten: Arc<AtomicUsize>,
}

impl Persister {
    pub(super) fn save(&self, update: StateUpdate) {
        self.unwritten.fetch_add(1, Ordering::SeqCst);
        // If the writer thread is gone, the guard continues, but recovers less state after a restart.
        if self.updates.send(update).is_err() {
            self.unwritten.store(0, Ordering::SeqCst);
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.unwritten.load(Ordering::SeqCst) == 0
    }
}

/// Starts the writer thread, and returns the state saved by the previous guard.
pub(super) fn open(folder: &Path) -> io::Result<(Persister, RecoveredState)> {
    let boot = fs::read_to_string(BOOT_ID)?.trim().to_owned();
    let recovered = read(folder, &boot);
    let (sender, receiver) = channel();
    let folder = folder.to_owned();
    let unwritten = Arc::new(AtomicUsize::new(0));
    let persister = Persister { updates: sender, unwritten: Arc::clone(&unwritten) };
    thread::Builder::new()
        .name("keep".into())
        .spawn(move || write_all(&folder, &boot, &receiver, &unwritten))?;
    Ok((persister, recovered))
}

/// Reads the state that an earlier guard has saved since the machine booted. Each file begins with the boot
/// id, and is ignored if that differs from `boot`.
fn read(folder: &Path, boot: &str) -> RecoveredState {
    let mut bytes = fs::read(folder.join(LEASE_FILE)).unwrap_or_default();
    let lease_until = match decode::<(String, BootTime)>(&mut bytes) {
        Ok(Some((saved_boot, until))) if saved_boot == *boot => until,
        _ => return RecoveredState::default(),
    };
    let mut workloads = Vec::new();
    let mut bytes = fs::read(folder.join(ALLOWED_FILE)).unwrap_or_default();
    match decode::<String>(&mut bytes) {
        Ok(Some(saved_boot)) if saved_boot == *boot => {}
        _ => return RecoveredState { lease_until, workloads },
    }
    while let Ok(Some(workload)) = decode(&mut bytes) {
        workloads.push(workload);
    }
    RecoveredState { lease_until, workloads }
}

/// Writes updates until the channel closes. Of several queued updates of one kind, only the newest is
/// written.
fn write_all(folder: &Path, boot: &str, receiver: &Receiver<StateUpdate>, unwritten: &AtomicUsize) {
    let mut last_write_failed = false;
    while let Ok(first) = receiver.recv() {
        let (mut lease, mut allowed) = (None, None);
        let mut count = 0;
        for update in std::iter::once(first).chain(receiver.try_iter()) {
            count += 1;
            match update {
                StateUpdate::Lease(until) => lease = Some(until),
                StateUpdate::Allowed(workloads) => allowed = Some(workloads),
            }
        }
        // The workloads are written first, and the lease only if that has succeeded.
        let result = allowed.map_or(Ok(()), |list| write_allowed(folder, boot, &list)).and_then(|()| {
            let frame = lease.and_then(|until| encode(&(boot.to_owned(), until)).ok());
            frame.map_or(Ok(()), |frame| replace(&folder.join(LEASE_FILE), &frame))
        });
        if let Err(error) = &result
            && !last_write_failed
        {
            guard_log!(
                "{} cannot be written, so pods will not survive a restart of this guard: {error}",
                folder.display()
            );
        }
        last_write_failed = result.is_err();
        unwritten.fetch_sub(count, Ordering::SeqCst);
    }
}

fn write_allowed(folder: &Path, boot: &str, workloads: &[Workload]) -> io::Result<()> {
    let mut bytes = encode(&boot.to_owned()).map_err(io::Error::other)?;
    for workload in workloads {
        bytes.extend(encode(workload).map_err(io::Error::other)?);
    }
    replace(&folder.join(ALLOWED_FILE), &bytes)
}

fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    Ok(atomic_file::replace(path, bytes, atomic_file::ORDINARY, Durability::Unsynced)?)
}
