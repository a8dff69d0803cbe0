//! Tests of what a leader's journal keeps about recalled and returned assignments.

use codeco_protocol::checkpoint::{Checkpoint, Reference};
use codeco_protocol::workload::ContainerSpec;

use super::steps::*;
use super::*;

fn history(records: &[LeadRecord]) -> Vec<ReplicaId> {
    let returned = |record: &LeadRecord| match record {
        LeadRecord::HandedBack { replica, .. } => Some(replica.clone()),
        _ => None,
    };
    records.iter().filter_map(returned).collect()
}

/// Returns a leader that has returned the assignment of a scheduled job.
fn with_returned_job(mut job: WorkloadSpec) -> Harness {
    job.restart = RestartPolicy::Never;
    job.settings_mut().schedule = Some("@hourly".parse().unwrap());
    let mut harness = Harness::with_nodes();
    offer_spec(&mut harness, job, ReplacePolicy::Keep);
    harness.send_recall(1);
    harness
}

#[test]
fn oversized_history_starts_a_term_and_loses_its_old_entries_once_every_node_has_reported() {
    let mut harness = with_returned_job(autonomous(1));
    let (term, template) = (harness.lead.term(), replica());
    for app in (2..).take(HISTORY_MAX) {
        let replica = ReplicaId { app: AppUid(app), ..template.clone() };
        harness.lead.apply_replicated(&LeadRecord::HandedBack {
            replica,
            epoch: EPOCH,
            mandate: MandateId(1),
        });
    }
    harness.feed(LeadInput::Tick);
    assert!(harness.lead.term() > term);

    harness.join_node(N2, 800);
    harness.advance(PAST_LEASE, N2, &[]);
    let recent = ReplicaId { index: 1, ..replica() };
    harness.receive(HOME, M::Recall { epoch: EPOCH, mandate: MandateId(1), replica: recent.clone() });
    assert!(!harness.journal.contains(&LeadRecord::HistoryForgotten), "a lost node may have old copies");
    harness.send_report(N1, 900, vec![]);
    assert_eq!(history(&harness.lead.snapshot()), [recent]);
}

#[test]
fn returned_job_keeps_only_its_schedule_and_nothing_that_may_hold_a_secret() {
    let mut job = fence(1);
    job.containers = vec![ContainerSpec::default()];
    job.checkpoint = Some(Checkpoint { reference: Reference::read(b"7").unwrap(), fresh: true });
    job.settings_mut().min_ready = Some(Micros::from_secs(1));
    let kept = with_returned_job(job).lead.snapshot().into_iter().find_map(|record| match record {
        LeadRecord::Mandated { spec, .. } => Some(spec),
        _ => None,
    });
    let kept = kept.unwrap();
    assert!(kept.schedule().is_some());
    assert_eq!((kept.containers, kept.checkpoint, kept.settings.min_ready), (vec![], None, None));
}

#[test]
fn new_specification_does_not_undo_a_recall() {
    let (mut harness, _) = serving(fence(1));
    harness.send_recall(1);
    offer_spec(&mut harness, fence(2), ReplacePolicy::StopFirst);
    let next = elect(config(), &harness.journal);
    assert_eq!((mandate(&next).spec.generation, mandate(&next).recalled), (2, true));
}
