//! The privacy of an agent's cluster: the verdict, and its file. `codeco_protocol::privacy` has what follows from it.

mod standing;

use std::path::{Path, PathBuf};

use codeco_protocol::ids::Identity;
use codeco_protocol::privacy::Grounds;
use codeco_protocol::units::BootTime;
use codeco_transport::identity::{read_private, write_private};
use parking_lot::{Mutex, RwLock};

use crate::clock::boot_now;
pub(crate) use standing::Heard;
use standing::{Memory, decide};
pub use standing::{Setting, Standing};

/// The file in the state folder.
const FILE: &str = "privacy";
const FILE_BYTES_MAX: u64 = 64;
const OPEN: &[u8] = b"open\n";
const PRIVATE: &[u8] = b"private\n";

/// The privacy of one member. That of a hub is the default, and is always open.
#[derive(Debug)]
pub struct Privacy {
    standing: RwLock<Standing>,
    /// `None` for a hub.
    agent: Option<Mutex<Agent>>,
}

#[derive(Debug)]
struct Agent {
    setting: Option<Setting>,
    path: PathBuf,
    memory: Option<Memory>,
    /// The content of the file, which lags behind `memory` while it cannot be written.
    stored: Option<Memory>,
    started: BootTime,
}

impl Default for Privacy {
    fn default() -> Self {
        Self { standing: RwLock::new(Standing::Open), agent: None }
    }
}

impl Privacy {
    /// Reads an agent's last verdict from its state folder. A file that cannot be read counts as private.
    #[must_use]
    pub fn of_agent(state: &Path, setting: Option<Setting>) -> Self {
        let path = state.join(FILE);
        let memory = match read_private(&path, FILE_BYTES_MAX) {
            Ok(bytes) if bytes == OPEN => Some(Memory::Open),
            Err(error) if error.is_not_found() => None,
            _ => Some(Memory::Private),
        };
        let agent = Agent { setting, path, memory, stored: memory, started: boot_now() };
        Self { standing: RwLock::new(Standing::Undecided), agent: Some(Mutex::new(agent)) }
    }

    /// Returns the present verdict.
    #[must_use]
    pub fn standing(&self) -> Standing {
        *self.standing.read()
    }

    /// Returns `true` unless the cluster is known to be open.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.standing() != Standing::Open
    }

    /// Returns `true` if the member `own` must keep its measurements from `peer`.
    #[must_use]
    pub fn is_closed_to(&self, own: &Identity, peer: &Identity) -> bool {
        self.is_closed() && peer.cluster() != own.cluster()
    }

    /// Decides anew. `on_change` gets a different verdict, and must pass it to [`Self::set`]. Reviews take turns, so
    /// an old verdict never replaces a newer one.
    pub(crate) fn review(&self, hear: impl FnOnce() -> Heard, on_change: impl FnOnce(Standing)) {
        let Some(mut agent) = self.agent.as_ref().map(Mutex::lock) else { return };
        let before = self.standing();
        let heard = Heard { age: boot_now().since(agent.started), ..hear() };
        let standing = decide(agent.setting, agent.memory, before, heard);
        if standing != before {
            on_change(standing);
        }
        agent.remember(standing);
    }

    pub(crate) fn set(&self, standing: Standing) {
        *self.standing.write() = standing;
    }
}

impl Agent {
    fn remember(&mut self, standing: Standing) {
        let (memory, text) = match standing {
            Standing::Private(Grounds::Site) => (Memory::Private, PRIVATE),
            Standing::Open | Standing::Private(Grounds::Rules) => (Memory::Open, OPEN),
            Standing::Undecided | Standing::Private(Grounds::Neighbour) => return,
        };
        let is_new = self.memory.replace(memory) != Some(memory);
        if self.stored == self.memory {
            return;
        }
        match write_private(&self.path, text) {
            Ok(()) => self.stored = self.memory,
            Err(error) if is_new => tracing::warn!(%error, "the cluster's privacy is not saved yet"),
            Err(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn agent_without_the_option_is_private_from_its_next_start_on_and_after_damage() {
        let folder = tempfile::tempdir().unwrap();
        let start = |setting, has_private_neighbour| {
            let privacy = Privacy::of_agent(folder.path(), setting);
            assert!(privacy.is_closed());
            let all = Heard { knows_lead: true, knows_hub: true, is_up_to_date: true, ..Heard::default() };
            privacy.review(|| Heard { has_private_neighbour, ..all }, |standing| privacy.set(standing));
            privacy.is_closed()
        };
        assert_eq!([start(None, false), start(None, true), start(None, false)], [false, true, true]);
        assert_eq!([start(Some(Setting::Open), false), start(None, false)], [false, false]);
        std::fs::write(folder.path().join(FILE), "").unwrap();
        assert!(start(None, false));
    }
}
