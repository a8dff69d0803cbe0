//! Requests to the API server, each with a timeout.

use codeco_fabric::kubernetes::with_causes;
use kube::api::{Api, Patch, PatchParams, PostParams};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use std::time::Duration;

/// Timeout of one request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// The reason why a request failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CallError {
    /// The request had no effect: the HTTP status code, and the API server's message.
    #[error("{1}")]
    Refused(u16, String),
    /// The request may or may not have been executed: there was no answer, an unreadable one, or a server error.
    #[error("a request to the API server has failed: {0}")]
    Inconclusive(String),
}

impl CallError {
    pub(crate) fn is_missing(&self) -> bool {
        matches!(self, Self::Refused(404, _))
    }

    /// Returns `true` if a permission is missing, as with the chart of an earlier version.
    pub(crate) fn is_forbidden(&self) -> bool {
        matches!(self, Self::Refused(403, _))
    }

    /// Returns `true` if the request definitely had no effect.
    pub(crate) fn is_refusal(&self) -> bool {
        matches!(self, Self::Refused(..))
    }
}

/// Awaits a request to the API server with a timeout, and classifies its error.
pub(crate) async fn call<T>(request: impl Future<Output = Result<T, kube::Error>>) -> Result<T, CallError> {
    match tokio::time::timeout(REQUEST_TIMEOUT, request).await {
        Ok(Ok(answer)) => Ok(answer),
        // Only client errors are definite refusals, except a timeout (408) and throttling (429). After a
        // server error, such as an etcd timeout, the outcome is unknown.
        Ok(Err(kube::Error::Api(status))) if status.code < 500 && !matches!(status.code, 408 | 429) => {
            Err(CallError::Refused(status.code, status.message.clone()))
        }
        Ok(Err(kube::Error::Api(status))) => Err(CallError::Inconclusive(status.message.clone())),
        Ok(Err(error)) => Err(CallError::Inconclusive(with_causes(&error))),
        Err(_) => Err(CallError::Inconclusive(format!("no answer within {} s", REQUEST_TIMEOUT.as_secs()))),
    }
}

/// Merges `object` into the one of this name (RFC 7396), or creates it if there is none.
pub(crate) async fn patch_or_create<K>(api: &Api<K>, name: &str, object: Value) -> Result<(), CallError>
where
    K: Clone + std::fmt::Debug + Serialize + DeserializeOwned,
{
    match call(api.patch(name, &PatchParams::default(), &Patch::Merge(&object))).await {
        Err(error) if error.is_missing() => {
            let object =
                crate::kubernetes::from_json(object).map_err(|e| CallError::Inconclusive(e.to_string()))?;
            call(api.create(&PostParams::default(), &object)).await.map(drop)
        }
        other => other.map(drop),
    }
}
