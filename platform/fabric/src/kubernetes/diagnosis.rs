//! The reason why an API server cannot be used, for logs and for `codeco doctor`.

use std::error::Error;
use std::time::Duration;

use codeco_protocol::api::{CheckView, Verdict};

/// Maximum number of causes in a message.
const CAUSES_MAX: usize = 8;

/// Returns an error's message with those of its causes. The HTTP client's own is only «client error (Connect)».
#[must_use]
pub fn with_causes(error: &dyn Error) -> String {
    let mut message = error.to_string();
    for cause in std::iter::successors(error.source(), |cause| (*cause).source()).take(CAUSES_MAX) {
        let cause = cause.to_string();
        if !message.contains(&cause) {
            message = format!("{message}: {cause}");
        }
    }
    message
}

/// Checks that `request`, which `did` describes, succeeds. Without an answer `within` the time, the verdict is
/// `if_late`.
pub async fn check_api_server<T>(
    did: &str,
    request: impl Future<Output = kube::Result<T>>,
    within: Duration,
    if_late: Verdict,
) -> CheckView {
    let (verdict, found) = match tokio::time::timeout(within, request).await {
        Ok(Ok(_)) => (Verdict::Ok, "it answers".to_owned()),
        Ok(Err(error)) => (Verdict::Failed, with_causes(&error)),
        Err(_) => (if_late, format!("no answer within {} ms", within.as_millis())),
    };
    CheckView::new("kubernetes", verdict, did, found).with_fix(
        "check the API server, and this member's kubeconfig or service account, its roles and its network policy",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, thiserror::Error)]
    #[error("{0}")]
    struct Layer(&'static str, #[source] Option<Box<Layer>>);

    #[test]
    fn message_has_each_cause_once() {
        let certificate = Layer("invalid peer certificate", None);
        let connect = Layer("client error", Some(certificate.into()));
        let service = Layer("ServiceError: client error", Some(connect.into()));
        assert_eq!(with_causes(&service), "ServiceError: client error: invalid peer certificate");
    }
}
