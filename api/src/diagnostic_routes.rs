//! The handlers of the routes that look inside a fleet, or inject faults into it.

use std::collections::BTreeSet;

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
        ([(header::CONTENT_TYPE, "application/json")], include_str!("../../docs/openapi.json"))
            .into_response()
    }
}

pub(crate) async fn version(_: &Call) -> Reply<VersionView> {
    Ok(VersionView { version: env!("CARGO_PKG_VERSION").to_owned(), api: "v1".to_owned() })
}

pub(crate) async fn openapi(_: &Call) -> Reply<OpenApi> {
    Ok(OpenApi)
}

/// Lists events. A token that is confined to namespaces gets those about the names of its applications.
pub(crate) async fn events(call: &Call, filter: Filter) -> Reply<List<EventView>> {
    let mut events = call.fleet().events(filter).await?;
    let namespaces = &call.caller()?.bearer.scope.namespaces;
    let mut names = BTreeSet::new();
    for namespace in namespaces {
        let apps =
            call.fleet().apps(Filter { namespace: Some(namespace.clone()), ..Filter::default() }).await?;
        names.extend(apps.items.into_iter().map(|app| app.name.to_string()));
    }
    // An object is `app/NAME` or `replica/NAME/SERVICE-INDEX`.
    let is_own = |object: &str| match object.split('/').collect::<Vec<_>>()[..] {
        ["app" | "replica", name, ..] => names.contains(name),
        _ => false,
    };
    events.items.retain(|event| namespaces.is_empty() || is_own(&event.object.to_string()));
    Ok(events)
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
