//! Resource vectors, for node capacities and replica requests.

use std::collections::BTreeMap;
use std::fmt;

use bincode::{Decode, Encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::units::{Bytes, MilliCpu};

/// Maximum number of extended resources (`vendor.example/device`) in one vector.
pub const EXTENDED_MAX: usize = 16;

/// Extended resource for nodes that limit their number of replicas, like a kubelet's pod limit. Each replica
/// implicitly uses one.
pub const PODS: &str = "pods";

/// An amount of each resource. A missing extended resource counts as zero.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default, Encode, Decode, Serialize, Deserialize, JsonSchema)]
pub struct Resources {
    /// CPU in millicores.
    pub cpu: MilliCpu,
    /// Memory in bytes.
    pub memory: Bytes,
    /// Extended resources by full name, in whole units.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub extended: BTreeMap<String, u64>,
}

impl Resources {
    /// Creates a vector with only CPU and memory.
    #[must_use]
    pub fn new(cpu: MilliCpu, memory: Bytes) -> Self {
        Self { cpu, memory, extended: BTreeMap::new() }
    }

    /// Returns `true` if every amount is at most that of `other`.
    #[must_use]
    pub fn fits_in(&self, other: &Resources) -> bool {
        self.shortage_in(other).is_none()
    }

    /// Describes the first resource that `free` lacks, with the requested and free amounts.
    #[must_use]
    pub fn shortage_in(&self, free: &Resources) -> Option<String> {
        if self.cpu > free.cpu {
            return Some(format!("cpu: wants {}, {} free", self.cpu, free.cpu));
        }
        if self.memory > free.memory {
            return Some(format!("memory: wants {}, {} free", self.memory, free.memory));
        }
        self.extended.iter().find_map(|(name, wanted)| {
            let left = free.extended.get(name).copied().unwrap_or(0);
            (*wanted > left).then(|| format!("{name}: wants {wanted}, {left} free"))
        })
    }

    /// Returns these requests as they count on a node with `capacity`: with one of [`PODS`] added if the node
    /// limits pods.
    #[must_use]
    pub fn as_replica_of(&self, capacity: &Resources) -> Resources {
        let mut all = self.clone();
        if capacity.extended.contains_key(PODS) {
            all.extended.insert(PODS.to_owned(), 1);
        }
        all
    }

    /// Returns the maximum of each resource.
    #[must_use]
    pub fn max_each(&self, other: &Resources) -> Resources {
        let mut max = self.clone();
        (max.cpu, max.memory) = (max.cpu.max(other.cpu), max.memory.max(other.memory));
        for (name, amount) in &other.extended {
            let entry = max.extended.entry(name.clone()).or_default();
            *entry = (*entry).max(*amount);
        }
        max
    }

    /// Returns the sum of `requests`, each [as a replica](Self::as_replica_of) of a node with `capacity`. It copies
    /// none of them, because a node adds up all its replicas for each new one.
    #[must_use]
    pub fn of_replicas<'a>(requests: impl Iterator<Item = &'a Resources>, capacity: &Resources) -> Resources {
        let mut sum = Resources::default();
        let mut count = 0;
        for request in requests {
            sum.add(request);
            count += 1;
        }
        if count > 0 && capacity.extended.contains_key(PODS) {
            sum.extended.insert(PODS.to_owned(), count);
        }
        sum
    }

    #[inline]
    fn add(&mut self, other: &Resources) {
        self.cpu += other.cpu;
        self.memory += other.memory;
        if other.extended.is_empty() {
            return;
        }
        for (name, amount) in &other.extended {
            let entry = self.extended.entry(name.clone()).or_default();
            *entry = entry.saturating_add(*amount);
        }
    }

    /// Returns the sum.
    #[must_use]
    pub fn plus(&self, other: &Resources) -> Resources {
        let mut sum = self.clone();
        sum.add(other);
        sum
    }

    /// Returns the difference, saturating at zero.
    #[must_use]
    pub fn minus(&self, other: &Resources) -> Resources {
        let mut rest = self.clone();
        rest.cpu = rest.cpu.saturating_sub(other.cpu);
        rest.memory = rest.memory.saturating_sub(other.memory);
        for (name, amount) in &other.extended {
            if let Some(entry) = rest.extended.get_mut(name) {
                *entry = entry.saturating_sub(*amount);
            }
        }
        rest
    }
}

