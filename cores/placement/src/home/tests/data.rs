//! Tests of replicas with data, and of the order in which clusters are tried. `EAST` and `WEST` are the leads of
//! two clusters.

use codeco_protocol::api::DataPolicy;
use codeco_protocol::extension::Extensions;

use super::simulated_fleet::{Fleet, manifest};
use super::*;
#[cfg(debug_assertions)]
use crate::rules::Rule;
use crate::testing::{CLAIM, pod_with};

type Sent = Vec<(MemberId, M)>;

fn with_claim(replicas: u32, policy: DataPolicy) -> AppSpec {
    let mut spec = app(replicas, 100);
    spec.services[0].spec.pod_spec_json = pod_with(CLAIM);
    spec.services[0].spec.set_data_policy(policy).unwrap();
    spec
}

impl Fixture {
    /// Returns a home whose only replica has served in the east.
    fn with_data(policy: DataPolicy) -> Self {
        let mut fixture = Self::new();
        let asked = fixture.apply(with_claim(1, policy));
        fixture.answer_bids(&asked, EAST);
        fixture.report_accepted(EAST, 0, 1);
        fixture
    }

    /// Lets ten seconds pass, in which all clusters bid and the west is cheaper. Returns the other messages.
    fn bid_for_a_while(&mut self, mut asked: Sent) -> Sent {
        let mut sent = Sent::new();
        for _ in 0..10 {
            sent.extend(self.answer_bids(&asked, WEST));
            sent.append(&mut asked);
            asked = self.advance(Micros::from_secs(1));
        }
        sent
    }

    fn drain_east(&mut self) -> Sent {
        let mut out = vec![];
        self.home.drain_cluster(self.now, &cluster(EAST), true, &mut out);
        let asked = self.carry_out(out);
        self.bid_for_a_while(asked)
    }

    fn data_events(&self) -> Vec<String> {
        let texts = self.notes.iter().filter_map(|note| match note {
            HomeNote::DataLeft(_, volumes, from, Some(to)) => {
                Some(format!("leaves {volumes} in {from} for {to}"))
            }
            _ => None,
        });
        texts.collect()
    }

    fn data_cluster_after_restart(&self) -> Option<ClusterName> {
        let home = Self::from_journal(self.journal.clone()).home;
        home.tied_cluster(home.app(AppUid(1))?, &(replica(0).service, 0)).cloned()
    }

    fn held(&self) -> Option<&HomeMandate> {
        self.home.app(AppUid(1))?.replicas.values().next()?.mandate.as_ref()
    }
}

#[test]
fn replica_that_an_adopter_has_recalled_stays_with_its_data() {
    let mut fixture = Fixture::with_data(DataPolicy::Stay);
    let kept =
        HomeRecord::KeptBy { app: AppUid(1), member: MemberId(9), epoch: Epoch { number: 1, owner: HOME } };
    fixture.journal.push(kept);
    for has_report in [true, false] {
        let mut fixture = Fixture::from_journal(fixture.journal.clone());
        if has_report {
            fixture.report_accepted(EAST, 0, 1);
        }
        let asked = fixture.return_mandate(EAST, 0);
        fixture.bid_for_a_while(asked);
        let asked = fixture.advance(Micros::from_secs(60));
        fixture.bid_for_a_while(asked);
        assert_eq!(fixture.holder(0), EAST);
    }
}

#[test]
fn drain_of_its_cluster_does_not_move_a_replica_away_from_its_data() {
    let mut fixture = Fixture::with_data(DataPolicy::Stay);
    let mut restarted = Fixture::from_journal(fixture.home.snapshot());
    restarted.report_accepted_as(EAST, 0, 1, RunPhase::Starting);
    for fixture in [&mut fixture, &mut restarted] {
        assert_eq!(recalls(&fixture.drain_east()), [0; 0]);
        let names_data = |note: &HomeNote| matches!(note, HomeNote::CannotMigrate(_, why) if why.contains("its data is in cluster east"));
        assert!(fixture.notes.iter().any(names_data), "{:?}", fixture.notes);
    }
    #[cfg(debug_assertions)]
    Rule::DataHoldsItsCluster
        .with_disabled(|| assert!(!recalls(&Fixture::with_data(DataPolicy::Stay).drain_east()).is_empty()));
}

