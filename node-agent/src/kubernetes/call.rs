//! Requests to the API server, each with a timeout.

use std::time::Duration;

/// Timeout of one request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// The reason why a request failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum CallError {
    /// The API server returned an error: its HTTP status code and its message.
    #[error("{1}")]
    Refused(u16, String),
    /// The request may or may not have been executed.
    #[error("the API server cannot be reached: {0}")]
    Unknown(String),
}

/// Awaits a request to the API server with a timeout.
pub(super) async fn call<T>(request: impl Future<Output = Result<T, kube::Error>>) -> Result<T, CallError> {
    match tokio::time::timeout(REQUEST_TIMEOUT, request).await {
        Ok(Ok(answer)) => Ok(answer),
        Ok(Err(kube::Error::Api(status))) => Err(CallError::Refused(status.code, status.message.clone())),
        Ok(Err(error)) => Err(CallError::Unknown(error.to_string())),
        Err(_) => Err(CallError::Unknown(format!("no answer within {} s", REQUEST_TIMEOUT.as_secs()))),
    }
}
