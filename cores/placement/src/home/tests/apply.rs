//! Tests of the generations, epochs and history that applying and deleting produce.

use codeco_protocol::workload::ChannelSpec;

use super::simulated_fleet::{Fleet, manifest, per_cluster};
use super::*;
use crate::home::validation::NUMBER_MAX;

/// Adds a service `t` that is like `s`.
pub(super) fn two_services(mut spec: AppSpec) -> AppSpec {
    spec.services.push(ServiceSpec { name: ServiceName::new("t").unwrap(), ..spec.services[0].clone() });
    spec
}

pub(super) fn channel(from: &str, to: &str, assured: bool) -> ChannelSpec {
    let [from, to] = [from, to].map(|name| ServiceName::new(name).unwrap());
    ChannelSpec {
        name: "c".into(),
        from,
        to_app: None,
        to,
        port: None,
        assured,
        bandwidth: None,
        delay_max: None,
    }
}

#[test]
fn new_channel_replaces_its_sender_and_a_receiver_that_needs_a_reservation_or_a_port() {
    let overridden = "each: cluster, overrides: [{clusters: [edge-0], containers: [{name: c, image: v2}]}]";
    for (channel, generations) in [
        (channel("s", "t", false), [2, 1]),
        (channel("s", "t", true), [2, 2]),
        (channel("t", "t", true), [1, 2]),
        (ChannelSpec { port: Some(80), ..channel("s", "t", false) }, [2, 2]),
    ] {
        for mut spec in [per_cluster(1), manifest(1, overridden)].map(two_services) {
            let mut fleet = Fleet::running(1, spec.clone());
            spec.context.channels.push(channel.clone());
            fleet.apply(spec);
            assert_eq!(fleet.generations(), generations, "{channel:?}");
        }
    }
}

#[test]
fn next_generation_exceeds_every_plausible_one_that_a_leader_reports() {
    for (reported, next) in [(7, 8), (NUMBER_MAX, 2)] {
        let mut fixture = Fixture::placed(1);
        fixture.report_accepted(EAST, 0, reported);
        fixture.apply(app(1, 200));
        assert_eq!(fixture.home.app(AppUid(1)).unwrap().generation, next);
    }
}

#[test]
fn deleted_application_leaves_no_history_and_its_successor_gets_a_higher_epoch() {
    let mut fixture = Fixture::new();
    fixture.apply(manifest(1, "replicas: 0"));
    fixture.apply(manifest(2, "replicas: 0"));
    let epoch = fixture.home.app(AppUid(1)).unwrap().epoch;
    fixture.delete();
    assert!(matches!(fixture.notes.last(), Some(HomeNote::Removed(AppUid(1), ..))));
    assert_eq!(fixture.home.versions(AppUid(1)).count(), 0);
    let mut successor = app(0, 100);
    successor.context.uid = AppUid(2);
    fixture.apply(successor);
    assert!(fixture.home.app(AppUid(2)).unwrap().epoch > epoch);
}

#[test]
fn history_keeps_earlier_manifests_up_to_one_mebibyte() {
    let mut fixture = Fixture::new();
    for filler in ["a", "b", "c", "d"] {
        fixture.apply(AppSpec { manifest_json: filler.repeat(1 << 19), ..app(0, 100) });
    }
    assert_eq!(Vec::from_iter(fixture.home.versions(AppUid(1)).map(|(generation, _)| generation)), [2, 3, 4]);
}

#[test]
fn manifest_that_was_derived_from_an_earlier_or_deleted_generation_is_refused() {
    let spec = |version| simulated_fleet::manifest(version, "");
    let mut fixture = Fixture::new();
    assert_eq!(fixture.home.check_generation(&spec(1), None), Ok(()));
    assert_eq!(fixture.home.check_generation(&spec(1), Some(1)), Err(ApplyError::Deleted));
    fixture.apply(spec(1));
    fixture.apply(spec(2));
    assert_eq!(fixture.home.check_generation(&spec(3), Some(1)), Err(ApplyError::Changed { present: 2 }));
    assert_eq!(fixture.home.check_generation(&spec(3), Some(2)), Ok(()));
    fixture.delete();
    assert_eq!(fixture.home.check_generation(&spec(3), Some(2)), Err(ApplyError::Deleted));
}
