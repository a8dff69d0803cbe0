//! The event log: a digest (hash) of all lines, by which runs are compared, and the text of the last lines.

use std::collections::VecDeque;
use std::fmt::{self, Write};
use std::io::Write as _;

use codeco_protocol::election::ElectionMessage;
use codeco_protocol::messages::{ControlMessage, WaitsFor};
use codeco_protocol::usage::Promises;

/// Number of lines kept for a failure report.
const TAIL: usize = 120;

#[derive(Debug)]
pub(crate) struct EventLog {
    digest: u64,
    tail: VecDeque<String>,
    // True if every line is also printed.
    trace: bool,
    // False if lines are not formatted, and only their times are digested.
    has_text: bool,
}

impl EventLog {
    /// Creates an empty log. The digest starts at the FNV-1a offset basis.
    pub(crate) fn new(trace: bool) -> Self {
        Self { digest: 0xcbf2_9ce4_8422_2325, tail: VecDeque::with_capacity(TAIL), trace, has_text: true }
    }

    /// Creates a log that digests only the times of its lines. Searches over many seeds use it, because
    /// formatting takes much of a run's time.
    pub(crate) fn without_text() -> Self {
        Self { has_text: false, ..Self::new(false) }
    }

    /// Adds a line at the true time `now`, in microseconds.
    pub(crate) fn line(&mut self, now: u64, text: fmt::Arguments<'_>) {
        if !self.has_text {
            self.digest = fold(self.digest, &now.to_le_bytes());
            return;
        }
        // Once the tail is full, reuse the allocation of its oldest line.
        let mut line =
            if self.tail.len() == TAIL { self.tail.pop_front().unwrap_or_default() } else { String::new() };
        line.clear();
        // Writing to a String does not fail.
        let _ = write!(line, "{:>4}.{:06} {text}", now / 1_000_000, now % 1_000_000);
        self.digest = fold(self.digest, line.as_bytes());
        if self.trace {
            // The reader may close the pipe early. The run continues, to produce its result.
            let _ = writeln!(std::io::stdout(), "{line}");
        }
        self.tail.push_back(line);
    }

    /// Prints a line in the trace only. It is not part of the digest or the tail.
    pub(crate) fn remark(&self, now: u64, text: fmt::Arguments<'_>) {
        if self.trace {
            let _ = writeln!(std::io::stdout(), "{:>4}.{:06} {text}", now / 1_000_000, now % 1_000_000);
        }
    }

    pub(crate) fn digest(&self) -> u64 {
        self.digest
    }

    pub(crate) fn tail(&self) -> Vec<String> {
        self.tail.iter().cloned().collect()
    }
}

/// Adds `bytes` to a 64-bit FNV-1a (Fowler, Noll, Vo) digest.
pub(crate) fn fold(digest: u64, bytes: &[u8]) -> u64 {
    bytes.iter().fold(digest, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3))
}

/// Formats a control message, briefly if it is long or frequent.
pub(crate) struct Brief<'a>(pub(crate) &'a ControlMessage);

impl fmt::Display for Brief<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        use ControlMessage as M;
        match self.0 {
            M::LeaseRequest { nonce, term_seen, incarnation, facts: _, held, order: _ } => {
                // The low 16 bits of a nonce are enough to match a request with its answer.
                write!(f, "LeaseRequest {:x} term {term_seen} life {incarnation:?} holds", nonce & 0xffff)?;
                held.iter().try_for_each(|h| write!(f, " {} {} {:?}", h.replica, h.token, h.phase))
            }
            M::LeaseGrant { nonce, term, revoke, .. } => {
                write!(f, "LeaseGrant {:x} {term}", nonce & 0xffff)?;
                revoke.iter().try_for_each(|(replica, token)| write!(f, " revokes {replica} {token}"))
            }
            M::Extended(_) if matches!(self.0.plain(), M::LeaseRequest { .. } | M::BidRequest { .. }) => {
                let (message, fields) = self.0.clone().into_parts();
                write!(f, "{}", Brief(&message))?;
                fields.get::<Promises>().ok().flatten().map_or(Ok(()), |promises| write!(f, " {promises:?}"))
            }
            M::Extended(_)
                if matches!(self.0.plain(), M::Accepted { .. })
                    && let Ok(Some(wait)) = self.0.clone().into_parts().1.get::<WaitsFor>() =>
            {
                write!(f, "{:?}, because {}", self.0.plain(), wait.reason)
            }
            M::Fence { term } => write!(f, "Fence {term}"),
            M::Report { term, facts, held, order: _ } => {
                write!(f, "Report {term} life {:?} holds", facts.incarnation)?;
                held.iter()
                    .try_for_each(|h| write!(f, " {} {} {:?}", h.brief.replica, h.brief.token, h.brief.phase))
            }
            M::Reserve { replica, token, .. } => write!(f, "Reserve {replica} {token}"),
            M::Reserved { replica, token } => write!(f, "Reserved {replica} {token}"),
            M::Commit { replica, token, spec, .. } => {
                write!(f, "Commit {replica} {token} generation {}", spec.generation)
            }
            M::Committed { replica, token } => write!(f, "Committed {replica} {token}"),
            M::Close { term, replica, token } => write!(f, "Close {replica} {token} by {term}"),
            M::Closed { replica, token, reason, .. } => write!(f, "Closed {replica} {token} {reason:?}"),
            M::Stale { highest } => write!(f, "Stale {highest}"),
            M::Status { replica, token, run, order: _ } => write!(f, "Status {replica} {token} {run:?}"),
            M::BidRequest { request, demands, .. } => write!(f, "BidRequest {request} for {}", demands.len()),
            M::Bid { request, lines, .. } => {
                write!(f, "Bid {request}")?;
                lines.iter().try_for_each(|line| match &line.answer {
                    Ok((total, node)) => write!(f, " {} {total:.3} {node}", line.replica),
                    Err(_) => write!(f, " {} no", line.replica),
                })
            }
            M::Offer { term, mandate, replica, spec, .. } => {
                write!(f, "Offer {replica} mandate {} to {term} generation {}", mandate.0, spec.generation)
            }
            M::Accepted { term, replica, generation, token, .. } => {
                write!(f, "Accepted {replica} {token} generation {generation} by {term}")
            }
            M::StoreBackup { app, epoch, revision, .. } => {
                write!(f, "Keep {app} {epoch} revision {revision}")
            }
            M::Election(message) => write!(f, "{}", BriefElection(message)),
            other => write!(f, "{other:?}"),
        }
    }
}

/// Formats an election message on one line.
struct BriefElection<'a>(&'a ElectionMessage);

impl fmt::Display for BriefElection<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        use ElectionMessage as M;
        match self.0 {
            M::Page { at, number, pages, .. } => {
                write!(f, "Page {number}/{pages} of {}.{}", at.term, at.sequence)
            }
            M::Append { at, .. } => write!(f, "Append {}.{}", at.term, at.sequence),
            other => write!(f, "{other:?}"),
        }
    }
}
