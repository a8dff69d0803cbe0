//! Tests of ports as resources of a node.

use codeco_protocol::demands::HOST_NETWORK_LABEL;
use codeco_protocol::extension::Extensions;
use codeco_protocol::host_ports::NeededPorts;
use codeco_protocol::messages::Demand;

use super::workloads::*;
use super::*;

const WEB: &str = r#"{"containerPort": 8000}"#;

/// Starts a lead whose nodes have this value of the label for the host's network.
fn lead_of(nodes: &[NodeId], host_network: &str) -> Harness {
    let mut harness = Harness::new();
    for node in nodes {
        harness.join_node(*node, 1_000);
        let labels = vec![(HOST_NETWORK_LABEL.to_owned(), host_network.to_owned())];
        harness.lead.members.get_mut(node).unwrap().facts.as_mut().unwrap().labels = labels;
    }
    harness
}

/// Offers a replica with one port, and allows its copy to stop first.
fn offer(harness: &mut Harness, index: u32, generation: u64, port: &str) -> Vec<(MemberId, M)> {
    let mut offer = harness.offer(u64::from(index) + 1, generation, PartitionPolicy::Autonomous);
    let M::Offer { replica, spec, replaces, .. } = &mut offer else { unreachable!() };
    replica.index = index;
    spec.pod_spec_json = format!(r#"{{"containers": [{{"ports": [{port}]}}]}}"#);
    *replaces = harness.lead.mandates.get(replica).and_then(Mandate::current_copy).map(|copy| copy.token);
    harness.receive(HOME, offer)
}

/// Offers a new replica, and returns the node on which it has become ready.
fn place(harness: &mut Harness, index: u32, port: &str) -> Option<NodeId> {
    let (node, token) = find_reserve(&offer(harness, index, 1, port))?;
    let replica = ReplicaId { index, ..replica() };
    harness.receive(node, M::Reserved { replica: replica.clone(), token });
    harness.receive(node, M::Committed { replica: replica.clone(), token });
    harness.receive(node, M::Status { replica, token, run: RunPhase::Ready, order: ReportOrder::default() });
    Some(node)
}

#[test]
fn container_port_is_taken_only_in_the_network_of_the_host() {
    for (host_network, second, fits) in [
        ("true", WEB, false),
        ("true", r#"{"containerPort": 80, "hostPort": 8000}"#, false),
        ("true", r#"{"containerPort": 8000, "protocol": "UDP"}"#, true),
        ("true", r#"{"containerPort": 8001}"#, true),
        ("false", WEB, true),
    ] {
        let mut harness = lead_of(&[N1], host_network);
        assert_eq!(place(&mut harness, 0, WEB), Some(N1));
        assert_eq!(place(&mut harness, 1, second).is_some(), fits, "{host_network}, {second}");
    }
}

#[test]
fn new_copy_of_a_process_takes_the_place_of_its_own_and_starts_beside_no_other() {
    let mut harness = lead_of(&[N1, N2], "true");
    let first = place(&mut harness, 0, WEB).unwrap();
    assert_ne!(place(&mut harness, 1, WEB).unwrap(), first);
    let sent = offer(&mut harness, 0, 2, WEB);
    assert_eq!(find_reserve(&sent), None, "the other old copy has the port");
    assert!(sent.iter().any(|(to, message)| *to == first && matches!(message, M::Close { .. })), "{sent:?}");
}

#[test]
fn outdated_copy_keeps_its_port_until_it_has_stopped() {
    let mut harness = lead_of(&[N1], "true");
    place(&mut harness, 0, WEB).unwrap();
    offer(&mut harness, 0, 2, r#"{"containerPort": 9000}"#);
    assert_eq!(place(&mut harness, 1, WEB), None);
}

#[test]
fn old_copy_keeps_its_port_if_a_recall_ends_its_replacement() {
    let mut harness = lead_of(&[N1, N2], "true");
    let first = place(&mut harness, 0, WEB).unwrap();
    let (other, token) = find_reserve(&offer(&mut harness, 0, 2, "")).unwrap();
    let held = harness.lead.mandates.get(&replica()).unwrap();
    harness.receive(HOME, M::Recall { epoch: held.epoch, mandate: held.mandate, replica: replica() });
    harness.send_closed(other, token, ClosedReason::Stopped);
    assert_eq!(harness.stage().placement().map(|copy| copy.node), Some(first));
    assert_eq!(place(&mut harness, 1, WEB), Some(other));
    assert_eq!(place(&mut harness, 2, WEB), None);
}

/// Asks for bids on the replicas 1 and 2 with this port, and counts those that the leader would take.
fn count_bids(harness: &mut Harness, port: &str) -> usize {
    let M::Offer { context, mut spec, .. } = harness.offer(1, 1, PartitionPolicy::Autonomous) else {
        unreachable!()
    };
    spec.pod_spec_json = format!(r#"{{"containers": [{{"ports": [{port}]}}]}}"#);
    let mut needed = NeededPorts::default();
    needed.add("s", &spec);
    let demand = |index| Demand {
        replica: ReplicaId { index, ..replica() },
        resources: size(100),
        node_selector: vec![],
        rules: PlaceRules::default(),
        has_fence_policy: false,
    };
    let request = M::BidRequest { request: 1, context, demands: vec![demand(1), demand(2)] };
    let sent = harness.receive(HOME, request.with_fields(Extensions::of(&needed)));
    let [(HOME, M::Bid { lines, .. })] = &sent[..] else { panic!("{sent:?}") };
    lines.iter().filter(|line| line.answer.is_ok()).count()
}

#[test]
fn bid_promises_no_more_copies_than_nodes_have_their_port_free() {
    let mut harness = lead_of(&[N1, N2], "true");
    assert_eq!(count_bids(&mut harness, WEB), 2);
    place(&mut harness, 0, WEB).unwrap();
    assert_eq!(count_bids(&mut harness, WEB), 1);
    assert_eq!(count_bids(&mut lead_of(&[N1], "true"), WEB), 1);
}

#[test]
fn bid_does_not_assume_the_ports_of_a_version_that_the_home_has_replaced() {
    let mut harness = lead_of(&[N1], "true");
    place(&mut harness, 0, WEB).unwrap();
    assert_eq!(count_bids(&mut harness, ""), 2);
}

#[test]
fn copy_that_was_given_up_keeps_its_port_until_its_node_has_closed_it() {
    let mut harness = lead_of(&[N1, N2], "true");
    let first = place(&mut harness, 0, WEB).unwrap();
    let other = if first == N1 { N2 } else { N1 };
    let token = harness.stage().placement().unwrap().token;
    let stray = brief(Token { mandate: MandateId(0), ..token });
    harness.lead.members.get_mut(&other).unwrap().held.insert(replica(), stray.clone());
    assert_eq!(place(&mut harness, 1, WEB), None);
    let sent = harness.send_closed(other, stray.token, ClosedReason::Stopped);
    assert!(find_reserve(&sent).is_some() || place(&mut harness, 2, WEB) == Some(other), "{sent:?}");
}

#[test]
fn ended_copy_of_a_job_frees_its_port() {
    for phase in [RunPhase::Finished, RunPhase::Failed] {
        let mut harness = lead_of(&[N1], "true");
        let mut job = harness.offer(1, 1, PartitionPolicy::Autonomous);
        let M::Offer { spec, .. } = &mut job else { unreachable!() };
        spec.pod_spec_json = format!(r#"{{"containers": [{{"ports": [{WEB}]}}]}}"#);
        harness.end_and_change_job(job, phase);
        assert_eq!(place(&mut harness, 1, WEB), Some(N1), "{phase:?}");
    }
}

pub(super) fn with_host_port(app: u128) -> Workload {
    let pod = r#"{"containers": [{"ports": [{"containerPort": 80, "hostPort": 8000}]}]}"#;
    Workload::of_app(app).with(|it| it.spec.pod_spec_json = pod.into())
}

#[test]
fn host_port_keeps_out_only_replicas_that_need_it_too() {
    let (mut harness, web) = (cluster_of(&[1_000]), with_host_port(1));
    Workload::of_app(2).run(&mut harness).unwrap();
    assert!(web.run(&mut harness).is_some());
    let without_port = Workload::of_app(1).sibling("other", 1);
    assert_eq!(fit_in_bid(&mut harness, &[web.sibling("s", 1), without_port]), [false, true]);
    assert_eq!(with_host_port(3).run(&mut harness), None);
}

#[test]
fn copy_without_an_assignment_blocks_ports_only_if_it_is_unwanted_and_may_run() {
    for (is_recalled, phase, run, blocks) in [
        (true, HeldPhase::Committed, RunPhase::Ready, true),
        (false, HeldPhase::Stopping, RunPhase::Ready, true),
        (false, HeldPhase::Committed, RunPhase::Ready, false),
        (true, HeldPhase::Reserved, RunPhase::Waiting, false),
        (true, HeldPhase::Committed, RunPhase::Finished, false),
    ] {
        let mut harness = cluster_of(&[1_000]);
        if is_recalled {
            harness.send_recall(1);
        }
        let token = Token { epoch: EPOCH, mandate: MandateId(1), ..Token::default() };
        harness.request_lease(N1, 900, vec![HeldBrief { phase, run, ..brief(token) }]);
        assert_eq!(
            with_host_port(2).run(&mut harness).is_none(),
            blocks,
            "{is_recalled}, {phase:?}, {run:?}"
        );
    }
}

#[test]
fn replaced_copy_that_its_node_has_reported_blocks_only_its_own_ports() {
    for (reported, blocks) in [(with_host_port(1), true), (Workload::of_app(1), false)] {
        let mut harness = cluster_of(&[1_000]);
        harness.send_recall(1);
        let token = Token { epoch: EPOCH, mandate: MandateId(1), ..Token::default() };
        harness.send_report(N1, 900, vec![HeldReplica { brief: brief(token), spec: reported.spec }]);
        assert_eq!(with_host_port(2).run(&mut harness).is_none(), blocks);
    }
}

#[test]
fn update_waits_for_the_port_that_a_replaced_sibling_is_about_to_free() {
    let mut harness = cluster_of(&[1_000, 1_000, 1_000]);
    let first = with_host_port(1);
    let second = first.sibling("s", 1);
    let (freed, token) = first.run(&mut harness).unwrap();
    let (_, serving) = second.run(&mut harness).unwrap();
    first.next_version(ReplacePolicy::StopFirst).run(&mut harness).unwrap();

    let mut sent = second.next_version(ReplacePolicy::StopFirst).offer(&mut harness);
    sent.extend(pass_time(&mut harness, 2_000, &[]));
    assert!(!super::steps::stopped(&sent).contains(&serving), "{sent:?}");

    let mut sent = harness.send_closed(freed, token, ClosedReason::Stopped);
    sent.extend(pass_time(&mut harness, 1_000, &[]));
    assert_eq!(find_reserve(&sent).map(|(node, _)| node), Some(freed));
    assert!(!super::steps::stopped(&sent).contains(&serving), "{sent:?}");
}
