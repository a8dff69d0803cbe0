//! Tests of copies that follow sources, in a cluster whose home never answers.

use codeco_protocol::messages::ReplacePolicy;
use codeco_protocol::sources::{ClassReport, Need, Needs, Reach, SourceHold, SourceState};
use codeco_protocol::units::WallTime;

use super::*;
use crate::lead::{Lead, Mandate};
use crate::rules::Rule;
use crate::sources::testing::{SETTLE, STALE_AFTER, facts, need, report};
use crate::testing::assert_needs;

const SECOND: Micros = Micros::from_secs(1);
const POLICIES: [PartitionPolicy; 2] = [PartitionPolicy::Fence, PartitionPolicy::Autonomous];

/// A cluster of four nodes that look for one class. Devices are given by node and id.
struct Site {
    cluster: Cluster,
    class: ClassReport,
}

impl Site {
    fn with_cameras(settle: Micros, devices: &[(usize, &str)]) -> Self {
        Self::new(ClassReport { exclusive: true, settle_us: settle.0, ..report(Reach::Node, &[]) }, devices)
    }

    fn with_shared(devices: &[(usize, &str)]) -> Self {
        Self::new(report(Reach::Node, &[]), devices)
    }

    fn new(class: ClassReport, devices: &[(usize, &str)]) -> Self {
        let mut site = Self { cluster: Cluster::settled(4, 2), class };
        site.plug(devices);
        site.cluster.run(MINUTE);
        site
    }

    fn plug(&mut self, devices: &[(usize, &str)]) {
        self.tell(|number| {
            let own = devices.iter().filter(|(node, _)| *node == number);
            Some(own.map(|(_, id)| (*id, SourceState::Fresh)).collect())
        });
    }

    /// Tells all electors what each node lists; `None` if it has no fact.
    fn tell<'a>(&mut self, listed: impl Fn(usize) -> Option<Vec<(&'a str, SourceState)>>) {
        let of_node = |number| {
            let sources = report(Reach::Node, &listed(number)?).sources;
            Some((id(number), ClassReport { sources, ..self.class.clone() }))
        };
        let nodes = facts("camera", (1..=4).filter_map(of_node));
        for number in 1..=4 {
            self.cluster.feed_elector(id(number), ElectorInput::Sources(nodes.clone()));
        }
    }

    /// Returns the offer of the only replica of the application `app`.
    fn offer_of(&self, app: u128, partition: PartitionPolicy, need: Need) -> ControlMessage {
        let mut message = self.cluster.offer_of(0, partition);
        let ControlMessage::Offer { replica, spec, context, .. } = &mut message else { unreachable!() };
        replica.app = AppUid(app);
        context.uid = AppUid(app);
        context.name = AppName::new(format!("shop{app}")).unwrap();
        spec.app = context.name.clone();
        spec.extensions.set(&Needs { list: vec![need] }).unwrap();
        message
    }

    fn deliver(&mut self, message: ControlMessage) {
        self.cluster.feed_elector(id(1), ElectorInput::Message { from: HOME, message });
    }

    fn run_reader(&mut self, app: u128, partition: PartitionPolicy) {
        self.deliver(self.offer_of(app, partition, need("camera")));
        self.cluster.run(SECOND);
    }

    fn lead(&self) -> &Lead {
        self.cluster.nodes.values().find_map(|node| node.elector.elected_lead()).unwrap()
    }

    fn mandate(&self, app: u128) -> &Mandate {
        self.lead().mandates().find(|(replica, _)| replica.app == AppUid(app)).unwrap().1
    }

    fn hold(&self, app: u128) -> Option<SourceHold> {
        self.mandate(app).without_source().map(codeco_protocol::sources::WithoutSource::hold)
    }

    fn moves(&self) -> usize {
        self.cluster.notes.iter().filter(|note| matches!(note, LeadNote::FollowsSource(..))).count()
    }

    /// Runs for `span`, and asserts that no source ever has two copies.
    fn run_watched(&mut self, span: Micros, is_done: impl Fn(&Cluster) -> bool) -> Option<Micros> {
        self.cluster.run_until(span, |cluster| {
            let copies = cluster.bound();
            let ids: BTreeSet<&String> = copies.iter().map(|(_, id)| id).collect();
            assert_eq!(ids.len(), copies.len(), "{copies:?}");
            is_done(cluster)
        })
    }
}

