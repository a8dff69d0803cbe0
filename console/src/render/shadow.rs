//! Renders the shadow report, which compares CODECO's placements with those of another scheduler.

use std::fmt::Write as _;

use codeco_protocol::api::ShadowReport;

use super::clean;

/// Renders a summary and the most recent disagreements (`dissents`). In the field names, "us" is CODECO and
/// "them" is the other scheduler.
pub(crate) fn shadow(report: &ShadowReport) -> String {
    let ShadowReport {
        same_node,
        other_node,
        refused_by_us,
        refused_by_them,
        refused_by_both,
        // The pods of `refused_by_both` for which the two schedulers give different reasons.
        other_reasons,
        ..
    } = report;
    let placed = same_node + other_node + refused_by_us;
    let waiting = refused_by_them + refused_by_both;
    let mut text = format!(
        "{placed} pods placed by others: {same_node} where we had put them, {other_node} on another node that fits, \
         {refused_by_us} on a node that we rule out\n\
         {waiting} pods without a node: we had one for {refused_by_them}, and other reasons for {other_reasons}\n\
         {} of {} nodes in use; {} if our decisions had been followed, closely packed\n",
        report.nodes_in_use, report.nodes, report.nodes_in_use_by_ours,
    );
    for disagreement in &report.dissents {
        let (pod, theirs, ours) =
            (clean(&disagreement.pod), clean(&disagreement.theirs), clean(&disagreement.ours));
        // Writing into a String cannot fail.
        let _ = writeln!(text, "{pod}\n  theirs: {theirs}\n  ours:   {ours}");
    }
    text
}

#[cfg(test)]
mod tests {
    use codeco_protocol::api::Dissent;

    use super::*;

    #[test]
    fn report_adds_up_and_names_the_last_disagreements() {
        let dissent = Dissent { pod: "default/x".into(), theirs: "nowhere: full".into(), ours: "a-1".into() };
        let report = ShadowReport {
            same_node: 2,
            other_node: 3,
            refused_by_us: 1,
            refused_by_them: 1,
            refused_by_both: 4,
            other_reasons: 0,
            nodes: 10,
            nodes_in_use: 7,
            nodes_in_use_by_ours: 3,
            dissents: vec![dissent],
        };
        let text = shadow(&report);
        assert!(text.starts_with("6 pods placed by others: 2 where"), "{text}");
        assert!(
            text.contains(
                "5 pods without a node: we had one for 1, and other reasons for 0\n7 of 10 nodes in use; 3 if"
            ),
            "{text}"
        );
        assert!(text.ends_with("default/x\n  theirs: nowhere: full\n  ours:   a-1\n"), "{text}");
    }
}
