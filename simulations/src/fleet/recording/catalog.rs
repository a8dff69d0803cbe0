//! The invariants that whole fleets check, in words for a reader who does not know the code.

use crate::engine::invariant::Invariant;

/// The runs that check an invariant.
#[derive(Debug, Clone, Copy)]
pub(super) enum Scope {
    Always,
    /// Those with drawn manifests.
    Manifests,
    /// Those of them that learn.
    Learning,
    /// Those of them that scale.
    Scaling,
    /// Those with `ends.never`.
    Forbidding,
    /// Those with KPIs.
    Judged,
}

pub(super) struct Entry {
    pub(super) invariant: Invariant,
    pub(super) scope: Scope,
    /// Its number among I1 to I8.
    pub(super) number: Option<u8>,
    pub(super) title: &'static str,
    pub(super) meaning: &'static str,
}

pub(super) const ENTRIES: &[Entry] = &[
    Entry {
        invariant: Invariant::Single,
        scope: Scope::Always,
        number: Some(2),
        title: "One copy",
        meaning: "A replica with the policy `fence` never runs on two nodes at once, in any cluster.",
    },
    Entry {
        invariant: Invariant::OneLead,
        scope: Scope::Always,
        number: Some(2),
        title: "One lead",
        meaning: "At most one lead of a cluster acts at a time.",
    },
    Entry {
        invariant: Invariant::Returned,
        scope: Scope::Always,
        number: Some(2),
        title: "Handed back is gone",
        meaning: "A replica that a cluster has handed back to its home does not run there any more.",
    },
    Entry {
        invariant: Invariant::Closed,
        scope: Scope::Always,
        number: Some(2),
        title: "Closed stays closed",
        meaning: "A copy that its node has called closed never runs there.",
    },
    Entry {
        invariant: Invariant::Promises,
        scope: Scope::Always,
        number: Some(1),
        title: "No overbooking",
        meaning: "A node never promises more than its capacity, less what foreign pods use.",
    },
    Entry {
        invariant: Invariant::Replay,
        scope: Scope::Always,
        number: Some(3),
        title: "Repeats are harmless",
        meaning: "A message that comes twice changes nothing.",
    },
    Entry {
        invariant: Invariant::Reservations,
        scope: Scope::Always,
        number: Some(4),
        title: "Reservations end",
        meaning: "Every reservation ends in a commit, a release or its expiry.",
    },
    Entry {
        invariant: Invariant::Unknown,
        scope: Scope::Always,
        number: Some(5),
        title: "Unknown is not free",
        meaning: "A lead places only on nodes that have reported their capacity.",
    },
    Entry {
        invariant: Invariant::Stops,
        scope: Scope::Always,
        number: Some(6),
        title: "No needless stop",
        meaning: "Only a newer decision stops a running copy.",
    },
    Entry {
        invariant: Invariant::Deleted,
        scope: Scope::Always,
        number: Some(6),
        title: "Deleted stays deleted",
        meaning: "A deleted application never returns.",
    },
    Entry {
        invariant: Invariant::Links,
        scope: Scope::Always,
        number: Some(7),
        title: "Links have room",
        meaning: "Channels with assured bandwidth never reserve more than a link has.",
    },
    Entry {
        invariant: Invariant::Durable,
        scope: Scope::Always,
        number: None,
        title: "Promises survive",
        meaning: "All that a member has promised to others is still there after a crash.",
    },
    Entry {
        invariant: Invariant::Journal,
        scope: Scope::Always,
        number: None,
        title: "Journals read back",
        meaning: "A snapshot restores the same state as the records that it replaces.",
    },
    Entry {
        invariant: Invariant::Brakes,
        scope: Scope::Always,
        number: None,
        title: "Brakes hold",
        meaning: "A lead that misses most of its nodes moves none of their replicas.",
    },
    Entry {
        invariant: Invariant::Views,
        scope: Scope::Always,
        number: None,
        title: "Views are true",
        meaning: "All that is known of a member is what it has said since its last start.",
    },
    Entry {
        invariant: Invariant::Bounded,
        scope: Scope::Always,
        number: None,
        title: "Nothing piles up",
        meaning: "No queue and no journal grows without end.",
    },
    Entry {
        invariant: Invariant::Panic,
        scope: Scope::Always,
        number: None,
        title: "No panic",
        meaning: "No ledger, lead or home ever panics.",
    },
    Entry {
        invariant: Invariant::Converges,
        scope: Scope::Always,
        number: Some(8),
        title: "The fleet settles",
        meaning: "Once faults stop, every replica that fits runs exactly once, and all members agree.",
    },
    Entry {
        invariant: Invariant::Agreement,
        scope: Scope::Manifests,
        number: Some(8),
        title: "One specification",
        meaning: "In the end, a lead and its nodes have the specification of the home.",
    },
    Entry {
        invariant: Invariant::Rest,
        scope: Scope::Manifests,
        number: Some(8),
        title: "Rest",
        meaning: "Once faults and orders stop, no copy is started again and again.",
    },
    Entry {
        invariant: Invariant::Tokens,
        scope: Scope::Manifests,
        number: None,
        title: "Tokens rise",
        meaning: "The fencing token of a place never falls.",
    },
    Entry {
        invariant: Invariant::Once,
        scope: Scope::Manifests,
        number: None,
        title: "Jobs run once",
        meaning: "A job that has finished or failed runs again only on an order.",
    },
    Entry {
        invariant: Invariant::Times,
        scope: Scope::Manifests,
        number: None,
        title: "No double run",
        meaning: "Each scheduled time of a job is completed at most once.",
    },
    Entry {
        invariant: Invariant::Owed,
        scope: Scope::Manifests,
        number: None,
        title: "No lost run",
        meaning: "The last scheduled time of a job is completed at least once.",
    },
    Entry {
        invariant: Invariant::Overlap,
        scope: Scope::Manifests,
        number: None,
        title: "Runs do not overlap",
        meaning: "Two runs of one replica are never under way at once.",
    },
    Entry {
        invariant: Invariant::RunsToItsEnd,
        scope: Scope::Manifests,
        number: None,
        title: "Runs reach their end",
        meaning: "A change neither moves a run nor cuts it off.",
    },
    Entry {
        invariant: Invariant::Data,
        scope: Scope::Manifests,
        number: None,
        title: "Replicas stay with their data",
        meaning: "A replica leaves its data only on its owner's word, or after a loss.",
    },
    Entry {
        invariant: Invariant::Drained,
        scope: Scope::Manifests,
        number: None,
        title: "Drains hold",
        meaning: "Nothing is placed in a drained cluster.",
    },
    Entry {
        invariant: Invariant::Ports,
        scope: Scope::Manifests,
        number: None,
        title: "Ports are apart",
        meaning: "Two running copies on one node never hold the same port.",
    },
    Entry {
        invariant: Invariant::Consent,
        scope: Scope::Learning,
        number: None,
        title: "Consent",
        meaning: "Only with consent does a copy get less than its request, move for its use, or get evicted.",
    },
    Entry {
        invariant: Invariant::Watchful,
        scope: Scope::Learning,
        number: None,
        title: "Trimmed copies are watched",
        meaning: "Only a node that has said that it watches its copies gets a trimmed one.",
    },
    Entry {
        invariant: Invariant::KnownPromises,
        scope: Scope::Learning,
        number: Some(8),
        title: "Promises are known",
        meaning: "In the end, a copy's lead and runtime know the promise of its ledger.",
    },
    Entry {
        invariant: Invariant::Ranges,
        scope: Scope::Scaling,
        number: None,
        title: "Ranges hold",
        meaning: "A scaled service keeps to its limits, and only the orders of its leads change its number of replicas.",
    },
    Entry {
        invariant: Invariant::Proven,
        scope: Scope::Scaling,
        number: None,
        title: "Spares are proven",
        meaning: "A parked replica has a version that has served in its cluster.",
    },
    Entry {
        invariant: Invariant::Never,
        scope: Scope::Forbidding,
        number: None,
        title: "Nothing forbidden",
        meaning: "No event happens that the scenario forbids in `ends.never`.",
    },
    Entry {
        invariant: Invariant::Kpi,
        scope: Scope::Judged,
        number: None,
        title: "KPIs keep their limits",
        meaning: "Each figure by which the scenario is judged stays within its limits.",
    },
];
