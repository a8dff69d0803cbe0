//! Copies that run without a lease, because their data binds them to their node.

use super::*;

#[test]
fn only_a_fence_copy_that_is_bound_to_a_linux_node_needs_no_lease() {
    let is_lease_free = |site: Site| site.harness.lead.mandates().next().unwrap().1.lease_free.is_some();
    let mut movable = with_volume(CLAIM);
    movable.set_data_policy(DataPolicy::LeaveBehind).unwrap();
    assert!(is_lease_free(Site::serving(with_volume(CLAIM))));
    for spec in [movable, autonomous(with_volume(CLAIM)), spec(1, PartitionPolicy::Fence)] {
        assert!(!is_lease_free(Site::serving(spec)));
    }
    let on_kubernetes = |facts: &mut NodeFacts| {
        facts.capacity.extended.insert(PODS.to_owned(), 100);
        facts.free.extended.insert(PODS.to_owned(), 100);
    };
    assert!(!is_lease_free(Site::starting(with_volume(HOST_PATH), on_kubernetes)));
}

#[test]
fn copy_runs_on_when_its_node_returns_to_the_same_leader_or_a_new_one() {
    for has_new_leader in [false, true] {
        let mut site = Site::serving(with_volume(CLAIM));
        let (copy, facts) = (site.copy.unwrap(), site.nodes.remove(&N1).unwrap());
        site.copy_spec = site.harness.lead.mandates().next().unwrap().1.spec_for(copy.1);
        if has_new_leader {
            site.elect_another();
        }
        let mut sent: Sent = (0..60).flat_map(|_| site.step()).collect();
        site.nodes.insert(N1, facts);
        sent.extend((0..20).flat_map(|_| site.step()));

        assert!(
            !any_sent(&sent, |message| matches!(message, M::Close { .. } | M::Reserve { .. })),
            "{sent:?}"
        );
        assert_eq!(revoked(&sent), []);
        assert!(matches!(site.harness.stage(), Stage::Held(held) if held.token == copy.1));
    }
}

#[test]
fn replica_leaves_an_unreachable_node_only_once_that_is_forgotten() {
    for has_new_leader in [false, true] {
        let mut site = Site::serving(with_volume(CLAIM));
        site.switch_off(N1);
        assert_eq!(site.start_next(), None);
        site.spec.generation += 1;
        site.spec.set_data_policy(DataPolicy::LeaveBehind).unwrap();
        site.step();
        if has_new_leader {
            site.elect_another();
        }
        assert_eq!(site.start_next(), None);
        assert!(site.harness.notes.iter().any(|note| matches!(note, LeadNote::AwaitsNode(..))));

        assert_eq!(site.harness.lead.lease_free_replicas_on(N1).len(), 1);
        assert!(site.harness.lead.lease_free_replicas_on(N2).is_empty());
        forget_node(&mut site.harness, N1, false).unwrap();
        assert_eq!(site.start_next(), Some(N2));
    }
}
