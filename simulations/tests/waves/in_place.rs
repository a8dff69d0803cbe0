//! In-place updates, checked by the copies that nodes start and by the specifications in their ledgers.

use codeco_placement::home::PlanAction;
use codeco_protocol::extension::Extension;
use codeco_protocol::extension::numbers::SERVICE_CATALOG;
use codeco_protocol::workload::WorkloadSpec;

use super::WAVES;
use super::sites::Fleet;

const OVERRIDDEN: &str =
    "each: cluster, overrides: [{clusters: [site-0001], containers: [{name: c, image: big}]}]";

fn digest(digit: &str) -> String {
    digit.repeat(64)
}

/// Returns two sites that run `image`, and whose application has since listed a Secret with the content `a`.
fn installed(image: &str, placement: &str) -> Fleet {
    let mut fleet = Fleet::new(2, 1);
    fleet.apply(image, placement);
    fleet.run(30);
    let secret = r#""apiVersion":"v1","kind":"Secret","name":"tls""#;
    let fields = format!(r#""objects":[{{{secret}}}],"contents":[{{{secret},"digest":"{}"}}]"#, digest("a"));
    fleet.edit(r#""spec":{"#, &format!(r#""spec":{{{fields},"#));
    fleet.run(4);
    fleet
}

fn set_catalog(fleet: &mut Fleet, catalog: Option<&[u8]>) {
    let mut spec = fleet.app().spec.clone();
    let extensions = &mut spec.services[0].spec.extensions;
    extensions.remove(SERVICE_CATALOG);
    if let Some(bytes) = catalog {
        extensions.insert(Extension { number: SERVICE_CATALOG, bytes: bytes.to_vec().into() }).unwrap();
    }
    fleet.apply_spec(spec, false);
}

/// Returns the first digit of each digest in each ledger.
fn contents(fleet: &Fleet) -> String {
    fleet.ledger_specs().flat_map(WorkloadSpec::carried).map(|it| it.digest.short().remove(0)).collect()
}

#[test]
fn listed_object_is_added_changed_and_removed_without_a_restart() {
    for placement in ["each: cluster", "replicas: 2, partitionPolicy: fence", WAVES, OVERRIDDEN] {
        let mut fleet = installed("v1", placement);
        assert_eq!(contents(&fleet), "aa", "{placement}");
        let plan = fleet.plan_edit(&digest("a"), &digest("b"));
        assert!(plan.iter().all(|entry| entry.action == PlanAction::Keep), "{plan:?}");
        fleet.edit(&digest("a"), &digest("b"));
        fleet.run(4);
        assert_eq!(contents(&fleet), "bb", "{placement}");
        fleet.apply("v1", placement);
        fleet.run(60);
        assert_eq!((contents(&fleet).as_str(), fleet.starts.len()), ("", 2), "{placement}");
    }
}

#[test]
fn service_catalog_appears_changes_and_vanishes_without_a_restart() {
    let mut fleet = installed("v1", "each: cluster");
    for catalog in [Some(&b"one"[..]), Some(b"two"), None] {
        set_catalog(&mut fleet, catalog);
        fleet.run(4);
        let found =
            fleet.ledger_specs().map(|spec| spec.extensions.iter().find(|it| it.number == SERVICE_CATALOG));
        assert_eq!(found.map(|it| it.map(|it| &it.bytes[..])).collect::<Vec<_>>(), [catalog; 2]);
    }
    assert_eq!(fleet.starts.len(), 2);
}

#[test]
fn finished_job_does_not_run_again_after_an_update_and_a_reboot() {
    let mut fleet = installed("job", "each: cluster");
    fleet.switch_off(&[0]);
    fleet.switch_on(0);
    fleet.run(60);
    assert_eq!(fleet.starts.len(), 2);
}

#[test]
fn update_outlasts_a_partition_and_restarts_of_all_parties() {
    let mut fleet = installed("v1", "each: cluster");
    fleet.sites[1].is_cut_off = true;
    fleet.edit(&digest("a"), &digest("b"));
    fleet.run(10);
    fleet.switch_off(&[0]);
    fleet.switch_on(0);
    assert_eq!(contents(&fleet), "ba");
    fleet.compact_and_restart_home();
    fleet.sites[1].is_cut_off = false;
    fleet.run(20);
    assert_eq!(contents(&fleet), "bb");
}

#[test]
fn outdated_copy_is_updated_and_a_rollback_still_leaves_it_alone() {
    let mut fleet = installed("v1", WAVES);
    let good = fleet.app().spec.manifest_json.clone();
    fleet.edit(r#""image":"v1""#, r#""image":"bad""#);
    fleet.run(100);
    let spared = usize::from(fleet.touched("bad").contains(&0));
    fleet.edit(&digest("a"), &digest("b"));
    fleet.run(4);
    assert_eq!(contents(&fleet), "bbb", "also the old copy that serves beside the broken one");
    fleet.apply_text(&good.replace(&digest("a"), &digest("c")), false);
    fleet.run(100);
    assert_eq!((contents(&fleet).as_str(), fleet.running("v1").len()), ("cc", 2));
    assert_eq!(fleet.starts.iter().filter(|start| start.site == spared).count(), 1);
}

#[test]
fn update_together_with_an_override_spares_the_other_clusters() {
    let mut fleet = installed("v1", OVERRIDDEN);
    let text = fleet.app().spec.manifest_json.replace("big", "bigger").replace(&digest("a"), &digest("b"));
    fleet.apply_text(&text, false);
    fleet.run(60);
    assert_eq!((contents(&fleet).as_str(), fleet.starts.len()), ("bb", 3));
}

#[test]
fn idle_polls_repeat_the_catalog_only_to_a_leader_that_knows_no_digests() {
    let idle_bytes = |catalog_len: usize, is_released: bool| {
        let mut fleet = installed("v1", "each: cluster");
        fleet.sites[0].is_released = is_released;
        set_catalog(&mut fleet, Some(&vec![0; catalog_len]));
        fleet.run(30);
        fleet.offered_bytes = 0;
        fleet.run(60);
        fleet.offered_bytes
    };
    assert_eq!(idle_bytes(5_000, false), idle_bytes(100, false));
    assert!(idle_bytes(5_000, true) > idle_bytes(100, true));
}

#[test]
fn new_version_keeps_the_parts_that_its_offer_omits() {
    let mut fleet = installed("v1", "each: cluster");
    fleet.edit(r#""image":"v1""#, r#""image":"v2""#);
    fleet.run(60);
    assert_eq!((contents(&fleet).as_str(), fleet.running("v2").len()), ("aa", 2));
}
