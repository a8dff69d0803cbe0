//! Tests of the rules and the usage profiles that a bid request gives to a leader.

use std::sync::Arc;

use codeco_protocol::api::AdmitBy;
use codeco_protocol::units::MilliWatts;
use codeco_protocol::usage::{Admission, BidUsage, HOUR_MS_DEFAULT, ServiceKey, UsageProfile, Use, Version};

use super::assured_channels::connected;
use super::bid_rounds::{demands_to, describe_clusters, place_where};
use super::simulated_fleet::{Fleet, manifest, per_cluster};
use super::*;

#[test]
fn energy_limit_is_split_by_cpu_requests_once_a_node_declares_its_power() {
    let shares = |power_per_cluster| {
        let mut fixture = Fixture::new();
        describe_clusters(&mut fixture, |facts| facts.traits.power = power_per_cluster);
        let mut spec = connected();
        spec.services[1].spec.resources.cpu = MilliCpu(300);
        spec.context.demands.energy_limit_percent = Some(50);
        Vec::from_iter(demands_to(EAST, &fixture.apply(spec)).iter().map(|demand| demand.rules.power_max))
    };
    // Half of 100 W goes to replicas of 100, 100 and 300 millicores.
    assert_eq!(shares(Some(MilliWatts(50_000))), [10_000, 10_000, 30_000].map(|it| Some(MilliWatts(it))));
    assert_eq!(shares(None), [None; 3]);
}

#[test]
fn limit_per_zone_comes_with_the_replica_counts_of_other_clusters() {
    for (per_zone, expected) in [(Some(3), vec![("hall".to_owned(), 2)]), (None, vec![])] {
        let mut fixture = Fixture::new();
        let zones =
            [("m", "yard"), ("n", "hall")].map(|(node, zone)| (node.parse().unwrap(), zone.to_owned()));
        describe_clusters(&mut fixture, |facts| facts.traits.zones = zones.to_vec());
        let mut spec = app(2, 100);
        spec.services[0].spread.per_zone = per_zone;
        place_where(&mut fixture, spec.clone(), |lead, _| lead == EAST);
        spec.services[0].replicas = 3;
        let asked = fixture.apply(spec);
        assert_eq!(demands_to(WEST, &asked)[0].rules.zones_elsewhere, expected);
        assert_eq!(demands_to(EAST, &asked)[0].rules.zones_elsewhere, [], "a leader counts its own");
    }
}

#[test]
fn replicas_that_wait_for_their_data_take_the_places_of_their_zone_in_order() {
    let mut fixture = Fixture::new();
    describe_clusters(&mut fixture, |facts| facts.traits.zones = vec![("n".parse().unwrap(), "hall".into())]);
    let mut spec = app(2, 100);
    spec.services[0].spread.per_zone = Some(1);
    place_where(&mut fixture, spec, |lead, replica| (lead == EAST) == (replica.index == 0));
    for index in 0..2 {
        let held = fixture.home.replica_mut(&replica(index)).unwrap().mandate.as_mut().unwrap();
        held.waits_for = Some(WaitsFor { reason: String::new(), awaits_data: true, ..WaitsFor::default() });
    }
    let counted = |(_, message): (MemberId, M)| match message.into_parts().0 {
        M::Offer { replica, rules, .. } => Some((replica.index, rules.zones_elsewhere.len())),
        _ => None,
    };
    let offered = fixture.advance(Micros::from_secs(11)).into_iter().filter_map(counted);
    assert_eq!(Vec::from_iter(offered), [(0, 0), (1, 1)]);
}

#[test]
fn replica_that_leaves_its_cluster_does_not_count_against_itself_in_its_zone() {
    let mut fixture = Fixture::new();
    describe_clusters(&mut fixture, |facts| facts.traits.zones = vec![("n".parse().unwrap(), "hall".into())]);
    let mut spec = app(2, 100);
    spec.services[0].spread.per_zone = Some(2);
    place_where(&mut fixture, spec, |lead, _| lead == EAST);
    let asked = [fixture.begin_to_drain_east(), fixture.advance(Micros(0))].concat();
    assert_eq!(demands_to(WEST, &asked)[0].rules.zones_elsewhere, [("hall".to_owned(), 1)]);
}

#[test]
fn bid_request_carries_the_usage_profile_of_its_service() {
    let (mut fixture, spec) = (Fixture::new(), app(1, 100));
    let ServiceSpec { name, spec: workload, .. } = &spec.services[0];
    let profile =
        UsageProfile::new(HOUR_MS_DEFAULT, WallTime(0), Version::of(workload), Use::of(&workload.resources));
    fixture.home.set_profiles(Arc::new([(ServiceKey::of(workload, name), Arc::new(profile.clone()))].into()));
    let (_, fields) = fixture.apply(spec).remove(0).1.into_parts();
    let usage: BidUsage = fields.get().unwrap().unwrap();
    assert_eq!(usage.by_service["s"].joined_profile(), Some(profile));
}

