//! Generates the nodes of a fleet: clusters of one to four zones, each cluster mostly of one kind of node.
// All numbers are positive and far below 2^32.
#![allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]

use codeco_solver::Node;
use fastrand::Rng;

use super::SAFE;

/// CPU, memory and disk of edge boxes, servers and large servers.
const KINDS: [[u32; 3]; 3] = [[8_000, 16_384, 250], [32_000, 131_072, 2_000], [96_000, 393_216, 4_000]];
/// The distribution of node kinds over ten clusters.
const CLUSTERS: [usize; 10] = [0, 0, 0, 0, 1, 1, 1, 1, 2, 2];
/// Nodes per cluster.
const NODES: std::ops::RangeInclusive<usize> = 5..=40;
/// One node in this many gets a random kind instead of its cluster's.
const ODD: usize = 8;

/// The cost of a move within a zone, within a cluster, and between clusters.
const MOVE_COSTS: [u32; 3] = [1, 2, 10];

pub(super) fn nodes(number: usize, rng: &mut Rng) -> Vec<Node> {
    let mut nodes = Vec::with_capacity(number);
    let (mut cluster, mut zone) = (0, 0);
    while nodes.len() < number {
        let (kind, zones) = (CLUSTERS[rng.usize(..CLUSTERS.len())], rng.u32(1..=4));
        for _ in 0..rng.usize(NODES).min(number - nodes.len()) {
            let kind = if rng.usize(..ODD) == 0 { rng.usize(..KINDS.len()) } else { kind };
            nodes.push(Node {
                cluster,
                zone: zone + rng.u32(..zones),
                capacity: KINDS[kind].to_vec(),
                safe: KINDS[kind].iter().map(|has| (f64::from(*has) * SAFE) as u32).collect(),
                ..Node::default()
            });
        }
        (cluster, zone) = (cluster + 1, zone + zones);
    }
    nodes
}

pub(super) fn distances(nodes: &[Node]) -> Vec<u32> {
    let distance = |(from, one): (usize, &Node), (to, other): (usize, &Node)| match () {
        () if from == to => 0,
        () if one.zone == other.zone => MOVE_COSTS[0],
        () if one.cluster == other.cluster => MOVE_COSTS[1],
        () => MOVE_COSTS[2],
    };
    let all = |from| nodes.iter().enumerate().map(move |to| distance(from, to));
    nodes.iter().enumerate().flat_map(all).collect()
}