#[test]
fn drain_moves_a_replica_that_may_leave_its_data_or_has_not_served_and_says_so() {
    let mut unready = Fixture::new();
    let asked = unready.apply(with_claim(1, DataPolicy::Stay));
    unready.answer_bids(&asked, EAST);
    unready.report_accepted_as(EAST, 0, 1, RunPhase::Starting);
    for mut fixture in [Fixture::with_data(DataPolicy::LeaveBehind), unready] {
        assert!(!recalls(&fixture.drain_east()).is_empty());
        let asked = fixture.return_mandate(EAST, 0);
        fixture.bid_for_a_while(asked);
        assert_eq!(fixture.holder(0), WEST);
        assert_eq!(fixture.data_events(), ["leaves claim books in east for west"]);
    }
}

#[test]
fn replica_of_a_lost_cluster_starts_elsewhere_with_an_event() {
    let mut fixture = Fixture::with_data(DataPolicy::Stay);
    let mut out = vec![];
    fixture.home.cluster_lost(fixture.now, &cluster(EAST), &mut out);
    let asked = fixture.carry_out(out);
    fixture.bid_for_a_while(asked);
    assert_eq!(fixture.holder(0), WEST);
    assert_eq!(fixture.data_events(), ["leaves claim books in east for west"]);
}

#[test]
fn replica_that_its_cluster_gives_back_starts_elsewhere_with_an_event() {
    let mut fixture = Fixture::with_data(DataPolicy::Stay);
    let asked = fixture.return_mandate(EAST, 0);
    fixture.bid_for_a_while(asked);
    assert_eq!(fixture.holder(0), WEST);
    assert_eq!(fixture.data_events(), ["leaves claim books in east for west"]);
}

#[test]
fn restarted_home_also_lets_a_replica_go_that_its_cluster_gives_back() {
    let mut fixture = Fixture::from_journal(Fixture::with_data(DataPolicy::Stay).home.snapshot());
    fixture.report_accepted(EAST, 0, 1);
    let asked = fixture.return_mandate(EAST, 0);
    fixture.bid_for_a_while(asked);
    assert_eq!(fixture.holder(0), WEST);
}

#[test]
fn replica_that_was_scaled_away_returns_to_the_cluster_of_its_data() {
    let mut fixture = Fixture::with_data(DataPolicy::Stay);
    fixture.apply(with_claim(0, DataPolicy::Stay));
    fixture.return_mandate(EAST, 0);
    let mut restarted = Fixture::from_journal(fixture.home.snapshot());
    let asked = restarted.apply(with_claim(1, DataPolicy::Stay));
    restarted.bid_for_a_while(asked);
    assert_eq!(restarted.holder(0), EAST);

    fixture.terms.remove(&EAST);
    fixture.feed_clusters();
    let asked = fixture.apply(with_claim(1, DataPolicy::Stay));
    assert_eq!(offers(&fixture.bid_for_a_while(asked)), [], "it waits while that cluster is off");
    fixture.terms.insert(EAST, 1);
    let asked = fixture.feed_clusters();
    fixture.bid_for_a_while(asked);
    assert_eq!(fixture.holder(0), EAST);
    assert_eq!(fixture.data_events(), [""; 0]);
}

#[test]
fn cluster_that_refuses_a_new_assignment_keeps_the_replica_of_its_data() {
    let mut fixture = Fixture::with_data(DataPolicy::Stay);
    fixture.apply(with_claim(0, DataPolicy::Stay));
    fixture.return_mandate(EAST, 0);
    let asked = fixture.apply(with_claim(1, DataPolicy::Stay));
    fixture.bid_for_a_while(asked);
    let (epoch, reason) = (Epoch { number: 1, owner: HOME }, "its rules forbid this version".into());
    let refusal =
        M::Declined { term: term(1, EAST), epoch, mandate: MandateId(2), replica: replica(0), reason };
    let asked = fixture.receive(EAST, refusal);
    assert_eq!(fixture.data_cluster_after_restart(), Some(cluster(EAST)));
    fixture.bid_for_a_while(asked);
    assert_eq!((fixture.holder(0), fixture.data_events()), (EAST, vec![]));
}

