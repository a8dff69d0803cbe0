//! Warns of applications that cannot share a Kubernetes cluster. The leads decide that; a home knows only its own
//! applications.

use std::collections::BTreeSet;

use super::{AppSpec, Home};

/// Maximum number of warnings for one application.
const WARNINGS_MAX: usize = 8;

impl Home {
    /// Returns a warning for each Service that `spec` needs and another application of its namespace has.
    #[must_use]
    pub fn service_name_warnings(&self, spec: &AppSpec) -> Vec<String> {
        let needed: BTreeSet<String> =
            spec.services.iter().flat_map(|it| it.spec.needed_names(&it.name)).collect();
        if needed.is_empty() {
            return Vec::new();
        }
        let mut warnings = Vec::new();
        for (_, other) in self.apps() {
            let context = &other.spec.context;
            if context.namespace != spec.context.namespace || context.name == spec.context.name {
                continue;
            }
            let held = other.spec.services.iter().flat_map(|it| it.spec.held_names(&it.name));
            let shared: BTreeSet<String> = held.filter(|name| needed.contains(name)).collect();
            let warning = |name: &String| {
                format!(
                    "application {} also has a Service {name}, and a Kubernetes cluster takes only the first of the \
                     two; set service.name, or service.type None",
                    context.name
                )
            };
            warnings.extend(shared.iter().map(warning).take(WARNINGS_MAX - warnings.len()));
        }
        warnings
    }
}
