//! The hub's certificate authority: issuing, revocation, and hand-over to a successor authority.
//!
//! Members learn the trusted authorities and the revocations from a signed, versioned *trust list*.
//!
//! A hand-over has three steps, and each waits until every member has followed the previous one. First the
//! new authority is *announced*: both are trusted, and the old one issues. Then the new one *issues*, and
//! every member gets a new certificate. Finally the old one is *dropped*.
//!
//! So no connection is lost, and no member is silently left behind. A member that does not follow is listed,
//! and blocks the hand-over until it comes back or is revoked.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use codeco_actors::acm::answers::{CertAuthority, CertifiedMember, Handover, TrustStatus};
use codeco_protocol::ids::{Identity, MemberId};
use codeco_protocol::units::WallTime;
use codeco_transport::identity::{
    Ca, ChainSummary, DocumentKind, JoinGrant, JoinHandler, JoinRefusal, JoinRequest, KeyHash,
    REVOCATIONS_MAX, Registrar, RenewGrant, RenewHandler, RenewRequest, RenewRequester, Revocation,
    RevocationTarget, SignedDocument, SignedTrust, SpiffeId, TokenId, Trust, TrustClock, TrustList, Validity,
    certificate_pem, read_private, write_private,
};
use parking_lot::{Mutex, MutexGuard};

use super::HubError;
use super::options::HubConfig;

const CA_FILE: &str = "ca.pem";
const NEXT_FILE: &str = "next.pem";
const FORMER_FILE: &str = "former.pem";
const TRUST_FILE: &str = "trust.bin";
const MEMBERS_FILE: &str = "members.json";
/// Maximum size of the file of certified members.
const MEMBERS_FILE_LEN_MAX: u64 = 16 << 20;
/// Maximum number of certified members on record. Further members are certified but not recorded.
const MEMBERS_MAX: usize = 20_000;

/// Returns `true` if a member may receive an issuer certificate, with which it certifies the nodes of its
/// cluster.
pub(super) type IssuerPolicy = Arc<dyn Fn(&Identity) -> bool + Send + Sync>;

struct Inner {
    // The authority that issues certificates now.
    ca: Arc<Ca>,
    // Its predecessor, which also signs trust lists until it is dropped.
    former: Option<Ca>,
    // Its successor, which is announced but does not issue yet.
    next: Option<Ca>,
    members: BTreeMap<MemberId, CertifiedMember>,
}

/// The hub's certificate authority, with its trust list and its record of certified members.
pub(super) struct Authority {
    folder: PathBuf,
    // Admits new members that present a join token.
    registrar: Registrar,
    clock: TrustClock,
    certificate_life: Duration,
    issuer_life: Duration,
    trust: Trust,
    inner: Mutex<Inner>,
    pub(super) issuer_policy: OnceLock<IssuerPolicy>,
}

impl fmt::Debug for Authority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Authority({:?})", self.trust)
    }
}

fn load(path: &Path) -> Result<Option<Ca>, HubError> {
    if path.exists() { Ok(Some(Ca::load(path)?)) } else { Ok(None) }
}

fn remove(path: &Path) -> Result<(), String> {
    match std::fs::remove_file(path) {
        Err(e) if e.kind() != std::io::ErrorKind::NotFound => Err(format!("{}: {e}", path.display())),
        _ => Ok(()),
    }
}

impl Authority {
    /// Loads the authority's folder, and completes any step that a crash interrupted.
    pub(super) fn open(
        config: &HubConfig,
        ca: Arc<Ca>,
        registrar: Registrar,
        clock: &TrustClock,
    ) -> Result<Arc<Self>, HubError> {
        let folder = config.ca.clone();
        let state_error = |path: &Path, detail: String| HubError::State { path: path.to_owned(), detail };
        let trust = Trust::with_authority(ca.trust_domain(), ca.certificate(), ca.key_hash())
            .map_err(|e| HubError::Tls(e.to_string()))?;
        let trust_path = folder.join(TRUST_FILE);
        let former = load(&folder.join(FORMER_FILE))?;
        // The loaded authority can always verify the list: `ca.pem` is replaced before the old authority
        // stops signing.
        trust.load(&trust_path).map_err(|e| state_error(&trust_path, e.to_string()))?;
        let (mut ca, mut next) = (ca, load(&folder.join(NEXT_FILE))?);
        // The list already names the successor as active: a crash came before the key files were swapped.
        if let Some(successor) = next.take_if(|next| next.key_hash() == trust.active()) {
            successor.save(&folder.join(CA_FILE))?;
            remove(&folder.join(NEXT_FILE)).map_err(|e| state_error(&folder, e))?;
            ca = Arc::new(successor);
            registrar.set_ca(Arc::clone(&ca));
        }
        let members_path = folder.join(MEMBERS_FILE);
        let members = match read_private(&members_path, MEMBERS_FILE_LEN_MAX) {
            Ok(content) => {
                let records: Vec<CertifiedMember> = serde_json::from_slice(&content)
                    .map_err(|e| state_error(&members_path, e.to_string()))?;
                records.into_iter().map(|certified| (certified.identity.id, certified)).collect()
            }
            Err(error) if error.is_not_found() => BTreeMap::new(),
            Err(error) => return Err(state_error(&members_path, error.to_string())),
        };
        Ok(Arc::new(Self {
            folder,
            registrar,
            clock: clock.clone(),
            certificate_life: config.certificate_life,
            issuer_life: config.issuer_life,
            trust,
            inner: Mutex::new(Inner { ca, former, next, members }),
            issuer_policy: OnceLock::new(),
        }))
    }