/// Returns the clusters that get a replica in turn, if each gives it back after ten seconds. The north is the
/// dearest.
fn clusters_tried() -> Vec<String> {
    let mut fixture = Fixture::new();
    fixture.terms.insert(NORTH, 1);
    fixture.feed_clusters();
    let mut asked = fixture.apply(with_claim(1, DataPolicy::Stay));
    let mut tried = Vec::new();
    for _ in 0..4 {
        fixture.bid_for_a_while(asked);
        let held = fixture.held().unwrap();
        let lead = [EAST, WEST, NORTH].into_iter().find(|lead| cluster(*lead) == held.cluster).unwrap();
        tried.push(held.cluster.to_string());
        let declined = M::Declined {
            term: term(1, lead),
            epoch: Epoch { number: 1, owner: HOME },
            mandate: held.id,
            replica: replica(0),
            reason: "no node has the claim".into(),
        };
        asked = fixture.receive(lead, declined);
    }
    assert_eq!(fixture.data_events(), [""; 0]);
    tried
}

#[test]
fn cluster_that_gave_a_replica_back_ranks_behind_those_that_have_not() {
    assert_eq!(clusters_tried(), ["west", "east", "north", "west"]);
    #[cfg(debug_assertions)]
    assert_eq!(
        Rule::DecliningClusterRanksLast.with_disabled(clusters_tried),
        ["west", "east", "west", "east"]
    );
}

#[test]
fn plan_names_the_data_of_a_changed_or_removed_replica() {
    let mut fixture = Fixture::with_data(DataPolicy::Stay);
    let mut changed = with_claim(1, DataPolicy::Stay);
    changed.services[0].spec.stop_grace = Micros(0);
    for (spec, expected) in [
        (changed, "; it stays with its data (claim books) on node n"),
        (with_claim(0, DataPolicy::Stay), "; what it wrote to claim books stays on node n"),
    ] {
        let mut out = vec![];
        let request = fixture.home.begin_plan(fixture.now, spec, &mut out).unwrap();
        let asked = fixture.carry_out(out);
        fixture.answer_bids(&asked, WEST);
        let plan = fixture.home.finish_plan(fixture.now, request, &mut vec![]).unwrap();
        assert!(plan.replicas[0].why.ends_with(expected), "{plan:?}");
    }
}

#[test]
fn home_keeps_the_reason_of_the_latest_report() {
    let mut fixture = Fixture::with_data(DataPolicy::Stay);
    let report = M::Accepted {
        term: term(1, EAST),
        mandate: MandateId(1),
        replica: replica(0),
        generation: 1,
        node: NodeName::new("n").unwrap(),
        token: Token::default(),
        run: RunPhase::Waiting,
        leaving: DrainOutlook::NotDraining,
        number: next_report_number(),
        uplink: Default::default(),
    };
    let wait = WaitsFor { reason: "it waits for its data".into(), awaits_data: true, ..WaitsFor::default() };
    let fields = Extensions::of(&wait);
    let received = report.with_fields(fields).known_part(&mut 0).unwrap();
    fixture.receive(EAST, received);
    let held = fixture.held().unwrap();
    assert_eq!((held.node(), held.waits_for.as_ref()), (None, Some(&wait)));
    assert_eq!(fixture.home.app(AppUid(1)).unwrap().count_awaiting_data(), 1);
    fixture.report_accepted(EAST, 0, 1);
    assert_eq!(fixture.held().unwrap().waits_for, None);
}

#[test]
fn bid_request_names_the_claims_of_its_services() {
    let (_, request) = Fixture::new().apply(with_claim(1, DataPolicy::Stay)).remove(0);
    let (_, fields) = request.known_part(&mut 0).unwrap().into_parts();
    let needed: codeco_protocol::claims::NeededClaims = fields.get().unwrap().unwrap();
    assert_eq!(needed.by_service["s"].names, ["default/books"]);
}

#[test]
fn bid_request_names_the_ports_of_its_services() {
    let mut spec = app(1, 100);
    spec.services[0].spec.pod_spec_json =
        r#"{"containers": [{"ports": [{"containerPort": 80, "hostPort": 8080}]}]}"#.into();
    let (_, request) = Fixture::new().apply(spec).remove(0);
    let (_, fields) = request.known_part(&mut 0).unwrap().into_parts();
    let needed: codeco_protocol::host_ports::NeededPorts = fields.get().unwrap().unwrap();
    let ports = &needed.by_service["s"];
    assert_eq!([&ports.on_any_node, &ports.in_host_network], [&["8080/TCP"], &["80/TCP"]]);
}

#[test]
fn replica_goes_back_to_its_data_if_a_version_without_volumes_was_given_back() {
    let mut fixture = Fixture::with_data(DataPolicy::Stay);
    fixture.apply(app(1, 100));
    fixture.report_accepted(EAST, 0, 2);
    fixture.apply(with_claim(1, DataPolicy::Stay));
    let asked = fixture.return_mandate(EAST, 0);
    fixture.bid_for_a_while(asked);
    assert_eq!((fixture.holder(0), fixture.data_events()), (EAST, vec![]));
}

