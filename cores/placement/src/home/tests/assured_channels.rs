//! Tests of services connected by `ASSURED` channels, whose bandwidth and delay limit must be met.

use codeco_protocol::messages::FilterReason;
use codeco_protocol::units::BitsPerSecond;
use codeco_protocol::workload::ChannelSpec;

use super::bid_rounds::{
    accept_offers, bid_where, demands_to, describe_clusters, next_round, place_where, waiting_reason,
};
use super::*;

/// Returns an application with two replicas of `cache` and one of `source`, joined by an `ASSURED` channel.
/// The cache sorts first by name, so it is placed first.
pub(super) fn connected() -> AppSpec {
    let mut spec = app(1, 100);
    let [cache, source] = ["cache", "source"].map(|name| ServiceName::new(name).unwrap());
    let service = |name: &ServiceName, replicas| ServiceSpec {
        name: name.clone(),
        replicas,
        ..spec.services[0].clone()
    };
    spec.services = vec![service(&cache, 2), service(&source, 1)];
    spec.context.profile = Profile::Latency;
    spec.context.channels = vec![ChannelSpec {
        name: "misses".into(),
        from: cache,
        to_app: None,
        to: source,
        port: None,
        assured: true,
        bandwidth: Some(BitsPerSecond(1_000_000)),
        delay_max: Some(Micros::from_millis(20)),
    }];
    spec
}

#[test]
fn home_keeps_services_with_an_assured_channel_in_one_cluster() {
    let mut fixture = Fixture::new();
    let asked = fixture.apply(connected());
    // Both clusters bid, the east lower.
    let offered = offers(&fixture.answer_bids(&asked, EAST));
    // The two copies would score better apart, but then no cluster would suit the source.
    assert_eq!(offered.iter().map(|(lead, ..)| *lead).collect::<Vec<_>>(), [EAST; 3]);
}

#[test]
fn request_for_the_uplink_does_not_outlive_its_channel() {
    let mut fixture = Fixture::placed(1);
    fixture.home.mandate_mut(&replica(0), MandateId(1)).unwrap().uplink.wanted = BitsPerSecond(60);
    let (home, key) = (&fixture.home, (replica(0).service, 0));
    let app = home.app(AppUid(1)).unwrap();
    let rules = home.rules_for(app, &key, &app.spec.services[0], &home.clusters[&cluster(EAST)]);
    assert_eq!(rules.uplink, BitsPerSecond(0));
}

/// The bandwidth of the channel of [`connected`].
const BANDWIDTH: BitsPerSecond = BitsPerSecond(1_000_000);

/// Like [`connected`], with one replica of each service.
fn pair() -> AppSpec {
    let mut spec = connected();
    spec.services[0].replicas = 1;
    spec
}

/// Like [`pair`], with a selector for the source, so that the cache follows it.
fn following_pair() -> AppSpec {
    let mut spec = pair();
    spec.services[1].node_selector = vec![("camera".into(), "true".into())];
    spec
}

fn key(service: &str) -> (ServiceName, u32) {
    (ServiceName::new(service).unwrap(), 0)
}

/// Lets the cache fit only in the east, and the source only in the west.
fn apart(lead: MemberId, replica: &ReplicaId) -> bool {
    (lead == EAST) == (replica.service.as_str() == "cache")
}

/// Returns a home whose clusters have this delay between them, and the uplinks of the east and the west.
fn linked(delay_ms: u64, [east, west]: [Option<BitsPerSecond>; 2]) -> Fixture {
    let mut fixture = Fixture::new();
    describe_clusters(&mut fixture, |facts| {
        facts.round_trip = Some(Micros::from_millis(delay_ms));
        facts.traits.uplink = if facts.lead == EAST { east } else { west };
        facts.labels.insert("site".into(), facts.name.to_string());
    });
    fixture
}

/// Returns the recipient of each offer, and the bandwidth that it is to reserve on its uplink.
fn reservations(sent: &[(MemberId, M)]) -> Vec<(MemberId, BitsPerSecond)> {
    let reservations = sent.iter().filter_map(|(lead, message)| match message.plain() {
        M::Offer { rules, .. } => Some((*lead, rules.uplink)),
        _ => None,
    });
    reservations.collect()
}

#[test]
fn second_end_goes_to_another_cluster_only_after_the_first_has_reserved_its_uplink() {
    let mut fixture = linked(10, [Some(BANDWIDTH); 2]);
    let asked = fixture.apply(pair());
    let first = bid_where(&mut fixture, &asked, apart).sent;
    assert_eq!(reservations(&first), [(EAST, BANDWIDTH)]);

    accept_offers(&mut fixture, &first, BitsPerSecond(0));
    let asked = next_round(&mut fixture);
    assert_eq!(reservations(&bid_where(&mut fixture, &asked, apart).sent), [], "nothing is granted yet");

    accept_offers(&mut fixture, &first, BANDWIDTH);
    let asked = next_round(&mut fixture);
    assert_eq!(reservations(&bid_where(&mut fixture, &asked, apart).sent), [(WEST, BANDWIDTH)]);
    let cache = fixture.home.app(AppUid(1)).unwrap().replicas[&key("cache")].mandate.as_ref().unwrap();
    assert_eq!(cache.uplink.wanted, BitsPerSecond(0), "the extra request ends with the placement");
}

