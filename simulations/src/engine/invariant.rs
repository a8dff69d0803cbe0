//! The invariants that the simulations check, and their violations.

use std::fmt;

use crate::engine::exemption::Exemption;
use crate::engine::tally::Tally;

/// Declares each invariant with the statement that documents it and that a violation prints.
macro_rules! invariants {
    ($($name:ident: $statement:literal,)*) => {
        crate::generator::listed! {
            /// An invariant of the protocol. I1 to I9 number the main ones; several variants may check parts of one.
            pub Invariant { $(#[doc = $statement] $name,)* }
        }

        impl fmt::Display for Invariant {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(match self { $(Self::$name => $statement,)* })
            }
        }
    };
}

invariants! {
    Promises: "I1: a node never promises more than its capacity less known foreign use",
    Single: "I2: a fence replica runs on at most one node of all clusters",
    Returned: "I2: what was given back does not run, and never will under that mandate",
    OneLead: "I2: at most one lead of a cluster acts at a time",
    Replay: "I3: a message that comes twice changes nothing",
    Reservations: "I4: every reservation ends in commit, release or expiry",
    Unknown: "I5: unknown is never free, absent or zero",
    Stops: "I6: what runs is stopped only by a newer decision",
    Deleted: "I6: the deleted never return",
    Acknowledged: "I6: the last acknowledged apply or delete stays in force",
    Closed: "I2: an attempt that its node calls closed never runs there",
    Journal: "journal: a snapshot stands for the records it replaces",
    Durable: "journal: what was promised to others is there after a crash",
    Links: "I7: ASSURED channels never reserve more of a link or an uplink than it has",
    Converges: "I8: once faults stop, every feasible replica runs exactly once at its newest generation, the \
        rest is gone, and home, lead and ledger agree",
    Budget: "I8: a change takes away at most as many copies of a service as its budget allows",
    Residency: "I9: no byte of a bound source crosses a channel out of its regions",
    HandOver: "hand-over: the next copy is told what the last one has left, and never that it is fresh if it is not",
    Extensions: "extensions: what a member does not know, it passes on unchanged",
    Tokens: "tokens: the fencing token of a place never falls",
    Once: "jobs: one that has finished or failed runs again only on an order",
    Times: "jobs: each scheduled time is completed at most once",
    Owed: "jobs: the last scheduled time is completed at least once",
    Ordered: "jobs: an ordered run of a job happens",
    RunList: "jobs: a node's list of runs agrees with what its runtime has run",
    Overlap: "jobs: two runs of one replica never overlap",
    RunsToItsEnd: "jobs: a run is neither moved nor cut off by a change",
    Data: "data: a replica leaves it only on its owner's word, after a loss, or with an event",
    Waves: "waves: a change keeps to its waves and to the maintenance windows",
    Contained: "rollouts: a bad version stays within its budget, never completes and blocks no drain",
    Unchanged: "I6: new rules and changed settings stop no copy",
    Drained: "drains: nothing is placed in a drained cluster",
    Compliance: "compliance: a node that fails a rule gets no copy that demands its level",
    Ports: "ports: two running copies on one node never hold the same",
    Pulled: "images: a copy is not stopped while those of the next are pulled",
    Exclusive: "I1: an exclusive source has at most one copy in its cluster",
    Follows: "sources: a copy follows a lasting loss of its source to a settled one, and nothing else",
    Consent: "use: a promise is within the request, and only consent lets a copy get less, move or be evicted",
    Watchful: "use: only a node that has said that it may trim gets a trimmed copy",
    KnownPromises: "I8: at rest, a copy's lead and runtime know the promise that its ledger has",
    Agreement: "I8: at rest, a lead and its nodes have their home's specification",
    RolledBack: "rollbacks: a failed change that asks for it goes back once, to a version that served",
    Repeated: "rollbacks: a manifest that is applied again changes nothing",
    LostAfter: "I2: a fence copy that is cut off ends after the lostAfter that it started with",
    Rest: "I8: once faults and orders stop, no copy is started again and again",
    Ranges: "scaling: the number of replicas is within its range, and follows only the orders",
    Proven: "scaling: a parked replica has a version that has served in its cluster",
    Brakes: "brakes: nothing is parked, and nothing missing is moved, while most of a cluster is missing",
    Views: "views: what is known of a member is what it says in its present life",
    Bounded: "bounds: no queue and no journal grows without end",
    Never: "what the scenario says may not happen has not",
    Kpi: "KPI: what a use case is judged by stays within its bounds",
    Panic: "a core never panics",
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