#[test]
fn request_above_the_free_cpu_is_placed_only_if_it_is_admitted_by_usage() {
    for (cpu, offered) in [(AdmitBy::Use, 1), (AdmitBy::default(), 0)] {
        let mut fixture = Fixture::new();
        describe_clusters(&mut fixture, |facts| facts.free.cpu = MilliCpu(200));
        let mut spec = app(1, 500);
        spec.services[0].spec.set_admission(Admission { cpu, ..Admission::default() }).unwrap();
        let asked = fixture.apply(spec);
        assert_eq!(offers(&fixture.answer_bids(&asked, EAST)).len(), offered, "{cpu:?}");
    }
}

#[test]
fn finished_job_of_an_earlier_version_takes_no_place_in_its_zone() {
    let mut fixture = Fixture::new();
    describe_clusters(&mut fixture, |facts| facts.traits.zones = vec![("n".parse().unwrap(), "hall".into())]);
    let mut spec = app(2, 100);
    spec.services[0].spread.per_zone = Some(1);
    place_where(&mut fixture, spec, |lead, replica| (lead == EAST) == (replica.index == 0));
    let held = fixture.home.replica_mut(&replica(0)).unwrap().mandate.as_mut().unwrap();
    held.phase = Some(RunPhase::Finished);
    let counted = |(_, message): (MemberId, M)| match message.into_parts().0 {
        M::Offer { replica, rules, .. } if replica.index == 1 => Some(rules.zones_elsewhere),
        _ => None,
    };
    assert_eq!(fixture.advance(Micros::from_secs(11)).into_iter().find_map(counted), Some(vec![]));
}

#[test]
fn replica_whose_update_fits_nowhere_gives_up_its_place_in_its_zone() {
    for (is_picked, seconds, expected) in [(true, 1, 1), (true, 10, 0), (false, 10, 1)] {
        let mut fixture = Fixture::new();
        let zones = vec![("n".parse().unwrap(), "hall".to_owned())];
        describe_clusters(&mut fixture, |facts| facts.traits.zones = zones.clone());
        let mut spec = app(2, 100);
        spec.services[0].spread.per_zone = Some(2);
        place_where(&mut fixture, spec, |lead, replica| (lead == EAST) == (replica.index == 0));
        let held = fixture.home.replica_mut(&replica(0)).unwrap().mandate.as_mut().unwrap();
        held.rolling = is_picked.then_some(Pick { generation: 1, stop_first: true });
        held.set_phase(BootTime(0), RunPhase::Waiting);
        held.set_phase(BootTime(0) + Micros::from_secs(seconds), RunPhase::Waiting);
        let counted = |(_, message): (MemberId, M)| match message.into_parts().0 {
            M::Offer { replica, rules, .. } if replica.index == 1 => Some(rules.zones_elsewhere.len()),
            _ => None,
        };
        let zones = fixture.advance(Micros::from_secs(11)).into_iter().find_map(counted);
        assert_eq!(zones, Some(expected), "picked: {is_picked}, {seconds} s");
    }
}

#[test]
fn round_of_late_bids_keeps_the_known_reason() {
    let mut fixture = Fixture::new();
    let asked = fixture.apply(app(1, 100));
    for (lead, message) in asked {
        if let M::BidRequest { request, demands, .. } = message.plain() {
            let lines = demands.iter().map(no_room).collect();
            fixture.receive(
                lead,
                M::Bid { request: *request, term: term(1, lead), cluster: cluster(lead), lines },
            );
        }
    }
    let reason = |fixture: &Fixture| {
        fixture.home.apps().next().unwrap().1.replicas.values().next().unwrap().waiting.clone()
    };
    let known = reason(&fixture).unwrap();
    (0..20).for_each(|_| drop(fixture.advance(Micros::from_secs(1))));
    assert_eq!(reason(&fixture), Some(known));
}

#[test]
fn failed_copy_in_a_deselected_place_does_not_keep_the_new_version_out_of_its_zone() {
    for (phase, expected) in [(RunPhase::Ready, 1), (RunPhase::Failed, 0)] {
        let mut fleet = Fleet::running(2, per_cluster(1));
        fleet.clusters[0].traits.zones = vec![("n".parse().unwrap(), "hall".into())];
        fleet.set_label(1, "tier", "core");
        fleet.set_phase(0, 1, phase);
        fleet.set_phase(1, 2, RunPhase::Starting);
        fleet.apply(manifest(2, "each: cluster, clusterSelector: {tier: core}, spread: {maxPerZone: 1}"));
        let (app, key) = (fleet.app(), (replica(1).service, 1));
        let rules = fleet.home.rules_for(app, &key, &app.spec.services[0], &fleet.clusters[1]);
        assert_eq!(rules.zones_elsewhere.len(), expected, "{phase:?}");
    }
}
