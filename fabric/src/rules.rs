//! The fleet's rules on one member: stored on disk, so that they hold while it is cut off, and fetched from any
//! peer that has a later version.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use codeco_protocol::api::{EventType, FleetRules};
use codeco_protocol::gossip::{Fact, FactKey};
use codeco_protocol::wire::{self, WireMessage as _};
use codeco_transport::PeerConnection;
use codeco_transport::identity::{SignedRules, read_private, write_private};
use parking_lot::{Mutex, RwLock};

use crate::evidence::NewEvent;
use crate::peers::{InspectRequest, inspect};
use crate::process::Member;

const FILE: &str = "rules.bin";
/// Maximum number of peers asked for later rules in one round.
const FETCH_PEERS_MAX: usize = 2;

/// A version as it was signed, and its rules; `None` once they are removed.
type Version = (SignedRules, Option<Arc<FleetRules>>);

/// The rules that a member enforces.
#[derive(Debug, Default)]
pub struct RulesStore {
    path: PathBuf,
    current: RwLock<Option<Version>>,
    /// Held while a version is written, so that readers never wait for the disk.
    writing: Mutex<()>,
    /// The count of changes to the fleet when no peer had later rules.
    up_to_date_at: Mutex<Option<u64>>,
}

fn read(signed: SignedRules) -> Result<Version, String> {
    let rules = (!signed.text.is_empty()).then(|| FleetRules::parse(&signed.text)).transpose()?;
    Ok((signed, rules.map(Arc::new)))
}

impl RulesStore {
    /// Reads the rules in a state folder. Their signature was checked when they were stored.
    ///
    /// # Errors
    /// The file is damaged. Starting without its rules would open what they close.
    pub fn open(state: &Path) -> Result<Self, String> {
        let path = state.join(FILE);
        let damaged = |why: String| format!("{FILE}: {why}; remove it, and the rules are fetched again");
        // The 64 bytes leave room for the frame's envelope.
        let current = match read_private(&path, SignedRules::MAX_LEN as u64 + 64) {
            Ok(bytes) => {
                Some(wire::decode(&bytes).map_err(|e| e.to_string()).and_then(read).map_err(damaged)?)
            }
            Err(error) if error.is_not_found() => None,
            Err(error) => return Err(error.to_string()),
        };
        Ok(Self { path, current: RwLock::new(current), ..Self::default() })
    }

    fn with_current<T>(&self, read: impl FnOnce(&Version) -> T) -> Option<T> {
        self.current.read().as_ref().map(read)
    }

    /// Returns the rules, if the fleet has any.
    #[must_use]
    pub fn get(&self) -> Option<Arc<FleetRules>> {
        self.with_current(|(_, rules)| rules.clone()).flatten()
    }

    /// Returns the version as it was signed.
    #[must_use]
    pub fn signed(&self) -> Option<SignedRules> {
        self.with_current(|(signed, _)| signed.clone())
    }

    /// Returns the version's number; zero if the fleet has never had rules.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.with_current(|(signed, _)| signed.version).unwrap_or(0)
    }

    fn store(&self, signed: SignedRules) -> Result<bool, String> {
        let _writing = self.writing.lock();
        if signed.version <= self.version() {
            return Ok(false);
        }
        let version = read(signed)?;
        write_private(&self.path, &wire::encode(&version.0).map_err(|e| e.to_string())?)
            .map_err(|e| e.to_string())?;
        *self.current.write() = Some(version);
        Ok(true)
    }
}

/// Enforces `signed` from now on, if it is later than the member's version.
///
/// # Errors
/// No trusted authority has signed it, or it cannot be read or stored. The earlier version stays.
pub fn adopt(member: &Member, signed: SignedRules) -> Result<(), String> {
    if !signed.is_trusted(member.shared_state.transport.trust()) {
        return Err("no authority trusted here has signed them".to_owned());
    }
    let version = signed.version;
    if member.rules().store(signed)? {
        publish_version(member);
        member.shared_state.flush_facts_soon();
        member.shared_state.notify_fleet_change();
        let (kind, message) = (EventType::Normal, format!("enforces version {version} of the fleet's rules"));
        let object = member.name.clone();
        member.events.record(NewEvent {
            kind,
            reason: "RulesChanged",
            object_kind: "Member",
            object,
            message,
        });
    }
    Ok(())
}

/// Publishes the member's version, so that peers with an earlier one fetch it.
pub(crate) fn publish_version(member: &Member) {
    let version = member.rules().version();
    if version > 0 {
        member.shared_state.publish_fact(&FactKey::Rules, Fact::RulesVersion(version));
    }
}

/// Returns a few peers that claim later rules. They are drawn at random, so that a false claim blocks nothing.
fn peers_to_ask(member: &Member) -> Vec<Arc<PeerConnection>> {
    let (shared_state, store) = (&member.shared_state, member.rules());
    let changes = Some(shared_state.fleet_change_count());
    let mut up_to_date_at = store.up_to_date_at.lock();
    if *up_to_date_at == changes {
        return Vec::new();
    }
    let (own, links) = (store.version(), shared_state.links());
    let mut peers: Vec<_> = shared_state.with_views(|views| {
        let later =
            links.iter().filter(|(id, _)| views.get(**id).is_some_and(|view| view.rules_version() > own));
        later.map(|(_, linked)| Arc::clone(&linked.connection)).collect()
    });
    *up_to_date_at = changes.filter(|_| peers.is_empty());
    fastrand::shuffle(&mut peers);
    peers.truncate(FETCH_PEERS_MAX);
    peers
}

/// Fetches later rules from peers. Cheap if nothing has changed.
pub(crate) async fn fetch_later(member: &Member) {
    let before = member.rules().version();
    for peer in peers_to_ask(member) {
        let Ok(answer) = inspect(&peer, &InspectRequest::Rules).await else { continue };
        let signed = wire::decode(&answer).map_err(|e| e.to_string());
        if let Err(why) = signed.and_then(|signed| adopt(member, signed)) {
            member.events.record(NewEvent {
                kind: EventType::Warning,
                reason: "RulesRefused",
                object_kind: "Member",
                object: member.name.clone(),
                message: format!("keeps its rules, although {} has later ones: {why}", peer.identity()),
            });
        }
        if member.rules().version() > before {
            return;
        }
    }
}
