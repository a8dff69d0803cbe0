//! Tests of silent clusters, and of resolving two copies after a reconnect.
//!
//! `EAST` and `WEST` are the leads of two clusters. A `Watch` is a lead's periodic check of its home. The
//! home *recalls* a mandate to get it back.

use std::collections::BTreeSet;

use codeco_protocol::api::{DataPolicy, OnReconnect};
use codeco_protocol::workload::PartitionPolicy;

use super::*;
use crate::home::{KEEP_VERSION, Pick};
use crate::testing::{CLAIM, pod_with};

const LOST_AFTER: Micros = Micros::from_secs(20);

pub(super) fn spec(partition: PartitionPolicy, on_reconnect: OnReconnect) -> AppSpec {
    let mut spec = app(1, 100);
    spec.services[0].spec.partition = partition;
    spec.services[0].spec.lost_after = Some(LOST_AFTER);
    spec.services[0].on_reconnect = on_reconnect;
    spec
}

/// Returns a home with one replica in the east, whose lead has just sent a `Watch`.
pub(super) fn in_the_east(partition: PartitionPolicy, on_reconnect: OnReconnect) -> Fixture {
    let mut fixture = Fixture::new();
    let asked = fixture.apply(spec(partition, on_reconnect));
    assert_eq!(offers(&fixture.answer_bids(&asked, EAST)).len(), 1);
    fixture.report_ready(EAST, 1, 1);
    fixture.send_watch(EAST);
    fixture
}

impl Fixture {
    /// Delivers the lead's report that replica 0 is ready under this mandate and attempt.
    pub(super) fn report_ready(&mut self, lead: MemberId, mandate: u64, attempt: u64) -> Vec<(MemberId, M)> {
        self.report_copy(lead, mandate, attempt, 1, RunPhase::Ready)
    }

    pub(super) fn report_copy(
        &mut self,
        lead: MemberId,
        mandate: u64,
        attempt: u64,
        generation: u64,
        run: RunPhase,
    ) -> Vec<(MemberId, M)> {
        let (term, mandate) = (term(self.terms[&lead], lead), MandateId(mandate));
        let token = Token { term, mandate, attempt: Attempt(attempt), ..Token::default() };
        let node = NodeName::new("n").unwrap();
        let leaving = DrainOutlook::NotDraining;
        let number = next_report_number();
        let (replica, uplink) = (replica(0), Default::default());
        self.receive(
            lead,
            M::Accepted { term, mandate, replica, generation, node, token, run, leaving, number, uplink },
        )
    }

    pub(super) fn hand_back(&mut self, lead: MemberId, mandate: u64) -> Vec<(MemberId, M)> {
        let term = term(self.terms[&lead], lead);
        let epoch = Epoch { number: 1, owner: HOME };
        self.receive(lead, M::Returned { term, epoch, mandate: MandateId(mandate), replica: replica(0) })
    }

    /// Delivers a lead's `Watch`, and returns the mandates that the answer declares void.
    fn send_watch(&mut self, lead: MemberId) -> Vec<MandateId> {
        let watch =
            M::Watch { nonce: 7, term: term(self.terms[&lead], lead), allowance: Micros::from_secs(3) };
        let sent = self.receive(lead, watch);
        let lost = sent.iter().find_map(|(to, message)| match message {
            M::Watched { nonce: 7, lost, .. } if *to == lead => Some(lost.clone()),
            _ => None,
        });
        lost.expect("the home answers").into_iter().map(|(_, mandate)| mandate).collect()
    }

    /// Advances time until the home requests bids, for at most `span`.
    pub(super) fn until_asked(&mut self, span: Micros) -> Vec<(MemberId, M)> {
        let end = self.now + span;
        while self.now < end {
            let sent = self.advance(Micros::from_millis(250));
            if sent.iter().any(|(_, m)| matches!(m, M::BidRequest { .. })) {
                return sent;
            }
        }
        Vec::new()
    }

    /// Advances time by `span`, and returns the recalls sent.
    pub(super) fn recalls_after(&mut self, span: Micros) -> Vec<(MemberId, MandateId)> {
        let sent = self.advance(span);
        let recall = |(to, message): &(MemberId, M)| match message {
            M::Recall { mandate, .. } => Some((*to, *mandate)),
            _ => None,
        };
        sent.iter().filter_map(recall).collect()
    }

