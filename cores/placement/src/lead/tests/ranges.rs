//! Tests of scaling within a range. Nodes answer every order at once.

use codeco_protocol::api::{Autoscale, Each};
use codeco_protocol::extension::Extensions;
use codeco_protocol::messages::DrainOutlook;
use codeco_protocol::scaling::{RangeReport, RangeTerms, Role, Scaling};

use super::steps::{commit, elect, fence, offer_of, stopped};
use super::*;

fn terms(version: u64, role: Role) -> RangeTerms {
    RangeTerms {
        version,
        scaling: Scaling::default(),
        role: role.into(),
        arrives_parked: role == Role::Spare,
        is_workload_proven: true,
        is_soaking: false,
    }
}

fn unproven(role: Role) -> RangeTerms {
    RangeTerms { is_workload_proven: false, ..terms(1, role) }
}

/// A lead with a range, and the phase that its next copies reach.
struct Site {
    harness: Harness,
    phase: RunPhase,
    /// The messages that the last order has caused.
    sent: Vec<(MemberId, M)>,
}

impl Site {
    fn with(roles: &[Role]) -> Self {
        let mut site = Self { harness: Harness::with_nodes(), phase: RunPhase::Ready, sent: Vec::new() };
        for (index, role) in (0..).zip(roles) {
            site.offer(index, 1, ReplacePolicy::Keep, Some(terms(1, *role)));
        }
        site
    }

    /// Lets the nodes obey. Returns all that the lead has sent.
    fn obey(&mut self, mut sent: Vec<(MemberId, M)>) -> Vec<(MemberId, M)> {
        let mut position = 0;
        while let Some((node, order)) = sent.get(position).cloned() {
            position += 1;
            let answers = match order.plain().clone() {
                M::Reserve { replica, token, .. } => vec![M::Reserved { replica, token }],
                M::Commit { replica, token, .. } => vec![
                    M::Committed { replica: replica.clone(), token },
                    M::Status { replica, token, run: self.phase, order: ReportOrder::default() },
                ],
                M::Close { replica, token, .. } => {
                    vec![M::Closed { replica, token, reason: ClosedReason::Stopped, free: size(800) }]
                }
                _ => vec![],
            };
            answers.into_iter().for_each(|answer| sent.extend(self.harness.receive(node, answer)));
        }
        sent
    }

    fn offer(
        &mut self,
        index: u32,
        generation: u64,
        permission: ReplacePolicy,
        terms: Option<RangeTerms>,
    ) -> Vec<(MemberId, M)> {
        let mut offer = self.harness.offer(1, generation, PartitionPolicy::Fence);
        let M::Offer { replica, replace, replaces, .. } = &mut offer else { unreachable!() };
        replica.index = index;
        *replace = permission;
        *replaces =
            self.harness.lead.mandates.get(replica).and_then(Mandate::current_copy).map(|it| it.token);
        let fields = terms.map_or(Extensions::NONE, |terms| Extensions::of(&terms));
        let sent = self.harness.receive(HOME, offer.with_fields(fields));
        self.obey(sent)
    }

    fn scale(&mut self, wanted: u32) -> (u32, Option<ScaleHold>) {
        let mut out = vec![];
        let scaled =
            self.harness.lead.scale(self.harness.now, AppUid(1), &replica().service, wanted, &mut out);
        let mut sent = vec![];
        for output in out {
            match output {
                LeadOutput::Journal(record) => self.harness.journal.push(record),
                LeadOutput::Send { to, message } => sent.push((to, message)),
                _ => {}
            }
        }
        self.sent = self.obey(sent);
        (scaled.count, scaled.hold)
    }

    /// Returns the index and the generation of each copy.
    fn copies(&self) -> Vec<(u32, u64)> {
        let held = self.harness.lead.mandates().filter(|(_, m)| m.stage.may_run());
        held.map(|(replica, m)| (replica.index, m.placed.generation)).collect()
    }
}

fn last_report(sent: &[(MemberId, M)]) -> Option<RangeReport> {
    let (_, report) = sent.iter().rfind(|(_, message)| matches!(message.plain(), M::Accepted { .. }))?;
    report.clone().into_parts().1.get().unwrap()
}

#[test]
fn lead_reaches_every_count_of_its_range_without_its_home() {
    let mut site = Site::with(&[Role::Floor, Role::Spare, Role::Spare]);
    assert_eq!(site.copies(), [(0, 1)], "spares arrive parked");
    assert_eq!(site.scale(9), (3, Some(ScaleHold::Ceiling)));
    assert_eq!(site.copies(), [(0, 1), (1, 1), (2, 1)]);
    assert_eq!(site.scale(2), (2, None));
    assert_eq!(site.copies(), [(0, 1), (1, 1)]);
    assert_eq!(site.scale(0), (1, Some(ScaleHold::Floor)));
    let range = site.harness.lead.ranges().remove(0);
    assert_eq!((range.floor, range.count(), range.ready(), range.ceiling), (1, 1, 1, 3));
}

