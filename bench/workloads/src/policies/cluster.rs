//! A cluster as policies see it: what nodes have, and what of it is free.

/// Thousandths of a whole GPU.
pub const WHOLE_GPU: u16 = 1000;

/// The most GPUs a node can have.
pub const GPUS_MAX: usize = 16;

/// What a pod asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Pod {
    /// Processor, in thousandths of a core.
    pub cpu: u32,
    /// Memory, in MiB.
    pub memory: u32,
    /// How many GPUs.
    pub gpus: u8,
    /// What it needs of each of them, in thousandths: [`WHOLE_GPU`], or less if it shares one with others.
    pub gpu_share: u16,
}

impl Pod {
    /// What it asks for of all its GPUs, in thousandths of one.
    #[must_use]
    pub const fn gpu_total(&self) -> u32 {
        self.gpus as u32 * self.gpu_share as u32
    }
}

/// What a node has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Node {
    /// Processor, in thousandths of a core.
    pub cpu: u32,
    /// Memory, in MiB.
    pub memory: u32,
    /// How many GPUs; those above [`GPUS_MAX`] are not used.
    pub gpus: u8,
}

/// The number of a node. It is never given to another one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(pub u32);

impl NodeId {
    /// Its index in [`Cluster::nodes`].
    #[must_use]
    pub const fn index(self) -> usize {
        self.0 as usize
    }
}

/// Where a pod runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Place {
    /// On which node.
    pub node: NodeId,
    /// On which of its GPUs: one bit for each.
    pub gpus: u16,
}

/// A node and what is free on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct State {
    /// What it has.
    pub node: Node,
    /// Free processor, in thousandths of a core.
    pub cpu: u32,
    /// Free memory, in MiB.
    pub memory: u32,
    /// What is free of each GPU, in thousandths.
    gpus: [u16; GPUS_MAX],
    /// Pods that run there.
    pub pods: u32,
    /// How often it has changed. What was counted for a node is still right if this has stayed the same.
    pub revision: u32,
    /// Whether it is there.
    pub is_up: bool,
}

impl State {
    /// An empty node.
    #[must_use]
    pub fn new(node: Node) -> Self {
        let mut gpus = [0; GPUS_MAX];
        gpus.iter_mut().take(usize::from(node.gpus)).for_each(|gpu| *gpu = WHOLE_GPU);
        Self { node, cpu: node.cpu, memory: node.memory, gpus, pods: 0, revision: 0, is_up: true }
    }

    /// What is free of each GPU, in thousandths.
    #[must_use]
    pub fn gpus(&self) -> &[u16] {
        &self.gpus[..usize::from(self.node.gpus).min(GPUS_MAX)]
    }

    /// What is free of all GPUs together, in thousandths of one.
    #[must_use]
    pub fn gpu_total(&self) -> u32 {
        self.gpus().iter().map(|free| u32::from(*free)).sum()
    }

    /// Whether there is room for a pod.
    #[must_use]
    pub fn fits(&self, pod: &Pod) -> bool {
        let has_gpus = || {
            let enough = self.gpus().iter().filter(|free| **free >= pod.gpu_share).count();
            enough >= usize::from(pod.gpus)
        };
        self.is_up && self.cpu >= pod.cpu && self.memory >= pod.memory && (pod.gpus == 0 || has_gpus())
    }

    /// The GPUs that a pod leaves least free of, as a mask; those with the lowest numbers among equals. Nothing if they
    /// are too few.
    #[must_use]
    pub fn tightest_gpus(&self, pod: &Pod) -> Option<u16> {
        let mut mask = 0_u16;
        for _ in 0..pod.gpus {
            let open = self.gpus().iter().enumerate();
            let open = open.filter(|(gpu, free)| **free >= pod.gpu_share && mask & (1 << gpu) == 0);
            let (gpu, _) = open.min_by_key(|(_, free)| **free)?;
            mask |= 1 << gpu;
        }
        Some(mask)
    }

    /// The same node with a pod more, which must fit there.
    #[must_use]
    pub fn with(mut self, pod: &Pod, gpus: u16) -> Self {
        self.cpu = self.cpu.saturating_sub(pod.cpu);
        self.memory = self.memory.saturating_sub(pod.memory);
        for free in chosen(&mut self.gpus, gpus) {
            *free = free.saturating_sub(pod.gpu_share);
        }
        self.pods += 1;
        self.revision += 1;
        self
    }

