//! Tests of records against the bytes that 0.2.0 writes.

use std::fmt::Debug;

use bincode::{Decode, Encode};
use codeco_protocol::api::{Each, load_manifests};
use codeco_protocol::ids::{AppUid, MemberId, ReplicaId, ServiceName};
use codeco_protocol::token::{Attempt, Epoch, MandateId, Term, Token};
use codeco_protocol::units::{Micros, WallTime};

use crate::home::{AppSpec, HomeRecord, Mark};
use crate::lead::{Hold, LeadRecord};
use crate::spec::app_spec;

/// The numbers of variants in 0.2.0.
const OWED: u32 = 5;
const SETTLED: u32 = 6;
const WAITED_OUT: u32 = 8;
const ROLLING: u32 = 7;

fn replica() -> ReplicaId {
    ReplicaId { app: AppUid(1), service: ServiceName::new("s").unwrap(), index: 2 }
}

fn encoded(value: &impl Encode) -> Vec<u8> {
    bincode::encode_to_vec(value, bincode::config::standard()).unwrap()
}

fn decoded<T: Decode<()>>(bytes: &[u8]) -> T {
    bincode::decode_from_slice(bytes, bincode::config::standard()).unwrap().0
}

fn assert_stored_as<R: Encode + Decode<()> + PartialEq + Debug>(record: &R, released: &impl Encode) {
    assert_eq!(encoded(record), encoded(released), "{record:?}");
    assert_eq!(decoded::<R>(&encoded(released)), *record);
}

#[test]
fn newer_records_of_a_lead_are_stored_as_records_about_pseudo_nodes() {
    let pseudo_node = |below_max: u128| MemberId(u128::MAX - below_max);
    for (hold, node) in [(Hold::Unconfirmed, pseudo_node(1)), (Hold::Unleased, pseudo_node(2))] {
        assert_stored_as(
            &LeadRecord::Held { replica: replica(), hold },
            &(OWED, node, replica(), Token::default()),
        );
        assert_stored_as(&LeadRecord::Released { replica: replica(), hold }, &(SETTLED, node, replica()));
    }
    let lease = LeadRecord::LongestLease { version: 4, duration: Micros(3_000_000) };
    assert_stored_as(&lease, &(WAITED_OUT, pseudo_node(0), Term { number: 4, owner: MemberId(3_000_000) }));

    let epoch = Epoch { number: 8, owner: MemberId(9) };
    let mandate = MandateId(3);
    let finished =
        LeadRecord::JobFinished { replica: replica(), epoch, mandate, generation: 6, since: WallTime(77) };
    let token = Token { epoch, mandate, term: Term { number: 6, owner: MemberId(0) }, attempt: Attempt(77) };
    assert_stored_as(&finished, &(OWED, pseudo_node(3), replica(), token));
    assert_stored_as(&LeadRecord::JobDue { replica: replica() }, &(SETTLED, pseudo_node(3), replica()));

    let node = MemberId(1);
    assert_stored_as(&LeadRecord::Owed { node, replica: replica(), token }, &(OWED, node, replica(), token));
}

#[test]
fn finished_job_is_stored_as_a_rollout_of_mandate_zero() {
    let finished = HomeRecord::Finished { replica: replica(), generation: 6 };
    assert_stored_as(&finished, &(ROLLING, replica(), MandateId(0), Some((6_u64, false))));
}

#[test]
fn marks_are_stored_as_rollouts_of_mandates_that_no_release_gives() {
    let ReplicaId { app, service, index } = replica();
    let first = ReplicaId { index: 0, ..replica() };
    let any = ReplicaId { service: ServiceName::new("any").unwrap(), ..first.clone() };
    for (mark, replica, mandate, generation) in [
        (Mark::Outranks { epoch: 9 }, any.clone(), u64::MAX - 2, 9),
        (Mark::Complete { generation: 4 }, any.clone(), u64::MAX - 3, 4),
        (Mark::Failed { service: service.clone(), index, generation: 7 }, replica(), u64::MAX - 4, 7),
        (Mark::Undated, any, u64::MAX - 1, 0_u64),
        (Mark::Deselected { service: service.clone(), index, generation: 6 }, replica(), u64::MAX, 6),
        (
            Mark::ScheduleReached {
                service: service.clone(),
                index,
                mandate: MandateId(2),
                point: crate::home::SchedulePoint::WaitsSince(WallTime(8)),
            },
            replica(),
            (3 << 62) + 2,
            8,
        ),
        (Mark::Restored { service, generations: 3..=5 }, first, (1 << 63) + 3, 5),
    ] {
        let released = (ROLLING, replica, MandateId(mandate), Some((generation, false)));
        assert_stored_as(&HomeRecord::Marked { app, mark }, &released);
    }
}