#[test]
fn narrow_or_unknown_uplink_at_either_end_keeps_a_channel_in_one_cluster() {
    let (wide, narrow) = (Some(BANDWIDTH), Some(BitsPerSecond(BANDWIDTH.0 - 1)));
    for (uplinks, short, free) in
        [([wide, narrow], "west", narrow), ([narrow, wide], "east", narrow), ([wide, None], "west", None)]
    {
        let mut fixture = linked(10, uplinks);
        let asked = fixture.apply(pair());
        let outcome = bid_where(&mut fixture, &asked, apart);
        assert_eq!(reservations(&outcome.sent), [(EAST, BitsPerSecond(0))], "{uplinks:?}");
        let west = outcome.decisions[1].ranking.candidates.iter().find(|it| it.name == "west").unwrap();
        let link = format!("uplink of {short}");
        assert_eq!(west.filter_reason, Some(FilterReason::Link { link, wanted: BANDWIDTH, free }));
    }
}

#[test]
fn plan_counts_bandwidth_that_could_be_reserved_and_obeys_the_delay_limit() {
    for (delay_ms, source) in [(20, PlanAction::Create), (21, PlanAction::Wait)] {
        let mut fixture = linked(delay_ms, [Some(BANDWIDTH); 2]);
        let (request, asked) = fixture.start_plan(pair());
        bid_where(&mut fixture, &asked, apart);
        let plan = fixture.home.finish_plan(fixture.now, request, &mut vec![]).unwrap();
        assert_eq!(Vec::from_iter(plan.replicas.iter().map(|it| it.action)), [PlanAction::Create, source]);
    }
}

#[test]
fn replica_must_move_for_a_missing_uplink_but_for_an_estimated_delay_only_in_an_update() {
    let is_misplaced = |fixture: &Fixture| {
        let (app, cache) = (fixture.home.app(AppUid(1)).unwrap(), key("cache"));
        fixture.home.is_misplaced(app, &cache, app.replicas[&cache].mandate.as_ref().unwrap())
    };
    for (delay_ms, bandwidth, expected) in [(20, None, false), (21, None, true), (20, Some(BANDWIDTH), true)]
    {
        let (mut fixture, mut spec) = (linked(10, [None; 2]), pair());
        spec.context.channels[0].bandwidth = None;
        place_where(&mut fixture, spec.clone(), apart);
        describe_clusters(&mut fixture, |facts| facts.round_trip = Some(Micros::from_millis(delay_ms)));
        assert!(!is_misplaced(&fixture));
        spec.context.channels[0].bandwidth = bandwidth;
        spec.services[0].spec.resources.cpu = MilliCpu(200);
        fixture.apply(spec);
        assert_eq!(is_misplaced(&fixture), expected, "{delay_ms} {bandwidth:?}");
    }
}

#[test]
fn service_without_selectors_follows_one_with_selectors_over_a_delay_limited_assured_channel() {
    let followed_by_cache = |change: fn(&mut AppSpec)| {
        let mut spec = following_pair();
        change(&mut spec);
        let followed = leaders_of(&spec.services, &spec.context.channels, &spec.services[0]);
        Vec::from_iter(followed.map(|service| service.name.to_string()))
    };
    assert_eq!(followed_by_cache(|_| ()), ["source"]);
    assert_eq!(followed_by_cache(|spec| spec.services[1].node_selector.clear()), [""; 0]);
    assert_eq!(followed_by_cache(|spec| spec.context.channels[0].assured = false), [""; 0]);
    assert_eq!(followed_by_cache(|spec| spec.context.channels[0].delay_max = None), [""; 0]);
    assert_eq!(
        followed_by_cache(|spec| spec.services[0].cluster_selector.push(("a".into(), "b".into()))),
        [""; 0]
    );
}

fn demanded_services(asked: &[(MemberId, M)]) -> Vec<String> {
    demands_to(EAST, asked).iter().map(|demand| demand.replica.service.to_string()).collect()
}

#[test]
fn follower_is_placed_after_the_service_that_it_follows() {
    let mut fixture = Fixture::new();
    assert_eq!(demanded_services(&fixture.start_plan(following_pair()).1), ["source", "cache"]);
    let asked = fixture.apply(following_pair());
    assert_eq!(demanded_services(&asked), ["source"]);
    assert_eq!(waiting_reason(&fixture), "waits for source, which it follows, to have a node");
    let offered = fixture.answer_bids(&asked, EAST);
    accept_offers(&mut fixture, &offered, BitsPerSecond(0));
    assert_eq!(demanded_services(&next_round(&mut fixture)), ["cache"]);
}

#[test]
fn only_an_outdated_follower_moves_with_the_service_that_it_follows() {
    let mut fixture = linked(50, [None; 2]);
    let mut spec = pair();
    spec.services[1].cluster_selector = vec![("site".into(), "east".into())];
    place_where(&mut fixture, spec.clone(), |_, _| true);
    let asked = next_round(&mut fixture);
    let offered = fixture.answer_bids(&asked, EAST);
    accept_offers(&mut fixture, &offered, BitsPerSecond(0));
    let (home, source) = (&fixture.home, &spec.services[1]);
    let rules =
        home.rules_for(home.app(AppUid(1)).unwrap(), &key("source"), source, &home.clusters[&cluster(WEST)]);
    assert_eq!((rules.followers, rules.uplink), (vec![], BANDWIDTH));

    spec.services[1].cluster_selector = vec![("site".into(), "west".into())];
    fixture.apply(spec);
    let asked = next_round(&mut fixture);
    let rules = demands_to(WEST, &asked).remove(0).rules;
    assert_eq!((rules.followers, rules.uplink), (vec![key("cache").0], BitsPerSecond(0)));
    assert_eq!(recalls(&fixture.answer_bids(&asked, WEST)), [0], "the delay to the cache does not count");
}
