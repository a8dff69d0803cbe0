//! API answers about certificates: listing, revocation and hand-over of the authority.
//!
//! A hand-over here replaces the fleet's certificate authority by a successor. The trust list is the
//! versioned list of trusted authorities and of revocations.

use std::collections::BTreeMap;
use std::sync::Arc;

use codeco_api::fleet::{ApiError, Filter};
use codeco_fabric::evidence::NewEvent;
use codeco_fabric::peers::SharedState;
use codeco_membership::View;
use codeco_protocol::api::{
    CaView, CertState, CertView, Condition, ConditionStatus, EventType, List, RevokedView, codes,
};
use codeco_protocol::gossip::CertificateFact;
use codeco_protocol::ids::{Identity, MemberId};
use codeco_protocol::serial::Serial;
use codeco_protocol::units::WallTime;
use codeco_transport::identity::{ChainSummary, KeyHash, RevocationTarget, Trust, certificate_pem};
use serde::{Deserialize, Serialize};

use super::fleet::{MemberFleet, error};

/// Phase of a hand-over to another authority.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Handover {
    /// No hand-over is under way.
    None,
    /// The successor is being announced to all members.
    Announced,
    /// The successor is active, and all members get new certificates.
    Reissuing,
}

/// A member whose certificate this authority issued.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CertifiedMember {
    /// The member's identity.
    pub identity: Identity,
    /// Expiry of the last certificate that this authority issued to the member.
    pub not_after: WallTime,
}

/// A member's progress in following the authority, as the member reports it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TrustStatus {
    /// Version of the trust list that the member uses.
    pub trust: u64,
    /// The authority that its certificate chains to.
    pub authority: KeyHash,
}

/// Operations of a certificate authority that the API offers. They write to disk.
pub trait CertAuthority: Send + Sync + 'static {
    /// Returns the members certified by this authority, whether reachable or not.
    fn members(&self) -> Vec<CertifiedMember>;
    /// Revokes a member or a certificate. Returns `false` if it was already revoked.
    ///
    /// # Errors
    /// A message for the user if the change could not be persisted.
    fn revoke(&self, target: RevocationTarget) -> Result<bool, String>;
    /// Begins a hand-over to a new authority. Returns `false` if one is already under way.
    ///
    /// # Errors
    /// A message for the user if the change could not be persisted.
    fn rotate(&self) -> Result<bool, String>;
    /// Signs a version of the fleet's rules.
    ///
    /// # Errors
    /// A message for the user.
    fn sign_rules(
        &self,
        version: u64,
        text: String,
    ) -> Result<codeco_transport::identity::SignedDocument, String>;
    /// Returns the phase of the hand-over.
    fn handover(&self) -> Handover;
    /// Returns the members that the next step of the hand-over waits for.
    fn awaited(&self, statuses: &BTreeMap<MemberId, TrustStatus>) -> Vec<Identity>;
}

/// Summarises the certificate chain that a member has published.
fn chain_summary(fact: &CertificateFact) -> Option<ChainSummary> {
    // The chain comes from another member, so at most four certificates are read.
    let chain: Vec<_> = fact.chain.iter().take(4).map(|der| der.as_slice().into()).collect();
    ChainSummary::of(&chain).ok()
}

/// Returns the key hash of the authority, whose certificate is the last of the chain.
fn authority_of(fact: &CertificateFact) -> Option<KeyHash> {
    fact.chain.last().and_then(|der| KeyHash::of_certificate(der).ok())
}

/// Returns the trust status that each member has published.
pub fn trust_statuses(shared_state: &SharedState) -> BTreeMap<MemberId, TrustStatus> {
    shared_state.with_views(|views| {
        let published = views.iter().filter_map(|view| {
            let fact = view.certificate()?;
            Some((view.identity.id, TrustStatus { trust: fact.trust, authority: authority_of(fact)? }))
        });
        published.collect()
    })
}

/// Returns a node's conditions that concern its identity: revocation and a wrong wall clock.
pub(super) fn conditions(shared_state: &SharedState, view: &View) -> Vec<Condition> {
    let mut conditions = Vec::new();
    let mut add = |kind: &str, reason: &str, message: &str, since| {
        conditions.push(Condition {
            kind: kind.into(),
            status: ConditionStatus::True,
            reason: reason.into(),
            message: message.into(),
            last_transition_time: since,
        });
    };
    let fact = view.certificate();
    let trust = shared_state.transport.trust();
    // Reading a chain costs more than all the rest of a node's row.
    let chain = fact.filter(|_| trust.has_revocations()).and_then(chain_summary);
    let revoked = trust.is_member_revoked(view.identity.id)
        || chain.as_ref().is_some_and(|chain| trust.revoked(chain).is_some());
    if revoked {
        let message = "the node was revoked: no member connects to it, and its certificate is not renewed";
        add(
            "CertificateRevoked",
            "Revoked",
            message,
            trust.list().revoked.last().map_or(WallTime(0), |r| r.at),
        );
    }
    if fact.is_some_and(|fact| fact.clock_unknown) {
        let message = "its wall clock is behind the last time that it recorded: set the clock";
        let since = view.member().map_or(WallTime(0), |member| member.started);
        add("ClockUnknown", "WallClockBehind", message, since);
    }
    conditions
}

