//! An entry of `releasedChannels` in the fleet's rules.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::channels::ServiceKey;
use crate::ids::Namespace;

/// An admin's permission for the channels from one service to another to leave the regions of their data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ReleasedChannel {
    /// Namespace of both ends.
    pub namespace: Namespace,
    /// The service that declares the channel, as `APP/SERVICE`.
    pub from: String,
    /// Its `otherService`, as `APP/SERVICE`.
    pub to: String,
    /// The reason why its bytes may leave, for whoever reads the rules later.
    pub reason: String,
}

impl ReleasedChannel {
    fn key(&self, text: &str) -> Option<ServiceKey> {
        let (app, service) = text.split_once('/')?;
        Some(ServiceKey {
            namespace: self.namespace.clone(),
            app: app.parse().ok()?,
            service: service.parse().ok()?,
        })
    }

    /// Returns the sender and the receiver. Rules that were read have both.
    #[must_use]
    pub fn ends(&self) -> Option<(ServiceKey, ServiceKey)> {
        self.key(&self.from).zip(self.key(&self.to))
    }

    /// Returns the field and its mistake.
    pub(super) fn check(&self) -> Result<(), String> {
        for (field, text) in [("from", &self.from), ("to", &self.to)] {
            if self.key(text).is_none() {
                return Err(format!("{field}: found {text:.140?}, expected APP/SERVICE"));
            }
        }
        if self.reason.trim().is_empty() {
            return Err("reason: found none, expected why these bytes may leave their regions".to_owned());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::api::{API_VERSION, FleetRules};

    #[test]
    fn release_names_two_services_and_a_reason() {
        let parse = |fields: &str| {
            FleetRules::parse(&format!(
                "apiVersion: {API_VERSION}\nkind: FleetRules\nreleasedChannels: [{{namespace: plant, {fields}}}]"
            ))
        };
        let rules = parse("from: line/cleaner, to: office/report, reason: sums").unwrap();
        assert!(rules.released_channels[0].ends().is_some());
        assert_eq!(
            parse("from: line/cleaner, to: report, reason: sums").unwrap_err(),
            "releasedChannels[0].to: found \"report\", expected APP/SERVICE"
        );
        assert!(parse("from: line/*, to: office/report, reason: sums").is_err());
        assert!(parse("from: line/cleaner, to: office/report, reason: ' '").is_err());
    }
}