    /// Returns a home with a second copy in the west, after the east has reconnected and reported its copy.
    /// An `attempt` above 1 means that the east placed its copy again meanwhile.
    fn with_two_copies(rule: OnReconnect, attempt: u64) -> Self {
        let mut fixture = in_the_east(PartitionPolicy::Autonomous, rule);
        let asked = fixture.until_asked(Micros::from_secs(40));
        assert_eq!(offers(&fixture.answer_bids(&asked, WEST)), [(WEST, term(1, WEST), MandateId(2))]);
        assert!(fixture.recalls_after(Micros::from_secs(1)).is_empty(), "the second copy is not ready");
        fixture.report_ready(WEST, 2, 1);
        assert!(fixture.recalls_after(Micros::from_secs(1)).is_empty(), "the first is unreachable");
        fixture.report_ready(EAST, 1, attempt);
        fixture
    }
}

#[test]
fn home_reassigns_a_fenced_replica_only_after_its_copy_has_surely_stopped() {
    let mut fixture = in_the_east(PartitionPolicy::Fence, OnReconnect::KeepOriginal);
    let grace = fixture.home.apps().next().unwrap().1.spec.services[0].spec.stop_grace;
    // The 3 s are the `allowance` of `send_watch`: the time that the lead needs to end its copies.
    assert!(
        fixture.until_asked(Micros(LOST_AFTER.0 + grace.0 + 3_000_000)).is_empty(),
        "the copy may still be stopping"
    );
    let asked = fixture.until_asked(Micros::from_secs(5));
    assert_eq!(
        offers(&fixture.answer_bids(&asked, EAST)),
        [(WEST, term(1, WEST), MandateId(2))],
        "not to the silent one"
    );
    // The mandates' holders are still known after a crash.
    let mut fixture = Fixture::from_journal(fixture.home.snapshot());
    assert_eq!(fixture.send_watch(EAST), [MandateId(1)], "the old mandate is void");
    assert_eq!(fixture.recalls_after(Micros::from_secs(1)), [(EAST, MandateId(1))]);
    fixture.hand_back(EAST, 1);
    assert!(fixture.send_watch(EAST).is_empty());
}

#[test]
fn home_moves_nothing_while_in_contact_or_without_lost_after() {
    let mut fixture = in_the_east(PartitionPolicy::Fence, OnReconnect::KeepOriginal);
    for _ in 0..10 {
        assert!(fixture.until_asked(Micros::from_secs(10)).is_empty());
        fixture.send_watch(EAST);
    }
    let mut fixture = Fixture::placed(1);
    assert!(
        fixture.until_asked(Micros::from_secs(1_000)).is_empty(),
        "without lostAfter, silence moves nothing"
    );
    let mut out = vec![];
    assert_eq!(
        fixture.home.cluster_lost(fixture.now, &cluster(EAST), &mut out),
        1,
        "but an operator's command does"
    );
    let asked = fixture.carry_out(out);
    assert!(asked.iter().any(|(_, m)| matches!(m, M::BidRequest { .. })), "{asked:?}");
}

#[test]
fn home_that_restarts_counts_the_silence_of_clusters_anew() {
    let mut fixture = in_the_east(PartitionPolicy::Fence, OnReconnect::KeepOriginal);
    fixture.advance(Micros::from_secs(19));
    let (now, journal) = (fixture.now, fixture.journal.clone());
    let home = Home::recover(HomeConfig::new(HOME, 1), &journal);
    let mut fixture = Fixture { home, journal, now, ..fixture };
    fixture.feed_clusters();
    assert!(
        fixture.until_asked(Micros::from_secs(19)).is_empty(),
        "it may have answered just before it died"
    );
    assert!(!fixture.until_asked(Micros::from_secs(20)).is_empty());
}

#[test]
fn home_lets_an_autonomous_replica_run_twice_at_most() {
    let mut fixture = in_the_east(PartitionPolicy::Autonomous, OnReconnect::KeepOriginal);
    let asked = fixture.until_asked(Micros::from_secs(30));
    fixture.answer_bids(&asked, WEST);
    fixture.report_ready(WEST, 2, 1);
    fixture.send_watch(WEST);
    assert!(
        fixture.until_asked(Micros::from_secs(200)).is_empty(),
        "the west is silent too, but two copies exist already"
    );
}

