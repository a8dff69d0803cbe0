//! The words of decisions from which explanations read the cause back. Stored records and members of other versions
//! have them too, so a reader must keep knowing the old words of any that change.

/// The replica has never been on a node.
pub const NEW: &str = "new replica";
/// The replica is new, and a node has not answered its reservation.
pub const RESERVE_TIMED_OUT: &str = "node did not answer";
/// A new lead has taken over, and no node has reported a copy to it.
pub const NEW_LEAD: &str = "a new lead took over";
/// The node's runtime has rejected the copy.
pub const REJECTED: &str = "rejected by its node";
/// The copy's node has restarted.
pub const NODE_RESTARTED: &str = "node restarted";
/// The node no longer reports the copy.
pub const COPY_LOST: &str = "node lost its copy";
/// The node's lease was waited out.
pub const NODE_LOST: &str = "node lost";
/// An operator has removed the node permanently.
pub const NODE_FORGOTTEN: &str = "node forgotten";
/// An operator has drained the node.
pub const DRAINED: &str = "node drained";
/// The copy of a failed update has held up the drain of another replica.
pub const UPDATE_ABANDONED: &str = "its failed update held up a drain";
/// A replica of a higher class has taken the copy's place.
pub const PREEMPTED: &str = "preempted by a higher class";
/// A planned move makes room for other replicas.
pub const MAKES_ROOM: &str = "makes room for others";
/// The copy needs more than its node can give.
pub const OUTGROWN: &str = "it needs more than its node can give";
/// The copy's source is gone or stale.
pub const SOURCE_LOST: &str = "its source was lost";
/// The copy's node cannot reach the registry, and another has the images.
pub const IMAGES_ELSEWHERE: &str = "its node could not reach the registry";
/// The load needs a replica that was parked.
pub const SCALED_UP: &str = "scaled up";
/// The beginning of the cause of a planned move.
pub const BETTER_PLACE: &str = "a better place ";
/// The beginning of the clause that precedes that cause if a channel was too slow.
pub const SLOW_CHANNEL: &str = "channel ";
/// The beginning of the sentence about a node that a planned move leaves because peaks meet there.
pub const LEAVES_NODE: &str = "leaves ";
/// The home moves the replica out of its cluster.
pub const LEAVES_CLUSTER: &str = "replica to leave its cluster";
/// The home moves the replica to a cluster that has a source for it.
pub const SOURCE_ELSEWHERE: &str = "replica to follow its source to another cluster";
/// The beginning of the sentence about the source that such a replica has lost.
pub const LEFT_SOURCE: &str = "moved here from another cluster, where it had lost its source: ";
/// The home moves the replica to a cluster with cleaner electricity.
pub const CLEANER_ELECTRICITY: &str = "replica to move to cleaner electricity";
