//! The hub's answers to inspection requests, which members send to each other directly: renewing a
//! certificate or a standing join token, and forgetting a member.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use codeco_api::AuditEntry;
use codeco_fabric::peers::{InspectRequest, Inspector, LinksMessage, StandingAnswer};
use codeco_fabric::process::Member;
use codeco_fabric::supervision::ChildRef;
use codeco_protocol::ids::Identity;
use codeco_transport::identity::{Registrar, StandingError, TokenId, TrustClock, Validity};

use super::observer::leads_its_cluster;

pub(super) struct HubInspector {
    pub(super) registrar: Registrar,
    pub(super) clock: TrustClock,
    pub(super) certificate_life: Duration,
    pub(super) identity: Identity,
    pub(super) links: ChildRef<LinksMessage>,
    pub(super) member: Arc<Member>,
    pub(super) standing_token_life: Option<Duration>,
}

impl HubInspector {
    /// Answers a lead that has the token `held`. The cluster is that of its certificate. Writes to disk.
    fn standing_token(&self, from: &Identity, held: Option<TokenId>) -> Result<StandingAnswer, String> {
        let now = self.clock.now();
        let mut entry = AuditEntry::of_member(now, self.member.full_name(), from, "standing join token");
        let refuse = |entry: &AuditEntry, why: String| {
            self.member.audit.record_refusal(entry);
            why
        };
        let Some(life) = self.standing_token_life else {
            return Err("the hub makes no standing tokens (--standing-token-hours 0)".to_owned());
        };
        let Some(cluster) = from.cluster() else {
            return Err(refuse(&entry, "only a leader gets a standing token".to_owned()));
        };
        if !leads_its_cluster(&self.member.shared_state, from) {
            return Ok(StandingAnswer::Later(
                "the hub does not know this node as its cluster's leader".to_owned(),
            ));
        }
        entry.objects.push(format!("join token for cluster/{cluster}"));
        let ca = self.registrar.ca().key_hash();
        match self.registrar.with_book(|book| book.renew_standing(cluster, held, ca, (now, life))) {
            Ok(None) => Ok(StandingAnswer::Keep),
            Ok(Some(token)) => {
                entry.objects.push(format!("token/{}", token.id));
                self.member.audit.record(&AuditEntry { allowed: true, status: Some(200), ..entry }, true);
                Ok(StandingAnswer::New(token.to_text()))
            }
            Err(error @ StandingError::Revoked(_)) => Err(refuse(&entry, error.to_string())),
            Err(StandingError::Book(error)) => Ok(StandingAnswer::Later(error.to_string())),
        }
    }
}

#[async_trait]
impl Inspector for HubInspector {
    async fn answer(&self, from: &Identity, request: InspectRequest) -> Result<Vec<u8>, String> {
        match request {
            // Role and cluster come from the certificate of the connection, never from the request.
            InspectRequest::Renew { signing_request } => {
                let validity = Validity::starting(self.clock.now(), self.certificate_life);
                let ca = self.registrar.ca();
                let issued = ca.issue(&signing_request, from, validity).map_err(|e| e.to_string())?;
                Ok(issued.der)
            }
            InspectRequest::StandingToken { held } => {
                // Blocking is acceptable: the files are small, and a cluster needs two tokens a day.
                let answer = tokio::task::block_in_place(|| self.standing_token(from, held.map(TokenId)))?;
                serde_json::to_vec(&answer).map_err(|e| e.to_string())
            }
            // Forgetting removes a member permanently, so only this hub itself may ask for it.
            InspectRequest::Forget(member) if *from == self.identity => self
                .links
                .send(LinksMessage::Forget(member))
                .map(|()| Vec::new())
                .map_err(|e| format!("{e:?}")),
            _ => Err("a hub answers this request only through its API".into()),
        }
    }
}
