//! Tests of an application that has had two homes at once. Members 0, 1 and 2 exchange real backups, and 0 is the first
//! home.

use super::simulated_fleet::manifest;
use super::*;
use crate::testing::{CLAIM, pod_with};

const APP: AppUid = AppUid(1);
const ALL: &[usize] = &[0, 1, 2];

/// The members, and two of them that have no connection to each other.
struct Members(Vec<Fixture>, Option<[usize; 2]>);

fn id(member: usize) -> MemberId {
    MemberId(20 + member as u128)
}

fn version(number: u32) -> AppSpec {
    manifest(number, "adoptAfter: 10s")
}

impl Members {
    fn new() -> Self {
        let mut members = Self((0..4).map(|member| Fixture::for_member(id(member), vec![])).collect(), None);
        members.apply(0, version(1), 0);
        members.run(ALL);
        members
    }

    /// Returns members of which 1 was cut off, and has adopted the application.
    fn split() -> Self {
        let mut members = Self::new();
        members.run(&[1]);
        assert_eq!(members.homes(ALL), [(0, 1), (1, 1)]);
        members
    }

    /// Lets half a minute pass for the members of one partition.
    fn run(&mut self, connected: &[usize]) {
        let ids = Vec::from_iter(connected.iter().copied().map(id));
        for member in connected.iter().copied().cycle().take(30 * connected.len()) {
            let held = |other: &usize| {
                let home = &self.0[*other].home;
                let epoch = home.backup(APP).map(|it| it.epoch).or(home.app(APP).map(|it| it.epoch))?;
                Some((id(*other), epoch))
            };
            let holders = Vec::from_iter(connected.iter().filter_map(held));
            let others = Vec::from_iter(ids.iter().copied().filter(|other| *other != id(member)));
            let fixture = &mut self.0[member];
            let mut sent = fixture.feed_peers(&ids, &holders);
            sent.extend(fixture.feed_keepers(&others));
            sent.extend(fixture.advance(Micros::from_secs(1)));
            self.deliver(member, sent, connected);
        }
    }

    fn deliver(&mut self, from: usize, sent: Vec<(MemberId, M)>, connected: &[usize]) {
        for (to, message) in sent {
            if let Some(to) = connected.iter().copied().find(|member| id(*member) == to)
                && ![Some([from, to]), Some([to, from])].contains(&self.1)
            {
                let answers = self.0[to].receive_backup_message(id(from), message);
                self.deliver(to, answers, connected);
            }
        }
    }

    fn apply(&mut self, member: usize, spec: AppSpec, time: u64) {
        let (fixture, mut out) = (&mut self.0[member], vec![]);
        fixture.home.apply(fixture.now, WallTime(time), spec, &mut out).unwrap();
        fixture.carry_out(out);
    }

    fn restart(&mut self, member: usize) {
        let (fixture, mut out) = (&mut self.0[member], vec![]);
        let spec = fixture.home.app(APP).unwrap().spec.clone();
        let services = [spec.services[0].name.clone()];
        fixture.home.apply_renewing(fixture.now, WallTime(0), spec, &services, &mut out).unwrap();
        fixture.carry_out(out);
    }

    fn delete(&mut self, member: usize, time: u64) {
        self.0[member].feed(HomeInput::Wall(WallTime(time)));
        self.0[member].delete();
    }

    /// Returns those of `members` that have the application, each with its version.
    fn homes(&self, members: &[usize]) -> Vec<(usize, u32)> {
        let home = |member: &usize| {
            let app = self.0[*member].home.app(APP).filter(|app| !app.retired)?;
            Some((*member, app.spec.services[0].spec.containers[0].image[1..].parse().unwrap()))
        };
        members.iter().filter_map(home).collect()
    }

    /// Has a member move a replica, as after the return of its first assignment.
    fn move_replica(&mut self, member: usize, index: u32, to: MemberId) {
        let home = &mut self.0[member].home;
        let mandate = MandateId(home.replica_mut(&replica(index)).unwrap().next_mandate);
        home.replay(&HomeRecord::HandedBack { replica: replica(index), mandate: MandateId(1) });
        home.replay(&HomeRecord::Mandated { replica: replica(index), mandate, cluster: cluster(to) });
    }

    fn generation_at(&self, member: usize) -> u64 {
        self.0[member].home.app(APP).unwrap().spec.services[0].spec.generation
    }