    /// The same node with a pod less, which must have been there.
    #[must_use]
    pub fn without(mut self, pod: &Pod, gpus: u16) -> Self {
        self.cpu = (self.cpu + pod.cpu).min(self.node.cpu);
        self.memory = (self.memory + pod.memory).min(self.node.memory);
        for free in chosen(&mut self.gpus, gpus) {
            *free = (*free + pod.gpu_share).min(WHOLE_GPU);
        }
        self.pods = self.pods.saturating_sub(1);
        self.revision += 1;
        self
    }

    /// Shares in use of processor, memory and GPUs, between 0 and 1. What a node does not have is not in use.
    #[must_use]
    pub fn in_use(&self) -> [f64; 3] {
        let share = |free: u32, has: u32| if has == 0 { 0.0 } else { 1.0 - f64::from(free) / f64::from(has) };
        let gpus = u32::from(self.node.gpus) * u32::from(WHOLE_GPU);
        [share(self.cpu, self.node.cpu), share(self.memory, self.node.memory), share(self.gpu_total(), gpus)]
    }
}

/// The GPUs of a mask.
fn chosen(gpus: &mut [u16; GPUS_MAX], mask: u16) -> impl Iterator<Item = &mut u16> {
    gpus.iter_mut().enumerate().filter_map(move |(gpu, free)| (mask & (1 << gpu) != 0).then_some(free))
}

/// A place that a pod cannot have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("there is no room for {pod:?} at {place:?}")]
pub struct NoRoom {
    /// The pod.
    pub pod: Pod,
    /// Where it was to go.
    pub place: Place,
}

/// Nodes and what is free on them.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Cluster {
    nodes: Vec<State>,
}

impl Cluster {
    /// A cluster of empty nodes.
    #[must_use]
    pub fn new(nodes: impl IntoIterator<Item = Node>) -> Self {
        Self { nodes: nodes.into_iter().map(State::new).collect() }
    }

    /// All nodes that have ever been there, in the order of their numbers.
    #[must_use]
    pub fn nodes(&self) -> &[State] {
        &self.nodes
    }

    /// All nodes that have room for a pod.
    pub fn open(&self, pod: &Pod) -> impl Iterator<Item = (NodeId, &State)> {
        (0..).map(NodeId).zip(&self.nodes).filter(|(_, state)| state.fits(pod))
    }

    /// A node comes.
    pub fn join(&mut self, node: Node) -> NodeId {
        self.nodes.push(State::new(node));
        #[allow(clippy::cast_possible_truncation)]
        NodeId(self.nodes.len() as u32 - 1)
    }

    /// A node goes, and all that runs there ends.
    pub fn leave(&mut self, node: NodeId) {
        if let Some(state) = self.nodes.get_mut(node.index()) {
            let revision = state.revision + 1;
            *state = State { is_up: false, revision, ..State::new(state.node) };
        }
    }

    /// A pod comes.
    ///
    /// # Errors
    /// If there is no room for it, or the GPUs are not as many as it needs.
    pub fn place(&mut self, pod: &Pod, place: Place) -> Result<(), NoRoom> {
        let error = NoRoom { pod: *pod, place };
        let state = self.nodes.get_mut(place.node.index()).ok_or(error)?;
        let mut gpus = state.gpus;
        let is_free = chosen(&mut gpus, place.gpus).all(|free| *free >= pod.gpu_share);
        let in_node = u32::from(place.gpus) >> state.gpus().len() == 0;
        if !state.fits(pod) || !is_free || !in_node || place.gpus.count_ones() != u32::from(pod.gpus) {
            return Err(error);
        }
        *state = state.with(pod, place.gpus);
        Ok(())
    }

    /// A pod ends. Nothing happens if its node has gone.
    pub fn remove(&mut self, pod: &Pod, place: Place) {
        if let Some(state) = self.nodes.get_mut(place.node.index()).filter(|state| state.is_up) {
            *state = state.without(pod, place.gpus);
        }
    }
}
