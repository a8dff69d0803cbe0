//! The HTTP API: JSON over HTTP/1.1 over TLS, for people and programs.
//!
//! Every request but a sign-in needs a bearer token with a role, even for an unknown path, so a client without a token
//! learns nothing. The table in [`routes`] has the role of each route; a row without one does not compile.
//!
//! Handshakes, headers, bodies, requests and connections all have limits ([`Limits`]), and each connection
//! runs in its own task. An unauthenticated client gets only a refusal, which is counted ([`Refusals`]).
//!
//! | file | concept |
//! |---|---|
//! | `server` | connections: TLS, limits, graceful stop |
//! | `named_certificate` | the certificate with host names, for ordinary clients |
//! | `routes`, `route` | the table of routes, and its columns |
//! | `router`, `guard` | the way of a request to its handler: token, role and scope |
//! | `call` | a request's path, query and body |
//! | `bypass` | the guard of applications that a Kubernetes object owns |
//! | `*_routes`, `sign_in` | the handlers, most of which call the [`Fleet`](crate::fleet::Fleet) |
//! | `reasons` | the reasons for a replica's place, for the routes and for `codeco explain` |
//! | `feed` | the summary, its past and its stream: views, queries, and the interface to the log of changes |
//! | `scan` | a list that hands out its items one by one |
//! | `sifting` | the filters by state and text |
//! | `query` | expressions in CEL over lists |
//! | `reference` | tests that write `docs/reference/api.md` and `docs/openapi.json` from the table |
//! | `tokens`, `token_files` | API tokens, of which the hub stores only hashes |
//! | `caller`, `credential` | the client of a request |
//! | `refusals` | refusal counters and rate-limited reports |
//! | `partial` | the error of a change of several applications that has stopped halfway |
//! | `reply` | answers, and errors with stable codes |

// An `ApiError` is large because it holds the full message for the user; it is built at most once per
// request.
#![allow(clippy::result_large_err)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod actor_routes;
mod actor_views;
pub mod alto;
mod alto_routes;
mod app_routes;
mod bypass;
mod call;
mod caller;
mod cert_routes;
mod class_routes;
mod cluster_routes;
mod credential;
mod diagnostic_routes;
mod endpoint_routes;
pub mod feed;
mod feed_routes;
pub mod fleet;
pub mod graph;
mod guard;
mod log_tail;
mod model_routes;
mod named_certificate;
mod partial;
mod placement_routes;
mod query;
pub mod reasons;
#[cfg(test)]
mod reference;
mod refusals;
mod reply;
mod requests;
mod route;
mod router;
pub mod routes;
mod rules_routes;
pub mod scan;
mod server;
mod sifting;
mod sign_in;
mod source_routes;
mod token_files;
mod token_routes;
mod tokens;
mod tunnel_routes;
mod usage_routes;

pub use actor_views::{
    ActorDetailView, ActorFact, ActorFailure, ActorGroupView, ActorTreeQuery, ActorTreeView, ActorWindow,
    MessageKindView, RestartActorRequest, WorstActorsQuery,
};
pub use alto_routes::{AltoDocument, AltoUpdates};
pub use app_routes::LogBytes;
pub use bypass::BypassQuery;
pub use class_routes::{ClassesChanged, ClassesRequest, KnownClasses};
pub use codeco_fabric::evidence::{AuditEntry, AuditQuery};
pub use codeco_fabric::http::Limits;
pub use codeco_protocol::api::{ApiRole, TokenScope};
pub use credential::{as_author, author, on_behalf_of, with_credential};
pub use diagnostic_routes::OpenApi;
pub use endpoint_routes::TargetGroup;
pub use feed_routes::Updates;
pub use log_tail::LogTail;
pub use model_routes::{ModelVersionQuery, ModelsQuery};
pub use named_certificate::{ApiAuthorityView, ApiNames, NamedCertificate};
pub use partial::note_partial_change;
pub use query::{Question, Selection};
pub use refusals::{REFUSED_QUEUE_MAX, RefusalReason, RefusalReport, Refusals};
pub use reply::{Accepted, Done};
pub use requests::{
    ApiTokenRequest, BrakeView, ElectorateRequest, EndpointView, FILE_NAME_HEADER, FaultPeers, FaultRequest,
    FaultSpec, ForgetRequest, ForgetResponse, IF_GENERATION_HEADER, LostView, MEMBER_HEADER, MOVES_DEFAULT,
    MOVES_MAX, MaintenanceMode, MaintenanceRequest, MaintenanceView, MeasureRequest, MoveView, NewApiToken,
    PanicRequest, PodSecurity, RebalanceQuery, RebalanceView, RepinRequest, RestartRequest, RevokeRequest,
    RunRequest, StayView, TIMES_MAX, TTL_SECONDS_MAX, TTL_SECONDS_MIN, TailQuery, TermView, TokenRequest,
    TokenView, VersionView,
};
pub use route::{PATH_PREFIX, Route};
pub use rules_routes::{RulesRequest, RulesView};
pub use server::{Access, ApiServer, tls_config};
pub use sign_in::{
    DevicePoll, DeviceProgress, DevicePrompt, DeviceRelay, Groups, IdentityProvider, Person, SignInView,
};
pub use token_files::api_tokens;
pub use tokens::{ApiTokens, ApiTokensError, Bearer, TOKENS_MAX};
pub use tunnel_routes::{ForwardRequest, Switched};