    /// Returns the homes whose change was reported as discarded.
    fn conflicts(&self) -> Vec<MemberId> {
        let discarded = |note: &HomeNote| match note {
            HomeNote::ChangeConflict { discarded, .. } => Some(*discarded),
            _ => None,
        };
        self.0.iter().flat_map(|fixture| &fixture.notes).filter_map(discarded).collect()
    }
}

#[test]
fn change_at_either_home_survives_the_reconnect_and_keeps_its_generation() {
    for changed in [0, 1] {
        let mut members = Members::split();
        members.apply(changed, version(2), 10);
        members.run(ALL);
        assert_eq!(members.homes(ALL), [(changed, 2)]);
        assert_eq!((members.generation_at(changed), members.conflicts()), (2, vec![]));
    }
}

#[test]
fn deletion_at_either_home_survives_the_reconnect_and_leaves_no_backup() {
    for deleting in [0, 1] {
        let mut members = Members::split();
        members.delete(deleting, 10);
        members.run(ALL);
        assert_eq!((members.homes(ALL), members.conflicts()), (vec![], vec![]));
        assert!(members.0.iter().all(|fixture| fixture.home.backup(APP).is_none()));
    }
}

#[test]
fn repeated_deletion_outranks_an_apply_made_since_the_first() {
    for (deleting, applying) in [(0, 1), (1, 0)] {
        let mut members = Members::split();
        members.delete(deleting, 10_000);
        members.apply(applying, version(2), 20_000);
        members.delete(deleting, 30_000);
        members.run(ALL);
        assert_eq!((members.homes(ALL), members.conflicts()), (vec![], vec![id(applying)]));
    }
}

#[test]
fn later_of_two_concurrent_changes_gets_a_new_generation_and_the_other_is_reported() {
    for (earlier, later) in [(0, 1), (1, 0)] {
        let mut members = Members::split();
        members.apply(earlier, version(2), 10);
        members.apply(later, version(3), 20);
        members.run(ALL);
        assert_eq!(members.homes(ALL), [(later, 3)]);
        assert_eq!((members.generation_at(later), members.conflicts()), (3, vec![id(earlier)]));
    }
}

#[test]
fn first_home_overrules_its_adopter_if_both_have_forbidden_adoption() {
    let mut members = Members::split();
    members.apply(0, manifest(2, ""), 10);
    members.apply(1, manifest(3, ""), 20);
    members.run(ALL);
    assert_eq!(members.homes(ALL), [(0, 2)]);
    assert!(members.conflicts().contains(&id(1)));
}

#[test]
fn former_standby_is_kept_up_to_date() {
    let mut members = Members::new();
    members.run(&[0, 1, 3]);
    members.apply(0, version(2), 10);
    members.run(&[0, 1, 2, 3]);
    members.run(&[3]);
    assert_eq!(members.homes(&[3]), [(3, 2)]);
}

#[test]
fn home_connects_to_a_former_standby_only_until_it_has_the_change() {
    let mut members = Members::new();
    members.run(&[0, 1, 3]);
    members.apply(0, version(2), 10);
    members.run(&[0, 1, 3]);
    assert_eq!(members.0[0].home.awaited_members(), [id(2)].into(), "gossip need not tell of its return");
    members.0[0]
        .feed(HomeInput::Peers(PeerOverview { forgotten: [id(2)].into(), ..PeerOverview::default() }));
    assert_eq!(members.0[0].home.awaited_members(), [].into());
    members.run(&[0, 1, 2, 3]);
    assert_eq!(members.0[0].home.awaited_members(), [].into());
}

#[test]
fn standby_connects_to_a_home_that_gossip_shows_as_dead() {
    let mut members = Members::new();
    let standby = &mut members.0[2];
    assert_eq!(standby.home.awaited_members(), [].into());
    standby.feed_peers(&[id(1)], &[]);
    assert_eq!(standby.home.awaited_members(), [id(0)].into());
}

#[test]
fn change_survives_on_a_standby_that_was_off_during_the_adoption() {
    let mut members = Members::split();
    members.apply(0, version(2), 10);
    members.run(&[0, 2]);
    members.run(&[1, 2]);
    assert_eq!(members.homes(&[1, 2]), [(2, 2)]);
}

#[test]
fn home_steps_down_after_two_successive_adoptions() {
    let mut members = Members::split();
    members.run(&[1, 3]);
    members.run(&[3]);
    members.run(&[0, 3]);
    assert_eq!(members.homes(&[0, 3]), [(3, 1)]);
}

