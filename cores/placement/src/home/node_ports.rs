//! Warns of services that want the same port of the nodes. The leads, or Kubernetes, decide who gets it; a home knows
//! only its own applications.

use super::{AppSpec, Home};

/// Maximum number of warnings for one application.
const WARNINGS_MAX: usize = 8;

impl Home {
    /// Returns a warning for each `nodePort` of `spec` that another port has too.
    #[must_use]
    pub fn node_port_warnings(&self, spec: &AppSpec) -> Vec<String> {
        let mut held = Vec::new();
        for (_, other) in self.apps().filter(|(_, other)| !other.deleting) {
            let context = &other.spec.context;
            // The names of another namespace are not for a confined token.
            let holder =
                match (context.namespace == spec.context.namespace, context.name == spec.context.name) {
                    (true, true) => continue,
                    (true, false) => format!("application {}", context.name),
                    (false, _) => "an application of another namespace".to_owned(),
                };
            let ports =
                other.spec.services.iter().flat_map(|service| service.spec.exposed_ports(&service.name));
            held.extend(ports.map(|port| (port, holder.clone())));
        }
        let mut warnings = Vec::new();
        for service in &spec.services {
            for port in service.spec.exposed_ports(&service.name) {
                let holder = held.iter().find(|(other, _)| port.collides_with(other));
                if let Some(((_, holder), number)) = holder.zip(port.node_port) {
                    warnings.push(format!(
                        "service {}: {holder} also has the nodePort {number}/{}, and a cluster gives it only to \
                         the first of the two",
                        service.name, port.protocol
                    ));
                }
                held.push((port, format!("service {}", service.name)));
            }
        }
        warnings.truncate(WARNINGS_MAX);
        warnings
    }
}
