//! Trust maintenance on every member: propagates the trust list (the signed, versioned list of trusted
//! authorities and of revocations), disconnects revoked peers, and publishes the status of the member's own
//! certificate.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use codeco_protocol::api::EventType;
use codeco_protocol::gossip::{CertificateFact, Fact, FactKey};
use codeco_protocol::serial::Serial;
use codeco_protocol::units::WallTime;
use codeco_protocol::wire;
use codeco_transport::identity::{SignedTrust, TrustStoreError};
use codeco_transport::{PeerConnection, RefusalReason};
use parking_lot::Mutex;

use super::member::Member;
use crate::classes::Classes;
use crate::documents::fetch_later;
use crate::evidence::NewEvent;
use crate::peers::{InspectRequest, inspect};
use crate::rules::Rules;

/// Maximum number of peers asked for a newer trust list per tick.
const FETCH_PEERS_MAX: usize = 2;

/// The certificate status that a member publishes along with its certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct IdentityState {
    /// Number of renewals since the process started.
    pub renewals: u32,
    /// Time of the last renewal.
    pub renewed: Option<WallTime>,
    /// Serial number and expiry of the certificate with which it certifies nodes of its cluster.
    pub issuer: Option<(Serial, WallTime)>,
}

/// Keeps the list of authorities and revocations up to date, persists it and enforces it.
#[derive(Debug)]
pub struct TrustUpdater {
    path: PathBuf,
    /// `.0` is the version on disk, and `.1` the version whose revocations have been enforced.
    versions: Mutex<(u64, u64)>,
    /// The counts of changes to certificates and connections when no peer had a newer list.
    up_to_date_at: Mutex<Option<[u64; 2]>>,
}

impl TrustUpdater {
    /// Creates an updater for the list at `path`, from which `version` was loaded.
    #[must_use]
    pub fn new(path: &Path, version: u64) -> Self {
        Self { path: path.to_owned(), versions: Mutex::new((version, 0)), up_to_date_at: Mutex::default() }
    }

    /// Fetches and enforces newer lists. Call about once a second; cheap if nothing has changed.
    ///
    /// # Errors
    /// If the list could not be persisted. It is in effect all the same.
    pub async fn tick(&self, member: &Arc<Member>, state: IdentityState) -> Result<(), String> {
        for peer in self.peers_to_ask(member) {
            self.fetch(member, &peer).await;
        }
        fetch_later::<Rules>(member).await;
        fetch_later::<Classes>(member).await;
        let persisted = self.enforce(member).map_err(|e| e.to_string());
        publish(member, state);
        persisted
    }

    /// Returns a few peers with a newer list. The search reads all peers, so it is repeated only after a change.
    fn peers_to_ask(&self, member: &Member) -> Vec<Arc<PeerConnection>> {
        let shared_state = &member.shared_state;
        let changes = [shared_state.subscribe_certificate_changes(), shared_state.subscribe_link_changes()];
        let changes = Some(changes.map(|count| *count.borrow()));
        let mut up_to_date_at = self.up_to_date_at.lock();
        let peers = if *up_to_date_at == changes { Vec::new() } else { peers_with_newer_list(member) };
        *up_to_date_at = changes.filter(|_| peers.is_empty());
        peers
    }

    /// Fetches the trust list from a peer that has a newer one.
    async fn fetch(&self, member: &Member, peer: &PeerConnection) {
        let answer = match inspect(peer, &InspectRequest::Trust).await {
            Ok(answer) => answer,
            Err(error) => {
                tracing::debug!(peer = %peer.identity(), %error, "cannot fetch the list of authorities");
                return;
            }
        };
        let adopted = wire::decode::<SignedTrust>(&answer).map_err(|e| e.to_string()).and_then(|signed| {
            member.shared_state.transport.trust().adopt(&signed).map_err(|e| e.to_string())
        });
        if let Err(error) = adopted {
            let peer_name = peer.identity().to_string();
            member.events.record(NewEvent {
                kind: EventType::Warning,
                reason: "TrustRefused",
                object_kind: "Member",
                object: peer_name.trim_start_matches('/').to_owned(),
                message: format!("claims a newer list of authorities and revocations: {error}"),
            });
        }
    }

    /// Persists a new list, emits an event for it, and closes the connections of revoked peers.
    fn enforce(&self, member: &Member) -> Result<(), TrustStoreError> {
        let trust = member.shared_state.transport.trust();
        let version = trust.version();
        let (saved, enforced) = *self.versions.lock();
        if enforced != version {
            // Version 0 is the initial list, which is no change.
            if version > 0 {
                let list = trust.list();
                member.events.record(NewEvent {
                    kind: EventType::Normal,
                    reason: "TrustChanged",
                    object_kind: "Member",
                    object: member.name.clone(),
                    message: format!(
                        "uses version {version} of the list of authorities and revocations: {} trusted, {} \
                         revocations",
                        match list.roots.len() {
                            1 => "one authority".to_owned(),
                            count => format!("{count} authorities"),
                        },
                        list.revoked.len()
                    ),
                });
            }
            self.versions.lock().1 = version;
        }
        // Check on every tick: a connection may just have been admitted under the previous list.
        let links = trust.has_revocations().then(|| member.shared_state.links());
        for linked in links.iter().flat_map(|links| links.values()) {
            if let Some(revoked) = trust.revoked(linked.connection.chain()) {
                linked.connection.refuse(RefusalReason::Revoked, &format!("{revoked} was revoked"));
            }
        }
        if saved != version {
            trust.save(&self.path)?;
            self.versions.lock().0 = version;
        }
        Ok(())
    }
}

/// Returns a few connected peers that claim to have a newer trust list. They are picked at random, so that
/// one false claim cannot block fetching from the others.
fn peers_with_newer_list(member: &Member) -> Vec<Arc<PeerConnection>> {
    let own_version = member.shared_state.transport.trust().version();
    let links = member.shared_state.links();
    let mut newer: Vec<Arc<PeerConnection>> = member.shared_state.with_views(|views| {
        let claimed_version =
            |id| views.get(id).and_then(|view| view.certificate()).map_or(0, |fact| fact.trust);
        let claimants = links.iter().filter(|(id, _)| claimed_version(**id) > own_version);
        claimants.map(|(_, linked)| Arc::clone(&linked.connection)).collect()
    });
    fastrand::shuffle(&mut newer);
    newer.truncate(FETCH_PEERS_MAX);
    newer
}

/// Publishes this member's certificate and its status.
pub(super) fn publish(member: &Member, state: IdentityState) {
    let transport = &member.shared_state.transport;
    let credentials = transport.credentials();
    let fact = CertificateFact {
        chain: credentials.chain().iter().map(|der| der.to_vec()).collect(),
        renewals: state.renewals,
        renewed: state.renewed,
        issuer: state.issuer,
        clock_unknown: transport.clock().is_behind(),
        trust: transport.trust().version(),
    };
    member.shared_state.publish_fact(&FactKey::Certificate, Fact::Certificate(Box::new(fact)));
}
