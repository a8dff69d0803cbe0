//! Sample keys and certificates. Key generation cannot be seeded, so they differ in each process.

use std::sync::OnceLock;
use std::time::Duration;

use codeco_protocol::ids::Role;
use codeco_protocol::units::WallTime;
use codeco_transport::identity::{
    Ca, Invitation, JoinGrant, JoinRefusal, JoinRefusalCode, JoinReply, JoinRequest, JoinToken, MemberKey,
    RenewGrant, RenewReply, RenewRequest, Revocation, RevocationTarget, SignedTrust, TokenBook,
    TokenBookLimits, Trust, TrustDomain, TrustList, Validity,
};

use super::{OWN, cluster, node};

/// The trust domain.
pub(crate) const DOMAIN: &str = "fleet.example";

/// Issue time of all samples.
const NOW: WallTime = WallTime(1_800_000_000_000);

struct IdentitySamples {
    key: MemberKey,
    ca: Ca,
    chain: Vec<Vec<u8>>,
    token: JoinToken,
    trust: SignedTrust,
}

fn cached() -> &'static IdentitySamples {
    static SAMPLES: OnceLock<IdentitySamples> = OnceLock::new();
    SAMPLES.get_or_init(|| make().unwrap_or_else(|error| panic!("cannot generate the sample keys: {error}")))
}

fn make() -> Result<IdentitySamples, Box<dyn std::error::Error>> {
    let key = MemberKey::generate()?;
    let ca = Ca::create(&TrustDomain::new(DOMAIN)?, NOW)?;
    let validity = Validity::starting(NOW, Duration::from_secs(86_400));
    let request = key.signing_request()?;
    let member_certificate = ca.issue(&request, &node(1), validity)?;
    let issuer = ca.issue_for_cluster(&request, &cluster("c"), OWN, validity)?;
    let chain = vec![member_certificate.der.clone(), issuer, ca.certificate().to_vec()];
    let folder = std::env::temp_dir().join(format!("codeco-fuzz-{}", std::process::id()));
    std::fs::create_dir_all(&folder)?;
    let mut book = TokenBook::open(&folder.join("tokens"), TokenBookLimits::default())?;
    let scope = Role::Node(cluster("north"));
    let token = book.create(scope, Invitation::default(), ca.key_hash(), (NOW, Duration::from_secs(60)))?;
    std::fs::remove_dir_all(&folder)?;
    let list = TrustList {
        trust_domain: DOMAIN.to_owned(),
        version: 3,
        roots: vec![ca.certificate().to_vec()],
        active: ca.key_hash(),
        revoked: vec![Revocation { target: RevocationTarget::Member(OWN), at: NOW }],
    };
    let trust = SignedTrust::sign(&list, &[&ca])?;
    Ok(IdentitySamples { key, ca, chain, token, trust })
}

pub(crate) fn key() -> &'static MemberKey {
    &cached().key
}

/// A member's certificate, its cluster issuer's certificate, and the CA certificate.
pub(crate) fn chain() -> Vec<Vec<u8>> {
    cached().chain.clone()
}

pub(crate) fn join_token() -> JoinToken {
    cached().token.clone()
}

pub(crate) fn join_request() -> JoinRequest {
    let JoinToken { id, secret, .. } = join_token();
    JoinRequest { token: id, secret, signing_request: key().signing_request().unwrap_or_default() }
}

pub(crate) fn join_replies() -> Vec<JoinReply> {
    // The chain is: member, cluster issuer, CA.
    let chain = chain();
    let grant =
        || JoinGrant { trust_domain: DOMAIN.to_owned(), certificate: chain[0].clone(), ca: chain[2].clone() };
    let refusal = JoinRefusal { code: JoinRefusalCode::UsedToken, detail: "no".to_owned() };
    vec![JoinReply::Granted(grant()), JoinReply::Founder(grant()), JoinReply::Refused(refusal)]
}

pub(crate) fn renew_request() -> RenewRequest {
    let signing_request = key().signing_request().unwrap_or_default();
    RenewRequest { issuer_request: Some(signing_request.clone()), signing_request }
}

pub(crate) fn renew_replies() -> Vec<RenewReply> {
    let chain = chain();
    let grant = RenewGrant {
        certificate: chain[0].clone(),
        issuer: None,
        ca: chain[2].clone(),
        granted_issuer: Some(chain[1].clone()),
        lifetime_ms: 86_400_000,
        trust: Some(signed_trust().clone()),
    };
    vec![RenewReply::Granted(Box::new(grant)), RenewReply::Refused("no".to_owned())]
}

/// A trust store with only the sample CA.
pub(crate) fn trust() -> Trust {
    let ca = &cached().ca;
    Trust::with_authority(ca.trust_domain(), ca.certificate(), ca.key_hash())
        .unwrap_or_else(|error| panic!("the samples' authority: {error}"))
}

pub(crate) fn signed_trust() -> &'static SignedTrust {
    &cached().trust
}
