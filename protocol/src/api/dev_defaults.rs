//! Settings that the hub of `codeco dev` adds to a manifest. They depend on the replica count, so an annotation marks
//! them. Otherwise scaling would look like a new version, and a rollback would undo that instead of the last update.

use super::{CodecoApp, ENV_PRIVATE_NETWORK, Partition};

/// A setting that keeps the copies of a service from competing for a port.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DevDefault {
    /// `partitionPolicy: fence`.
    Fence,
    /// The variable [`ENV_PRIVATE_NETWORK`].
    PrivateNetwork,
}

impl DevDefault {
    fn annotation(self, service: &str) -> String {
        match self {
            Self::Fence => format!("fence.dev.codeco.he-codeco.eu/{service}"),
            Self::PrivateNetwork => format!("private-network.dev.codeco.he-codeco.eu/{service}"),
        }
    }

    /// Notes that the hub, and not the user, has given `service` this setting.
    pub fn mark_in(self, app: &mut CodecoApp, service: &str) {
        app.metadata.annotations.insert(self.annotation(service), "default".to_owned());
    }

    /// Removes the setting wherever it is marked, unless the user has changed its value since.
    pub fn remove_from(self, app: &mut CodecoApp) {
        for service in &mut app.spec.services {
            if app.metadata.annotations.remove(&self.annotation(&service.service_name)).is_none() {
                continue;
            }
            match self {
                Self::Fence => {
                    let placement = app.spec.placement.as_mut();
                    if let Some(rules) = placement.and_then(|it| it.services.get_mut(&service.service_name)) {
                        rules.partition_policy.take_if(|policy| *policy == Partition::Fence);
                    }
                }
                Self::PrivateNetwork => {
                    for container in &mut service.pod_spec.containers {
                        container.env.retain(|it| {
                            it.name != ENV_PRIVATE_NETWORK || it.value.as_deref() != Some("true")
                        });
                    }
                }
            }
        }
    }
}
