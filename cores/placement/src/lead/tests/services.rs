//! A lead in a Kubernetes cluster: the names of Services, and the replicas for which it asks for nodes.

use codeco_protocol::api::{ServiceSettings, ServiceType};
use codeco_protocol::extension::Extensions;
use codeco_protocol::growth::{GrowFor, MayGrow, WaitingReplica};
use codeco_protocol::messages::Demand;

use super::*;

const WITH_PORT: &str = r#"{"containers":[{"ports":[{"containerPort":80}]}]}"#;
const WITHOUT_PORT: &str = r#"{"containers":[{}]}"#;

fn on_kubernetes() -> Harness {
    let mut harness = Harness::with_nodes();
    harness.lead.config.shares_service_names = true;
    harness.lead.config.may_grow = true;
    assert_eq!(refusal(&mut harness, offer_of(1, 0, 1, WITH_PORT)), None);
    harness
}

/// Builds the offer of a replica of the service `s` of application `app-N`. `refusal` fills in the term.
fn offer_of(app: u128, index: u32, generation: u64, pod: &str) -> M {
    let name = AppName::new(format!("app-{app}")).unwrap();
    let spec = WorkloadSpec {
        app: name.clone(),
        pod_spec_json: pod.into(),
        ..spec(generation, PartitionPolicy::Autonomous)
    };
    M::Offer {
        term: Term::default(),
        epoch: EPOCH,
        mandate: MandateId(1),
        replica: ReplicaId { app: AppUid(app), index, ..replica() },
        spec,
        node_selector: vec![],
        context: context_of(app, name),
        replace: ReplacePolicy::Keep,
        replaces: None,
        rules: Default::default(),
    }
}

fn context_of(app: u128, name: AppName) -> AppContext {
    let namespace = Namespace::new("default").unwrap();
    AppContext {
        uid: AppUid(app),
        namespace,
        name,
        profile: Profile::Balanced,
        channels: vec![],
        demands: Default::default(),
    }
}

fn refusal(harness: &mut Harness, mut offer: M) -> Option<String> {
    let M::Offer { term, .. } = &mut offer else { unreachable!() };
    *term = harness.lead.term();
    harness.receive(HOME, offer).iter().find_map(|(_, message)| match message.plain() {
        M::Declined { reason, .. } => Some(reason.to_string()),
        _ => None,
    })
}

#[test]
fn second_application_that_would_lose_its_traffic_is_refused_with_the_way_out() {
    let reason = refusal(&mut on_kubernetes(), offer_of(2, 0, 1, WITH_PORT)).unwrap();
    assert!(reason.contains("application app-1") && reason.contains("service.name"), "{reason}");
    assert_eq!(refusal(&mut on_kubernetes(), offer_of(2, 0, 1, WITHOUT_PORT)), None);
    for settings in [
        ServiceSettings { name: Some("other".into()), ..Default::default() },
        ServiceSettings { service_type: Some(ServiceType::None), ..Default::default() },
    ] {
        let mut offer = offer_of(2, 0, 1, WITH_PORT);
        let M::Offer { spec, .. } = &mut offer else { unreachable!() };
        spec.set_service_settings(Some(&settings)).unwrap();
        assert_eq!(refusal(&mut on_kubernetes(), offer), None, "{settings:?}");
    }
}

#[test]
fn applications_that_already_share_a_name_go_on_but_none_begins_to_by_a_change() {
    let mut harness = on_kubernetes();
    harness.lead.config.shares_service_names = false;
    assert_eq!(refusal(&mut harness, offer_of(2, 0, 1, WITH_PORT)), None, "as on plain Linux");
    harness.lead.config.shares_service_names = true;
    assert_eq!(refusal(&mut harness, offer_of(2, 1, 1, WITH_PORT)), None);

    assert_eq!(refusal(&mut harness, offer_of(3, 0, 1, WITHOUT_PORT)), None);
    assert_eq!(refusal(&mut harness, offer_of(3, 0, 2, WITH_PORT)), None, "it keeps its mandate");
    assert!(
        harness
            .notes
            .iter()
            .any(|note| matches!(note, LeadNote::ChangeRefused(it, _) if it.app == AppUid(3)))
    );
    assert!(harness.lead.mandates().all(|(_, m)| m.spec.generation == 1));
}

#[test]
fn lead_awaits_room_only_for_what_the_home_names_and_while_it_asks() {
    let mut harness = on_kubernetes();
    let valid_for = Micros::from_secs(10);
    let ask = |harness: &mut Harness, cpu: u64, named: &[u32]| {
        let demand = Demand {
            replica: ReplicaId { app: AppUid(2), ..replica() },
            resources: size(cpu),
            node_selector: vec![],
            rules: Default::default(),
            has_fence_policy: false,
        };
        let replicas =
            named.iter().map(|index| WaitingReplica { service: "s".into(), index: *index }).collect();
        let context = context_of(2, AppName::new("big").unwrap());
        let request = M::BidRequest { request: 1, context, demands: vec![demand] };
        let fields = Extensions::of(&GrowFor { replicas, valid_for_us: valid_for.0 });
        let mut sent =
            harness.receive(HOME, request.with_fields(fields)).into_iter().map(|(_, it)| it.into_parts());
        let (_, fields) = sent.find(|(message, _)| matches!(message, M::Bid { .. })).unwrap();
        (fields.get::<MayGrow>().unwrap().is_some(), harness.lead.awaited_room(harness.now).count())
    };
    assert_eq!(ask(&mut harness, 5_000, &[]), (true, 0));
    assert_eq!(ask(&mut harness, 5_000, &[0]), (true, 1));
    assert_eq!(harness.lead.awaited_room(harness.now + valid_for).count(), 0);
    assert_eq!(ask(&mut harness, 1, &[0]), (false, 0), "it fits now");
}

#[test]
fn service_name_is_free_in_another_namespace() {
    let mut offer = offer_of(2, 0, 1, WITH_PORT);
    let M::Offer { spec, context, .. } = &mut offer else { unreachable!() };
    context.namespace = Namespace::new("other").unwrap();
    spec.namespace = context.namespace.clone();
    assert_eq!(refusal(&mut on_kubernetes(), offer), None);
}
