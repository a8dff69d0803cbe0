//! The hub's answers to inspection requests, which members send to each other directly: renewing a
//! certificate and forgetting a member.

use std::time::Duration;

use async_trait::async_trait;
use codeco_fabric::peers::{InspectRequest, Inspector, LinksMessage};
use codeco_fabric::supervision::ChildRef;
use codeco_protocol::ids::Identity;
use codeco_transport::identity::{Registrar, TrustClock, Validity};

pub(super) struct HubInspector {
    pub(super) registrar: Registrar,
    pub(super) clock: TrustClock,
    pub(super) certificate_life: Duration,
    pub(super) identity: Identity,
    pub(super) links: ChildRef<LinksMessage>,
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
