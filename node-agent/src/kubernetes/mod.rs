//! Access to Kubernetes that the `kubernetes` runtime and the scheduler of foreign pods share.
//!
//! | file | concept |
//! |---|---|
//! | `call` | API requests with a timeout |
//! | `read` | converts Kubernetes nodes and pods |
//! | `claims` | finds the nodes that can reach a pod's volumes |
//! | `binding` | binds claims that wait for their first consumer |

pub(crate) mod binding;
pub(crate) mod call;
pub(crate) mod claims;
pub(crate) mod read;

/// Converts JSON into a typed object. It goes through text, as kube's client does, because `serde_json::from_value`
/// would compile another decoder for each of the hundreds of nested types.
#[expect(clippy::needless_pass_by_value, reason = "it replaces `from_value`")]
pub(crate) fn from_json<K: serde::de::DeserializeOwned>(value: serde_json::Value) -> serde_json::Result<K> {
    serde_json::from_str(&value.to_string())
}