#[test]
fn home_keeps_the_copy_that_the_reconnect_policy_selects() {
    use OnReconnect::{BestScore, KeepNewest, KeepOriginal, LongestRunning};
    let (east, west) = ((EAST, MandateId(1)), (WEST, MandateId(2)));
    // Each case: the policy, the attempt of the east's copy, and the lead and mandate that are recalled.
    for (rule, attempt, dropped) in [
        (KeepOriginal, 1, west),
        (KeepNewest, 1, east),
        (LongestRunning, 1, west),
        (LongestRunning, 2, east),
        (BestScore, 1, west),
    ] {
        let mut fixture = Fixture::with_two_copies(rule, attempt);
        assert_eq!(fixture.recalls_after(Micros::from_secs(1)), [dropped], "{rule:?}");
        // The decision is journalled, so it holds after a crash.
        let mut fixture = Fixture::from_journal(fixture.journal.clone());
        assert_eq!(fixture.recalls_after(Micros::from_secs(1)), [dropped], "{rule:?}");
        fixture.hand_back(dropped.0, dropped.1.0);
        let (_, app) = fixture.home.apps().next().unwrap();
        let entry = app.replicas.values().next().unwrap();
        assert!(entry.lost.is_empty() && entry.mandate.as_ref().is_some_and(|held| held.id != dropped.1));
        assert!(fixture.until_asked(Micros::from_secs(5)).is_empty(), "nothing more is wanted");
    }
}

#[test]
fn home_that_deletes_an_application_waits_for_the_mandates_of_lost_clusters_too() {
    let mut fixture = in_the_east(PartitionPolicy::Autonomous, OnReconnect::KeepOriginal);
    let asked = fixture.until_asked(Micros::from_secs(30));
    fixture.answer_bids(&asked, WEST);
    fixture.report_ready(WEST, 2, 1);
    fixture.delete();
    fixture.hand_back(WEST, 2);
    assert_eq!(fixture.home.apps().count(), 1, "the east may run it");
    assert_eq!(fixture.recalls_after(Micros::from_secs(1)), [(EAST, MandateId(1))]);
    fixture.hand_back(EAST, 1);
    assert_eq!(fixture.home.apps().count(), 0);
}

#[test]
fn new_lost_after_applies_once_the_cluster_runs_the_new_generation() {
    let mut fixture = Fixture::new();
    let mut before = spec(PartitionPolicy::Autonomous, OnReconnect::KeepOriginal);
    before.services[0].spec.lost_after = None;
    let asked = fixture.apply(before);
    fixture.answer_bids(&asked, EAST);
    // Replica 0 is ready under generation 1, and below under generation 2.
    fixture.report_accepted(EAST, 0, 1);
    fixture.apply(spec(PartitionPolicy::Autonomous, OnReconnect::KeepOriginal));
    assert!(
        fixture.until_asked(Micros::from_secs(60)).is_empty(),
        "the cluster may still use the old specification"
    );
    fixture.report_accepted(EAST, 0, 2);
    assert!(fixture.until_asked(Micros::from_secs(19)).is_empty());
    assert!(!fixture.until_asked(Micros::from_secs(3)).is_empty());
}

#[test]
fn any_message_from_a_cluster_resets_its_silence() {
    let mut fixture = in_the_east(PartitionPolicy::Autonomous, OnReconnect::KeepOriginal);
    assert!(fixture.until_asked(Micros::from_secs(19)).is_empty());
    fixture.report_ready(EAST, 1, 1);
    assert!(fixture.until_asked(Micros::from_secs(19)).is_empty());
    assert!(!fixture.until_asked(Micros::from_secs(3)).is_empty());
}

