//! Tests of the replacement of copies.

use codeco_protocol::workload::ChannelSpec;

use super::*;

#[test]
fn copy_that_may_only_be_replaced_beside_it_is_not_stopped_when_its_agent_starts_again() {
    let mut play = Harness::new();
    play.joins(N1, 1_000);
    let (_, token) = play.placed(PartitionPolicy::Autonomous);
    let status = |run| M::Status { replica: replica(), token, run, order: ReportOrder::default() };
    play.receive(N1, status(RunPhase::Ready));
    let mut newer = play.offer(1, 2, PartitionPolicy::Autonomous);
    if let M::Offer { replace, .. } = &mut newer {
        *replace = ReplacePolicy::Overlap;
    }
    let closes = |sent: &[(MemberId, M)]| any(sent, |m| matches!(m, M::Close { .. }));
    assert!(!closes(&play.receive(HOME, newer)), "there is no other node");
    play.now = play.now + Micros::from_secs(1);
    assert!(!closes(&play.receive(N1, status(RunPhase::Starting))), "it serves, for all that is known");
}

#[test]
fn copies_that_are_up_to_date_hold_what_others_of_their_service_will_follow() {
    let mut play = Harness::with_nodes();
    let (leader, follower) = (replica().service, ServiceName::new("t").unwrap());
    let offer = |play: &Harness, service: &ServiceName, index, generation, allowed| {
        let mut offer = play.offer(1, generation, PartitionPolicy::Autonomous);
        if let M::Offer { replica, replace, context, rules, .. } = &mut offer {
            *replica = ReplicaId { service: service.clone(), index, ..replica.clone() };
            *replace = allowed;
            rules.followers = vec![follower.clone()];
            context.channels = vec![ChannelSpec {
                name: "near".into(),
                from: leader.clone(),
                to_app: None,
                to: follower.clone(),
                port: None,
                assured: true,
                bandwidth: None,
                delay_max: Some(Micros::from_millis(5)),
            }];
        }
        offer
    };
    for (index, generation) in [(0, 1), (1, 2)] {
        let offer = offer(&play, &follower, index, generation, ReplacePolicy::Keep);
        let (node, token) = reserve(&play.receive(HOME, offer)).expect("reserves");
        let replica = ReplicaId { service: follower.clone(), index, ..replica() };
        play.receive(node, M::Reserved { replica: replica.clone(), token });
        play.receive(node, M::Committed { replica, token });
    }
    // The first copy will be updated too, but not yet.
    let later = offer(&play, &follower, 0, 2, ReplacePolicy::Keep);
    play.receive(HOME, later);
    let first = offer(&play, &leader, 0, 1, ReplacePolicy::Keep);
    assert!(reserve(&play.receive(HOME, first)).is_some());
    let (replica, refused) = (replica(), Default::default());
    let site = play.lead.site(
        play.now,
        &play.lead.mandates.get(&replica).unwrap().node_request(&replica, &refused),
        N1,
    );
    let held: Vec<bool> = site.unwrap().partners.iter().map(|partner| partner.assured).collect();
    assert_eq!(held, [false, true]);
}

#[test]
fn copy_that_serves_while_it_is_replaced_is_not_changed_without_permission() {
    let mut play = Harness::with_nodes();
    let (node, old) = play.placed(PartitionPolicy::Autonomous);
    play.request_lease(node, 900, vec![brief(old)]);
    reserve(&play.offered(1, 2, PartitionPolicy::Autonomous)).expect("another copy beside it");
    let before = (play.stage(), play.journal.len());
    let mut offer = play.offer(1, 3, PartitionPolicy::Fence);
    if let M::Offer { replace, .. } = &mut offer {
        *replace = ReplacePolicy::Keep;
    }
    play.receive(HOME, offer);
    assert_eq!((play.stage(), play.journal.len()), before);
}
