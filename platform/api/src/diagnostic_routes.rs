//! The handlers of the routes that look inside a fleet, or inject faults into it.

use axum::http::header;
use axum::response::{IntoResponse, Response};
use codeco_protocol::api::{
    ActorView, BandwidthView, DoctorView, EventView, LinkView, List, ModelView, ShadowView, TrafficView,
};

use crate::call::Call;
use crate::fleet::{ApiError, Filter};
use crate::reply::{Answer, Done, Reply};
use crate::requests::{FaultRequest, MeasureRequest, PanicRequest, TIMES_MAX, VersionView};

/// The OpenAPI document. A test writes it, so that the program need not hold the code that makes it.
#[derive(Debug)]
pub struct OpenApi;

impl Answer for OpenApi {
    fn body(self) -> Response {
        ([(header::CONTENT_TYPE, "application/json")], include_str!("../../../docs/openapi.json"))
            .into_response()
    }
}

pub(crate) async fn version(_: &Call) -> Reply<VersionView> {
    Ok(VersionView { version: env!("CARGO_PKG_VERSION").to_owned(), api: "v1".to_owned() })
}

pub(crate) async fn openapi(_: &Call) -> Reply<OpenApi> {
    Ok(OpenApi)
}

/// Lists events. A token that is confined to namespaces gets only the events of those.
pub(crate) async fn events(call: &Call, filter: Filter) -> Reply<List<EventView>> {
    let caller = call.caller()?;
    let scope = &caller.bearer.scope;
    if let Some(namespace) = &filter.namespace {
        scope.check_namespace(Some(namespace.as_str())).map_err(|problem| caller.refuse_scope(&problem))?;
    }
    crate::sifting::newest(filter, &|filter| call.fleet().events(filter, scope.namespaces.clone())).await
}

pub(crate) async fn links(call: &Call, filter: Filter) -> Reply<List<LinkView>> {
    call.fleet().links(filter).await
}

pub(crate) async fn channels(call: &Call, filter: Filter) -> Reply<List<TrafficView>> {
    call.fleet().channels(filter).await
}

pub(crate) async fn measure(call: &Call, request: MeasureRequest) -> Reply<BandwidthView> {
    call.fleet().measure(request.from, request.to).await
}

pub(crate) async fn actors(call: &Call, filter: Filter) -> Reply<List<ActorView>> {
    call.fleet().actors(filter).await
}

pub(crate) async fn models(call: &Call, filter: Filter) -> Reply<List<ModelView>> {
    call.fleet().models(filter).await
}

pub(crate) async fn shadows(call: &Call, filter: Filter) -> Reply<List<ShadowView>> {
    call.fleet().shadows(filter).await
}

pub(crate) async fn doctor(call: &Call, filter: Filter) -> Reply<DoctorView> {
    call.fleet().doctor(filter).await
}

pub(crate) async fn fault(call: &Call, request: FaultRequest) -> Reply<Done> {
    call.concerns(&format!("member/{}", request.member));
    call.fleet().fault(request.member, request.fault).await?;
    Ok(Done {})
}

pub(crate) async fn panic(call: &Call, request: PanicRequest) -> Reply<Done> {
    call.concerns(&format!("member/{}", request.member));
    if !(1..=TIMES_MAX).contains(&request.times) {
        return Err(ApiError::invalid(format!("times is {}, expected 1 to {TIMES_MAX}", request.times)));
    }
    call.fleet().panic_actor(request.member, request.actor, request.times).await?;
    Ok(Done {})
}