#[test]
fn recall_continues_after_its_cluster_is_lost() {
    let mut fixture = in_the_east(PartitionPolicy::Autonomous, OnReconnect::KeepOriginal);
    // A copy that serves would be recalled only after its successor.
    fixture.home.mandate_mut(&replica(0), MandateId(1)).unwrap().phase = Some(RunPhase::Starting);
    let mut out = vec![];
    fixture.home.drain_cluster(fixture.now, &cluster(EAST), true, &mut out);
    fixture.carry_out(out);
    let asked = fixture.advance(Micros::from_secs(1));
    // The drain recalls the mandate of replica 0. The east falls silent before it returns it.
    assert_eq!(recalls(&fixture.answer_bids(&asked, WEST)), [0]);
    let asked = fixture.until_asked(Micros::from_secs(30));
    assert_eq!(offers(&fixture.answer_bids(&asked, WEST)).len(), 1);
    assert_eq!(fixture.send_watch(EAST), [MandateId(1)]);
}

#[test]
fn original_whose_old_version_does_not_serve_gives_way_to_its_replacement() {
    let mut fixture = in_the_east(PartitionPolicy::Autonomous, OnReconnect::KeepOriginal);
    let asked = fixture.until_asked(Micros::from_secs(40));
    fixture.answer_bids(&asked, WEST);
    let mut mended = spec(PartitionPolicy::Autonomous, OnReconnect::KeepOriginal);
    mended.services[0].spec.stop_grace = Micros::from_secs(7);
    fixture.apply(mended);
    fixture.report_copy(WEST, 2, 1, 2, RunPhase::Ready);
    fixture.report_copy(EAST, 1, 1, 1, RunPhase::Starting);
    assert!(fixture.recalls_after(Micros::from_secs(1)).contains(&(EAST, MandateId(1))));
}

#[test]
fn home_keeps_the_original_if_the_replacements_cluster_is_silent() {
    let mut fixture = in_the_east(PartitionPolicy::Autonomous, OnReconnect::KeepNewest);
    let asked = fixture.until_asked(Micros::from_secs(40));
    fixture.answer_bids(&asked, WEST);
    fixture.report_ready(WEST, 2, 1);
    // The last argument is `reachable`: only the east is.
    let clusters = [EAST, WEST].map(|lead| facts(cluster(lead), term(1, lead), lead == EAST));
    fixture.feed(HomeInput::Clusters(clusters.to_vec()));
    fixture.report_ready(EAST, 1, 1);
    assert!(fixture.recalls_after(Micros::from_secs(1)).is_empty(), "the newest may be gone");
    // The west has now been silent for `LOST_AFTER`, so its copy counts as gone and the east's mandate is
    // current again.
    fixture.now = fixture.now + LOST_AFTER;
    fixture.send_watch(EAST);
    let (_, app) = fixture.home.apps().next().unwrap();
    let held = app.replicas.values().next().unwrap().mandate.as_ref();
    assert_eq!(held.map(|held| held.id), Some(MandateId(1)), "it is: the other one counts again");
    assert_eq!(fixture.send_watch(WEST), [MandateId(2)]);
}

/// A replica's last cluster is the same after a restart from the full journal and from a snapshot.
#[test]
fn home_snapshot_equals_its_journal_after_loss_and_reconciliation() {
    let name = |cluster: &str| ClusterName::new(cluster).unwrap();
    let given = |id: u64, cluster| HomeRecord::Mandated {
        replica: replica(0),
        mandate: MandateId(id),
        cluster: name(cluster),
    };
    let lost = |id: u64| HomeRecord::Lost { replica: replica(0), mandate: MandateId(id), recalled: false };
    let returned = |id: u64| HomeRecord::HandedBack { replica: replica(0), mandate: MandateId(id) };
    let keep = |id: u64| HomeRecord::Reconciled { replica: replica(0), keep: MandateId(id) };
    let picked = |id: u64| HomeRecord::Rolling {
        replica: replica(0),
        mandate: MandateId(id),
        pick: Some(Pick { generation: 2, stop_first: true }),
    };
    let mut fixture = Fixture::new();
    fixture.apply(app(1, 100));
    let begin = fixture.home.snapshot();
    for history in [
        vec![given(1, "a"), lost(1), given(2, "b"), keep(1), returned(2)],
        vec![given(1, "a"), lost(1), given(2, "b"), keep(1), returned(1)],
        vec![given(1, "a"), lost(1), given(2, "b"), picked(2), keep(1), returned(2)],
        vec![
            given(1, "a"),
            lost(1),
            given(2, "b"),
            keep(2),
            returned(1),
            lost(2),
            given(3, "c"),
            returned(3),
        ],
        vec![given(1, "a"), lost(1), given(2, "b"), lost(2), returned(2)],
    ] {
        for end in 0..=history.len() {
            let records: Vec<HomeRecord> = begin.iter().chain(&history[..end]).cloned().collect();
            let config = HomeConfig::new(HOME, 1);
            let home = Home::recover(config.clone(), &records);
            let from_snapshot = Home::recover(config, &home.snapshot());
            assert_eq!(from_snapshot, home, "after {:?}", &history[..end]);
        }
    }
}

