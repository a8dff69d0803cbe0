//! A variable that tells a container its requests or limits (core/v1 `ResourceFieldSelector`).

use serde_json::Value;

use super::quantity::Quantity as _;
use crate::resources::Resources;
use crate::units::{Bytes, MilliCpu};

/// A `resourceFieldRef` that works without Kubernetes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ResourceField<'a> {
    /// The container that is meant, unless it is the variable's own.
    pub container: Option<&'a str>,
    list: List,
    resource: Resource,
    /// In millicores or bytes, and above zero.
    divisor: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum List {
    Requests,
    Limits,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Resource {
    Cpu,
    Memory,
}

impl Resource {
    /// Reads a quantity above zero, as millicores or bytes.
    fn amount(self, quantity: &Value) -> Option<u64> {
        let text = quantity.as_str().map_or_else(|| quantity.to_string(), str::to_owned);
        let amount = match self {
            Self::Cpu => MilliCpu::parse_quantity(&text).ok()?.0,
            Self::Memory => Bytes::parse_quantity(&text).ok()?.0,
        };
        (amount > 0).then_some(amount)
    }
}

impl<'a> ResourceField<'a> {
    /// Reads a `resourceFieldRef`. Returns `None` for other resources than CPU and memory, and if it is invalid.
    #[must_use]
    pub fn of(selector: &'a Value) -> Option<Self> {
        let (list, resource) = match selector["resource"].as_str()? {
            "requests.cpu" => (List::Requests, Resource::Cpu),
            "requests.memory" => (List::Requests, Resource::Memory),
            "limits.cpu" => (List::Limits, Resource::Cpu),
            "limits.memory" => (List::Limits, Resource::Memory),
            _ => return None,
        };
        let named = &selector["divisor"];
        // `kubectl get` prints a missing divisor as zero.
        let is_missing = named.is_null() || *named == "0" || *named == 0;
        let divisor = if is_missing { resource.amount(&1.into())? } else { resource.amount(named)? };
        let container = selector["containerName"].as_str().filter(|name| !name.is_empty());
        Some(Self { container, list, resource, divisor })
    }

    /// Returns the value, rounded up. A missing request is the limit, and a missing limit all that the `node` has.
    #[must_use]
    pub fn value(self, container: &Value, node: &Resources) -> u64 {
        let (name, of_node) = match self.resource {
            Resource::Cpu => ("cpu", node.cpu.0),
            Resource::Memory => ("memory", node.memory.0),
        };
        let named = |list: &str| self.resource.amount(&container["resources"][list][name]);
        let amount = match self.list {
            List::Requests => named("requests").or_else(|| named("limits")).unwrap_or(0),
            List::Limits => named("limits").unwrap_or(of_node),
        };
        amount.div_ceil(self.divisor)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn amounts_are_divided_and_rounded_up() {
        let container = json!({"resources": {"requests": {"cpu": "250m"}, "limits": {"memory": "64Mi"}}});
        let node = Resources { cpu: MilliCpu(4_000), ..Resources::default() };
        let value = |resource: &str, divisor: &str| {
            let selector = json!({"resource": resource, "divisor": divisor});
            ResourceField::of(&selector).map(|field| field.value(&container, &node))
        };
        assert_eq!([value("requests.cpu", "0"), value("requests.cpu", "1m")], [Some(1), Some(250)]);
        assert_eq!([value("limits.cpu", "1"), value("requests.memory", "1Mi")], [Some(4), Some(64)]);
        assert_eq!([value("limits.hugepages-2Mi", "1"), value("limits.cpu", "much")], [None, None]);
    }
}
