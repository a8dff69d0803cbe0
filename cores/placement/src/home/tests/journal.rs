//! Tests of the home's journal as a file: its growth, and damage.

use super::adoption::{ADOPT_AFTER, KEEPER, OLD, backup_sent_to, home_and_keeper};
use super::*;
use crate::testing::{assert_every_flipped_bit_is_noticed, through_a_file, unknown};

impl Fixture {
    /// Returns the member `id` after it has compacted its journal and restarted.
    fn compacted(&self, id: MemberId) -> Self {
        Self::for_member(id, through_a_file(&self.home.snapshot()))
    }
}

#[test]
fn unknown_records_survive_compaction_and_an_applications_reach_the_keeper_that_adopts_it() {
    let of_home = HomeRecord::Extended { app: None, change: unknown("key", b"kind") };
    let of_app = HomeRecord::Extended { app: Some(AppUid(1)), change: unknown("", b"field") };
    let (old, _) = home_and_keeper(PartitionPolicy::Autonomous);
    let journal = [old.journal, vec![of_home.clone(), of_app.clone()]].concat();
    let mut old = Fixture::for_member(OLD, through_a_file(&journal)).compacted(OLD);
    let snapshot = old.home.snapshot();
    assert!(snapshot.contains(&of_home) && snapshot.contains(&of_app), "{snapshot:?}");

    // A home that has started asks its keepers before it sends a backup.
    let sent = [old.feed_keepers(&[KEEPER]), old.advance(INQUIRY_MAX), old.advance(INQUIRY_MAX)].concat();
    let mut keeper = Fixture::for_member(KEEPER, vec![]);
    keeper.receive_backup_message(OLD, backup_sent_to(&sent, KEEPER));
    let mut keeper = keeper.compacted(KEEPER);
    keeper.feed_peers(&[KEEPER], &[]);
    keeper.now = keeper.now + ADOPT_AFTER;
    keeper.feed_peers(&[KEEPER], &[]);
    let adopted = keeper.compacted(KEEPER).home.snapshot();
    assert!(adopted.contains(&of_app) && !adopted.contains(&of_home), "{adopted:?}");
}

#[test]
fn home_journal_with_any_flipped_bit_is_refused_or_loses_its_last_batch() {
    let (old, keeper) = home_and_keeper(PartitionPolicy::Fence);
    assert_every_flipped_bit_is_noticed(&[keeper.journal, old.journal].concat());
}

#[test]
fn removed_source_tie_leaves_no_entry_that_a_snapshot_would_lack() {
    let mut journal = Fixture::placed(1).journal;
    for tie in [Some(&codeco_protocol::sources::SourceTie::default()), None] {
        let change = crate::home::source_ties::tie_change(&(replica(5).service, 5), tie);
        journal.push(HomeRecord::Extended { app: Some(AppUid(1)), change });
    }
    let home = Home::recover(HomeConfig::new(HOME, 1), &journal);
    assert!(home == Home::recover(HomeConfig::new(HOME, 1), &home.snapshot()));
}