#[test]
fn rollback_returns_to_the_data_after_a_version_without_volumes_was_given_back() {
    let mut fixture = Fixture::with_data(DataPolicy::Stay);
    fixture.apply(app(1, 100));
    let mut asked = fixture.return_mandate(EAST, 0);
    asked.extend(fixture.apply(with_claim(1, DataPolicy::Stay)));
    fixture.bid_for_a_while(asked);
    assert_eq!((fixture.holder(0), fixture.data_events()), (EAST, vec![]));
}

#[test]
fn loss_of_a_cluster_leaves_no_data_there_if_the_service_has_had_no_volumes() {
    let mut fixture = Fixture::placed(1);
    fixture.home.cluster_lost(fixture.now, &cluster(EAST), &mut vec![]);
    let asked = fixture.apply(with_claim(1, DataPolicy::Stay));
    fixture.bid_for_a_while(asked);
    assert_eq!((fixture.holder(0), fixture.data_events()), (WEST, vec![]));
}

#[test]
fn loss_of_a_cluster_leaves_no_data_there_if_the_volumes_never_reached_it() {
    let version = |number| manifest(number, "replicas: 2");
    let mut fleet = Fleet::running(2, version(1));
    let mut with_volumes = version(2);
    with_volumes.services[0].spec.pod_spec_json = pod_with(CLAIM);
    fleet.set_phase(0, 2, RunPhase::Starting);
    fleet.apply(with_volumes);
    assert_eq!(fleet.versions(), [2, 1]);
    fleet.full = vec![0];
    fleet.disconnect(1);
    let name = fleet.clusters[1].name.clone();
    fleet.call(|home, now, out| home.cluster_lost(now, &name, out));
    assert_eq!(fleet.app().data_of(&(replica(1).service, 1)), None);
}

#[test]
fn recall_leaves_no_data_in_a_cluster_that_the_volumes_never_reached() {
    let mut fixture = Fixture::placed(2);
    let mut with_volumes = with_claim(1, DataPolicy::Stay);
    with_volumes.services[0].spec.generation = 2;
    fixture.apply(with_volumes);
    fixture.return_mandate(fixture.holder(1), 1);
    assert_eq!(fixture.home.app(AppUid(1)).unwrap().data_of(&(replica(1).service, 1)), None);
}

#[test]
fn recalled_replica_waits_for_the_cluster_of_its_data_also_after_a_restart_of_its_home() {
    let mut fixture = Fixture::with_data(DataPolicy::Stay);
    fixture.apply(with_claim(0, DataPolicy::Stay));
    fixture.return_mandate(EAST, 0);
    fixture.drain_east();
    for journal in [fixture.journal.clone(), fixture.home.snapshot()] {
        let mut restarted = Fixture::from_journal(journal);
        let asked = restarted.apply(with_claim(1, DataPolicy::Stay));
        assert_eq!(offers(&restarted.bid_for_a_while(asked)), []);
    }
}

#[test]
fn recall_with_data_is_journalled_for_a_replica_that_once_had_a_place() {
    let mut fixture = Fixture::with_data(DataPolicy::Stay);
    for pin in [Some(Pin { cluster: cluster(EAST), node: None }), None] {
        fixture.home.replay(&HomeRecord::Pinned { replica: replica(0), pin });
    }
    fixture.apply(with_claim(0, DataPolicy::Stay));
    fixture.return_mandate(EAST, 0);
    assert_eq!(fixture.data_cluster_after_restart(), Some(cluster(EAST)));
}

#[test]
fn replica_that_a_restarted_home_recalls_before_it_is_ready_again_waits_for_its_cluster() {
    let mut fixture = Fixture::from_journal(Fixture::with_data(DataPolicy::Stay).journal);
    fixture.apply(with_claim(0, DataPolicy::Stay));
    fixture.return_mandate(EAST, 0);
    fixture.drain_east();
    let asked = fixture.apply(with_claim(1, DataPolicy::Stay));
    assert_eq!(offers(&fixture.bid_for_a_while(asked)), []);
}

