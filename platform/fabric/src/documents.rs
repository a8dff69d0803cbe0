//! A signed document of the fleet on one member: stored on disk, so that it holds while the member is cut off, and
//! fetched from any peer that has a later version.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use codeco_membership::View;
use codeco_protocol::api::EventType;
use codeco_protocol::gossip::{Fact, FactKey};
use codeco_protocol::wire::{self, WireMessage as _};
use codeco_transport::PeerConnection;
use codeco_transport::identity::{DocumentKind, SignedDocument, read_private, write_private};
use parking_lot::{Mutex, MutexGuard, RwLock};

use crate::evidence::NewEvent;
use crate::peers::{InspectRequest, inspect};
use crate::process::Member;

/// Maximum number of peers asked for a later version in one round.
const FETCH_PEERS_MAX: usize = 2;

/// The content of one kind of document. Its default is that of a fleet that has never had one.
pub trait Document: Clone + Default + Send + Sync + 'static {
    /// The kind for which the authority signs it.
    const KIND: DocumentKind;
    /// Its file in the state folder.
    const FILE: &'static str;
    /// Its name in messages, a plural.
    const NOUN: &'static str;
    /// Reason of the event for a new version.
    const CHANGED: &'static str;
    /// Reason of the event for a later version that the member cannot take.
    const REFUSED: &'static str;

    /// Reads the signed text.
    ///
    /// # Errors
    /// The mistake in it.
    fn read(text: &str) -> Result<Self, String>;
    /// Returns the request that fetches it from a peer.
    fn request() -> InspectRequest;
    /// Returns the fact by which a member publishes its version.
    fn version_fact(version: u64) -> (FactKey, Fact);
    /// Returns the version that a member has published; zero without any.
    fn version_in(view: &View) -> u64;
    /// Returns a member's store of it.
    fn store(member: &Member) -> &Store<Self>;

    /// Returns the version to store in place of a later one that has arrived.
    fn reconcile(_member: &Member, later: SignedDocument) -> SignedDocument {
        later
    }

    /// Records what an operator must know about a version that the member has begun to use.
    fn report(&self, _member: &Member) {}
}

/// The version of a document that a member enforces.
#[derive(Debug, Default)]
pub struct Store<D> {
    path: PathBuf,
    current: RwLock<Current<D>>,
    /// Held while a version is made and written, so that readers never wait for the disk.
    writing: Mutex<()>,
    /// The count of changes to the fleet when no peer had a later version.
    up_to_date_at: Mutex<Option<u64>>,
}

#[derive(Debug, Default)]
struct Current<D> {
    signed: Option<SignedDocument>,
    content: D,
}

impl<D: Document> Current<D> {
    fn of(signed: SignedDocument) -> Result<Self, String> {
        Ok(Self { content: D::read(&signed.text)?, signed: Some(signed) })
    }
}

impl<D: Document> Store<D> {
    /// Reads the document in a state folder. Its signature was checked when it was stored.
    ///
    /// # Errors
    /// The file is damaged. Starting without the document would open what it closes.
    pub fn open(state: &Path) -> Result<Self, String> {
        let path = state.join(D::FILE);
        let damaged =
            |why: String| format!("{}: {why}; remove it, and the {} are fetched again", D::FILE, D::NOUN);
        // The 64 bytes leave room for the frame's envelope.
        let current = match read_private(&path, SignedDocument::MAX_LEN as u64 + 64) {
            Ok(bytes) => {
                wire::decode(&bytes).map_err(|e| e.to_string()).and_then(Current::of).map_err(damaged)?
            }
            Err(error) if error.is_not_found() => Current::default(),
            Err(error) => return Err(error.to_string()),
        };
        Ok(Self { path, current: RwLock::new(current), ..Self::default() })
    }

    pub(crate) fn content(&self) -> D {
        self.current.read().content.clone()
    }

    /// Replaces the content in memory only, under the same version.
    pub(crate) fn pretend(&self, content: D) {
        self.current.write().content = content;
    }

    /// Returns the version as it was signed.
    #[must_use]
    pub fn signed(&self) -> Option<SignedDocument> {
        self.current.read().signed.clone()
    }

    /// Returns the version's number; zero if the fleet has never had the document.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.current.read().signed.as_ref().map_or(0, |signed| signed.version)
    }
}

