//! Tests of services connected by `ASSURED` channels, whose bandwidth and delay limit must be met.

use codeco_protocol::units::BitsPerSecond;
use codeco_protocol::workload::ChannelSpec;

use super::*;

/// Returns an application with two replicas of `cache` and one of `source`, joined by an `ASSURED` channel.
/// The cache sorts first by name, so it is placed first.
fn connected() -> AppSpec {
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
