//! The machine and runtime of a node, as its learner needs them.

use async_trait::async_trait;
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::token::Token;
use codeco_protocol::usage::Reading;

/// Measures the copies of this node, and ends one that endangers the others.
#[async_trait]
pub trait MeasuredNode: Send + Sync {
    /// Returns a reading of each running copy that can be measured now. The use of any other copy is unknown.
    ///
    /// A call starts the span of the next [`Reading::memory_peak`], so all calls go through one place. It has a deadline.
    ///
    /// # Errors
    /// The reason why this node cannot measure.
    async fn readings(&self) -> Result<Vec<(ReplicaId, Token, Reading)>, String>;

    /// Returns `true` if CPU weights and the order of kills work here, so that the node may trim copies. The answer
    /// may change.
    fn protects(&self) -> bool;

    /// Begins to end a copy within a few seconds, so that the lead places it anew. `message` gives users the reason.
    /// A copy that has ended is left alone, and one that is being stopped only loses the rest of its grace period.
    async fn evict(&self, replica: &ReplicaId, token: Token, message: String);
}