/// Returns the recipient and the generation of each offer.
pub(super) fn offered_generations(sent: &[(MemberId, M)]) -> Vec<(MemberId, u64)> {
    let generation = |(to, message): &(MemberId, M)| match message.plain() {
        M::Offer { spec, .. } => Some((*to, spec.generation)),
        _ => None,
    };
    sent.iter().filter_map(generation).collect()
}

#[test]
fn change_to_fence_reaches_no_lead_while_a_lost_copy_may_run() {
    let mut fixture = in_the_east(PartitionPolicy::Autonomous, OnReconnect::KeepNewest);
    let asked = fixture.until_asked(Micros::from_secs(40));
    fixture.answer_bids(&asked, WEST);
    fixture.report_ready(WEST, 2, 1);
    let mut sent = fixture.apply(spec(PartitionPolicy::Fence, OnReconnect::KeepNewest));
    sent.extend(fixture.advance(Micros::from_secs(1)));
    let withheld: BTreeSet<_> = offered_generations(&sent).into_iter().collect();
    assert_eq!(withheld, [(EAST, KEEP_VERSION), (WEST, KEEP_VERSION)].into());

    fixture.report_ready(EAST, 1, 1);
    assert_eq!(fixture.recalls_after(Micros::from_secs(1)), [(EAST, MandateId(1))]);
    let mut sent = fixture.hand_back(EAST, 1);
    sent.extend(fixture.advance(Micros::from_secs(2)));
    assert!(offered_generations(&sent).contains(&(WEST, 2)), "{sent:?}");
}

/// Returns a home whose `autonomous` replica was lost in the east, and has just been offered to the west.
fn replaced(rule: OnReconnect) -> Fixture {
    let mut fixture = in_the_east(PartitionPolicy::Autonomous, rule);
    let asked = fixture.until_asked(Micros::from_secs(40));
    fixture.answer_bids(&asked, WEST);
    fixture
}

/// Returns `true` if replica 0 counts as lost after a minute without any message.
fn is_lost_after_a_minute(fixture: &mut Fixture) -> bool {
    fixture.advance(Micros::from_secs(1));
    fixture.advance(Micros::from_secs(60));
    fixture.notes.iter().any(|note| matches!(note, HomeNote::ClusterLost(..)))
}

fn updated(partition: PartitionPolicy, rule: OnReconnect) -> AppSpec {
    let mut spec = spec(partition, rule);
    spec.services[0].spec.resources.cpu = MilliCpu(200);
    spec
}

#[test]
fn lost_after_applies_from_the_first_offer_and_not_during_a_deletion() {
    for is_deleted in [false, true] {
        let mut fixture = Fixture::new();
        let asked = fixture.apply(spec(PartitionPolicy::Fence, OnReconnect::KeepOriginal));
        fixture.answer_bids(&asked, EAST);
        if is_deleted {
            fixture.delete();
        }
        assert_eq!(is_lost_after_a_minute(&mut fixture), !is_deleted);
    }
}

#[test]
fn only_a_change_to_fence_suspends_lost_after_until_the_cluster_runs_it() {
    use PartitionPolicy::{Autonomous, Fence};
    for (before, after, reported_generation, is_lost) in [
        (Autonomous, Fence, 1, false),
        (Autonomous, Fence, 2, true),
        (Autonomous, Autonomous, 1, true),
        (Fence, Fence, 1, true),
    ] {
        let mut fixture = in_the_east(before, OnReconnect::KeepOriginal);
        fixture.apply(updated(after, OnReconnect::KeepOriginal));
        fixture.report_copy(EAST, 1, 1, reported_generation, RunPhase::Ready);
        assert_eq!(is_lost_after_a_minute(&mut fixture), is_lost, "{before:?} to {after:?}");
    }
}