    pub(super) fn trust(&self) -> &Trust {
        &self.trust
    }

    pub(super) fn trust_path(&self) -> PathBuf {
        self.folder.join(TRUST_FILE)
    }

    pub(super) fn ca(&self) -> Arc<Ca> {
        Arc::clone(&self.inner().ca)
    }

    /// Returns the certificates of all trusted authorities, in PEM.
    pub(super) fn pem(&self) -> String {
        self.trust.list().roots.iter().map(|der| certificate_pem(der)).collect()
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock()
    }

    /// Records a certified member and persists the record.
    fn record_member(&self, identity: &Identity, not_after: WallTime) -> Result<(), String> {
        let mut inner = self.inner();
        if inner.members.len() >= MEMBERS_MAX && !inner.members.contains_key(&identity.id) {
            return Ok(());
        }
        inner.members.insert(identity.id, CertifiedMember { identity: identity.clone(), not_after });
        self.write_members(&inner)
    }

    fn write_members(&self, inner: &Inner) -> Result<(), String> {
        let all: Vec<&CertifiedMember> = inner.members.values().collect();
        let text = serde_json::to_vec(&all).map_err(|e| e.to_string())?;
        write_private(&self.folder.join(MEMBERS_FILE), &text).map_err(|e| e.to_string())
    }

    /// Issues a member's new certificate, and an issuer certificate if it asks for one and the policy allows
    /// it.
    fn certify(&self, requester: &Identity, request: &RenewRequest) -> Result<RenewGrant, String> {
        if self.trust.is_member_revoked(requester.id) {
            return Err("this member was revoked".to_owned());
        }
        let (ca, now) = (self.ca(), self.clock.now());
        let validity = Validity::starting(now, self.certificate_life);
        let issued = ca.issue(&request.signing_request, requester, validity).map_err(|e| e.to_string())?;
        let may_be_issuer = || self.issuer_policy.get().is_some_and(|entitled| entitled(requester));
        let made_issuer = match (&request.issuer_request, requester.cluster()) {
            (Some(request), Some(cluster)) if may_be_issuer() => {
                let validity = Validity::starting(now, self.issuer_life);
                let certificate = ca.issue_for_cluster(request, cluster, requester.id, validity);
                Some(certificate.map_err(|e| e.to_string())?)
            }
            _ => None,
        };
        self.record_member(requester, validity.not_after)?;
        Ok(RenewGrant {
            certificate: issued.der,
            issuer: None,
            ca: ca.certificate().to_vec(),
            granted_issuer: made_issuer,
            lifetime_ms: u64::try_from(self.certificate_life.as_millis()).unwrap_or(u64::MAX),
            trust: self.trust.signed(),
        })
    }

    /// Applies `change` to the trust list, then signs, persists and adopts the new list.
    fn publish_list(&self, inner: &Inner, change: impl FnOnce(&mut TrustList)) -> Result<(), String> {
        let mut list = self.trust.list();
        list.version += 1;
        change(&mut list);
        // The current and the former authority sign the list; the successor only once it is active.
        let mut authorities: Vec<&Ca> = vec![&inner.ca];
        authorities.extend(inner.former.as_ref());
        authorities.extend(inner.next.as_ref().filter(|next| next.key_hash() == list.active));
        let signed = SignedTrust::sign(&list, &authorities).map_err(|e| e.to_string())?;
        let content = codeco_protocol::wire::encode(&signed).map_err(|e| e.to_string())?;
        write_private(&self.trust_path(), &content).map_err(|e| e.to_string())?;
        self.trust.adopt(&signed).map(drop).map_err(|e| e.to_string())
    }