impl MemberFleet {
    pub(super) fn trust(&self) -> &Trust {
        self.member.shared_state.transport.trust()
    }

    /// Returns `CLUSTER/NODE`, the name of a hub, or else the identity.
    fn display_name(&self, identity: &Identity) -> String {
        let name = if *identity == self.member.shared_state.own {
            Some(self.member.name.clone())
        } else {
            let view = self.member.shared_state.view(identity.id);
            view.and_then(|view| view.member().map(|fact| fact.name.clone()))
        };
        match (identity.cluster(), name) {
            (Some(cluster), Some(name)) => format!("{cluster}/{name}"),
            (None, Some(name)) => name,
            (_, None) => identity.to_string().trim_start_matches('/').to_owned(),
        }
    }

    fn cert_view(&self, identity: &Identity, fact: &CertificateFact, now: WallTime) -> Option<CertView> {
        let chain = chain_summary(fact)?;
        let not_after = chain.validity.not_after;
        // Renewal is due in the last third of the validity period.
        let is_due = now.0 + not_after.0.saturating_sub(chain.validity.not_before.0) / 3 >= not_after.0;
        let revoked = self.trust().is_member_revoked(identity.id) || self.trust().revoked(&chain).is_some();
        let state = match () {
            () if revoked => CertState::Revoked,
            () if not_after < now => CertState::Expired,
            () if is_due => CertState::Due,
            () => CertState::Valid,
        };
        // An issuer other than the authority is named as a member with the same role as the certificate's
        // owner.
        let issuer_name = |holder: MemberId| {
            let role = identity.role.clone();
            self.display_name(&Identity { role, id: holder })
        };
        Some(CertView {
            member: self.display_name(identity),
            id: identity.id,
            serial: Some(chain.serial.to_string()),
            issuer: chain.issuer.map_or("authority".to_owned(), |by| issuer_name(by.holder)),
            authority: authority_of(fact).map(|hash| hash.to_string()),
            not_after,
            state,
            renewals: fact.renewals,
            renewed: fact.renewed,
            issues_until: fact.issuer.map(|(_, until)| until),
            clock_unknown: fact.clock_unknown,
            trust: fact.trust,
        })
    }

    /// Lists all known certificates, sorted by member.
    pub(super) fn certs_now(&self, filter: &Filter) -> List<CertView> {
        let (shared_state, now) =
            (&self.member.shared_state, self.member.shared_state.transport.clock().now());
        let mut by_member: BTreeMap<MemberId, CertView> = BTreeMap::new();
        let views: Vec<(Identity, CertificateFact)> = shared_state.with_views(|views| {
            views.iter().filter_map(|v| Some((v.identity.clone(), v.certificate()?.clone()))).collect()
        });
        let mut identities: BTreeMap<MemberId, Identity> = BTreeMap::new();
        for (identity, fact) in &views {
            identities.insert(identity.id, identity.clone());
            by_member.extend(self.cert_view(identity, fact, now).map(|cert| (identity.id, cert)));
        }
        // Members that the authority certified but that have published no certificate.
        for certified in self.authority.as_ref().map_or_default(|authority| authority.members()) {
            let id = certified.identity.id;
            identities.entry(id).or_insert_with(|| certified.identity.clone());
            let state =
                if self.trust().is_member_revoked(id) { CertState::Revoked } else { CertState::Unknown };
            by_member.entry(id).or_insert_with(|| CertView {
                member: self.display_name(&certified.identity),
                id,
                serial: None,
                issuer: "authority".to_owned(),
                authority: None,
                not_after: certified.not_after,
                state,
                renewals: 0,
                renewed: None,
                issues_until: None,
                clock_unknown: false,
                trust: 0,
            });
        }
        // This member's own entry comes from the credentials that it uses now.
        let own = shared_state.own.clone();
        let credentials = shared_state.transport.credentials();
        let fact = CertificateFact {
            chain: credentials.chain().iter().map(|der| der.to_vec()).collect(),
            renewals: 0,
            renewed: None,
            issuer: None,
            clock_unknown: shared_state.transport.clock().is_behind(),
            trust: self.trust().version(),
        };
        by_member.extend(self.cert_view(&own, &fact, now).map(|cert| (own.id, cert)));
        let mut certs: Vec<CertView> = by_member.into_values().collect();
        certs.retain(|cert| {
            let cert_cluster = identities.get(&cert.id).and_then(Identity::cluster);
            filter.cluster.as_ref().is_none_or(|cluster| cert_cluster == Some(cluster))
                && filter.node.as_ref().is_none_or(|node| cert.member.ends_with(&format!("/{node}")))
        });
        certs.sort_by(|a, b| (&a.member, a.id).cmp(&(&b.member, b.id)));
        List::new("Cert", certs)
    }