#[test]
fn lead_asks_for_spares_while_the_load_is_above_its_part_of_the_maximum() {
    let part_of = |max| {
        let mut site = Site::with(&[]);
        let scaling = Scaling::of(&Autoscale { max, ..Autoscale::default() }).unwrap();
        site.offer(0, 1, ReplacePolicy::Keep, Some(RangeTerms { scaling, ..terms(1, Role::Floor) }));
        site
    };
    let told = |site: &mut Site, wanted| {
        site.scale(wanted);
        last_report(&site.sent).map(|report| report.asks_for_spares)
    };
    let mut site = part_of(4);
    assert_eq!([1, 3, 2].map(|wanted| told(&mut site, wanted)), [None, Some(true), None]);
    assert!(site.harness.lead.ranges()[0].asks_for_spares);
    assert_eq!([1, 1].map(|wanted| told(&mut site, wanted)), [Some(false), None]);
    assert_eq!(told(&mut part_of(1), 3), None, "no other cluster has any");
}

#[test]
fn parked_replicas_are_at_rest_and_reported_as_parked() {
    let mut site = Site::with(&[Role::Floor, Role::Spare]);
    assert!(!site.harness.lead.mandates.is_awake(&ReplicaId { index: 1, ..replica() }));
    let sent = site.offer(1, 1, ReplacePolicy::Keep, Some(terms(1, Role::Spare)));
    assert_eq!(
        last_report(&sent),
        Some(RangeReport { version: 1, is_parked: true, ..RangeReport::default() })
    );
}

#[test]
fn next_lead_keeps_the_count() {
    let mut site = Site::with(&[Role::Floor, Role::Spare, Role::Spare]);
    site.scale(3);
    site.scale(2);
    for journal in [site.harness.journal.clone(), site.harness.lead.snapshot()] {
        let range = Harness::from_journal(journal).lead.ranges().remove(0);
        assert_eq!((range.floor, range.count(), range.ceiling), (1, 2, 3));
    }
}

#[test]
fn other_limits_keep_the_count_unless_the_minimum_rises() {
    let mut site = Site::with(&[Role::Floor, Role::Spare, Role::Spare]);
    site.scale(2);
    for index in [1, 2] {
        site.offer(index, 1, ReplacePolicy::Keep, Some(terms(2, Role::Spare)));
    }
    assert_eq!(site.copies(), [(0, 1), (1, 1)]);
    site.offer(2, 1, ReplacePolicy::Keep, Some(terms(3, Role::Floor)));
    site.offer(2, 1, ReplacePolicy::Keep, Some(terms(2, Role::Spare)));
    assert_eq!(site.scale(0), (2, Some(ScaleHold::Floor)), "the late offer is ignored");
    assert_eq!(site.copies(), [(0, 1), (2, 1)]);
}

#[test]
fn end_of_scaling_wakes_the_replicas_that_stay() {
    let mut site = Site::with(&[Role::Floor, Role::Spare]);
    let sent = site.offer(1, 1, ReplacePolicy::Keep, None);
    assert_eq!((site.copies(), last_report(&sent)), (vec![(0, 1), (1, 1)], None));
}

#[test]
fn spare_takes_a_version_only_once_it_has_served() {
    let mut site = Site::with(&[Role::Floor, Role::Spare, Role::Spare]);
    site.offer(1, 2, ReplacePolicy::Keep, Some(unproven(Role::Spare)));
    site.offer(2, 2, ReplacePolicy::Keep, Some(terms(1, Role::Spare)));
    assert_eq!(site.copies(), [(0, 1)]);
    site.scale(3);
    assert_eq!(site.copies(), [(0, 1), (1, 1), (2, 2)]);
}

#[test]
fn new_spare_with_a_version_that_has_not_served_is_declined() {
    let mut site = Site::with(&[Role::Floor]);
    let sent = site.offer(1, 2, ReplacePolicy::Keep, Some(unproven(Role::Spare)));
    assert!(any_sent(&sent, |message| matches!(message, M::Declined { .. })), "{sent:?}");
    assert_eq!(site.scale(2), (1, Some(ScaleHold::Ceiling)));
}

#[test]
fn copy_of_a_version_that_has_not_served_is_not_parked() {
    let mut site = Site::with(&[Role::Floor, Role::Spare]);
    site.scale(2);
    site.phase = RunPhase::Starting;
    site.offer(1, 2, ReplacePolicy::StopFirst, Some(unproven(Role::Spare)));
    assert_eq!(site.copies(), [(0, 1), (1, 2)]);
    assert_eq!(site.scale(1), (2, Some(ScaleHold::Rollout)));
}

