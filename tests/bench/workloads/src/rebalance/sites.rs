//! Generates the nodes of a fleet: clusters of one to four zones, each cluster mostly of one kind of node.
// All numbers are positive and far below 2^32.
#![allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]

use codeco_solver::Node;
use fastrand::Rng;

use super::SAFE_SHARE;

/// CPU, memory and disk of edge boxes, servers and large servers.
const KINDS: [[u32; 3]; 3] = [[8_000, 16_384, 250], [32_000, 131_072, 2_000], [96_000, 393_216, 4_000]];
/// Indices into `KINDS`, repeated by frequency; each new cluster draws one entry.
const CLUSTER_KINDS: [usize; 10] = [0, 0, 0, 0, 1, 1, 1, 1, 2, 2];
/// Nodes per cluster.
const NODES_PER_CLUSTER: std::ops::RangeInclusive<usize> = 5..=40;
/// One node in this many gets a random kind instead of its cluster's.
const OTHER_KIND_ONE_IN: usize = 8;

/// The cost of a move within a zone, within a cluster, and between clusters.
const MOVE_COSTS: [u32; 3] = [1, 2, 10];

pub(super) fn nodes(count: usize, rng: &mut Rng) -> Vec<Node> {
    let mut nodes = Vec::with_capacity(count);
    let (mut cluster, mut first_zone) = (0, 0);
    while nodes.len() < count {
        let (kind, zones) = (CLUSTER_KINDS[rng.usize(..CLUSTER_KINDS.len())], rng.u32(1..=4));
        for _ in 0..rng.usize(NODES_PER_CLUSTER).min(count - nodes.len()) {
            let kind = if rng.usize(..OTHER_KIND_ONE_IN) == 0 { rng.usize(..KINDS.len()) } else { kind };
            nodes.push(Node {
                cluster,
                zone: first_zone + rng.u32(..zones),
                capacity: KINDS[kind].to_vec(),
                // The safe capacity is the amount that can be used without cost.
                safe: KINDS[kind].iter().map(|capacity| (f64::from(*capacity) * SAFE_SHARE) as u32).collect(),
                ..Node::default()
            });
        }
        (cluster, first_zone) = (cluster + 1, first_zone + zones);
    }
    nodes
}

/// Returns the cost of a move for every pair of nodes, row by row.
pub(super) fn distances(nodes: &[Node]) -> Vec<u32> {
    let distance = |(from, one): (usize, &Node), (to, other): (usize, &Node)| match () {
        () if from == to => 0,
        () if one.zone == other.zone => MOVE_COSTS[0],
        () if one.cluster == other.cluster => MOVE_COSTS[1],
        () => MOVE_COSTS[2],
    };
    let row = |from| nodes.iter().enumerate().map(move |to| distance(from, to));
    nodes.iter().enumerate().flat_map(row).collect()
}