#[test]
fn winner_of_two_adopters_still_connects_to_the_first_home() {
    for winner in [1, 2] {
        let mut members = Members::split();
        members.run(&[2]);
        members.apply(winner, version(2), 10);
        members.run(&[1, 2]);
        members.apply(0, version(3), 20);
        assert_eq!(members.homes(ALL), [(0, 3), (winner, 2)]);

        // Without a session the two would never meet. The other adopter has yet to confirm the change.
        assert_eq!(members.0[winner].home.awaited_members(), [id(0), id(3 - winner)].into());
        members.run(ALL);
        assert_eq!(members.homes(ALL), [(0, 3)]);
    }
}

#[test]
fn two_adopters_without_a_connection_meet_through_a_standby() {
    for winner in [1, 2] {
        let mut members = Members::split();
        members.run(&[2]);
        members.apply(winner, version(2), 10);
        members.run(&[winner, 3]);

        members.1 = Some([1, 2]);
        members.run(&[1, 2, 3]);
        assert_eq!(members.homes(&[1, 2, 3]), [(winner, 2)]);
    }
}

#[test]
fn adopter_calls_a_former_home_that_gossip_shows_as_dead_until_it_is_forgotten() {
    let mut members = Members::split();
    let adopter = &mut members.0[1];
    // The other standby has yet to get the adopter's backup.
    assert_eq!(adopter.home.awaited_members(), [id(0), id(2)].into());
    assert!(adopter.home.other_homes().eq([id(0)]));
    adopter.feed(HomeInput::Peers(PeerOverview { forgotten: [id(0)].into(), ..PeerOverview::default() }));
    assert_eq!(adopter.home.awaited_members(), [id(2)].into());
}

#[test]
fn second_adopter_connects_to_the_first_home_when_gossip_shows_its_claim() {
    let mut members = Members::split();
    members.run(&[1, 3]);
    members.run(&[3]);
    members.run(&[1, 3]);
    assert_eq!(members.homes(&[0, 1, 3]), [(0, 1), (3, 1)]);
    assert!(members.0[3].home.other_homes().all(|home| home != id(0)));

    let mut overview = PeerOverview { alive: [id(0)].into(), ..PeerOverview::default() };
    overview.add_app(id(0), &crate::facts::app_facts(&members.0[0].home, |_| true)[0]);
    members.0[3].feed(HomeInput::Peers(overview));
    assert!(members.0[3].home.other_homes().any(|home| home == id(0)));
    assert!(members.0[3].home.awaited_members().contains(&id(0)));
    members.run(&[0, 1, 2, 3]);
    assert_eq!(members.homes(&[0, 1, 2, 3]), [(3, 1)]);
    assert_eq!(members.0[3].home.awaited_members(), [].into());
}

#[test]
fn take_over_stands_against_a_change_that_its_backup_lacked_and_reports_it() {
    let mut members = Members::new();
    members.apply(0, version(2), 10);
    let hub = &mut members.0[1];
    hub.feed_peers(&[], &[]);
    let backup = hub.home.backup(APP).unwrap().app(APP).unwrap();
    hub.home.take_over(hub.now, APP, &backup, &mut vec![]).unwrap();
    members.run(ALL);
    assert_eq!((members.homes(ALL), members.conflicts()), (vec![(1, 1)], vec![id(0)]));
}

#[test]
fn take_over_is_reported_once_by_a_former_home_that_has_completed_a_deletion() {
    let mut members = Members::new();
    members.0[0].home.replay(&HomeRecord::Removed { app: APP });
    let hub = &mut members.0[1];
    hub.feed_peers(&[], &[]);
    let backup = hub.home.backup(APP).unwrap().app(APP).unwrap();
    hub.home.take_over(hub.now, APP, &backup, &mut vec![]).unwrap();
    members.run(ALL);
    members.apply(1, version(2), 10);
    members.run(ALL);
    assert_eq!((members.homes(ALL), members.conflicts()), (vec![(1, 2)], vec![id(0)]));
}

#[test]
fn adopter_gives_the_former_home_time_before_it_offers_to_a_reconnected_cluster() {
    let (_, mut adopter, _) = adoption::adopted();
    adopter.feed(HomeInput::Clusters(vec![]));
    adopter.advance(Micros::from_secs(20));
    assert_eq!(offers(&adopter.feed_clusters()), []);
    assert_eq!(offers(&adopter.advance(Micros::from_secs(5))).len(), 2);
}

