//! Tests of a node that returns with a copy, while the data is on another.

use super::*;

#[test]
fn earlier_copy_that_returns_does_not_draw_a_replica_away_from_its_newer_data() {
    for is_forgotten in [false, true] {
        let spec = WorkloadSpec { partition: PartitionPolicy::Autonomous, ..with_volume(HOST_PATH) };
        // The first copy is lost before it has served, so the next one may start elsewhere.
        let mut site = Site::starting(spec, |_| {});
        let first_copy = site.copy;
        let first_node = site.switch_off(N1);
        assert_eq!(site.start_next(), Some(N2));
        site.step();
        if is_forgotten {
            forget_node(&mut site.harness, N1, false).unwrap();
        }
        site.switch_off(N2);
        site.nodes.insert(MemberId(3), facts(MemberId(3), 900));
        assert_eq!(site.start_next(), None);
        site.nodes.insert(N1, first_node);
        site.copy = first_copy;
        assert_eq!(site.start_next(), None);
        assert_eq!(site.harness.lead.tied_node(&replica()).map(|node| node.id), Some(N2));
    }
}

#[test]
fn returning_copy_that_only_an_earlier_leader_knew_does_not_draw_a_replica_away_from_its_newer_data() {
    let spec = WorkloadSpec { partition: PartitionPolicy::Autonomous, ..with_volume(HOST_PATH) };
    let mut site = Site::starting(spec, |_| {});
    let first_copy = site.copy;
    let first_node = site.switch_off(N1);
    site.elect_another();
    assert_eq!(site.start_next(), Some(N2));
    site.step();
    site.switch_off(N2);
    site.elect_another();
    site.nodes.insert(N1, first_node);
    site.copy = first_copy;
    site.step();
    assert_eq!(site.harness.lead.tied_node(&replica()).map(|node| node.id), Some(N2));
}

#[test]
fn later_copy_that_never_served_does_not_draw_a_replica_away_from_its_data() {
    let spec = WorkloadSpec { partition: PartitionPolicy::Autonomous, ..with_volume(HOST_PATH) };
    let mut site = Site::starting(spec.clone(), |_| {});
    let first_copy = site.copy;
    let first_node = site.switch_off(N1);
    assert_eq!(site.start_next(), Some(N2));
    let later = HeldBrief { run: RunPhase::Starting, ..brief(site.copy.unwrap().1) };
    site.switch_off(N2);
    site.nodes.insert(N1, NodeFacts { free: size(0), ..first_node });
    site.copy = first_copy;
    site.elect_another();
    assert_eq!(site.start_next(), None);
    assert_eq!(site.harness.lead.tied_node(&replica()).map(|node| node.id), Some(N1));

    site.harness.request_lease(N2, 700, vec![later.clone()]);
    site.harness.send_report(N2, 0, vec![HeldReplica { brief: later, spec }]);
    assert_eq!(site.harness.stage().placement().map(|copy| (copy.node, copy.token)), first_copy);
}
