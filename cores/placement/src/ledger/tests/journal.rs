//! Tests of the ledger's journal as a file: its growth, and damage.

use super::*;
use crate::testing::{assert_every_flipped_bit_is_noticed, through_a_file, unknown};

fn node_with_a_copy() -> Node {
    let mut node = Node::new();
    node.obtain_lease();
    node.reserve(0, token(1, 1), 100);
    node.commit(0, token(1, 1), spec(100, PartitionPolicy::Fence));
    node
}

fn compacted(journal: &[LedgerRecord]) -> Vec<LedgerRecord> {
    Ledger::recover(config(), &through_a_file(journal), Incarnation(6)).0.snapshot()
}

#[test]
fn unknown_records_survive_compaction_and_a_copys_end_with_it() {
    let of_node = LedgerRecord::Extended { copy: None, change: unknown("key", b"kind") };
    let of_copy =
        LedgerRecord::Extended { copy: Some((replica(0), token(1, 1))), change: unknown("", b"field") };
    let journal = [node_with_a_copy().journal, vec![of_node.clone(), of_copy.clone()]].concat();
    let mut journal = compacted(&compacted(&journal));
    assert!(journal.contains(&of_node) && journal.contains(&of_copy), "{journal:?}");

    journal.push(LedgerRecord::Closed { replica: replica(0), token: token(1, 1) });
    let resources = Resources::default();
    journal.push(LedgerRecord::Reserved { replica: replica(0), token: token(1, 2), resources });
    let spec = spec(100, PartitionPolicy::Fence);
    journal.push(LedgerRecord::Committed { replica: replica(0), token: token(1, 2), spec });
    let mut extended = compacted(&journal);
    extended.retain(|record| matches!(record, LedgerRecord::Extended { .. }));
    assert_eq!(extended, [of_node]);
}

#[test]
fn ledger_journal_with_any_flipped_bit_is_refused_or_loses_its_last_batch() {
    assert_every_flipped_bit_is_noticed(&node_with_a_copy().journal);
}