#[test]
fn data_is_in_the_cluster_of_the_copy_that_stays_after_a_reconnect() {
    let version = |number| {
        let mut spec = manifest(number, "replicas: 1, lostAfter: 5s, onReconnect: keepOriginal");
        spec.services[0].spec.pod_spec_json = pod_with(CLAIM);
        spec
    };
    let mut fleet = Fleet::running(2, version(1));
    fleet.disconnect(0);
    fleet.apply(version(2));
    fleet.restart_home();
    let name = fleet.clusters[0].name.clone();
    fleet.call(|home, now, out| home.cluster_lost(now, &name, out));
    fleet.run(120);
    fleet.full = vec![0];
    fleet.clusters[0].reachable = true;
    fleet.feed(HomeInput::Clusters(fleet.clusters.clone()));
    fleet.run(120);
    assert_eq!(fleet.assignment_of(0), Some((0, 1)));
    let data = fleet.app().data_of(&(replica(0).service, 0));
    assert_eq!(data.unwrap().0, &fleet.clusters[0].name);
}

#[test]
fn last_good_version_has_data_although_a_later_one_had_no_volumes() {
    let version = |number, replicas, has_claim| {
        let mut spec = manifest(number, &format!("replicas: {replicas}, rollout: {{waves: [1, 100%]}}"));
        if has_claim {
            spec.services[0].spec.pod_spec_json = pod_with(CLAIM);
        }
        spec
    };
    let mut fleet = Fleet::running(2, version(1, 1, true));
    fleet.full = vec![0];
    fleet.apply(version(2, 1, false));
    fleet.apply(version(3, 1, true));
    fleet.apply(version(3, 2, true));
    assert_eq!(fleet.assignment_of(1), Some((1, 1)));
    assert!(fleet.app().data_of(&(replica(1).service, 1)).is_some());
}

#[test]
fn copy_has_data_although_a_version_without_volumes_came_before_it_was_ready() {
    let mut fixture = Fixture::new();
    let asked = fixture.apply(with_claim(1, DataPolicy::Stay));
    fixture.answer_bids(&asked, EAST);
    fixture.report_accepted_as(EAST, 0, 1, RunPhase::Starting);
    fixture.apply(app(1, 100));
    fixture.report_accepted(EAST, 0, 1);
    fixture.apply(with_claim(1, DataPolicy::Stay));
    assert!(fixture.home.replica_mut(&replica(0)).unwrap().has_data_in(&cluster(EAST)));
}

#[test]
fn restarted_home_remembers_that_the_version_before_a_change_had_volumes() {
    let mut fixture = Fixture::with_data(DataPolicy::Stay);
    fixture = Fixture::from_journal(fixture.journal);
    let mut changed = with_claim(1, DataPolicy::Stay);
    changed.services[0].spec.resources.cpu = MilliCpu(200);
    fixture.advance(Micros::from_secs(10));
    assert_eq!(fixture.home.app(AppUid(1)).unwrap().generation, 1);
    fixture.apply(changed);
    assert_eq!(fixture.home.app(AppUid(1)).unwrap().data_versions[&replica(0).service].since(), Some(1));
}

#[test]
fn restarted_home_knows_the_data_of_a_replica_that_was_given_back_without_volumes() {
    let mut fixture = Fixture::with_data(DataPolicy::Stay);
    fixture.apply(app(1, 100));
    fixture.return_mandate(EAST, 0);
    fixture.apply(with_claim(1, DataPolicy::Stay));
    assert_eq!(fixture.data_cluster_after_restart(), Some(cluster(EAST)));
}

#[test]
fn recalled_replica_waits_for_the_cluster_of_its_data_before_and_after_an_adoption() {
    let adopt = |old: Fixture| {
        let (app, epoch) = (AppUid(1), old.home.app(AppUid(1)).unwrap().epoch);
        let records = crate::home::AppRecords(old.home.records_of(app)).into_backup().unwrap();
        Fixture::from_journal(vec![HomeRecord::Adopted { app, epoch, former: MemberId(77), records }])
    };
    let recall = |mut fixture: Fixture| {
        fixture.bid_for_a_while(Sent::new());
        fixture.apply(with_claim(0, DataPolicy::Stay));
        fixture.return_mandate(EAST, 0);
        fixture
    };
    let serving = || Fixture::with_data(DataPolicy::Stay);
    for adopter in [adopt(recall(serving())), recall(adopt(serving()))] {
        assert!(adopter.held().is_none());
        assert_eq!(adopter.data_cluster_after_restart(), Some(cluster(EAST)));
        let compacted = Fixture::from_journal(adopter.home.snapshot());
        assert_eq!(compacted.data_cluster_after_restart(), Some(cluster(EAST)));
    }
}
