//! The limits of an API token beyond its role: an end, namespaces, and a pod security level.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{CodecoApp, beyond_baseline};
use crate::ids::Namespace;
use crate::units::WallTime;

/// Maximum number of namespaces of one token.
pub const TOKEN_NAMESPACES_MAX: usize = 8;
/// Maximum number of forbidden fields in one refusal.
const FIELDS_NAMED_MAX: usize = 8;

/// The limits of a token. The default has none.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct TokenScope {
    /// The time at which the token stops working.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<WallTime>,
    /// The namespaces to which the token is confined. Empty for the whole fleet.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub namespaces: Vec<Namespace>,
    /// True if its applications must meet the pod security standard `baseline`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub baseline: bool,
}

impl TokenScope {
    /// Returns `true` if the token has ended.
    #[must_use]
    pub fn is_expired(&self, now: WallTime) -> bool {
        self.expires_at.is_some_and(|end| end <= now)
    }

    /// Checks the namespace that a request concerns; `None` is the whole fleet.
    ///
    /// # Errors
    /// The limit that it exceeds, in words that continue «token NAME».
    pub fn check_namespace(&self, namespace: Option<&str>) -> Result<(), String> {
        if self.namespaces.is_empty() || self.namespaces.iter().any(|own| Some(own.as_str()) == namespace) {
            return Ok(());
        }
        let own: Vec<&str> = self.namespaces.iter().map(Namespace::as_str).collect();
        let asked =
            namespace.map_or_else(|| "the whole fleet".to_owned(), |name| format!("namespace {name:.63}"));
        Err(format!("is confined to namespace {}, and this concerns {asked}", own.join(", ")))
    }

    /// Checks an application that is to be applied or planned.
    ///
    /// # Errors
    /// As [`Self::check_namespace`].
    pub fn check_app(&self, app: &CodecoApp) -> Result<(), String> {
        self.check_namespace(Some(&app.metadata.namespace))?;
        // Any other kind could run a pod that this check never sees.
        let unusual = app.listed_objects().into_iter().find(|object| !object.is_of_default_kind());
        if let Some(object) = unusual.filter(|_| self.baseline) {
            return Err(format!(
                "is held to pod security baseline, and {} lists {object}",
                app.metadata.name
            ));
        }
        for service in app.spec.services.iter().filter(|_| self.baseline) {
            let pod = serde_json::to_value(&service.pod_spec).map_err(|error| error.to_string())?;
            let mut fields = beyond_baseline(&pod);
            fields.truncate(FIELDS_NAMED_MAX);
            if !fields.is_empty() {
                let (app, service, fields) = (&app.metadata.name, &service.service_name, fields.join(", "));
                return Err(format!(
                    "is held to pod security baseline, and service {service} of {app} sets {fields}"
                ));
            }
        }
        Ok(())
    }
}