/// The sole right to replace a member's version.
pub(crate) struct Writer<'a, D> {
    member: &'a Member,
    store: &'a Store<D>,
    _writing: MutexGuard<'a, ()>,
}

impl<'a, D: Document> Writer<'a, D> {
    pub(crate) fn of(member: &'a Member) -> Self {
        let store = D::store(member);
        Self { member, store, _writing: store.writing.lock() }
    }

    /// Stores a later version and enforces it. After an error the earlier one stays.
    pub(crate) fn enforce(self, signed: SignedDocument) -> Result<(), String> {
        let bytes = wire::encode(&signed).map_err(|e| e.to_string())?;
        let message = format!("enforces version {} of the fleet's {}", signed.version, D::NOUN);
        let next = Current::<D>::of(signed)?;
        write_private(&self.store.path, &bytes).map_err(|e| e.to_string())?;
        *self.store.current.write() = next;
        record(self.member, EventType::Normal, D::CHANGED, message);
        self.member.shared_state.review_privacy();
        announce::<D>(self.member);
        self.member.shared_state.flush_facts_soon();
        self.member.shared_state.notify_fleet_change();
        Ok(())
    }
}

pub(crate) fn record(member: &Member, kind: EventType, reason: &'static str, message: String) {
    let object = member.name.clone();
    member.events.record(NewEvent { kind, reason, object_kind: "Member", object, message });
}

/// Returns the number for the version after a member's. The time orders the changes of several hubs that have not
/// heard each other.
#[must_use]
pub fn next_version<D: Document>(member: &Member) -> u64 {
    member.shared_state.transport.clock().now().0.max(D::store(member).version() + 1)
}

/// Enforces `signed` from now on, if it is later than the member's version.
///
/// # Errors
/// No trusted authority has signed it, or it cannot be read or stored. The earlier version stays.
pub fn adopt<D: Document>(member: &Member, signed: SignedDocument) -> Result<(), String> {
    if !signed.is_trusted(D::KIND, member.shared_state.transport.trust()) {
        return Err("no authority trusted here has signed them".to_owned());
    }
    let writer = Writer::<D>::of(member);
    if signed.version <= writer.store.version() {
        return Ok(());
    }
    writer.enforce(D::reconcile(member, signed))
}

/// Publishes the member's version, so that peers with an earlier one fetch it.
pub(crate) fn announce<D: Document>(member: &Member) {
    let store = D::store(member);
    if store.version() > 0 {
        let (key, fact) = D::version_fact(store.version());
        member.shared_state.publish_fact(&key, fact);
        store.content().report(member);
    }
}

/// Returns a few peers that claim a later version. They are drawn at random, so that a false claim blocks nothing.
fn peers_to_ask<D: Document>(member: &Member) -> Vec<Arc<PeerConnection>> {
    let (shared_state, store) = (&member.shared_state, D::store(member));
    let changes = Some(shared_state.fleet_change_count());
    let mut up_to_date_at = store.up_to_date_at.lock();
    if *up_to_date_at == changes {
        return Vec::new();
    }
    let (own, links) = (store.version(), shared_state.links());
    let mut peers: Vec<_> = shared_state.with_views(|views| {
        let later =
            links.iter().filter(|(id, _)| views.get(**id).is_some_and(|view| D::version_in(view) > own));
        later.map(|(_, linked)| Arc::clone(&linked.connection)).collect()
    });
    *up_to_date_at = changes.filter(|_| peers.is_empty());
    fastrand::shuffle(&mut peers);
    peers.truncate(FETCH_PEERS_MAX);
    peers
}

/// Fetches a later version from peers. Cheap if nothing has changed.
pub(crate) async fn fetch_later<D: Document>(member: &Member) {
    let before = D::store(member).version();
    for peer in peers_to_ask::<D>(member) {
        let Ok(answer) = inspect(&peer, &D::request()).await else { continue };
        let signed = wire::decode(&answer).map_err(|e| e.to_string());
        if let Err(why) = signed.and_then(|signed| adopt::<D>(member, signed)) {
            let message =
                format!("keeps its {}, although {} has later ones: {why}", D::NOUN, peer.identity());
            record(member, EventType::Warning, D::REFUSED, message);
        }
        if D::store(member).version() > before {
            return;
        }
    }
}