    /// Takes the next step of a hand-over if every member has followed the previous one. Returns a
    /// description of the step.
    pub(super) fn step(
        &self,
        statuses: impl FnOnce() -> BTreeMap<MemberId, TrustStatus>,
    ) -> Result<Option<&'static str>, String> {
        let handover = self.handover();
        // The statuses are read only during a hand-over, because that parses a certificate of every member.
        if handover == Handover::None || !self.awaited(&statuses()).is_empty() {
            return Ok(None);
        }
        let mut inner = self.inner();
        match handover {
            Handover::None => Ok(None),
            Handover::Announced => {
                let Some(next) = inner.next.as_ref().map(Ca::key_hash) else {
                    return Err(
                        "the key of the successor is gone: restore next.pem in the authority's folder".into(),
                    );
                };
                inner.ca.save(&self.folder.join(FORMER_FILE)).map_err(|e| e.to_string())?;
                self.publish_list(&inner, |list| list.active = next)?;
                let Some(next) = inner.next.take() else { return Ok(None) };
                next.save(&self.folder.join(CA_FILE)).map_err(|e| e.to_string())?;
                remove(&self.folder.join(NEXT_FILE))?;
                inner.former = Ca::load(&self.folder.join(FORMER_FILE)).ok();
                inner.ca = Arc::new(next);
                self.registrar.set_ca(Arc::clone(&inner.ca));
                Ok(Some(
                    "every member trusts the new authority: it issues from now on, and all get new certificates",
                ))
            }
            Handover::Reissuing => {
                let root = inner.ca.certificate().to_vec();
                let trust = &self.trust;
                let revoked: Vec<MemberId> =
                    inner.members.keys().copied().filter(|id| trust.is_member_revoked(*id)).collect();
                inner.members.retain(|id, _| !revoked.contains(id));
                self.write_members(&inner)?;
                self.publish_list(&inner, |list| {
                    list.roots = vec![root];
                    // The successor has issued no certificates to revoked members, so their revocations are
                    // obsolete.
                    list.revoked.clear();
                })?;
                inner.former = None;
                remove(&self.folder.join(FORMER_FILE))?;
                Ok(Some(
                    "every member has a certificate of the new authority: the old one is trusted no more",
                ))
            }
        }
    }
}

impl CertAuthority for Authority {
    fn members(&self) -> Vec<CertifiedMember> {
        self.inner().members.values().cloned().collect()
    }

    fn revoke(&self, target: RevocationTarget) -> Result<bool, String> {
        let inner = self.inner();
        let list = self.trust.list();
        if list.revoked.iter().any(|revocation| revocation.target == target) {
            return Ok(false);
        }
        if list.revoked.len() >= REVOCATIONS_MAX {
            return Err(format!(
                "{REVOCATIONS_MAX} revocations are listed, which is the limit: `codeco ca rotate` begins a new list"
            ));
        }
        // A used join token still admits the member that used it, its bearer. End that, or the revoked member
        // could rejoin.
        let at = self.clock.now();
        self.registrar.with_book(|book| book.forget_bearers(at)).map_err(|e| e.to_string())?;
        // Every node can read its cluster's standing token, also if nobody has used it.
        let cluster = match &target {
            RevocationTarget::Member(id) => {
                inner.members.get(id).and_then(|member| member.identity.cluster())
            }
            RevocationTarget::Certificate(_) => None,
        };
        self.registrar.with_book(|book| book.close_standing(cluster, at)).map_err(|e| e.to_string())?;
        self.publish_list(&inner, |list| list.revoked.push(Revocation { target, at }))?;
        Ok(true)
    }

    fn rotate(&self) -> Result<bool, String> {
        let mut inner = self.inner();
        if self.handover() != Handover::None {
            return Ok(false);
        }
        if inner.next.is_none() {
            let next = Ca::create(inner.ca.trust_domain(), self.clock.now()).map_err(|e| e.to_string())?;
            next.save(&self.folder.join(NEXT_FILE)).map_err(|e| e.to_string())?;
            inner.next = Some(next);
        }
        let root = inner.next.as_ref().map(|next| next.certificate().to_vec());
        self.publish_list(&inner, |list| list.roots.extend(root))?;
        Ok(true)
    }

