//! The invariants that the simulations check, and their violations.

use std::fmt;

use crate::engine::exemption::Exemption;
use crate::engine::tally::Tally;

crate::generator::listed! {
    /// An invariant of the protocol. I1 to I9 number the main ones; several variants may check parts of one.
    pub Invariant {
        /// I1: a node never promises more than its capacity minus the known use of foreign pods.
        Promises,
        /// I2: a `fence` replica runs on at most one node.
        Single,
        /// I2 for mandates: nothing runs under a mandate that was handed back.
        Returned,
        /// I2 for leads: at most one lead of a cluster acts at a time.
        OneLead,
        /// I3: a repeated message changes nothing.
        Replay,
        /// I4: every reservation ends in commit, release or expiry.
        Reservations,
        /// I5: an unknown value is never treated as free, absent or zero.
        Unknown,
        /// I6: a running copy is stopped only by a newer decision.
        Stops,
        /// I6 for deletions: a deleted application never returns.
        Deleted,
        /// I6 for changes: the last acknowledged apply or delete stays in force.
        Acknowledged,
        /// I2 for attempts: an attempt that a node has closed never runs there.
        Closed,
        /// A snapshot is equivalent to the journal records it replaces.
        Journal,
        /// Promises made to other members survive a crash.
        Durable,
        /// I7: channels with guaranteed bandwidth (`ASSURED`) never overbook a link or an uplink.
        Links,
        /// I8: once faults stop, every feasible replica runs exactly once.
        Converges,
        /// I8 during a rollout: no more copies are stopped at once than the service's disruption budget allows.
        Budget,
        /// I9: no byte of a bound source crosses a channel out of its regions.
        Residency,
        /// The next copy receives its predecessor's checkpoint, and an outdated checkpoint is never marked as
        /// fresh.
        HandOver,
        /// The extensions of a specification reach its node, although no member knows them.
        Extensions,
        /// The fencing token of a place never falls.
        Tokens,
        /// A job that has finished or failed runs again only on an order.
        Once,
        /// Each scheduled time is completed at most once.
        Times,
        /// The last scheduled time is completed at least once.
        Owed,
        /// `codeco run` is followed by a run.
        Ordered,
        /// A node's list of runs agrees with what its runtime has run.
        RunList,
        /// Two runs of one replica never overlap.
        Overlap,
        /// A run is neither moved nor cut off by a change.
        RunsToItsEnd,
        /// A replica with data changes its node only on its owner's word, after a loss, or with an event.
        Data,
        /// A change keeps to its waves and to the maintenance windows.
        Waves,
        /// A bad version reaches no more replicas than the budget, and costs no further serving copy.
        Contained,
        /// New rules and changed settings stop no copy.
        Unchanged,
        /// Nothing is placed in a drained cluster.
        Drained,
        /// A node that fails a rule of compliance gets no new copy that demands more than the rule leaves it.
        Compliance,
        /// Two running copies on one node never hold the same port.
        Ports,
        /// A copy that must stop first runs until a node has the images of the next.
        Pulled,
        /// I1 for sources: an exclusive one has one copy in its cluster.
        Exclusive,
        /// A copy has the sources that it needs, and leaves one only after a lasting loss and for a settled one.
        Follows,
        /// A promise is within the request. Only with consent is it below, or a copy moved or evicted for its use.
        Consent,
        /// Only a node that has said that it may trim gets a trimmed copy.
        Watchful,
        /// At rest, a copy's lead and runtime know the promise that its ledger has.
        KnownPromises,
        /// At rest, a lead and its nodes have their home's specification.
        Agreement,
        /// A failed change that asks for it goes back once, to a version that has served, and keeps its counts.
        RolledBack,
        /// A manifest that is applied again changes nothing, also after it was rolled back.
        Repeated,
        /// A `fence` copy ends when its home has been silent for the `lostAfter` that it started with.
        LostAfter,
        /// Once faults and orders stop, no copy is started again and again.
        Rest,
        /// A scaled service keeps to its range and can use all of it, and only orders change its number of replicas.
        Ranges,
        /// A parked replica has a version that has served in its cluster.
        Proven,
        /// No replica of a missing node is moved while most nodes are missing, and none is parked under a brake.
        Brakes,
        /// A view of a member matches that member's facts in its current life.
        Views,
        /// No queue or journal grows without bound.
        Bounded,
        /// No event occurs that the scenario forbids.
        Never,
        /// The key performance indicators (KPIs) of a use case stay within their bounds.
        Kpi,
        /// A core never panics.
        Panic,
    }
}