#[test]
fn failover_of_many_replicas_is_rate_limited() {
    let mut many = spec(PartitionPolicy::Autonomous, OnReconnect::KeepOriginal);
    many.services[0].replicas = 45;
    let mut fixture = Fixture::new();
    let asked = fixture.apply(many);
    fixture.answer_bids(&asked, EAST);
    let lost = [1, 60, 1].map(|seconds| {
        fixture.advance(Micros::from_secs(seconds));
        fixture.notes.iter().filter(|note| matches!(note, HomeNote::ClusterLost(..))).count()
    });
    assert_eq!(lost, [0, 32, 40]);
}

#[test]
fn lost_autonomous_assignment_is_not_void_and_is_reinstated_silently_if_it_has_no_replacement() {
    let mut fixture = in_the_east(PartitionPolicy::Autonomous, OnReconnect::KeepNewest);
    assert!(is_lost_after_a_minute(&mut fixture));
    assert_eq!(fixture.send_watch(EAST), []);
    fixture.report_ready(EAST, 1, 1);
    assert_eq!(fixture.holder(0), EAST);
    assert!(!fixture.notes.iter().any(|note| matches!(note, HomeNote::Reconciled(..))));
}

#[test]
fn hub_counts_a_cluster_as_founded_except_from_its_loss_until_its_return() {
    assert!(!Fixture::new().home.is_founded(&cluster(EAST)), "an agent remembers no clusters");
    let config = HomeConfig { remembers_clusters: true, ..HomeConfig::new(HOME, 1) };
    let mut hub = Fixture { home: Home::recover(config, &[]), ..Fixture::new() };
    hub.feed_clusters();
    assert!(hub.home.is_founded(&cluster(EAST)));
    hub.feed(HomeInput::Clusters(vec![]));
    hub.home.cluster_lost(hub.now, &cluster(EAST), &mut vec![]);
    assert!(!hub.home.is_founded(&cluster(EAST)) && hub.home.is_founded(&cluster(WEST)));
    hub.feed_clusters();
    assert!(hub.home.is_founded(&cluster(EAST)));
}

#[test]
fn replica_that_became_fence_is_placed_only_once_an_operator_declares_its_old_cluster_lost() {
    let declare =
        |fixture: &mut Fixture, lead| fixture.home.cluster_lost(fixture.now, &cluster(lead), &mut vec![]);
    let is_placed = |fixture: &mut Fixture| {
        let asked = fixture.until_asked(Micros::from_secs(5));
        offers(&fixture.answer_bids(&asked, WEST)).contains(&(WEST, term(1, WEST), MandateId(2)))
    };
    let mut fixture = in_the_east(PartitionPolicy::Autonomous, OnReconnect::KeepOriginal);
    assert!(is_lost_after_a_minute(&mut fixture));
    fixture.apply(spec(PartitionPolicy::Fence, OnReconnect::KeepOriginal));
    assert_eq!(declare(&mut fixture, NORTH), 0);
    assert!(!is_placed(&mut fixture));
    assert_eq!([EAST, EAST].map(|lead| declare(&mut fixture, lead)), [1, 0]);
    assert!(is_placed(&mut fixture));
}

#[test]
fn change_to_fence_is_withheld_until_a_recalled_copy_is_returned() {
    let mut fixture = Fixture::with_two_copies(OnReconnect::KeepNewest, 1);
    assert!(fixture.notes.contains(&HomeNote::Reconciled(replica(0), cluster(WEST), cluster(EAST))));
    fixture.apply(spec(PartitionPolicy::Fence, OnReconnect::KeepNewest));
    assert_eq!(offered_generations(&fixture.advance(Micros::from_secs(11))), [(WEST, KEEP_VERSION)]);
}

