//! Tests of the indices of places, and of dry runs that deselect places.

use codeco_protocol::api::Each;

use super::*;

/// Returns an application with a replica in each cluster that has the labels.
fn each_cluster(selector: &[(&str, &str)]) -> AppSpec {
    let mut spec = app(0, 100);
    spec.services[0].spec.settings_mut().each = Some(Each::Cluster);
    spec.services[0].cluster_selector =
        selector.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    spec
}

#[test]
fn places_that_are_gone_pass_their_indices_on_beyond_a_limit() {
    let mut fixture = Fixture::new();
    fixture.feed(HomeInput::Clusters(Vec::new()));
    fixture.apply(each_cluster(&[]));
    for number in 0..300 {
        let name = ClusterName::new(format!("site-{number}")).unwrap();
        fixture.feed(HomeInput::Clusters(vec![facts(name.clone(), term(1, EAST), true)]));
        fixture.home.drain_cluster(fixture.now, &name, true, &mut vec![]);
    }
    assert_eq!(fixture.home.app(AppUid(1)).unwrap().replicas.len(), 257);
}

#[test]
fn plan_removes_deselected_places_unless_no_place_would_be_left() {
    let mut fixture = Fixture::new();
    let mut east = facts(cluster(EAST), term(1, EAST), true);
    east.labels.insert("kind".to_owned(), "shop".to_owned());
    fixture.feed(HomeInput::Clusters(vec![east, facts(cluster(WEST), term(1, WEST), true)]));
    let asked = fixture.apply(each_cluster(&[]));
    fixture.answer_bids(&asked, EAST);
    fixture.report_accepted(EAST, 0, 1);
    fixture.report_accepted(WEST, 1, 1);
    let mut actions = |kind| {
        let request =
            fixture.home.begin_plan(fixture.now, each_cluster(&[("kind", kind)]), &mut vec![]).unwrap();
        let plan =
            fixture.home.finish_plan(fixture.now + Micros::from_secs(1), request, &mut vec![]).unwrap();
        Vec::from_iter(plan.replicas.iter().map(|planned| planned.action))
    };
    assert_eq!(actions("shop"), [PlanAction::Change, PlanAction::Remove]);
    assert_eq!(actions("Shop"), [PlanAction::Wait, PlanAction::Wait]);
}
