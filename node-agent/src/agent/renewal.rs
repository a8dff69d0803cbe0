//! Certificate renewal, with or without a hub. An agent that was granted an issuer (an intermediate
//! authority) also certifies the other nodes of its cluster. A grant is the answer to a renewal request. The
//! trust list holds the authorities and revocations; its active authority is the one that signs new
//! certificates.

use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use async_trait::async_trait;
use codeco_fabric::evidence::NewEvent;
use codeco_fabric::process::{ConditionKind, Conditions, IdentityState, Member, TrustUpdater};
use codeco_protocol::api::EventType;
use codeco_protocol::backoff::{Backoff, Retries};
use codeco_protocol::ids::{ClusterName, Identity, MemberId};
use codeco_protocol::units::{Micros, WallTime};
use codeco_transport::identity::{
    ClockFile, Credentials, CredentialsError, ExpectedPeer, FileError, KeyError, LocalIssuer, MemberKey,
    RenewGrant, RenewHandler, RenewRequest, RenewRequester, TlsError, Trust, TrustClock, TrustStoreError,
};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use parking_lot::{Mutex, MutexGuard};

use super::credentials::{CERTIFICATE_FILE, KEY_FILE};
use super::options::AgentConfig;

const ISSUER_FILE: &str = "issuer.pem";
const TRUST_FILE: &str = "trust.bin";
/// Maximum number of members asked in one round. Each request may take the transport's full timeout.
const SOURCES_MAX: usize = 4;

/// An error in the state for certificate renewal.
#[derive(Debug, thiserror::Error)]
pub enum RenewalError {
    /// A file could not be read or written.
    #[error(transparent)]
    File(#[from] FileError),
    /// The member's key is unusable.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// The member's certificate is unusable.
    #[error(transparent)]
    Credentials(#[from] CredentialsError),
    /// The authority's certificate is unusable.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The stored list of authorities and revocations is unusable.
    #[error("{path}: {source}; move it aside to start with the authority of this node's certificate alone", path = path.display())]
    Trust {
        /// The file.
        path: PathBuf,
        /// The underlying error.
        source: TrustStoreError,
    },
}

/// Describes the difference from the hub's clock, roughly enough that the text stays the same.
fn describe_skew(skew_ms: i64) -> String {
    let amount = match skew_ms.unsigned_abs().saturating_add(30_000) / 60_000 {
        minutes @ ..120 => format!("{minutes} minutes"),
        minutes @ ..2_880 => format!("{} hours", minutes / 60),
        minutes => format!("{} days", minutes / 1_440),
    };
    format!("its clock is {amount} {} the hub's", if skew_ms > 0 { "ahead of" } else { "behind" })
}

/// A member that can be asked for a new certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
struct RenewalSource {
    address: SocketAddr,
    expected: ExpectedPeer,
}

struct State {
    issuer: Option<Arc<LocalIssuer>>,
    renewals: u32,
    renewed_at: Option<WallTime>,
    backoff: Retries,
    next_attempt: Instant,
    failure_reported: bool,
    clock_warning_reported: bool,
}

/// The certificate renewal state of this agent.
pub(super) struct Renewals {
    folder: PathBuf,
    clock: TrustClock,
    clock_file: ClockFile,
    key: MemberKey,
    own: Identity,
    cluster: Option<ClusterName>,
    hubs: codeco_fabric::process::Hubs,
    peers: Vec<SocketAddr>,
    trust: Trust,
    trust_updater: TrustUpdater,
    state: Mutex<State>,
}

impl fmt::Debug for Renewals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Renewals({})", self.own)
    }
}

impl Renewals {
    /// Loads the stored state. If the certificate has expired and this node has an issuer, it is renewed
    /// before first use. A cluster that was off for longer than the certificate lifetime can thus start
    /// without a hub.
    pub(super) fn open(
        config: &AgentConfig,
        clock: TrustClock,
        clock_file: ClockFile,
        credentials: Credentials,
    ) -> Result<(Arc<Self>, Credentials), RenewalError> {
        let trust_path = config.state.join(TRUST_FILE);
        let trust = Trust::of(&credentials)?;
        trust.load(&trust_path).map_err(|source| RenewalError::Trust { path: trust_path.clone(), source })?;
        clock.note_certificate(credentials.validity());
        let issuer = LocalIssuer::load(&config.state.join(ISSUER_FILE)).unwrap_or_else(|error| {
            tracing::warn!(%error, "this node cannot renew certificates until a hub grants it another issuer");
            None
        });
        let issuer = issuer.map(Arc::new);
        let state = State {
            issuer,
            renewals: 0,
            renewed_at: None,
            backoff: Retries::new(Backoff { first: Micros::from_secs(1), max: Micros::from_secs(60) }),
            next_attempt: Instant::now(),
            failure_reported: false,
            clock_warning_reported: false,
        };
        let renewals = Self {
            folder: config.state.clone(),
            key: MemberKey::load(&config.state.join(KEY_FILE))?,
            own: credentials.identity().clone(),
            cluster: credentials.identity().cluster().cloned(),
            hubs: config.hubs.clone(),
            peers: codeco_actors::swm::remembered_peers(&config.state, &config.peers),
            trust_updater: TrustUpdater::new(&trust_path, trust.version()),
            clock,
            clock_file,
            trust,
            state: Mutex::new(state),
        };
        let expired = credentials.validity().not_after <= renewals.clock.now();
        let local_grant = if expired { renewals.renew_locally() } else { None };
        let fresh = match local_grant {
            Some(grant) => {
                let fresh = grant.credentials(&renewals.key)?;
                renewals.save(&fresh);
                tracing::info!("the certificate had expired and was renewed by this node's own issuer");
                fresh
            }
            None => credentials,
        };
        Ok((Arc::new(renewals), fresh))
    }

