//! Tests of the growth of the lead's records.

use super::*;
use crate::testing::{through_a_file, unknown};

#[test]
fn unknown_field_of_a_mandate_outlasts_leads_and_generations_and_ends_with_it() {
    let mut first = Harness::with_nodes();
    first.receive(HOME, first.offer(1, 1, PartitionPolicy::Fence));
    let field = LeadRecord::Extended { replica: Some(replica()), change: unknown("", b"field") };
    first.journal.push(field.clone());

    let mut second = Harness::from_journal(through_a_file(&first.journal));
    second.join_node(N1, 1_000);
    second.join_node(N2, 800);
    second.receive(HOME, second.offer(1, 2, PartitionPolicy::Fence));
    let mut journal = through_a_file(&second.lead.snapshot());
    let is_updated =
        |record: &LeadRecord| matches!(record, LeadRecord::Mandated { spec, .. } if spec.generation == 2);
    assert!(journal.iter().any(is_updated) && journal.contains(&field), "{journal:?}");

    journal.push(LeadRecord::HandedBack { replica: replica(), epoch: EPOCH, mandate: MandateId(1) });
    assert!(!Lead::recover(config(), &journal).snapshot().contains(&field));
}
