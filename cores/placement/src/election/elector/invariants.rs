//! Assertions on each step of an elector, in debug builds only. They hold for any journal and any peer.

use codeco_protocol::messages::ControlMessage;
use codeco_protocol::units::BootTime;

use super::super::voter::VoterState;
use super::{ElectionRecord, Elector, ElectorOutput, RaftRole};

/// The state before a step.
pub(super) struct Before {
    voter: VoterState,
    outputs: usize,
}

impl Elector {
    pub(super) fn before_step(&self, out: &[ElectorOutput]) -> Before {
        Before { voter: self.voter_state, outputs: out.len() }
    }

    pub(super) fn check_step(&self, now: BootTime, before: &Before, out: &[ElectorOutput]) {
        let out = &out[before.outputs..];
        self.check_voter(&before.voter, out);
        self.check_role();
        let is_of_lead = |output: &ElectorOutput| match output {
            // An allowance to rest promises nothing.
            ElectorOutput::Send { message: ControlMessage::LeaseGrant { duration, revoke, .. }, .. } => {
                duration.0 > 0 || !revoke.is_empty()
            }
            ElectorOutput::Send { message, .. } => !message.is_between_voters(),
            _ => false,
        };
        debug_assert!(
            !out.iter().any(is_of_lead) || self.is_leading(now),
            "a lead's messages leave only while a majority is bound to it"
        );
    }

    fn check_voter(&self, before: &VoterState, out: &[ElectorOutput]) {
        let (promised, last) = (self.voter_state.promised(), self.voter_state.last());
        let mut records = out.iter().filter_map(|output| match output {
            ElectorOutput::Journal(record) => Some(record),
            _ => None,
        });
        if promised != before.promised() {
            debug_assert!(
                promised.number > before.promised().number,
                "each new vote is for a higher term number"
            );
            debug_assert!(
                records.clone().any(|record| *record == ElectionRecord::Promised(promised)),
                "a vote is journalled"
            );
        }
        if last != before.last() {
            debug_assert!(last > before.last(), "the position of the last record never goes back");
            debug_assert!(
                records.any(|record| match record {
                    ElectionRecord::Appended { at, .. } | ElectionRecord::Installed { at, .. } => *at == last,
                    ElectionRecord::Elected(term) => *term == last.term,
                    _ => false,
                }),
                "the last record is journalled"
            );
        }
    }

    fn check_role(&self) {
        // `self.lead` is the lead's decision code. Every elector has it, but it may be in office only while
        // this member is elected.
        debug_assert!(
            !self.lead.is_in_office() || self.elected_lead().is_some(),
            "only the lead of an elected member decides"
        );
        // `Leader` includes a candidate, for which `leadership.elected` is still `false`.
        let RaftRole::Leader(leadership) = &self.role else { return };
        let last = leadership.quorum.last();
        debug_assert!(
            last.term == self.voter_state.promised() && last.term.owner == self.me().member,
            "a candidate or leader has voted for its own term and for no later one"
        );
        debug_assert!(
            !self.lead.is_in_office() || self.lead.term() == last.term,
            "a lead decides under the term that it was elected for"
        );
        debug_assert!(leadership.elected || last.sequence == 0, "a candidate appends no record");
        debug_assert_eq!(
            leadership.log.back().map_or(0, |(sequence, _)| *sequence),
            last.sequence,
            "the log ends with the last record"
        );
        debug_assert!(
            leadership.quorum.committed() <= Some(last.sequence),
            "the committed position never exceeds the last"
        );
    }
}