#[test]
fn rollback_after_a_conflict_trusts_no_generation_that_both_homes_have_used() {
    let mut members = Members::split();
    members.apply(1, version(2), 10);
    members.apply(0, version(3), 20);
    members.run(ALL);
    members.apply(0, version(4), 30);
    members.apply(0, version(3), 40);
    let app = members.0[0].home.app(APP).unwrap();
    assert_eq!([2, 3].map(|generation| app.is_up_to_date(&app.spec.services[0], generation)), [false, true]);
}

#[test]
fn rollback_trusts_no_generation_that_the_other_home_has_used_for_a_restart() {
    for (winner, loser) in [(0, 1), (1, 0)] {
        let mut members = Members::split();
        members.restart(loser);
        members.apply(winner, version(2), 10);
        members.apply(winner, version(3), 20);
        members.run(ALL);
        assert_eq!((members.homes(ALL), members.conflicts()), (vec![(winner, 3)], vec![]));
        members.apply(winner, version(2), 30);
        let app = members.0[winner].home.app(APP).unwrap();
        assert!(!app.is_up_to_date(&app.spec.services[0], 2), "the restarted copy runs version 1");
    }
}

#[test]
fn copy_that_the_other_home_has_restarted_is_not_taken_for_a_later_version() {
    let with_override = |common: u32, other: u32| {
        let entry = format!("{{clusters: [other], containers: [{{name: c, image: v{other}}}]}}");
        manifest(common, &format!("adoptAfter: 10s, overrides: [{entry}]"))
    };
    for is_restarted in [false, true] {
        let mut members = Members::new();
        members.apply(0, with_override(2, 8), 10);
        let cluster: ClusterName = "east".parse().unwrap();
        let assigned =
            HomeRecord::Mandated { replica: replica(0), mandate: MandateId(1), cluster: cluster.clone() };
        members.0[0].home.record(assigned, &mut vec![]);
        members.run(ALL);
        if is_restarted {
            members.run(&[1]);
            members.restart(1);
        }
        members.apply(0, with_override(3, 8), 20);
        if !is_restarted {
            members.run(&[0, 1]);
            members.run(&[1]);
        }
        members.apply(0, with_override(3, 9), 30);
        members.run(ALL);

        // Generation 3 is this home's version 3, unless the other home has used that number for version 2.
        let app = members.0[0].home.app(APP).unwrap();
        let is_trusted = app.is_up_to_date_in(&app.spec.services[0], &cluster, 3);
        assert_eq!(is_trusted, !is_restarted);
    }
}

#[test]
fn retired_home_connects_to_the_standbys_that_must_drop_its_backup() {
    let mut members = Members::split();
    members.run(&[0, 1]);
    assert_eq!(members.homes(ALL), [(1, 1)]);
    assert_eq!(members.0[0].home.awaited_members(), [id(2)].into());
    assert!(!members.0[0].notes.iter().any(|note| matches!(note, HomeNote::DeletionWaits(..))));
}

#[test]
fn home_that_has_taken_over_stops_replicas_that_its_backup_lacked_once_their_change_is_discarded() {
    for is_former_home_back in [true, false] {
        let mut members = Members::new();
        members.apply(0, manifest(1, "adoptAfter: 10s, replicas: 2"), 10);
        let hub = &mut members.0[1];
        hub.feed_peers(&[], &[]);
        let backup = hub.home.backup(APP).unwrap().app(APP).unwrap();
        hub.home.take_over(hub.now, APP, &backup, &mut vec![]).unwrap();
        let recalled_on_reminder = |hub: &mut Fixture| {
            let (term, epoch) = (term(1, EAST), hub.home.app(APP).unwrap().epoch);
            recalls(&hub.receive(EAST, M::Holds { term, epoch, mandate: MandateId(1), replica: replica(1) }))
        };
        members.run(&[1]);
        assert!(recalled_on_reminder(&mut members.0[1]).is_empty());
        if is_former_home_back {
            members.run(ALL);
        } else {
            members.apply(1, version(2), 20);
        }
        assert_eq!(recalled_on_reminder(&mut members.0[1]), [1]);
    }
}

