//! Has the kernel note who calls at the entrances of channels, at the moment of the call. A program may close its
//! socket before the agent looks, and nothing else then tells who had it.
//!
//! This needs root, Linux 5.13 with nftables, and cgroup v2. Otherwise a caller must keep its socket open
//! until the agent has found it in /proc, or it is refused as `unchecked` (see `--closed-senders`).
//!
//! | file | concept |
//! |---|---|
//! | `mod` | the copies that may call, by their control groups |
//! | `table` | the rules and sets of nftables |
//! | `netlink` | the messages to nftables |

pub(crate) mod netlink;
mod table;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{SocketAddr, SocketAddrV4};
use std::sync::OnceLock;

use codeco_protocol::channels::FlowKind;
use codeco_protocol::workload::Workload;
use parking_lot::Mutex;

use crate::guard::groups::SocketGroup;
pub(crate) use crate::replica::copies::CopyId;
use table::{Call, Reader, Table};

/// Returns the entrances of a workload's channels.
pub(crate) type Entrances = Box<dyn Fn(&Workload) -> Vec<SocketAddr> + Send + Sync>;

/// One container's right to call at one entrance.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Right {
    entrance: SocketAddrV4,
    group: SocketGroup,
    copy: CopyId,
}

/// The party that has made a call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Caller {
    Copy(CopyId),
    /// A program outside the groups of the senders has used that port. A copy may have used it too.
    Outsider,
    /// The kernel has no note, for this reason.
    Unknown(String),
}

#[derive(Debug, Default)]
struct Known {
    /// The groups that may call at each entrance.
    senders: BTreeMap<SocketAddrV4, BTreeMap<u64, CopyId>>,
    reader: Option<Reader>,
    /// The reason why there is no table.
    problem: Option<String>,
}

#[derive(Debug, Default)]
struct Written {
    rights: Vec<Right>,
    table: Option<Table>,
}

/// The calls at the entrances of one node. Without a sender on the node it has no table.
#[derive(Default)]
pub(crate) struct CallLog {
    entrances: OnceLock<Entrances>,
    written: Mutex<Written>,
    known: Mutex<Known>,
}

impl std::fmt::Debug for CallLog {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CallLog").finish_non_exhaustive()
    }
}

impl CallLog {
    /// Says where the channels of copies begin. It must be called before any is listed or started.
    pub(crate) fn watch(&self, entrances: Entrances) {
        let _ = self.entrances.set(entrances);
    }

    /// Returns the rights of a workload's containers. `groups` is called only if it has channels.
    pub(super) fn rights_of(
        &self,
        workload: &Workload,
        groups: impl FnOnce() -> Vec<SocketGroup>,
    ) -> Vec<Right> {
        let entrances = self.entrances.get().map_or_default(|entrances| entrances(workload));
        if entrances.is_empty() {
            return Vec::new();
        }
        let copy = (workload.replica.clone(), workload.token);
        let mut rights = Vec::new();
        for group in groups() {
            let entrances = entrances.iter().copied().filter_map(ipv4);
            rights.extend(entrances.map(|entrance| Right { entrance, group, copy: copy.clone() }));
        }
        rights
    }

    /// Replaces all rights. This may block.
    pub(super) fn set_rights(&self, rights: Vec<Right>) {
        let mut written = self.written.lock();
        if written.rights == rights {
            return;
        }
        let mut known = Known::default();
        for Right { entrance, group, copy } in &rights {
            known.senders.entry(*entrance).or_default().insert(group.id, copy.clone());
        }
        written.rights = rights;
        match written.write() {
            Ok(reader) => known.reader = reader,
            Err(error) => {
                written.table = None;
                known.problem = Some(format!("nftables refuses the agent's table: {error}"));
            }
        }
        let before = std::mem::replace(&mut *self.known.lock(), known);
        // Closing a socket of nftables may wait, so no lock that a lookup takes is held.
        drop(before);
    }

    /// Returns the sender that has the cgroup with this id.
    pub(crate) fn copy_in(&self, group: u64) -> Option<CopyId> {
        self.known.lock().senders.values().find_map(|groups| groups.get(&group)).cloned()
    }

    /// Returns the party that has called from `peer` at `entrance`. The kernel answers from memory.
    pub(crate) fn caller(&self, kind: FlowKind, peer: SocketAddr, entrance: SocketAddr) -> Caller {
        let known = self.known.lock();
        let senders = ipv4(entrance).and_then(|entrance| known.senders.get_key_value(&entrance));
        let Some((entrance, senders)) = senders else {
            return Caller::Unknown("the sender has no cgroup of version 2".to_owned());
        };
        let Some(reader) = &known.reader else {
            return Caller::Unknown(known.problem.clone().unwrap_or_default());
        };
        let call = Call { kind, source_port: peer.port(), entrance: *entrance };
        look_up(reader, call, senders)
            .unwrap_or_else(|error| Caller::Unknown(format!("nftables does not answer: {error}")))
    }
}

impl Written {
    /// Brings the table up to date with the rights.
    fn write(&mut self) -> io::Result<Option<Reader>> {
        let Some(level) = self.rights.first().map(|right| right.group.level) else {
            self.table = None;
            return Ok(None);
        };
        let table = match self.table.take().filter(|table| table.level == level) {
            Some(table) => table,
            None => Table::create(level)?,
        };
        let senders: BTreeSet<_> = self.rights.iter().map(|right| (right.entrance, right.group.id)).collect();
        table.set_senders(&senders)?;
        self.table.insert(table).reader().map(Some)
    }
}

fn ipv4(address: SocketAddr) -> Option<SocketAddrV4> {
    match address {
        SocketAddr::V4(address) => Some(address),
        SocketAddr::V6(_) => None,
    }
}

fn look_up(reader: &Reader, call: Call, senders: &BTreeMap<u64, CopyId>) -> io::Result<Caller> {
    // The order of two calls from one port is not noted exactly, so an outsider's voids the copy's.
    if reader.has_stranger(call)? {
        return Ok(Caller::Outsider);
    }
    let mut latest = None;
    for (group, copy) in senders {
        latest = latest.max(reader.recency(call, *group)?.map(|recency| (recency, copy)));
    }
    let unknown = || Caller::Unknown("the kernel's note of the call is too old, or was dropped".to_owned());
    Ok(latest.map_or_else(unknown, |(_, copy)| Caller::Copy(copy.clone())))
}
