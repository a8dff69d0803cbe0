//! The HTTP API: JSON over HTTP/1.1 over TLS, for people and programs.
//!
//! Every request but a sign-in needs a bearer token with a role, even for an unknown path, so a client without a token
//! learns nothing. [`needed_role`] lists the role for each route. Any other route needs an admin, so a new
//! route is closed by default.
//!
//! Handshakes, headers, bodies, requests and connections all have limits ([`Limits`]), and each connection
//! runs in its own task. An unauthenticated client gets only a refusal, which is counted ([`Refusals`]).
//!
//! | file | concept |
//! |---|---|
//! | `server` | connections: TLS, limits, graceful stop |
//! | `routes` | routes and their calls to the [`Fleet`](crate::fleet::Fleet) |
//! | `guard` | roles and authorisation |
//! | `token_routes` | routes for tokens and the audit trail |
//! | `rules_routes`, `sign_in` | routes for the fleet's rules, and for signing in |
//! | `scope` | the end, namespaces and pod security level of a token |
//! | `tokens`, `token_files` | API tokens, of which the hub stores only hashes |
//! | `caller`, `credential` | the client of a request |
//! | `refusals` | refusal counters and rate-limited reports |
//! | `reply` | error responses with stable codes |

// An `ApiError` is large because it holds the full message for the user; it is built at most once per
// request.
#![allow(clippy::result_large_err)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod alto;
mod alto_routes;
mod caller;
mod credential;
pub mod fleet;
mod guard;
mod refusals;
mod reply;
mod requests;
mod routes;
mod rules_routes;
mod scope;
mod server;
mod sign_in;
mod token_files;
mod token_routes;
mod tokens;

pub use codeco_fabric::evidence::{AuditEntry, AuditQuery};
pub use codeco_fabric::http::Limits;
pub use codeco_protocol::api::ApiRole;
pub use credential::with_credential;
pub use guard::needed_role;
pub use refusals::{REFUSED_QUEUE_MAX, RefusalReason, RefusalReport, Refusals};
pub use requests::{
    ApiTokenRequest, BrakeView, ElectorateRequest, EndpointView, FILE_NAME_HEADER, FaultPeers, FaultRequest,
    FaultSpec, ForgetRequest, ForgetResponse, LostView, MEMBER_HEADER, MOVES_DEFAULT, MOVES_MAX,
    MaintenanceMode, MaintenanceRequest, MeasureRequest, MoveView, NewApiToken, PanicRequest, PodSecurity,
    RebalanceQuery, RebalanceView, RestartRequest, RevokeRequest, TIMES_MAX, TTL_SECONDS_MAX,
    TTL_SECONDS_MIN, TailQuery, TermView, TokenRequest, TokenView, VersionView,
};
pub use rules_routes::{RulesRequest, RulesView};
pub use scope::{NAMESPACES_MAX, TokenScope};
pub use server::{Access, ApiServer, tls_config};
pub use sign_in::{IdentityProvider, Person, SignInView};
pub use token_files::api_tokens;
pub use tokens::{ApiTokens, ApiTokensError, Bearer, TOKENS_MAX};
