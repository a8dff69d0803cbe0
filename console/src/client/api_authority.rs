//! Fetches the authority of a member's API. Only that member may answer, or another could pass its own authority
//! off as that one.

use std::time::Duration;

use codeco_api::{ApiAuthorityView, EndpointView, routes};
use codeco_protocol::api::codes;
use ureq::http::Method;

use super::{ApiEndpoint, Client};
use crate::contexts::Context;
use crate::failure::Failure;

/// An agent accepts the proof of a token only once it has heard of the token's key from the hub.
const PROOF_TRIES_MAX: u32 = 5;
const PROOF_PAUSE: Duration = Duration::from_secs(1);

impl Client {
    fn api_authority_at(&self, endpoint: &ApiEndpoint) -> Result<ApiAuthorityView, Failure> {
        let path = routes::SHOW_API_CA.path(&[]);
        self.parse(&path, &self.call_at(endpoint, &Method::GET, &path, &[], None)?.bytes)
    }

    /// Asks the hub, and no other member in its place.
    pub(crate) fn api_authority_of_hub(&self) -> Result<ApiAuthorityView, Failure> {
        self.ask_hub(&routes::SHOW_API_CA.path(&[]))
    }

    /// Asks an agent, which must show the certificate of its id, and gets a proof in place of the token.
    pub(crate) fn api_authority_of(&self, agent: EndpointView) -> Result<ApiAuthorityView, Failure> {
        let context = Context { members: Vec::new(), ..self.referrals.context.clone() };
        let client = Self::build(&context, self.referrals.call_max, &[agent])?;
        let endpoint = client.endpoints.last().filter(|endpoint| endpoint.is_learned);
        let endpoint =
            endpoint.ok_or_else(|| Failure::usage("expected an agent's API as https://HOST:PORT"))?;
        for _ in 1..PROOF_TRIES_MAX {
            match client.api_authority_at(endpoint) {
                Err(refusal) if refusal.body.code == codes::UNAUTHENTICATED.as_str() => {
                    std::thread::sleep(PROOF_PAUSE);
                }
                answer => return answer,
            }
        }
        client.api_authority_at(endpoint)
    }
}