#[test]
fn copy_that_yields_after_a_reconnect_has_its_data_reported() {
    let mut with_data = spec(PartitionPolicy::Autonomous, OnReconnect::KeepOriginal);
    with_data.services[0].spec.pod_spec_json = pod_with(CLAIM);
    with_data.services[0].spec.set_data_policy(DataPolicy::LeaveBehind).unwrap();
    let mut fixture = Fixture::new();
    let asked = fixture.apply(with_data);
    fixture.answer_bids(&asked, EAST);
    fixture.report_ready(EAST, 1, 1);
    for _ in 0..40 {
        let asked = fixture.advance(Micros::from_secs(1));
        fixture.answer_bids(&asked, WEST);
    }
    fixture.report_ready(WEST, 2, 1);
    fixture.report_ready(EAST, 1, 1);
    let is_left_in_the_west =
        |note: &HomeNote| matches!(note, HomeNote::DataLeft(_, _, from, _) if *from == cluster(WEST));
    assert!(fixture.notes.iter().any(is_left_in_the_west), "{:?}", fixture.notes);
}

#[test]
fn rollout_may_replace_the_current_copy_and_not_the_lost_one() {
    let mut fixture = replaced(OnReconnect::KeepOriginal);
    fixture.report_ready(WEST, 2, 1);
    fixture.apply(updated(PartitionPolicy::Autonomous, OnReconnect::KeepOriginal));
    let permissions =
        fixture.advance(Micros::from_secs(2)).into_iter().filter_map(|(to, message)| match message {
            M::Offer { replace, .. } => Some((to, replace)),
            _ => None,
        });
    assert_eq!(
        permissions.collect::<Vec<_>>(),
        [(WEST, ReplacePolicy::StopFirst), (EAST, ReplacePolicy::Keep)]
    );
}

#[test]
fn copy_is_recalled_only_once_the_one_that_stays_serves_or_both_have_failed() {
    use RunPhase::{Failed, Ready, Starting};
    // Each case: the original's phase, the replacement's phase and generation, and the leader that gets a recall.
    for (original, replacement, generation, recalled) in [
        (Starting, Ready, 1, None),
        (Ready, Ready, 2, Some(WEST)),
        (Failed, Starting, 1, None),
        (Failed, Failed, 1, Some(EAST)),
    ] {
        let mut fixture = replaced(OnReconnect::KeepOriginal);
        fixture.report_copy(WEST, 2, 1, generation, replacement);
        fixture.report_copy(EAST, 1, 1, 1, original);
        let leader = fixture.recalls_after(Micros::from_secs(1)).pop().map(|(lead, _)| lead);
        assert_eq!(leader, recalled, "{original:?} and {replacement:?}");
    }
}

#[test]
fn stuck_copy_gives_way_against_the_reconnect_policy_if_it_is_the_replacement_or_blocks_a_change_to_fence() {
    use OnReconnect::{KeepNewest, KeepOriginal};
    for (rule, stuck) in [(KeepOriginal, (EAST, MandateId(1))), (KeepNewest, (WEST, MandateId(2)))] {
        let if_autonomous = if rule == KeepNewest { vec![stuck] } else { vec![] };
        for (policy, expected) in
            [(PartitionPolicy::Fence, vec![stuck]), (PartitionPolicy::Autonomous, if_autonomous)]
        {
            let mut fixture = replaced(rule);
            fixture.apply(spec(policy, rule));
            let copies = [(WEST, 2), (EAST, 1)];
            for (lead, mandate) in copies {
                fixture.report_copy(lead, mandate, 1, 1, RunPhase::Starting);
            }
            fixture.now = fixture.now + crate::lead::stuck_after(&spec(policy, rule).services[0].spec);
            for (lead, mandate) in copies {
                let phase = if lead == stuck.0 { RunPhase::Starting } else { RunPhase::Ready };
                fixture.report_copy(lead, mandate, 1, 1, phase);
            }
            assert_eq!(fixture.recalls_after(Micros::from_secs(1)), expected, "{rule:?}, {policy:?}");
        }
    }
}

#[test]
fn answer_to_an_earlier_offer_does_not_postpone_news_for_the_leader() {
    let mut fixture = in_the_east(PartitionPolicy::Autonomous, OnReconnect::KeepOriginal);
    fixture.home.mandate_mut(&replica(0), MandateId(1)).unwrap().ask_again = BootTime(0);
    let sent = [fixture.report_ready(EAST, 1, 1), fixture.advance(Micros::from_secs(1))].concat();
    assert_eq!(offers(&sent).len(), 1);
}
