//! Training examples: a window of load that a node reported, and the load that followed it.

use std::collections::{BTreeMap, VecDeque};

use codeco_actors::pdlc::input::ForecastInput;
use codeco_protocol::gossip::{HORIZON, LoadFact, WINDOW};
use codeco_protocol::ids::MemberId;

/// Maximum number of examples; the oldest are dropped first. About 4 MiB.
pub(super) const EXAMPLES_MAX: usize = 20_000;
/// Maximum number of nodes whose summaries are used.
const NODES_MAX: usize = 4_096;

/// One example.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Example {
    /// The load history that the forecast starts from.
    pub past: ForecastInput,
    /// The load that actually followed.
    pub actual: [f32; HORIZON],
}

#[derive(Debug, Default)]
struct Node {
    newest: u64,
    pasts: VecDeque<(u64, [ForecastInput; 2])>,
}

/// A bounded set of training examples, built from the load summaries of nodes.
#[derive(Debug)]
pub struct Dataset {
    step_ms: u32,
    nodes: BTreeMap<MemberId, Node>,
    examples: VecDeque<Example>,
    seen: u64,
}

impl Dataset {
    /// Creates an empty set that accepts only summaries with this step length.
    #[must_use]
    pub fn new(step_ms: u32) -> Self {
        Self { step_ms, nodes: BTreeMap::new(), examples: VecDeque::new(), seen: 0 }
    }

    /// Adds a summary. It is ignored if it is out of range, has another step length, or is not new.
    pub fn add_summary(&mut self, node: MemberId, fact: &LoadFact) {
        let full = self.nodes.len() >= NODES_MAX && !self.nodes.contains_key(&node);
        if full || fact.check().is_err() || fact.step_ms != self.step_ms {
            return;
        }
        let (Some(cpu), Some(memory)) =
            (ForecastInput::from_series(&fact.cpu), ForecastInput::from_series(&fact.memory))
        else {
            return;
        };
        let known = self.nodes.entry(node).or_default();
        if fact.newest <= known.newest {
            return;
        }
        known.newest = fact.newest;
        let now = [cpu, memory];
        while let Some((made, pasts)) = known.pasts.front().copied() {
            if made + HORIZON as u64 > fact.newest {
                break;
            }
            known.pasts.pop_front();
            for (past, now) in pasts.into_iter().zip(&now) {
                if let Some(actual) = actual_after(now, made, fact.newest) {
                    self.examples.push_back(Example { past, actual });
                    self.seen += 1;
                }
            }
        }
        known.pasts.push_back((fact.newest, now));
        if known.pasts.len() > HORIZON + 1 {
            known.pasts.pop_front();
        }
        while self.examples.len() > EXAMPLES_MAX {
            self.examples.pop_front();
        }
    }

    /// Drops the histories of nodes that are gone. Their examples stay.
    pub fn retain_nodes(&mut self, is_there: impl Fn(MemberId) -> bool) {
        self.nodes.retain(|node, _| is_there(*node));
    }

    /// Returns the number of stored examples.
    #[must_use]
    pub fn len(&self) -> usize {
        self.examples.len()
    }

    /// Returns `true` if there are no examples.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.examples.is_empty()
    }

    /// Returns the total number of examples ever added.
    #[must_use]
    pub fn total_added(&self) -> u64 {
        self.seen
    }

    /// Nodes that are known.
    #[must_use]
    pub fn nodes(&self) -> usize {
        self.nodes.len()
    }

    /// Splits the examples into a training set and a validation set. The latter is the newest `1 / one_in` of
    /// them, so it follows the training set in time.
    #[must_use]
    pub fn split(&self, one_in: usize) -> (Vec<Example>, Vec<Example>) {
        let first = self.examples.len() - self.examples.len() / one_in.max(1);
        let all: Vec<Example> = self.examples.iter().copied().collect();
        (all[..first].to_vec(), all[first..].to_vec())
    }
}

/// Returns the load in the steps after `made`, taken from a window that ends at step `newest`.
fn actual_after(now: &ForecastInput, made: u64, newest: u64) -> Option<[f32; HORIZON]> {
    let back = usize::try_from(newest.checked_sub(made + 1)?).ok()?;
    let first = (WINDOW - 1).checked_sub(back)?;
    now.window.get(first..first + HORIZON)?.try_into().ok()
}