#[test]
fn prevailing_home_reassigns_a_fence_replica_whose_token_the_other_home_has_exceeded() {
    for policy in ["fence", "autonomous"] {
        let assign = |fixture: &mut Fixture, index, id, lead| {
            let (replica, mandate) = (replica(index), MandateId(id));
            fixture
                .home
                .record(HomeRecord::Mandated { replica, mandate, cluster: cluster(lead) }, &mut vec![]);
        };
        let mut members = Members::new();
        members.apply(0, manifest(2, "replicas: 2, adoptAfter: 10s"), 10);
        assign(&mut members.0[0], 0, 1, EAST);
        members.run(ALL);

        members.run(&[1]);
        assign(&mut members.0[1], 1, 1_001, WEST);
        assign(&mut members.0[0], 1, 1, EAST);
        members.apply(0, manifest(3, &format!("replicas: 2, partitionPolicy: {policy}")), 20);
        members.run(ALL);

        assert_eq!(members.homes(ALL), [(0, 3)]);
        let replicas = members.0[0].home.app(APP).unwrap().replicas.values();
        let recalled = Vec::from_iter(replicas.map(|it| it.mandate.as_ref().unwrap().recalling));
        assert_eq!(recalled, [false, policy == "fence"]);
    }
}

#[test]
fn replica_that_only_one_home_has_moved_keeps_its_assignment_whichever_home_stays() {
    for (movers, changed) in
        [(&[0][..], None), (&[1], None), (&[0, 1], None), (&[0], Some(1)), (&[1], Some(0))]
    {
        let version = |number| manifest(number, "replicas: 2, adoptAfter: 10s");
        let mut members = Members::new();
        members.apply(0, version(2), 10);
        for index in 0..2 {
            let assigned = HomeRecord::Mandated {
                replica: replica(index),
                mandate: MandateId(1),
                cluster: cluster(EAST),
            };
            members.0[0].home.record(assigned, &mut vec![]);
        }
        members.run(ALL);
        members.run(&[1]);
        for (index, member) in (0..).zip(movers) {
            members.move_replica(*member, index, WEST);
        }
        changed.into_iter().for_each(|member| members.apply(member, version(3), 20));
        members.run(ALL);

        let [(home, _)] = members.homes(ALL)[..] else { panic!("{:?}", members.homes(ALL)) };
        let in_the_west = |member: usize| {
            let replicas = members.0[member].home.app(APP).into_iter().flat_map(|app| app.replicas.values());
            let held = replicas.filter_map(|it| it.mandate.as_ref()).filter(|it| it.cluster == cluster(WEST));
            Vec::from_iter(held.map(|it| it.recalling))
        };
        assert_eq!(in_the_west(home), vec![false; movers.len()], "{movers:?}, {changed:?}");
        assert_eq!(in_the_west(1 - home), [false; 0], "the other home recalls none of them");
    }
}

#[test]
fn home_that_steps_down_reports_the_data_of_a_copy_that_only_it_has_placed() {
    for (other_cluster, expected) in [(WEST, vec![(cluster(WEST), Some(cluster(EAST)))]), (EAST, vec![])] {
        let mut members = Members::new();
        let mut spec = version(2);
        spec.services[0].spec.pod_spec_json = pod_with(CLAIM);
        members.apply(0, spec, 10);
        members.run(ALL);
        members.run(&[1]);
        members.move_replica(0, 0, other_cluster);
        members.move_replica(1, 0, EAST);
        members.run(ALL);

        assert_eq!(members.homes(ALL), [(1, 2)]);
        let left = members.0.iter().flat_map(|fixture| &fixture.notes).filter_map(|note| match note {
            HomeNote::DataLeft(_, _, from, to) => Some((from.clone(), to.clone())),
            _ => None,
        });
        assert_eq!(Vec::from_iter(left), expected);
    }
}

#[test]
fn home_knows_that_a_cluster_follows_its_adopter_until_the_two_have_met() {
    let mut members = Members::split();
    members.apply(0, version(2), 10);
    let epoch = members.0[1].home.app(APP).unwrap().epoch;
    let term = Term { owner: EAST, ..Term::default() };
    let message = M::Holds { term, epoch, mandate: MandateId(1), replica: replica(0) };
    members.0[0].feed(HomeInput::Message { from: EAST, cluster: cluster(EAST), message });
    assert_eq!(members.0[0].home.app(APP).unwrap().other_home_followed(), Some((&cluster(EAST), id(1))));

    members.run(ALL);
    assert_eq!(members.0[0].home.app(APP).unwrap().other_home_followed(), None);
}