    pub(super) fn trust(&self) -> &Trust {
        &self.trust
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Saves a certificate. After a failure it is still used, and the next start renews the saved one.
    fn save(&self, credentials: &Credentials) {
        if let Err(error) = credentials.save_certificates(&self.folder.join(CERTIFICATE_FILE)) {
            tracing::warn!(%error, "the new certificate is not saved");
        }
    }

    /// Returns the time by which certificates are due. A hub's clock goes before this node's.
    fn renewal_time(&self) -> WallTime {
        self.clock.witnessed().map_or_else(|| self.clock.now(), |time| time.max(self.clock.passed()))
    }

    fn is_due(&self, member: &Member) -> bool {
        let transport = &member.shared_state.transport;
        let current = transport.credentials();
        self.renewal_time() >= current.renew_at()
            || current.ca_key_hash() != self.trust.active()
            || transport.is_refused_as_expired()
            || self.clock.witnessed().is_some_and(|time| TrustClock::is_postdated(current.validity(), time))
    }

    /// Returns the time at which `issuer` dates a certificate. A clock that is ahead must not end the issuer.
    fn issuing_time(&self, issuer: &LocalIssuer) -> WallTime {
        let now = self.renewal_time();
        if now < issuer.issuer().validity().not_after { now } else { self.clock.passed() }
    }

    fn renew_locally(&self) -> Option<RenewGrant> {
        let issuer = self.state().issuer.clone()?;
        let request = self.key.signing_request().ok()?;
        match issuer.renew(&request, &self.own, self.issuing_time(&issuer), None) {
            Ok(grant) => Some(grant),
            Err(error) => {
                tracing::warn!(%error, "this node's own issuer did not renew its certificate");
                None
            }
        }
    }

    /// Renews the certificate and the issuer if they are due. Call every few seconds. `may_hold_issuer` is `true`
    /// on the lead.
    pub(super) async fn tick(
        &self,
        member: &Arc<Member>,
        lead: Option<MemberId>,
        may_hold_issuer: bool,
    ) -> Result<(), String> {
        self.clock_file.persist_if_due();
        self.report_clock_change(member);
        Conditions::set(member, ConditionKind::ClockSkew, self.clock.skew_ms().map(describe_skew));
        let current = member.shared_state.transport.credentials();
        let (now, is_due) = (self.renewal_time(), self.is_due(member));
        let links = member.shared_state.links();
        let hub = links.values().find(|linked| linked.connection.identity().is_hub());
        let wants_issuer = may_hold_issuer && hub.is_some() && self.wants_issuer(now);
        if (is_due || wants_issuer) && Instant::now() >= self.state().next_attempt {
            self.renew(member, &current, lead, (is_due, wants_issuer)).await?;
        }
        let identity_state = {
            let state = self.state();
            let issuer = state.issuer.as_ref().filter(|issuer| self.may_issue(issuer));
            let issuer = issuer.and_then(|issuer| {
                let serial = codeco_transport::identity::serial_of(issuer.issuer().certificate()).ok()?;
                Some((serial, issuer.issuer().validity().not_after))
            });
            IdentityState { renewals: state.renewals, renewed: state.renewed_at, issuer }
        };
        self.trust_updater.tick(member, identity_state).await
    }

    /// Returns `true` if this node has no issuer, or its issuer is due for renewal or belongs to an inactive
    /// authority.
    fn wants_issuer(&self, now: WallTime) -> bool {
        let state = self.state();
        state.issuer.as_ref().is_none_or(|issuer| issuer.is_due(now) || !self.may_issue(issuer))
    }

    /// Returns `true` if certificates from `issuer` are trusted, because it belongs to the active authority.
    fn may_issue(&self, issuer: &LocalIssuer) -> bool {
        codeco_transport::identity::KeyHash::of_certificate(issuer.ca()) == Ok(self.trust.active())
    }

    /// Records an event when the wall clock falls behind the last known time, and when it recovers.
    fn report_clock_change(&self, member: &Member) {
        let is_behind = self.clock.is_behind();
        // Returns unless `is_behind` differs from the value last reported.
        if std::mem::replace(&mut self.state().clock_warning_reported, is_behind) == is_behind {
            return;
        }
        let (kind, message) = if is_behind {
            (
                EventType::Warning,
                "its wall clock shows a time before the last recorded one: the time is unknown, certificates \
                 are checked against the last known time; set the clock",
            )
        } else {
            (EventType::Normal, "its wall clock is right again")
        };
        self.record_event(member, kind, "ClockUnknown", message.into());
    }

    fn record_event(&self, member: &Member, kind: EventType, reason: &'static str, message: String) {
        member.events.record(NewEvent {
            kind,
            reason,
            object_kind: "Node",
            object: member.name.clone(),
            message,
        });
    }

    /// Requests a new certificate: first from hubs, then from the local issuer, then from other issuers in
    /// the cluster.
    async fn renew(
        &self,
        member: &Arc<Member>,
        current: &Credentials,
        lead: Option<MemberId>,
        (is_due, wants_issuer): (bool, bool),
    ) -> Result<(), String> {
        let mut issuer_key = None;
        let mut issuer_request = None;
        if wants_issuer {
            let key = MemberKey::generate().map_err(|e| e.to_string())?;
            issuer_request = Some(key.signing_request().map_err(|e| e.to_string())?);
            issuer_key = Some(key);
        }
        let signing_request = self.key.signing_request().map_err(|e| e.to_string())?;
        let request = RenewRequest { signing_request, issuer_request };
        let install =
            |grant: &RenewGrant, issuer_key: Option<MemberKey>, source: &str| -> Result<(), String> {
                self.install_grant(member, current, grant, issuer_key, source)?;
                if self.is_due(member) {
                    // By a wrong clock every certificate is due.
                    self.back_off();
                    return Ok(());
                }
                self.state().backoff.reset();
                // A new leader's issuer comes with a certificate too, which is no news.
                if is_due {
                    let message = format!("has a fresh certificate from {source}");
                    self.record_event(member, EventType::Normal, "CertificateRenewed", message);
                }
                Ok(())
            };
        let mut errors = Vec::new();
        for source in self.connected_hubs(member) {
            match member.shared_state.transport.renew_at(source.address, source.expected, &request).await {
                // Only an issuer was needed, and none was granted. The hub may not know yet that this node is
                // the lead.
                Ok(grant) if !is_due && grant.granted_issuer.is_none() => {
                    self.back_off();
                    return Ok(());
                }
                Ok(grant) => match install(&grant, issuer_key.take(), "a hub") {
                    Ok(()) => return Ok(()),
                    Err(error) => errors.push(error),
                },
                Err(error) => errors.push(error.to_string()),
            }
        }
        if let Some(grant) = self.renew_locally().filter(|grant| self.is_active(grant)) {
            return install(&grant, None, "this node's own issuer");
        }
        // Ask concurrently, so that unresponsive members do not delay the others.
        let transport = &member.shared_state.transport;
        let ask =
            |source: RenewalSource| transport.renew_at(source.address, source.expected, &request).boxed();
        let mut responses: FuturesUnordered<_> =
            self.fallback_sources(member, lead).into_iter().map(ask).collect();
        while let Some(answer) = responses.next().await {
            match answer {
                Ok(grant) => match install(&grant, issuer_key.take(), "the issuer of this cluster") {
                    Ok(()) => return Ok(()),
                    Err(error) => errors.push(error),
                },
                Err(error) => errors.push(error.to_string()),
            }
        }
        self.back_off();
        // Report the failure only once, until a renewal succeeds.
        if is_due && !std::mem::replace(&mut self.state().failure_reported, true) {
            let message = format!(
                "its certificate is due for renewal, but no issuer renewed it: {}",
                errors.join("; ")
            );
            self.record_event(member, EventType::Warning, "CertificateNotRenewed", message);
        }
        Ok(())
    }

    fn back_off(&self) {
        let mut state = self.state();
        let wait = state.backoff.next_random_wait(&mut fastrand::Rng::new());
        state.next_attempt = Instant::now() + wait;
    }

    /// Returns `true` if the grant comes from the active authority.
    fn is_active(&self, grant: &RenewGrant) -> bool {
        codeco_transport::identity::KeyHash::of_certificate(&grant.ca) == Ok(self.trust.active())
    }

    /// Returns the connected hubs.
    fn connected_hubs(&self, member: &Member) -> Vec<RenewalSource> {
        let links = member.shared_state.links();
        let hubs = links.values().filter(|linked| linked.connection.identity().is_hub());
        let source = |linked: &codeco_fabric::peers::PeerLink| RenewalSource {
            address: linked.connection.remote_addr(),
            expected: ExpectedPeer::Hub,
        };
        hubs.map(source).take(SOURCES_MAX).collect()
    }

    /// Returns the other sources: the cluster's known issuers and its lead. A node without any connection,
    /// for example because its certificate has expired, also tries the configured hubs and the remembered
    /// peers.
    fn fallback_sources(&self, member: &Member, lead: Option<MemberId>) -> Vec<RenewalSource> {
        let Some(cluster) = self.cluster.clone() else { return Vec::new() };
        let node_of_cluster = ExpectedPeer::NodeOf(cluster);
        let links = member.shared_state.links();
        let mut addresses: Vec<(SocketAddr, ExpectedPeer)> = member.shared_state.with_views(|views| {
            let issuers = views.iter().filter(|view| {
                let is_lead = lead == Some(view.identity.id);
                is_lead || view.certificate().is_some_and(|fact| fact.issuer.is_some())
            });
            issuers
                .filter(|view| view.identity.cluster() == self.cluster.as_ref() && view.identity != self.own)
                .filter_map(|view| {
                    let linked = links.get(&view.identity.id).map(|l| l.connection.remote_addr());
                    Some((linked.or_else(|| view.member()?.address)?, node_of_cluster.clone()))
                })
                .collect()
        });
        if links.is_empty() {
            addresses.extend(self.hubs.addresses().into_iter().map(|hub| (hub, ExpectedPeer::Hub)));
            let mut peers = self.peers.clone();
            fastrand::shuffle(&mut peers);
            addresses.extend(peers.into_iter().map(|peer| (peer, node_of_cluster.clone())));
        }
        let sources = addresses.into_iter().map(|(address, expected)| RenewalSource { address, expected });
        sources.take(2 * SOURCES_MAX).collect()
    }

    /// Saves and activates a new certificate. Running replicas and connections are not affected.
    fn install_grant(
        &self,
        member: &Member,
        current: &Credentials,
        grant: &RenewGrant,
        issuer_key: Option<MemberKey>,
        source_name: &str,
    ) -> Result<(), String> {
        if let Some(signed) = &grant.trust {
            // Update the trust list first: the certificate may come from an authority that has just become
            // active.
            self.trust.adopt(signed).map_err(|e| e.to_string())?;
        }
        let fresh = grant.credentials(&self.key).map_err(|e| e.to_string())?;
        if fresh.identity() != current.identity() {
            return Err(format!("{source_name} answered with a certificate for {}", fresh.identity()));
        }
        let chain: Vec<Vec<u8>> = fresh.chain().iter().map(|der| der.to_vec()).collect();
        // `key_of` is called only to verify the chain.
        self.trust
            .key_of(&chain)
            .map_err(|why| format!("{source_name} answered with an untrusted certificate: {why}"))?;
        if fresh.validity().not_after < self.clock.passed() {
            return Err(format!(
                "{source_name} answered with an expired certificate, so its clock is behind"
            ));
        }
        self.save(&fresh);
        if let Some(key) = issuer_key
            && let Some(issuer) = LocalIssuer::granted(key, grant).map_err(|e| e.to_string())?
        {
            if let Err(error) = issuer.save(&self.folder.join(ISSUER_FILE)) {
                tracing::warn!(%error, "the issuer is kept only until the agent stops");
            }
            let message = "may certify the nodes of its cluster while no hub can be reached".to_owned();
            self.record_event(member, EventType::Normal, "IssuerGranted", message);
            self.state().issuer = Some(Arc::new(issuer));
        }
        let expires = fresh.validity().not_after;
        self.clock.note_certificate(fresh.validity());
        member.shared_state.transport.renew(fresh);
        member.update(|fact| fact.certificate_expires = expires);
        let now = self.clock.now();
        {
            let mut state = self.state();
            state.renewals = state.renewals.saturating_add(1);
            state.renewed_at = Some(now);
            state.failure_reported = false;
        }
        Ok(())
    }
}

#[async_trait]
impl RenewHandler for Renewals {
    /// Certifies a node of this cluster, if this node has been granted an issuer.
    async fn renew(&self, requester: RenewRequester, request: RenewRequest) -> Result<RenewGrant, String> {
        let issuer = self.state().issuer.clone().filter(|issuer| self.may_issue(issuer));
        let issuer =
            issuer.ok_or("this node cannot issue certificates: ask a hub or the leader of the cluster")?;
        if self.trust.is_member_revoked(requester.identity().id) {
            return Err("this member was revoked".to_owned());
        }
        issuer.renew(
            &request.signing_request,
            requester.identity(),
            self.issuing_time(&issuer),
            self.trust.signed(),
        )
    }
}