impl fmt::Display for Invariant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Promises => "I1: a node never promises more than its capacity less known foreign use",
            Self::Single => "I2: a fence replica runs on at most one node of all clusters",
            Self::Returned => "I2: what was given back does not run, and never will under that mandate",
            Self::OneLead => "I2: at most one lead of a cluster acts at a time",
            Self::Replay => "I3: a message that comes twice changes nothing",
            Self::Reservations => "I4: every reservation ends in commit, release or expiry",
            Self::Unknown => "I5: unknown is never free, absent or zero",
            Self::Stops => "I6: what runs is stopped only by a newer decision",
            Self::Deleted => "I6: the deleted never return",
            Self::Acknowledged => "I6: the last acknowledged apply or delete stays in force",
            Self::Closed => "I2: an attempt that its node calls closed never runs there",
            Self::Journal => "journal: a snapshot stands for the records it replaces",
            Self::Durable => "journal: what was promised to others is there after a crash",
            Self::Links => "I7: ASSURED channels never reserve more of a link or an uplink than it has",
            Self::Converges => {
                "I8: once faults stop, every feasible replica runs exactly once at its newest generation, the rest is \
                 gone, and home, lead and ledger agree"
            }
            Self::Budget => "I8: a change takes away at most as many copies of a service as its budget allows",
            Self::Residency => "I9: no byte of a bound source crosses a channel out of its regions",
            Self::HandOver => {
                "hand-over: the next copy is told what the last one has left, and never that it is fresh if it is not"
            }
            Self::Extensions => "extensions: what a member does not know, it passes on unchanged",
            Self::Tokens => "tokens: the fencing token of a place never falls",
            Self::Once => "jobs: one that has finished or failed runs again only on an order",
            Self::Times => "jobs: each scheduled time is completed at most once",
            Self::Owed => "jobs: the last scheduled time is completed at least once",
            Self::Overlap => "jobs: two runs of one replica never overlap",
            Self::RunsToItsEnd => "jobs: a run is neither moved nor cut off by a change",
            Self::Data => "data: a replica leaves it only on its owner's word, after a loss, or with an event",
            Self::Waves => "waves: a change keeps to its waves and to the maintenance windows",
            Self::Contained => "rollouts: a bad version stays within its budget, never completes and blocks no drain",
            Self::Unchanged => "I6: new rules and changed settings stop no copy",
            Self::Compliance => "compliance: a node that fails a rule gets no copy that demands its level",
            Self::Drained => "drains: nothing is placed in a drained cluster",
            Self::Ports => "ports: two running copies on one node never hold the same",
            Self::Pulled => "images: a copy is not stopped while those of the next are pulled",
            Self::Exclusive => "I1: an exclusive source has at most one copy in its cluster",
            Self::Follows => "sources: a copy follows a lasting loss of its source to a settled one, and nothing else",
            Self::Consent => "use: a promise is within the request, and only consent lets a copy get less, move or be evicted",
            Self::Watchful => "use: only a node that has said that it may trim gets a trimmed copy",
            Self::KnownPromises => "I8: at rest, a copy's lead and runtime know the promise that its ledger has",
            Self::Ordered => "jobs: an ordered run of a job happens",
            Self::RunList => "jobs: a node's list of runs agrees with what its runtime has run",
            Self::Agreement => "I8: at rest, a lead and its nodes have their home's specification",
            Self::RolledBack => "rollbacks: a failed change that asks for it goes back once, to a version that served",
            Self::Repeated => "rollbacks: a manifest that is applied again changes nothing",
            Self::LostAfter => "I2: a fence copy that is cut off ends after the lostAfter that it started with",
            Self::Rest => "I8: once faults and orders stop, no copy is started again and again",
            Self::Ranges => "scaling: the number of replicas is within its range, and follows only the orders",
            Self::Proven => "scaling: a parked replica has a version that has served in its cluster",
            Self::Brakes => "brakes: nothing is parked, and nothing missing is moved, while most of a cluster is missing",
            Self::Views => "views: what is known of a member is what it says in its present life",
            Self::Bounded => "bounds: no queue and no journal grows without end",
            Self::Never => "what the scenario says may not happen has not",
            Self::Kpi => "KPI: what a use case is judged by stays within its bounds",
            Self::Panic => "a core never panics",
        })
    }
}

/// A violation of an invariant.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{invariant}\n  {detail}")]
pub struct Violation {
    /// The violated invariant.
    pub invariant: Invariant,
    /// Details of the violation.
    pub detail: String,
}

impl Violation {
    pub(crate) fn of(invariant: Invariant, detail: impl Into<String>) -> Self {
        Self { invariant, detail: detail.into() }
    }

    /// Converts the panic payload of a core into a violation.
    pub(crate) fn of_panic(panic: &(dyn std::any::Any + Send)) -> Self {
        let text = panic
            .downcast_ref::<String>()
            .cloned()
            .or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
        Self::of(Invariant::Panic, text.unwrap_or_default())
    }
}

/// Returns a violation unless `holds`.
pub(crate) fn check(
    holds: bool,
    invariant: Invariant,
    detail: impl FnOnce() -> String,
) -> Result<(), Violation> {
    check_unless(None, holds, invariant, detail)
}

/// Like [`check`], but passes anyway under an exemption.
pub(crate) fn check_unless(
    exemption: Option<Exemption>,
    holds: bool,
    invariant: Invariant,
    detail: impl FnOnce() -> String,
) -> Result<(), Violation> {
    Tally::count(invariant, exemption);
    if holds || exemption.is_some() { Ok(()) } else { Err(Violation::of(invariant, detail())) }
}