    /// Resolves the target of a revocation: a member by name or id, or a certificate by serial number. Also
    /// returns a description of it for the user.
    fn resolve_target(&self, target: &str) -> Result<(RevocationTarget, String), ApiError> {
        let certs = self.certs_now(&Filter::default()).items;
        let own = self.member.shared_state.own.id;
        let by_name: Vec<&CertView> =
            certs.iter().filter(|cert| cert.member == target || cert.id.to_string() == target).collect();
        let ensure_not_self = |id: MemberId| {
            if id != own {
                return Ok(());
            }
            let message = "a hub does not revoke itself".to_owned();
            let next = "to replace its authority, use `codeco ca rotate`; nothing was revoked";
            Err(error(422, codes::INVALID_REQUEST, Some(target.into()), message, next))
        };
        match by_name.as_slice() {
            [cert] => {
                ensure_not_self(cert.id)?;
                return Ok((
                    RevocationTarget::Member(cert.id),
                    format!("member {} ({})", cert.member, cert.id),
                ));
            }
            [] => {}
            _ => {
                let ids: Vec<String> = by_name.iter().map(|cert| cert.id.to_string()).collect();
                let message = format!("{target} names {} members: {}", ids.len(), ids.join(", "));
                let next = "revoke by id; nothing was revoked";
                return Err(error(409, codes::INVALID_REQUEST, Some(target.into()), message, next));
            }
        }
        if let Ok(serial) = target.parse::<Serial>() {
            let owner = certs.iter().find(|cert| cert.serial.as_deref() == Some(target));
            if let Some(owner) = owner {
                ensure_not_self(owner.id)?;
            }
            let owner_suffix = owner.map_or(String::new(), |cert| format!(" of {}", cert.member));
            return Ok((
                RevocationTarget::Certificate(serial),
                format!("certificate {serial}{owner_suffix}"),
            ));
        }
        let message = format!("no member and no certificate {target} is known here");
        let next =
            "`codeco get certs -o wide` lists members, ids and serial numbers; write a node as CLUSTER/NODE";
        Err(error(404, codes::CERT_NOT_FOUND, Some(target.into()), message, next))
    }

    pub(super) fn revoke_target(&self, target: &str) -> Result<RevokedView, ApiError> {
        let authority = self.require_authority()?;
        let (resolved, description) = self.resolve_target(target)?;
        let revoked = tokio::task::block_in_place(|| authority.revoke(resolved));
        let is_new = revoked.map_err(|e| self.unavailable(e))?;
        if is_new {
            self.member.events.record(NewEvent {
                kind: EventType::Warning,
                reason: "Revoked",
                object_kind: "Member",
                object: target.to_owned(),
                message: format!("{description} is revoked; every member is notified"),
            });
        }
        Ok(RevokedView { what: description, before: !is_new, trust: self.trust().version() })
    }

    pub(super) fn require_authority(&self) -> Result<&Arc<dyn CertAuthority>, ApiError> {
        self.authority.as_ref().ok_or_else(|| {
            let message = format!("{} is not a certificate authority", self.member.name);
            error(
                409,
                codes::CA_UNAVAILABLE,
                Some(self.member.name.clone()),
                message,
                "select a hub's context with `codeco context use`; nothing was done",
            )
        })
    }

    pub(super) fn unavailable(&self, detail: String) -> ApiError {
        let next = "make sure that the authority's folder is writable, and try again";
        error(503, codes::CA_UNAVAILABLE, Some(self.member.name.clone()), detail, next)
    }

    pub(super) fn begin_handover(&self) -> Result<CaView, ApiError> {
        let authority = self.require_authority()?;
        let begun = tokio::task::block_in_place(|| authority.rotate());
        if begun.map_err(|e| self.unavailable(e))? {
            self.member.events.record(NewEvent {
                kind: EventType::Normal,
                reason: "AuthorityHandover",
                object_kind: "Member",
                object: self.member.name.clone(),
                message: "a new authority is announced to all members; both are trusted".into(),
            });
        }
        Ok(self.ca_now())
    }

    pub(super) fn ca_now(&self) -> CaView {
        let list = self.trust().list();
        let statuses = trust_statuses(&self.member.shared_state);
        let authority = self.authority.as_ref();
        let awaited = authority.map_or_default(|authority| authority.awaited(&statuses));
        let handover = authority.map_or(Handover::None, |authority| authority.handover());
        let hashes = list.roots.iter().filter_map(|der| KeyHash::of_certificate(der).ok());
        CaView {
            authority: list.active.to_string(),
            trusted: hashes.map(|hash| hash.to_string()).collect(),
            certificates: list.roots.iter().map(|der| certificate_pem(der)).collect(),
            handover: match handover {
                Handover::None => "none",
                Handover::Announced => "madeKnown",
                Handover::Reissuing => "reissuing",
            }
            .to_owned(),
            awaited: awaited.iter().map(|identity| self.display_name(identity)).collect(),
            trust: list.version,
            revocations: u32::try_from(list.revoked.len()).unwrap_or(u32::MAX),
        }
    }
}