    fn sign_rules(&self, version: u64, text: String) -> Result<SignedDocument, String> {
        SignedDocument::sign(DocumentKind::Rules, version, text, &self.ca()).map_err(|e| e.to_string())
    }

    fn handover(&self) -> Handover {
        let list = self.trust.list();
        match list.roots.as_slice() {
            [_] => Handover::None,
            // During a hand-over the old authority is listed first.
            [old, ..] if KeyHash::of_certificate(old) == Ok(list.active) => Handover::Announced,
            _ => Handover::Reissuing,
        }
    }

    fn awaited(&self, statuses: &BTreeMap<MemberId, TrustStatus>) -> Vec<Identity> {
        let (list, handover) = (self.trust.list(), self.handover());
        let has_followed = |status: &TrustStatus| match handover {
            Handover::None => true,
            // `status.trust` is the version of the member's trust list.
            Handover::Announced => status.trust >= list.version,
            Handover::Reissuing => status.authority == list.active,
        };
        let members = self.inner().members.clone();
        // A member is awaited unless it is revoked or its status shows that it has followed.
        members
            .into_values()
            .filter(|member| !self.trust.is_member_revoked(member.identity.id))
            .filter(|member| !statuses.get(&member.identity.id).is_some_and(has_followed))
            .map(|member| member.identity)
            .collect()
    }
}

#[async_trait]
impl RenewHandler for Authority {
    async fn renew(&self, requester: RenewRequester, request: RenewRequest) -> Result<RenewGrant, String> {
        // Blocking is acceptable: the files are small, and a member renews only every sixteen hours.
        tokio::task::block_in_place(|| self.certify(requester.identity(), &request))
    }
}

#[async_trait]
impl JoinHandler for Authority {
    async fn join(&self, peer: std::net::SocketAddr, request: JoinRequest) -> Result<JoinGrant, JoinRefusal> {
        let grant = self.registrar.join(peer, request).await?;
        if let Ok(id) = SpiffeId::of_certificate(&grant.certificate) {
            let chain = [grant.certificate.clone().into()];
            let not_after = ChainSummary::of(&chain).map_or(WallTime(0), |chain| chain.validity.not_after);
            if let Err(error) = tokio::task::block_in_place(|| self.record_member(&id.identity, not_after)) {
                tracing::warn!(%error, "the authority could not record a new member");
            }
        }
        Ok(grant)
    }