#[test]
fn last_copy_is_not_parked_until_its_version_has_soaked() {
    let mut site = Site::with(&[]);
    site.offer(0, 1, ReplacePolicy::Keep, Some(RangeTerms { is_soaking: true, ..terms(1, Role::First) }));
    assert_eq!(site.scale(0), (1, Some(ScaleHold::Rollout)));
    site.offer(0, 1, ReplacePolicy::Keep, Some(terms(1, Role::First)));
    assert_eq!(site.scale(0), (0, None));
}

#[test]
fn only_the_last_of_a_clusters_spares_runs_on_for_a_soak() {
    let mut site = Site::with(&[Role::Spare, Role::Spare]);
    site.scale(2);
    for index in 0..2 {
        site.offer(
            index,
            1,
            ReplacePolicy::Keep,
            Some(RangeTerms { is_soaking: true, ..terms(1, Role::Spare) }),
        );
    }
    assert_eq!(site.scale(0), (1, Some(ScaleHold::Rollout)));
}

#[test]
fn woken_spare_is_parked_again_although_no_copy_has_its_generation() {
    // After a rollback the first copy has the same workload under an earlier generation.
    let mut site = Site::with(&[Role::Floor, Role::Spare]);
    site.offer(1, 3, ReplacePolicy::Keep, Some(terms(3, Role::Spare)));
    site.phase = RunPhase::Starting;
    site.scale(2);
    assert_eq!(site.scale(1), (1, None));
}

#[test]
fn last_ready_copy_stays_while_the_minimum_is_not_ready() {
    let mut site = Site::with(&[Role::Floor, Role::Spare]);
    site.scale(2);
    site.phase = RunPhase::Starting;
    site.offer(0, 2, ReplacePolicy::StopFirst, Some(unproven(Role::Floor)));
    assert_eq!(site.scale(1), (2, Some(ScaleHold::Unready)));
}

#[test]
fn first_replica_is_parked_last_and_wakes_to_try_a_version_in_its_turn() {
    let mut site = Site::with(&[Role::First, Role::Spare]);
    site.scale(2);
    site.scale(1);
    assert_eq!(site.copies(), [(0, 1)]);
    assert_eq!(site.scale(0), (0, None));
    site.offer(0, 2, ReplacePolicy::Keep, Some(unproven(Role::First)));
    assert_eq!(site.copies(), []);
    site.offer(0, 2, ReplacePolicy::StopFirst, Some(unproven(Role::First)));
    assert_eq!(site.copies(), [(0, 2)]);
}

#[test]
fn parked_replica_that_has_fallen_back_asks_for_a_cluster_with_room_for_its_update() {
    let mut site = Site::with(&[Role::First]);
    site.scale(0);
    let rollback = codeco_protocol::messages::Rollback { restored: 1, newest: 2 };
    site.harness.lead.mandates.get_mut(&replica()).unwrap().reporting.rollback = Some(rollback);
    for (permission, expected) in [
        (ReplacePolicy::StopFirst, DrainOutlook::MustLeaveCluster),
        (ReplacePolicy::Keep, DrainOutlook::NotDraining),
    ] {
        let mut offer = site.harness.offer(1, 2, PartitionPolicy::Fence);
        let M::Offer { spec, replace, .. } = &mut offer else { unreachable!() };
        (spec.resources, *replace) = (size(64_000), permission);
        let sent = site.harness.receive(HOME, offer.with_fields(Extensions::of(&unproven(Role::First))));
        let reports = |m: &M| matches!(m.plain(), M::Accepted { leaving, .. } if *leaving == expected);
        assert!(any_sent(&sent, reports) && find_reserve(&sent).is_none(), "{sent:?}");
    }
}

#[test]
fn braked_lead_wakes_replicas_and_parks_none() {
    let mut site = Site::with(&[Role::Floor, Role::Spare, Role::Spare]);
    site.scale(2);
    let third = MemberId(3);
    site.harness.join_node(third, 800);
    site.harness.advance(Micros::from_secs(8), third, &[]);
    assert!(site.harness.lead.brake().is_some());
    assert_eq!(site.scale(1), (2, Some(ScaleHold::Brake)));
    assert_eq!(site.scale(3), (3, None));
}

#[test]
fn run_of_a_job_that_is_to_become_a_scaled_server_is_not_parked() {
    let mut site = Site::with(&[Role::Floor]);
    let mut offer = site.harness.offer(1, 1, PartitionPolicy::Fence);
    let M::Offer { replica, spec, .. } = &mut offer else { unreachable!() };
    replica.index = 1;
    spec.restart = RestartPolicy::Never;
    let sent = site.harness.receive(HOME, offer);
    site.obey(sent);
    site.offer(1, 2, ReplacePolicy::Keep, Some(unproven(Role::Spare)));
    assert_eq!(site.scale(1), (2, Some(ScaleHold::Rollout)));
}