impl Cluster {
    /// Returns the node and the source of each committed copy, as the ledgers have them.
    fn bound(&self) -> Vec<(MemberId, String)> {
        let of_node = |(member, node): (&MemberId, &Node)| {
            let specs = node.ledger.entries().filter_map(|(_, entry)| entry.spec.as_ref());
            specs.flat_map(WorkloadSpec::bound_sources).map(|source| (*member, source.id)).collect::<Vec<_>>()
        };
        self.nodes.iter().flat_map(of_node).collect()
    }

    fn has_only(&self, number: usize, source: &str) -> bool {
        self.bound() == [(id(number), source.to_owned())]
    }
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn slow_device_that_is_replugged_50_times_is_followed_each_time_and_never_has_two_copies() {
    for (partition, settle) in
        POLICIES.into_iter().flat_map(|it| [(it, SETTLE), (it, SECOND), (it, Micros(0))])
    {
        let mut site = Site::with_cameras(settle, &[(2, "A1")]);
        site.run_reader(1, partition);
        for turn in 0..50 {
            let to = [3, 2][turn % 2];
            site.plug(&[(to, "A1")]);
            let took = site.run_watched(settle + Micros::from_secs(5), |cluster| cluster.has_only(to, "A1"));
            assert!(
                took.is_some_and(|took| took >= settle),
                "{partition:?}, {settle}, move {turn}: {took:?}"
            );
        }
        assert_eq!((site.moves(), site.cluster.started.len()), (50, 51));
    }
}

#[test]
fn three_of_ten_applications_get_the_three_devices_and_seven_are_told_who_has_them() {
    let mut site = Site::with_cameras(SETTLE, &[(2, "A1"), (3, "B2"), (3, "C3")]);
    for app in 1..=10 {
        site.deliver(site.offer_of(app, PartitionPolicy::Autonomous, need("camera")));
    }
    site.run_watched(MINUTE, |_| false);
    assert_eq!((site.cluster.bound().len(), site.cluster.stopped.len()), (3, 0));
    let refusals = site.cluster.notes.iter().filter_map(|note| match note {
        LeadNote::HandedBack(_, reason) => Some(reason),
        _ => None,
    });
    let refusals: Vec<&String> = refusals.collect();
    assert_eq!(refusals.len(), 7);
    for words in ["camera/A1 is held by shop", "/db-0, and 1 more by others", "no source of the class camera"]
    {
        assert!(refusals.iter().all(|reason| reason.contains(words)), "{refusals:?}");
    }
}

#[test]
fn exclusive_source_that_all_nodes_reach_has_one_copy_also_under_a_new_lead() {
    assert_needs(Rule::ExclusiveSourceIsGivenOnce, || {
        let mut site =
            Site::new(ClassReport { exclusive: true, ..report(Reach::Cluster, &[]) }, &[(4, "A1")]);
        let mut first = site.offer_of(1, PartitionPolicy::Fence, need("camera"));
        let ControlMessage::Offer { node_selector, .. } = &mut first else { unreachable!() };
        node_selector.push(("number".into(), "4".into()));
        site.deliver(first);
        site.cluster.run(SECOND);
        let mut second = site.offer_of(2, PartitionPolicy::Fence, need("camera"));
        site.cluster.kill(&[1]);
        site.cluster.run(MINUTE);
        let ControlMessage::Offer { term, .. } = &mut second else { unreachable!() };
        *term = site.lead().term();
        site.cluster
            .feed_elector(site.lead().term().owner, ElectorInput::Message { from: HOME, message: second });
        site.cluster.run(MINUTE);
        site.cluster.has_only(4, "A1") && site.cluster.started.len() == 1
    });
}

#[test]
#[cfg(debug_assertions)]
fn node_runs_no_second_copy_on_a_device_whatever_its_lead_orders() {
    assert_needs(Rule::NodeKeepsSourceExclusive, || {
        Rule::ExclusiveSourceIsGivenOnce.with_disabled(|| {
            let mut site = Site::with_cameras(SETTLE, &[(2, "A1")]);
            site.run_reader(1, PartitionPolicy::Autonomous);
            site.run_reader(2, PartitionPolicy::Autonomous);
            site.cluster.has_only(2, "A1")
        })
    });
}

#[test]
fn holder_of_the_only_device_keeps_it_through_a_rollout_and_a_waiting_replica_gets_it_after() {
    for partition in POLICIES {
        let mut site = Site::with_cameras(SETTLE, &[(2, "A1"), (3, "B2")]);
        site.run_reader(2, partition);
        site.run_reader(1, partition);
        let kept = site.mandate(2).sources()[0].id.clone();
        let node = if kept == "A1" { 2 } else { 3 };
        // The other replica loses its node, and from then on waits for a device.
        site.cluster.kill(&[5 - node]);
        site.plug(&[(node, &kept)]);
        site.cluster.run(MINUTE);
        let mut change = site.offer_of(2, partition, need("camera"));
        let ControlMessage::Offer { spec, replace, replaces, .. } = &mut change else { unreachable!() };
        spec.generation = 2;
        *replace = ReplacePolicy::StopFirst;
        *replaces = site.mandate(2).stage.placement().map(|p| p.token);
        site.deliver(change);
        site.run_watched(MINUTE, |_| false);
        assert_eq!((site.mandate(2).placed.generation, site.mandate(1).stage.placement()), (2, None));
        assert!(site.cluster.has_only(node, &kept));

        let ControlMessage::Offer { epoch, mandate, replica, .. } =
            site.offer_of(2, partition, need("camera"))
        else {
            unreachable!()
        };
        site.deliver(ControlMessage::Recall { epoch, mandate, replica });
        site.run_watched(Micros::from_secs(2), |_| false);
        assert!(site.mandate(1).stage.may_run() && site.cluster.has_only(node, &kept));
    }
}

#[test]
fn rollout_keeps_a_shared_device_although_another_would_allow_an_overlap() {
    let mut site = Site::with_shared(&[(2, "A1")]);
    site.run_reader(1, PartitionPolicy::Autonomous);
    site.plug(&[(2, "A1"), (3, "B2")]);
    let mut change = site.offer_of(1, PartitionPolicy::Autonomous, need("camera"));
    let ControlMessage::Offer { spec, replace, replaces, .. } = &mut change else { unreachable!() };
    spec.generation = 2;
    *replace = ReplacePolicy::StopFirst;
    *replaces = site.mandate(1).stage.placement().map(|p| p.token);
    site.deliver(change);
    site.cluster.run(MINUTE);
    assert_eq!(site.cluster.started, [id(2), id(2)]);
}

/// Returns the number of moves while a device changes between `places` each second for ten minutes.
fn moves_while_flapping(settle: Micros, places: [&[(usize, &str)]; 2]) -> usize {
    let mut site = Site::with_cameras(settle, &[(2, "A1")]);
    site.run_reader(1, PartitionPolicy::Autonomous);
    for second in 0..600 {
        site.plug(places[second % 2]);
        site.run_watched(SECOND, |_| false);
    }
    site.moves()
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn slow_device_that_flaps_each_second_for_ten_minutes_causes_at_most_two_moves() {
    let between_nodes: [&[(usize, &str)]; 2] = [&[(3, "A1")], &[(2, "A1")]];
    let beside_a_spare: [&[(usize, &str)]; 2] = [&[(3, "B2")], &[(2, "A1"), (3, "B2")]];
    let in_turns: [&[(usize, &str)]; 2] = [&[(2, "B2")], &[(2, "A1")]];
    for places in [between_nodes, beside_a_spare, in_turns] {
        assert_eq!(moves_while_flapping(SETTLE, places), 0, "{places:?}");
        assert_eq!(moves_while_flapping(Micros::from_millis(200), places), 1, "{places:?}");
    }
    assert_needs(Rule::MovesBackOff, || moves_while_flapping(Micros(0), between_nodes) <= 2);
    assert_needs(Rule::SourcesSettle, || moves_while_flapping(SETTLE, between_nodes) == 0);
}

#[test]
fn copy_whose_only_source_flaps_has_one_event_in_a_minute() {
    let mut site = Site::with_cameras(Micros(0), &[(2, "A1")]);
    site.run_reader(1, PartitionPolicy::Autonomous);
    for _ in 0..25 {
        site.plug(&[]);
        site.cluster.run(SECOND);
        site.plug(&[(2, "A1")]);
        site.cluster.run(SECOND);
    }
    let events = site.cluster.notes.iter().filter(|note| matches!(note, LeadNote::WithoutSource(..)));
    assert_eq!(events.count(), 1);
}

#[test]
fn pause_between_changes_to_another_source_doubles() {
    let mut site = Site::with_cameras(SECOND, &[(2, "A1")]);
    site.run_reader(1, PartitionPolicy::Autonomous);
    let waits = ["B2", "A1", "B2", "A1"].map(|next| {
        site.plug(&[(2, next)]);
        site.run_watched(Micros::from_secs(90), |cluster| cluster.has_only(2, next)).unwrap().0 / SECOND.0
    });
    assert!(waits.iter().zip([1, 15, 30, 60]).all(|(wait, due)| wait.abs_diff(due) <= 1), "{waits:?}");
}

#[test]
fn copies_wait_for_their_own_sources_when_all_vanish_together_and_one_returns() {
    assert_needs(Rule::SourceBrakeHolds, || {
        let mut site = Site::with_shared(&[(2, "A1")]);
        site.run_reader(1, PartitionPolicy::Autonomous);
        site.plug(&[(2, "A1"), (3, "B2"), (4, "C3")]);
        site.cluster.run(MINUTE);
        site.plug(&[]);
        site.cluster.run(MINUTE);
        site.plug(&[(3, "B2")]);
        site.cluster.run(MINUTE);
        let is_held = site.moves() == 0 && site.hold(1) == Some(SourceHold::Brake);
        assert_eq!(site.lead().braked_classes().collect::<Vec<_>>(), ["camera"]);
        site.cluster.run(Micros::from_secs(200));
        assert!(site.cluster.has_only(3, "B2"), "the brake ends by itself");
        assert_eq!(site.lead().braked_classes().count(), 0);
        is_held
    });
}

#[test]
fn unknown_source_moves_nothing_and_gets_no_new_copy() {
    assert_needs(Rule::UnknownSourceMovesNothing, || {
        let mut site = Site::with_shared(&[(2, "A1")]);
        site.run_reader(1, PartitionPolicy::Fence);
        site.tell(|number| (number == 3).then(|| vec![("B2", SourceState::Fresh)]));
        site.cluster.run(MINUTE);
        site.run_reader(2, PartitionPolicy::Fence);
        assert_eq!(site.mandate(2).sources()[0].id, "B2");
        site.moves() == 0 && site.hold(1).is_none()
    });
}

#[test]
fn resting_lead_moves_a_reader_when_its_max_age_has_passed_whatever_the_wall_clock_says() {
    let mut site = Site::with_shared(&[(2, "7")]);
    let max_age = Micros::from_secs(77);
    let need = Need { max_age_us: Some(max_age.0), ..need("camera") };
    site.deliver(site.offer_of(1, PartitionPolicy::Autonomous, need));
    site.cluster.run(SECOND);
    site.plug(&[(2, "7"), (3, "7")]);
    site.cluster.feed_elector(id(1), ElectorInput::Clock(WallTime(1_800_000_000_000)));
    site.cluster.run(MINUTE);
    site.tell(|number| match number {
        2 => Some(vec![("7", SourceState::Stale)]),
        3 => Some(vec![("7", SourceState::Fresh)]),
        _ => Some(Vec::new()),
    });
    assert!(site.cluster.lead().is_resting(), "a change that moves nothing yet ends no rest");
    let took = site.cluster.run_until(MINUTE, |cluster| cluster.started.len() == 2).unwrap();
    let due = max_age - STALE_AFTER;
    assert!(due <= took && took < due + Micros::from_millis(100), "{took}");
    assert_eq!(site.cluster.stopped, [], "a shared source allows an overlap");
}

#[test]
fn copy_without_another_source_stays_says_why_and_lets_its_lead_rest() {
    let mut site = Site::with_cameras(SETTLE, &[(2, "A1")]);
    site.run_reader(1, PartitionPolicy::Autonomous);
    site.cluster.run(MINUTE);
    site.cluster.work = Work::default();
    site.cluster.run(MINUTE);
    let idle = site.cluster.work;
    site.plug(&[]);
    site.cluster.run(MINUTE);
    let reason = &site.mandate(1).without_source().unwrap().reason;
    assert_eq!(
        reason,
        "camera/A1 on n2: gone; no node of its cluster has both a fresh source and capacity for it"
    );
    site.cluster.work = Work::default();
    site.cluster.run(MINUTE);
    let work = site.cluster.work;
    // A minute may hold one round of reports more than another.
    assert!(work.records == 0 && work.ticks <= idle.ticks * 5 / 4, "{work:?} against {idle:?}");
    site.plug(&[(2, "A1")]);
    assert_eq!((site.hold(1), site.cluster.started.len()), (None, 1));
}

#[test]
fn copy_takes_a_device_as_soon_as_its_holder_has_gone() {
    let mut site = Site::with_cameras(SETTLE, &[(2, "A1")]);
    site.run_reader(1, PartitionPolicy::Autonomous);
    site.plug(&[(2, "A1"), (3, "B2")]);
    site.run_reader(2, PartitionPolicy::Autonomous);
    site.plug(&[(3, "B2")]);
    site.run_watched(MINUTE, |_| false);
    assert_eq!(site.hold(1), Some(SourceHold::NoPlace));
    let offer = site.offer_of(2, PartitionPolicy::Autonomous, need("camera"));
    let ControlMessage::Offer { epoch, mandate, replica, .. } = offer else { unreachable!() };
    site.deliver(ControlMessage::Recall { epoch, mandate, replica });
    site.run_watched(SECOND, |_| false);
    assert!(site.cluster.has_only(3, "B2") && site.mandate(1).sources()[0].id == "B2");
}

#[test]
fn preferred_need_draws_a_copy_to_the_source_and_keeps_none_from_running() {
    let mut site = Site::with_cameras(SETTLE, &[(3, "A1")]);
    for app in [1, 2] {
        site.deliver(site.offer_of(app, PartitionPolicy::Fence, Need { preferred: true, ..need("camera") }));
        site.cluster.run(SECOND);
    }
    assert!(site.cluster.has_only(3, "A1") && site.cluster.started.len() == 2);
    site.plug(&[(2, "A1")]);
    site.cluster.run(MINUTE);
    assert_eq!((site.moves(), site.hold(1)), (0, None));
}

#[test]
fn replica_that_was_removed_and_assigned_again_switches_sources_without_its_old_back_off() {
    let mut site = Site::with_cameras(SECOND, &[(2, "A1")]);
    let switches_promptly = |site: &mut Site, next| {
        site.plug(&[(2, next)]);
        site.run_watched(Micros::from_secs(2), |cluster| cluster.has_only(2, next)).is_some()
    };
    site.run_reader(1, PartitionPolicy::Autonomous);
    assert!(switches_promptly(&mut site, "B2"));
    assert!(!switches_promptly(&mut site, "A1"), "a second switch backs off");

    let mut offer = site.offer_of(1, PartitionPolicy::Autonomous, need("camera"));
    let ControlMessage::Offer { epoch, mandate, replica, .. } = &mut offer else { unreachable!() };
    site.deliver(ControlMessage::Recall { epoch: *epoch, mandate: *mandate, replica: replica.clone() });
    site.cluster.run(Micros::from_secs(2));
    mandate.0 += 1;
    site.deliver(offer);
    site.cluster.run(SECOND);
    assert!(site.cluster.has_only(2, "A1"));
    assert!(switches_promptly(&mut site, "B2"), "the back-off is forgotten");
}
