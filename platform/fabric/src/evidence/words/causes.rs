//! The cause of a decision. Records of every version have it only as the beginning of their reason, in the words of
//! the lead's `Cause` or of the home.

use codeco_placement::lead::cause_words;
use codeco_protocol::api::DecisionView;

/// The causes that take a copy from its place, each with the clause that follows the name of the new place.
const MOVES: [(&str, &str); 16] = [
    (cause_words::NODE_LOST, "moved there because its node was lost"),
    // A new lead does not know where copies ran, so it cannot tell a lost one from one that had yet to start.
    (
        cause_words::NEW_LEAD,
        "placed there after a change of leader, because no node that answered had a copy",
    ),
    (cause_words::NODE_FORGOTTEN, "moved there because its node was removed"),
    (cause_words::DRAINED, "moved there because its node was drained"),
    (cause_words::UPDATE_ABANDONED, "restarted there in the last good version, so that a drain could go on"),
    (cause_words::NODE_RESTARTED, "rescheduled because its node restarted"),
    (cause_words::COPY_LOST, "rescheduled because its node no longer had the copy"),
    (cause_words::REJECTED, "rescheduled because a node could not run it"),
    (cause_words::PREEMPTED, "rescheduled because a replica of a higher class took its place"),
    (cause_words::MAKES_ROOM, "moved there to free capacity for other replicas"),
    (cause_words::OUTGROWN, "moved there because it needed more than its node could give"),
    (cause_words::SOURCE_LOST, "placed there because its source was gone or stale"),
    (
        cause_words::IMAGES_ELSEWHERE,
        "placed there because that node had its images, and the registry was unreachable",
    ),
    (cause_words::LEAVES_CLUSTER, "moved there because it had to leave its cluster"),
    (cause_words::SOURCE_ELSEWHERE, "moved there because its earlier cluster had no fresh source for it"),
    (cause_words::CLEANER_ELECTRICITY, "moved there for cleaner electricity"),
];

/// Returns the cause with which the reason of a decision begins, if it has one.
#[must_use]
pub fn cause(decision: &DecisionView) -> Option<&str> {
    Some(decision.reason.split_once(": ")?.0)
}

/// Returns `true` for a choice of node that follows from the offer to its cluster, and replaces no copy there.
#[must_use]
pub fn follows_offer(decision: &DecisionView) -> bool {
    matches!(cause(decision).unwrap_or(&decision.reason), cause_words::NEW | cause_words::RESERVE_TIMED_OUT)
}

/// Returns why the replica has left its earlier place, or `None` if the decision is about no move.
#[must_use]
pub fn departure(decision: &DecisionView) -> Option<String> {
    decision.chosen.as_ref()?;
    let cause = cause(decision).unwrap_or(&decision.reason);
    if let Some((_, clause)) = MOVES.iter().find(|(known, _)| *known == cause) {
        return Some((*clause).to_owned());
    }
    let meeting =
        decision.usage.iter().find_map(|it| it.strip_prefix(cause_words::LEAVES_NODE)?.split_once(": "));
    let meeting = meeting.map(|(node, peaks)| format!("on {node} {peaks}"));
    let slow_channel =
        cause.split_once("; ").map(|(slow, _)| slow).filter(|it| it.starts_with(cause_words::SLOW_CHANNEL));
    let why = match (slow_channel, meeting) {
        (Some(slow), Some(meeting)) => format!("{slow}, and {meeting}"),
        (Some(slow), None) => slow.to_owned(),
        (None, Some(meeting)) => meeting,
        (None, None) => cause.starts_with(cause_words::BETTER_PLACE).then(|| cause.to_owned())?,
    };
    Some(format!("moved there because {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moves_in_stored_records_stay_known() {
        let stored = [
            "rejected by its node",
            "node restarted",
            "node lost its copy",
            "node lost",
            "a new lead took over",
            "node forgotten",
            "node drained",
            "preempted by a higher class",
            "makes room for others",
            "it needs more than its node can give",
        ];
        for cause in stored {
            assert!(MOVES.iter().any(|(known, _)| *known == cause), "{cause}");
        }
    }
}