#[test]
fn repeated_offer_is_journalled_only_if_its_lasting_terms_change() {
    let records_written = |offered| {
        let mut site = Site::with(&[Role::Floor, Role::Spare]);
        site.harness.journal.clear();
        site.offer(1, 1, ReplacePolicy::Keep, Some(offered));
        site.harness.journal.len()
    };
    assert_eq!(records_written(unproven(Role::Spare)), 0, "a proof applies to one offer");
    assert_eq!(records_written(RangeTerms { arrives_parked: false, ..terms(1, Role::Spare) }), 0);
    assert_eq!(records_written(terms(2, Role::Spare)), 1);
}

fn offer_with_terms(harness: &mut Harness, spec: WorkloadSpec, terms: &RangeTerms) -> Vec<(MemberId, M)> {
    let offer = offer_of(harness, spec, ReplacePolicy::Overlap);
    harness.receive(HOME, offer.with_fields(Extensions::of(terms)))
}

#[test]
fn range_has_the_limits_of_its_newest_terms() {
    let scaling = |max| Scaling::of(&Autoscale { max, ..Autoscale::default() }).unwrap();
    let mut site = Site::with(&[]);
    for (index, version, max) in [(0, 2, 4), (1, 3, 6), (2, 1, 5)] {
        let terms = RangeTerms { scaling: scaling(max), ..terms(version, Role::Floor) };
        site.offer(index, 1, ReplacePolicy::Keep, Some(terms));
    }
    let range = site.harness.lead.ranges().remove(0);
    assert_eq!((range.ready(), range.is_per_cluster, range.scaling), (3, false, scaling(6)));
}

#[test]
fn leader_scales_neither_an_unknown_service_nor_during_its_takeover() {
    let mut site = Site::with(&[Role::Floor, Role::Spare]);
    let other = ServiceName::new("t").unwrap();
    let scaled = site.harness.lead.scale(site.harness.now, AppUid(1), &other, 2, &mut vec![]);
    assert_eq!(scaled, Scaled { count: 0, hold: Some(ScaleHold::NotLeading) });
    site.harness = elect(config(), &site.harness.journal);
    assert_eq!(site.scale(2), (1, Some(ScaleHold::NotLeading)));
    assert!(!site.harness.lead.ranges()[0].replicas[0].lacks_room, "no node was sought yet");
}

#[test]
fn parked_replica_is_reported_under_its_assignment_and_closed_until_its_node_answers() {
    let mut harness = Harness::with_nodes();
    let sent = offer_with_terms(&mut harness, fence(1), &terms(1, Role::First));
    let token = commit(&mut harness, &sent);
    harness.request_lease(N1, 900, vec![brief(token)]);
    harness.lead.scale(harness.now, AppUid(1), &replica().service, 0, &mut vec![]);
    assert_eq!(stopped(&harness.tick_after(Micros::from_millis(200))), []);
    assert_eq!(stopped(&harness.tick_after(Micros::from_millis(200))), [token]);
    let sent = offer_with_terms(&mut harness, fence(1), &terms(1, Role::First));
    let M::Accepted { token, .. } = sent[0].1.plain() else { panic!("{sent:?}") };
    assert_eq!((token.epoch, token.mandate), (EPOCH, MandateId(1)));
}

#[test]
fn only_a_per_cluster_spare_waits_for_capacity_instead_of_being_declined() {
    for (role, each, waits) in [
        (Role::Spare, Some(Each::Cluster), true),
        (Role::Spare, None, false),
        (Role::Floor, Some(Each::Cluster), false),
    ] {
        let mut harness = Harness::with_nodes();
        let mut too_large = WorkloadSpec { resources: size(5_000), ..fence(1) };
        too_large.settings_mut().each = each;
        offer_with_terms(&mut harness, too_large, &RangeTerms { arrives_parked: false, ..terms(1, role) });
        let awake = harness.lead.ranges().into_iter().flat_map(|range| range.replicas);
        let lacks_room: Vec<_> = awake.map(|replica| replica.lacks_room).collect();
        assert_eq!(lacks_room, if waits { vec![true] } else { vec![] }, "{role:?} {each:?}");
    }
}

#[test]
fn spare_that_joins_the_minimum_starts_the_version_that_has_served() {
    let mut site = Site::with(&[Role::Floor, Role::Spare]);
    site.offer(1, crate::home::KEEP_VERSION, ReplacePolicy::Keep, None);
    assert_eq!(site.copies(), [(0, 1)], "an offer that precedes a recall wakes nothing");
    site.offer(1, 2, ReplacePolicy::StopFirst, Some(terms(2, Role::Floor)));
    assert_eq!(site.copies(), [(0, 1), (1, 1)]);
}
