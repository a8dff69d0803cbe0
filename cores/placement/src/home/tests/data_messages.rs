//! Tests of what plans, warnings and the progress of a rollout say about data.

use super::*;
use crate::testing::{CLAIM, HOST_PATH, pod_with};

const EMPTY_DIR: &str = r#""emptyDir":{}"#;

fn mounting(service: &str, source: &str) -> AppSpec {
    let mut spec = app(1, 100);
    spec.services[0].name = ServiceName::new(service).unwrap();
    spec.services[0].spec.pod_spec_json = pod_with(source);
    spec.services[0].spec.partition = PartitionPolicy::Autonomous;
    spec
}

/// Returns a home whose service `s` serves on the node `n` in the east.
fn serving(source: &str) -> Fixture {
    let mut fixture = Fixture::new();
    let asked = fixture.apply(mounting("s", source));
    fixture.answer_bids(&asked, EAST);
    fixture.report_accepted(EAST, 0, 1);
    fixture
}

fn plan_of(fixture: &mut Fixture, spec: AppSpec) -> Plan {
    let mut out = vec![];
    let request = fixture.home.begin_plan(fixture.now, spec, &mut out).unwrap();
    let asked = fixture.carry_out(out);
    fixture.answer_bids(&asked, WEST);
    fixture.home.finish_plan(fixture.now, request, &mut vec![]).unwrap()
}

#[test]
fn renamed_service_is_warned_that_it_does_not_follow_the_data() {
    for (source, volume) in [(CLAIM, "claim books"), (HOST_PATH, "host path /srv/db")] {
        let mut fixture = serving(source);
        let warnings = plan_of(&mut fixture, mounting("s2", source)).data_warnings;
        let expected = format!("service s2 does not follow service s to its data ({volume}) on node east/n");
        assert!(matches!(&warnings[..], [only] if only.starts_with(&expected)), "{warnings:?}");

        for harmless in [mounting("s", source), mounting("s2", EMPTY_DIR)] {
            assert_eq!(plan_of(&mut fixture, harmless).data_warnings, [""; 0]);
        }
    }
}

#[test]
fn plan_says_that_a_dropped_volume_is_no_longer_mounted() {
    let mut fixture = serving(CLAIM);
    for source in [EMPTY_DIR, r#""persistentVolumeClaim":{"claimName":"films"}"#] {
        let why = plan_of(&mut fixture, mounting("s", source)).replicas.remove(0).why;
        assert!(why.ends_with("; what it wrote to claim books on node n is no longer mounted"), "{why}");
        assert!(!why.contains("stays with its data"), "{why}");
    }
    let read_only = r#""persistentVolumeClaim":{"claimName":"books","readOnly":true}"#;
    let why = plan_of(&mut fixture, mounting("s", read_only)).replicas.remove(0).why;
    assert!(why.ends_with("old one stops; what it wrote to claim books stays on node n"), "{why}");
}

#[test]
fn change_is_done_although_data_holds_the_replica_in_a_drained_cluster() {
    let progress = |fixture: &Fixture| fixture.home.progress(AppUid(1), &replica(0).service);
    let mut fixture = serving(CLAIM);
    fixture.home.drain_cluster(fixture.now, &cluster(EAST), true, &mut vec![]);
    assert_eq!(progress(&fixture).waits[&0], RolloutWait::Data);
    let pick = fixture.home.mandate_mut(&replica(0), MandateId(1)).unwrap().rolling;
    assert!(!pick.unwrap().stop_first, "it uses none of the budget");

    let mut changed = mounting("s", CLAIM);
    changed.services[0].spec.stop_grace = Micros(0);
    fixture.apply(changed);
    assert!(!progress(&fixture).has_only_blocked_moves);
    fixture.report_accepted(EAST, 0, 2);
    assert!(progress(&fixture).has_only_blocked_moves, "{:?}", progress(&fixture));
}
