//! The handlers of the routes for certificates and their authority.

use axum::http::StatusCode;
use codeco_protocol::api::{CaView, CertView, List, RevokedView, codes};

use crate::call::Call;
use crate::fleet::{ApiError, Filter};
use crate::named_certificate::ApiAuthorityView;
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

pub(crate) async fn api_ca(call: &Call) -> Reply<ApiAuthorityView> {
    call.shared.access.api_authority.clone().ok_or_else(|| {
        let message = format!("the API of {} has no certificate with host names", call.shared.member);
        ApiError::new(StatusCode::NOT_FOUND, codes::NOT_FOUND, message)
            .next("start that member with --api-name, or set its chart's value apiNames")
    })
}

pub(crate) async fn rotate_ca(call: &Call) -> Reply<CaView> {
    call.fleet().rotate_ca().await
}
