//! A cluster as policies see it: the capacity and free resources of each node.

/// One whole GPU, in thousandths.
pub const WHOLE_GPU: u16 = 1000;

/// Maximum GPUs per node.
pub const GPUS_MAX: usize = 16;

/// The resource requests of a pod.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Pod {
    /// CPU, in millicores.
    pub cpu: u32,
    /// Memory, in MiB.
    pub memory: u32,
    /// Number of GPUs.
    pub gpus: u8,
    /// The share needed of each GPU, in thousandths: [`WHOLE_GPU`], or less if the GPU is shared.
    pub gpu_share: u16,
}

impl Pod {
    /// Returns the total GPU request, in thousandths of a GPU.
    #[must_use]
    pub const fn gpu_total(&self) -> u32 {
        self.gpus as u32 * self.gpu_share as u32
    }
}

/// The capacity of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Node {
    /// CPU, in millicores.
    pub cpu: u32,
    /// Memory, in MiB.
    pub memory: u32,
    /// Number of GPUs. Any beyond [`GPUS_MAX`] are not used.
    pub gpus: u8,
}

/// The id of a node. Ids are never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(pub u32);

impl NodeId {
    /// Returns the node's index in [`Cluster::nodes`].
    #[must_use]
    pub const fn index(self) -> usize {
        self.0 as usize
    }
}

/// The node and GPUs on which a pod runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Place {
    /// The node.
    pub node: NodeId,
    /// Bit mask of the node's GPUs that the pod uses.
    pub gpus: u16,
}

/// A node and its free resources.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct State {
    /// The node's capacity.
    pub node: Node,
    /// Free CPU, in millicores.
    pub cpu: u32,
    /// Free memory, in MiB.
    pub memory: u32,
    /// The free share of each GPU, in thousandths.
    gpus: [u16; GPUS_MAX],
    /// Number of running pods.
    pub pods: u32,
    /// A change counter. Values cached for the node stay valid while it is unchanged.
    pub revision: u32,
    /// True if the node is in the cluster.
    pub is_up: bool,
}

impl State {
    /// Creates an empty node.
    #[must_use]
    pub fn new(node: Node) -> Self {
        let mut gpus = [0; GPUS_MAX];
        gpus.iter_mut().take(usize::from(node.gpus)).for_each(|gpu| *gpu = WHOLE_GPU);
        Self { node, cpu: node.cpu, memory: node.memory, gpus, pods: 0, revision: 0, is_up: true }
    }

    /// Returns the free share of each GPU, in thousandths.
    #[must_use]
    pub fn gpus(&self) -> &[u16] {
        &self.gpus[..usize::from(self.node.gpus).min(GPUS_MAX)]
    }

    /// Returns the total free GPU capacity, in thousandths of a GPU.
    #[must_use]
    pub fn gpu_total(&self) -> u32 {
        self.gpus().iter().map(|free| u32::from(*free)).sum()
    }

    /// Returns `true` if the node has room for a pod.
    #[must_use]
    pub fn fits(&self, pod: &Pod) -> bool {
        let has_gpus = || {
            let gpus_with_room = self.gpus().iter().filter(|free| **free >= pod.gpu_share).count();
            gpus_with_room >= usize::from(pod.gpus)
        };
        self.is_up && self.cpu >= pod.cpu && self.memory >= pod.memory && (pod.gpus == 0 || has_gpus())
    }

    /// Returns the mask of the GPUs that fit the pod most tightly, preferring lower indices on ties. Returns
    /// `None` if too few GPUs have room.
    #[must_use]
    pub fn tightest_gpus(&self, pod: &Pod) -> Option<u16> {
        let mut mask = 0_u16;
        for _ in 0..pod.gpus {
            let candidates = self.gpus().iter().enumerate();
            let candidates =
                candidates.filter(|(gpu, free)| **free >= pod.gpu_share && mask & (1 << gpu) == 0);
            let (gpu, _) = candidates.min_by_key(|(_, free)| **free)?;
            mask |= 1 << gpu;
        }
        Some(mask)
    }

    /// Returns the node with a pod added on the GPUs in the bit mask `gpus`. The pod must fit.
    #[must_use]
    pub fn with(mut self, pod: &Pod, gpus: u16) -> Self {
        self.cpu = self.cpu.saturating_sub(pod.cpu);
        self.memory = self.memory.saturating_sub(pod.memory);
        for free in masked_gpus(&mut self.gpus, gpus) {
            *free = free.saturating_sub(pod.gpu_share);
        }
        self.pods += 1;
        self.revision += 1;
        self
    }