    fn is_founder(&self, token: TokenId, member: MemberId) -> bool {
        self.registrar.is_founder(token, member)
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::ids::{ClusterName, Role};
    use codeco_transport::identity::{JoinRefusalCode, MemberKey, TokenBook, TokenBookLimits, TrustDomain};

    use super::super::options::HubOptions;
    use super::*;

    fn open(folder: &Path) -> Arc<Authority> {
        let options = HubOptions { state: Some(folder.to_owned()), ..HubOptions::default() };
        let config = options.resolve().unwrap();
        std::fs::create_dir_all(&config.ca).unwrap();
        let clock = TrustClock::with_source(|| WallTime(1_800_000_000_000));
        let path = config.ca.join(CA_FILE);
        if !path.exists() {
            let domain = TrustDomain::new("fleet.example").unwrap();
            Ca::create(&domain, clock.now()).unwrap().save(&path).unwrap();
        }
        let ca = Arc::new(Ca::load(&path).unwrap());
        let book = TokenBook::open(&folder.join("tokens.json"), TokenBookLimits::default()).unwrap();
        let registrar = Registrar::new(Arc::clone(&ca), book, clock.clone(), config.certificate_life);
        Authority::open(&config, ca, registrar, &clock).unwrap()
    }

    fn node(id: u128) -> Identity {
        Identity { role: Role::Node(ClusterName::new("north").unwrap()), id: MemberId(id) }
    }

    /// Returns a renewal request, which also asks for an issuer certificate if `wants_issuer`.
    fn request(wants_issuer: bool) -> RenewRequest {
        let request = || MemberKey::generate().unwrap().signing_request().unwrap();
        RenewRequest { signing_request: request(), issuer_request: wants_issuer.then(request) }
    }

    fn trust_status(list_version: u64, authority: KeyHash) -> TrustStatus {
        TrustStatus { trust: list_version, authority }
    }

    #[test]
    fn handover_waits_for_every_member_at_each_step_and_survives_restarts() {
        let folder = tempfile::tempdir().unwrap();
        let authority = open(folder.path());
        let old = authority.ca().key_hash();
        for id in [1, 2] {
            authority.certify(&node(id), &request(false)).unwrap();
        }
        assert!(authority.rotate().unwrap() && !authority.rotate().unwrap(), "one at a time");
        assert_eq!((authority.handover(), authority.trust().version()), (Handover::Announced, 1));
        // Member 1 has version 1 of the trust list, which announces the successor; member 2 still has version
        // 0.
        let mut statuses =
            BTreeMap::from([(MemberId(1), trust_status(1, old)), (MemberId(2), trust_status(0, old))]);
        assert_eq!(authority.step(|| statuses.clone()).unwrap(), None);
        assert_eq!(authority.awaited(&statuses), [node(2)]);
        assert_eq!(authority.step(BTreeMap::new).unwrap(), None, "nobody heard is nobody who has followed");

        let authority = open(folder.path());
        assert_eq!(authority.awaited(&BTreeMap::new()).len(), 2, "known after a restart");
        statuses.insert(MemberId(2), trust_status(1, old));
        assert!(authority.step(|| statuses.clone()).unwrap().is_some());
        let new = authority.ca().key_hash();
        assert_ne!(new, old);
        assert_eq!(authority.handover(), Handover::Reissuing);
        assert_eq!(authority.step(|| statuses.clone()).unwrap(), None, "all still have old certificates");

        let authority = open(folder.path());
        assert_eq!((authority.handover(), authority.ca().key_hash()), (Handover::Reissuing, new));
        statuses.insert(MemberId(1), trust_status(2, new));
        // The second member is not coming back.
        assert!(authority.revoke(RevocationTarget::Member(MemberId(2))).unwrap());
        assert!(authority.certify(&node(2), &request(false)).unwrap_err().contains("revoked"));
        assert!(authority.step(|| statuses.clone()).unwrap().is_some());
        assert_eq!(authority.handover(), Handover::None);
        let authority = open(folder.path());
        assert_eq!((authority.handover(), authority.ca().key_hash()), (Handover::None, new));
        assert_eq!(authority.trust().list().revoked, [], "the successor has certified none of them");
        assert_eq!(authority.members().len(), 1);
    }

    #[test]
    fn revoked_member_cannot_rejoin_with_its_join_token() {
        let folder = tempfile::tempdir().unwrap();
        let authority = open(folder.path());
        let registrar = &authority.registrar;
        let token = registrar.create_token(node(1).role, std::time::Duration::from_secs(3600)).unwrap();
        let signing_request = MemberKey::generate().unwrap().signing_request().unwrap();
        let request = JoinRequest { token: token.id, secret: token.secret, signing_request };
        registrar.admit(&request).unwrap();
        let again = registrar.admit(&request).unwrap();
        let chain = [again.certificate.into()];
        let serial = ChainSummary::of(&chain).unwrap().serial;
        assert!(authority.revoke(RevocationTarget::Certificate(serial)).unwrap());
        assert_eq!(registrar.admit(&request).unwrap_err().code, JoinRefusalCode::UsedToken);
    }

    #[test]
    fn handover_interrupted_by_a_crash_is_finished_at_the_next_start() {
        let folder = tempfile::tempdir().unwrap();
        let authority = open(folder.path());
        let old = authority.ca();
        authority.rotate().unwrap();
        authority.step(BTreeMap::new).unwrap();
        let new = authority.ca();
        let ca_folder = folder.path().join("ca");
        // Simulate a crash right after the list was written.
        new.save(&ca_folder.join(NEXT_FILE)).unwrap();
        old.save(&ca_folder.join(CA_FILE)).unwrap();
        let authority = open(folder.path());
        assert_eq!(authority.ca().key_hash(), new.key_hash());
        assert!(!ca_folder.join(NEXT_FILE).exists());
        assert_eq!(Ca::load(&ca_folder.join(CA_FILE)).unwrap().key_hash(), new.key_hash());
    }

    #[test]
    fn issuer_certificate_is_granted_only_if_the_policy_allows_it() {
        let folder = tempfile::tempdir().unwrap();
        let authority = open(folder.path());
        let without_policy = authority.certify(&node(1), &request(true)).unwrap();
        assert!(without_policy.granted_issuer.is_none());
        assert!(authority.issuer_policy.set(Arc::new(|member: &Identity| member.id == MemberId(1))).is_ok());
        assert!(authority.certify(&node(1), &request(true)).unwrap().granted_issuer.is_some());
        assert!(authority.certify(&node(2), &request(true)).unwrap().granted_issuer.is_none());
        assert!(authority.certify(&node(1), &request(false)).unwrap().granted_issuer.is_none());
    }
}
