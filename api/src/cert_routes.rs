//! The handlers of the routes for certificates and their authority.

use codeco_protocol::api::{CaView, CertView, List, RevokedView};

use crate::call::Call;
use crate::fleet::Filter;
use crate::reply::Reply;
use crate::requests::RevokeRequest;

pub(crate) async fn list(call: &Call, filter: Filter) -> Reply<List<CertView>> {
    call.fleet().certs(filter).await
}

pub(crate) async fn revoke(call: &Call, request: RevokeRequest) -> Reply<RevokedView> {
    call.concerns(&request.target);
    call.fleet().revoke(request.target).await
}

pub(crate) async fn ca(call: &Call) -> Reply<CaView> {
    call.fleet().ca().await
}

pub(crate) async fn rotate_ca(call: &Call) -> Reply<CaView> {
    call.fleet().rotate_ca().await
}