/// Returns an application whose container has the variable `CODECO_EACH=node`.
fn with_own_variable(placement: &str) -> AppSpec {
    let text = format!(
        "apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata: {{name: shop}}
spec:
  codecoapp-msspec:
    - serviceName: web
      podspec: {{containers: [{{name: web, image: i, env: [{{name: CODECO_EACH, value: node}}]}}]}}
  placement: {placement}
"
    );
    let manifest = load_manifests("shop.yaml", &text).unwrap().remove(0);
    app_spec(manifest.resolve(1).unwrap(), &manifest, AppUid(1))
}

#[test]
fn own_variable_that_a_release_stored_as_a_setting_is_told_from_one_by_the_manifest() {
    for (placement, each) in [("{replicas: 1}", None), ("{each: node}", Some(Each::Node))] {
        let derived = with_own_variable(placement);
        assert_eq!(derived.services[0].spec.each(), each);
        // 0.2.0 stores the variable for both manifests.
        let mut stored = derived.clone();
        stored.services[0].spec.settings_mut().each = Some(Each::Node);
        assert_eq!(decoded::<AppSpec>(&encoded(&stored)), derived);
    }
}

/// Returns an application of `count` servers, which lists a Secret for each.
fn servers(count: usize, is_open: bool) -> AppSpec {
    let list = |item: &str| {
        (10..10 + count).map(|n| item.replace('#', &n.to_string())).collect::<Vec<_>>().join(", ")
    };
    let secret = "apiVersion: v1, kind: Secret, name: s#";
    let text = format!(
        "apiVersion: codeco.he-codeco.eu/v1alpha1\nkind: CodecoApp\nmetadata: {{name: shop}}\n\
         spec: {{openServices: {is_open}, codecoapp-msspec: [{}], objects: [{}], contents: [{}]}}",
        list("{serviceName: s#, podspec: {containers: [{name: c, image: i, ports: [{containerPort: 80}]}]}}"),
        list(&format!("{{{secret}}}")),
        list(&format!("{{{secret}, digest: {}}}", "a".repeat(64))),
    );
    let manifest = load_manifests("shop.yaml", &text).unwrap().remove(0);
    app_spec(manifest.resolve(1).unwrap(), &manifest, AppUid(1))
}

#[test]
fn application_with_open_services_is_stored_in_linear_space() {
    let (small, large) = (servers(16, true), servers(64, true));
    assert!(encoded(&large).len() <= 4 * encoded(&small).len());
    assert_eq!(decoded::<AppSpec>(&encoded(&large)), large);

    // The first release's layout, which repeats the parts, is still read, and is written without `openServices`.
    assert_eq!(decoded::<AppSpec>(&encoded(&(&large.context, &large.services, &large.manifest_json))), large);
    let closed = servers(16, false);
    assert_stored_as(&closed, &(&closed.context, &closed.services, &closed.manifest_json));
}

#[test]
fn owed_run_keeps_its_cause_when_it_is_stored() {
    use crate::home::SchedulePoint::{Owes, OwesOrder};
    let ReplicaId { app, service, index } = replica();
    for point in [Owes(WallTime(8)), OwesOrder(WallTime(8))] {
        let mark = Mark::ScheduleReached { service: service.clone(), index, mandate: MandateId(2), point };
        let record = HomeRecord::Marked { app, mark };
        assert_eq!(decoded::<HomeRecord>(&encoded(&record)), record);
    }
}
