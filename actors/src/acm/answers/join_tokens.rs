//! The making of join tokens.

use std::time::Duration;

use codeco_api::fleet::{ApiError, NewToken};
use codeco_protocol::api::codes;
use codeco_protocol::ids::Role;
use codeco_transport::identity::Invitation;

use super::fleet::{MemberFleet, error};

/// Maximum lifetime of a join token, in seconds.
const TOKEN_TTL_MAX: u64 = 30 * 24 * 3_600;

impl MemberFleet {
    pub(super) async fn make_join_token(
        &self,
        scope: Role,
        ttl_seconds: u64,
        invitation: Invitation,
    ) -> Result<NewToken, ApiError> {
        if ttl_seconds == 0 || ttl_seconds > TOKEN_TTL_MAX {
            let message = format!("ttlSeconds: found {ttl_seconds}, expected 1 to {TOKEN_TTL_MAX}");
            return Err(error(
                422,
                codes::INVALID_TTL,
                None,
                message,
                "choose a shorter lifetime; no token was made",
            ));
        }
        // A founding token makes its node the first voter of a new electorate.
        if invitation.founds {
            self.ensure_can_found(&scope).await?;
        }
        let Some(registrar) = self.registrar.clone() else {
            let message =
                format!("the agent on {} answered, but only a hub can create join tokens", self.member.name);
            return Err(error(
                409,
                codes::TOKEN_NOT_MADE,
                None,
                message,
                "start the hub, or select its context with `codeco context use`, and try again",
            ));
        };
        let created = tokio::task::spawn_blocking(move || {
            registrar.invite(scope, invitation, Duration::from_secs(ttl_seconds))
        });
        let failed = |e: String| error(503, codes::TOKEN_NOT_MADE, None, e, "no token was made; try again");
        let token = created.await.map_err(|e| failed(e.to_string()))?.map_err(|e| failed(e.to_string()))?;
        let hubs =
            self.member.shared_state.address().map(|address| address.to_string()).into_iter().collect();
        Ok(NewToken { token: token.to_text(), expires_at: token.expires.0, hubs })
    }
}