    /// Returns the node with a pod removed. The pod must have been on it.
    #[must_use]
    pub fn without(mut self, pod: &Pod, gpus: u16) -> Self {
        self.cpu = (self.cpu + pod.cpu).min(self.node.cpu);
        self.memory = (self.memory + pod.memory).min(self.node.memory);
        for free in masked_gpus(&mut self.gpus, gpus) {
            *free = (*free + pod.gpu_share).min(WHOLE_GPU);
        }
        self.pods = self.pods.saturating_sub(1);
        self.revision += 1;
        self
    }

    /// Returns the used shares of CPU, memory and GPUs, from 0 to 1. The share of an absent resource is 0.
    #[must_use]
    pub fn in_use(&self) -> [f64; 3] {
        let share = |free: u32, capacity: u32| {
            if capacity == 0 { 0.0 } else { 1.0 - f64::from(free) / f64::from(capacity) }
        };
        let gpus = u32::from(self.node.gpus) * u32::from(WHOLE_GPU);
        [share(self.cpu, self.node.cpu), share(self.memory, self.node.memory), share(self.gpu_total(), gpus)]
    }
}

/// Iterates over the GPUs in a mask.
fn masked_gpus(gpus: &mut [u16; GPUS_MAX], mask: u16) -> impl Iterator<Item = &mut u16> {
    gpus.iter_mut().enumerate().filter_map(move |(gpu, free)| (mask & (1 << gpu) != 0).then_some(free))
}

/// The error for a pod that does not fit its place.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("there is no room for {pod:?} at {place:?}")]
pub struct NoRoom {
    /// The pod.
    pub pod: Pod,
    /// The requested place.
    pub place: Place,
}

/// Nodes and their free resources.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Cluster {
    nodes: Vec<State>,
}

impl Cluster {
    /// Creates a cluster of empty nodes.
    #[must_use]
    pub fn new(nodes: impl IntoIterator<Item = Node>) -> Self {
        Self { nodes: nodes.into_iter().map(State::new).collect() }
    }

    /// Returns all nodes that have ever joined, in id order.
    #[must_use]
    pub fn nodes(&self) -> &[State] {
        &self.nodes
    }

    /// Returns all nodes that have room for a pod.
    pub fn feasible(&self, pod: &Pod) -> impl Iterator<Item = (NodeId, &State)> {
        (0..).map(NodeId).zip(&self.nodes).filter(|(_, state)| state.fits(pod))
    }

    /// Adds a node.
    pub fn join(&mut self, node: Node) -> NodeId {
        self.nodes.push(State::new(node));
        #[allow(clippy::cast_possible_truncation)]
        NodeId(self.nodes.len() as u32 - 1)
    }

    /// Removes a node and ends all its pods.
    pub fn leave(&mut self, node: NodeId) {
        if let Some(state) = self.nodes.get_mut(node.index()) {
            let revision = state.revision + 1;
            *state = State { is_up: false, revision, ..State::new(state.node) };
        }
    }

    /// Places a pod.
    ///
    /// # Errors
    /// Fails if the pod does not fit, or if the mask has the wrong number of GPUs.
    pub fn place(&mut self, pod: &Pod, place: Place) -> Result<(), NoRoom> {
        let error = NoRoom { pod: *pod, place };
        let state = self.nodes.get_mut(place.node.index()).ok_or(error)?;
        let mut gpus = state.gpus;
        let is_free = masked_gpus(&mut gpus, place.gpus).all(|free| *free >= pod.gpu_share);
        // The mask must not name a GPU that the node does not have.
        let mask_is_valid = u32::from(place.gpus) >> state.gpus().len() == 0;
        if !state.fits(pod) || !is_free || !mask_is_valid || place.gpus.count_ones() != u32::from(pod.gpus) {
            return Err(error);
        }
        *state = state.with(pod, place.gpus);
        Ok(())
    }

    /// Removes a pod. Does nothing if its node has left.
    pub fn remove(&mut self, pod: &Pod, place: Place) {
        if let Some(state) = self.nodes.get_mut(place.node.index()).filter(|state| state.is_up) {
            *state = state.without(pod, place.gpus);
        }
    }
}
