//! The guard of applications that a Kubernetes object owns, and the way past it.

use serde::{Deserialize, Serialize};

use crate::call::{Call, RequestQuery};
use crate::fleet::ApiError;

/// Maximum number of characters of a reason.
const REASON_MAX: usize = 200;

/// The query of a request that changes or deletes an application.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct BypassQuery {
    /// A reason to change one application although a `CodecoApp` object in Kubernetes owns it. The change stands until
    /// the object's next one.
    pub bypass_object: Option<String>,
}

impl RequestQuery for BypassQuery {
    const HINT: &str = "bypassObject is understood";
}

impl BypassQuery {
    /// Fails unless the request may change these applications, each given by its namespace and name.
    pub(crate) fn admit(&self, call: &Call, apps: &[(String, String)]) -> Result<(), ApiError> {
        let Some(reason) = &self.bypass_object else {
            return apps
                .iter()
                .try_for_each(|(namespace, name)| call.fleet().ensure_no_object(namespace, name));
        };
        if reason.trim().is_empty()
            || reason.chars().count() > REASON_MAX
            || reason.contains(char::is_control)
        {
            return Err(ApiError::invalid(format!(
                "a bypass needs a reason: one line of 1 to {REASON_MAX} characters"
            )));
        }
        // A request that fails halfway would leave changes whose bypass is not noted.
        if apps.len() > 1 {
            return Err(ApiError::invalid("a bypass covers one application").next("send each by itself"));
        }
        call.concerns(&format!("bypass: {reason}"));
        Ok(())
    }

    /// Notes the bypass, if this is one, after the change was made.
    pub(crate) async fn note(&self, call: &Call, apps: &[(String, String)]) -> Result<(), ApiError> {
        match self.bypass_object.as_ref().zip(apps.first()) {
            Some((reason, (namespace, name))) => call.fleet().note_bypass(namespace, name, reason).await,
            None => Ok(()),
        }
    }
}