/// Returns a pod's effective requests by Kubernetes' rule: the overhead plus the larger of two amounts. One
/// is the sum of all containers and sidecars; the other is the largest init container together with the
/// sidecars started before it.
///
/// `init_containers` lists the init containers in order, each with a flag that is true for sidecars
/// (`restartPolicy: Always`).
#[must_use]
pub fn of_pod(
    containers: impl IntoIterator<Item = Resources>,
    init_containers: impl IntoIterator<Item = (bool, Resources)>,
    overhead: &Resources,
) -> Resources {
    let (mut sidecars, mut peak) = (Resources::default(), Resources::default());
    for (is_sidecar, requests) in init_containers {
        let with_sidecars = sidecars.plus(&requests);
        peak = peak.max_each(&with_sidecars);
        if is_sidecar {
            sidecars = with_sidecars;
        }
    }
    let running = containers.into_iter().fold(sidecars, |sum, requests| sum.plus(&requests));
    running.max_each(&peak).plus(overhead)
}

impl fmt::Display for Resources {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cpu {}, memory {}", self.cpu, self.memory)?;
        for (name, amount) in &self.extended {
            write!(f, ", {name} {amount}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gpu(cpu: u64, memory: u64, gpus: u64) -> Resources {
        let mut r = Resources::new(MilliCpu(cpu), Bytes(memory));
        r.extended.insert("example.com/gpu".into(), gpus);
        r
    }

    #[test]
    fn resources_that_do_not_fit_name_the_first_short_one() {
        let free = Resources::new(MilliCpu(1_000), Bytes(1 << 30));
        assert!(Resources::new(MilliCpu(1_000), Bytes(1 << 30)).fits_in(&free));
        assert_eq!(gpu(1, 1, 1).shortage_in(&free).as_deref(), Some("example.com/gpu: wants 1, 0 free"));
        assert_eq!(gpu(2_000, 1, 1).shortage_in(&free).as_deref(), Some("cpu: wants 2, 1 free"));
    }

    #[test]
    fn pod_requests_follow_the_kubernetes_rule() {
        let cpu = |amount| Resources::new(MilliCpu(amount), Bytes(0));
        let none = Resources::default();
        let pod_cpu = |containers: &[u64], init_containers: &[(bool, u64)]| {
            let init_containers = init_containers.iter().map(|(sidecar, amount)| (*sidecar, cpu(*amount)));
            of_pod(containers.iter().map(|amount| cpu(*amount)), init_containers, &none).cpu.0
        };
        // Each init container is a pair: `true` for a sidecar, and its millicores.
        assert_eq!(pod_cpu(&[100, 200], &[]), 300);
        assert_eq!(pod_cpu(&[100, 200], &[(false, 250)]), 300, "it has ended before they start");
        assert_eq!(pod_cpu(&[100, 200], &[(false, 900)]), 900);
        assert_eq!(pod_cpu(&[100, 200], &[(true, 50)]), 350);
        assert_eq!(pod_cpu(&[100], &[(true, 50), (false, 900)]), 950, "the sidecar runs beside it");
        assert_eq!(pod_cpu(&[100], &[(false, 900), (true, 50)]), 900);
        // The last argument is the overhead.
        assert_eq!(of_pod([cpu(100)], [], &cpu(7)).cpu.0, 107);
    }

    #[test]
    fn replica_uses_a_pod_slot_only_if_the_node_limits_pods() {
        let one = Resources::new(MilliCpu(1), Bytes(1));
        assert_eq!(one.as_replica_of(&gpu(1, 1, 1)), one);
        let mut full = gpu(1, 1, 1);
        full.extended.insert(PODS.into(), 0);
        assert_eq!(one.as_replica_of(&full).shortage_in(&full).as_deref(), Some("pods: wants 1, 0 free"));
    }

    #[test]
    fn resources_minus_undoes_plus() {
        let a = gpu(500, 10, 2);
        let b = gpu(250, 20, 1);
        assert_eq!(a.plus(&b).minus(&b), a);
    }

    #[test]
    fn sum_of_replicas_equals_that_of_each_as_a_replica() {
        let with = |name: &str| Resources { extended: [(name.to_owned(), 3)].into(), ..Resources::default() };
        let requests = [Resources::new(MilliCpu(5), Bytes(7)), with("example.com/gpu"), with(PODS)];
        for capacity in [Resources::default(), with(PODS)] {
            for count in 0..=requests.len() {
                let each = requests[..count].iter().map(|request| request.as_replica_of(&capacity));
                let expected = each.fold(Resources::default(), |sum, request| sum.plus(&request));
                assert_eq!(Resources::of_replicas(requests[..count].iter(), &capacity), expected);
            }
        }
    }
}
