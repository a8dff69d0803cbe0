//! Answers and errors. An error has an HTTP status, a stable code, a message, the affected object and a suggested
//! next step.

use axum::Json;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use codeco_protocol::api::{ErrorBody, ErrorCode, ManifestError, codes};
use serde::{Deserialize, Serialize};

use crate::fleet::ApiError;

/// The outcome of a handler.
pub(crate) type Reply<T> = Result<T, ApiError>;

/// The answer of a route. Any type that serde writes is sent as JSON.
pub(crate) trait Answer {
    const STATUS: StatusCode = StatusCode::OK;

    /// Returns the body and its headers.
    fn body(self) -> Response;
}

impl<T: Serialize> Answer for T {
    fn body(self) -> Response {
        Json(self).into_response()
    }
}

/// An empty object: the request has had its effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Done {}

/// An empty object with status 202: the work continues after the answer.
#[derive(Debug)]
pub struct Accepted;

impl Answer for Accepted {
    const STATUS: StatusCode = StatusCode::ACCEPTED;

    fn body(self) -> Response {
        Done {}.body()
    }
}

pub(crate) fn respond<A: Answer>(outcome: Result<A, impl IntoResponse>) -> Response {
    match outcome {
        Ok(answer) => (A::STATUS, answer.body()).into_response(),
        Err(failure) => failure.into_response(),
    }
}

impl ApiError {
    /// An error of the API server itself.
    #[must_use]
    pub(super) fn new(status: StatusCode, code: ErrorCode, message: impl Into<String>) -> Self {
        let body = ErrorBody {
            code: code.as_str().to_owned(),
            message: message.into(),
            object: None,
            next: None,
            details: Vec::new(),
            ask_at: None,
        };
        Self { status: status.as_u16(), body }
    }

    /// Names the object that the error concerns.
    pub(super) fn about(mut self, object: impl Into<String>) -> Self {
        self.body.object = Some(object.into());
        self
    }

    /// Sets the suggested next step.
    pub(super) fn next(mut self, next: impl Into<String>) -> Self {
        self.body.next = Some(next.into());
        self
    }

    /// Returns the answer to a request that cannot be understood.
    pub fn invalid(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, codes::INVALID_REQUEST, message)
    }

    /// Returns the answer to a failure of this member.
    pub(super) fn internal(message: String) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, codes::INTERNAL, message).next("nothing was changed")
    }

    /// An error that lists all mistakes in the manifest `file`.
    pub(super) fn manifest(file: &str, details: Vec<ManifestError>) -> Self {
        let count = details.len();
        let plural = if count == 1 { "" } else { "s" };
        let message = format!("{file}: {count} error{plural}, nothing was applied");
        let mut error = Self::new(StatusCode::UNPROCESSABLE_ENTITY, codes::INVALID_MANIFEST, message)
            .about(file)
            .next("correct the fields named and apply again");
        error.body.details = details;
        error
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let mut response = (status, Json(self.body)).into_response();
        if status == StatusCode::UNAUTHORIZED {
            let challenge = HeaderValue::from_static("Bearer realm=\"codeco\"");
            response.headers_mut().insert(header::WWW_AUTHENTICATE, challenge);
        }
        response
    }
}
