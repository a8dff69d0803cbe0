//! Tests of the ranges of scaled services. The leads answer at once, and park what they are told to.

use std::collections::BTreeSet;

use codeco_protocol::api::{Autoscale, Each};
use codeco_protocol::extension::Extensions;
use codeco_protocol::scaling::{RangeReport, RangeTerms, Role, Scaling};
use codeco_protocol::wire;

use super::*;
use crate::testing::{CLAIM, pod_with};

const FIRST_LEAD: u128 = 100;

fn scaled(min: u32, max: u32) -> AppSpec {
    let mut spec = app(min.max(1), 100);
    let scaling = Scaling::of(&Autoscale { min: Some(min), max, ..Autoscale::default() }).unwrap();
    spec.services[0].spec.extensions.set(&scaling).unwrap();
    spec
}

fn per_cluster(min: u32, max: u32) -> AppSpec {
    let mut spec = scaled(min, max);
    spec.services[0].replicas = 0;
    spec.services[0].spec.settings_mut().each = Some(Each::Cluster);
    spec
}

fn changed(mut spec: AppSpec) -> AppSpec {
    spec.services[0].spec.resources.cpu = MilliCpu(200);
    spec
}

/// A mandate at its lead.
#[derive(Debug, Clone)]
struct Held {
    site: usize,
    mandate: MandateId,
    generation: u64,
    terms: Option<RangeTerms>,
    is_parked: bool,
    has_data: bool,
}

struct Sites {
    home: Home,
    now: BootTime,
    clusters: Vec<ClusterFacts>,
    held: BTreeMap<u32, Held>,
    /// The generation whose copies never become ready.
    broken: Option<u64>,
    /// The sites that refuse every further replica.
    refusing: BTreeSet<usize>,
    /// The sites whose load is above their range.
    asking: BTreeSet<usize>,
    recalls: usize,
    messages: usize,
}

impl Sites {
    fn with(count: u128, spec: AppSpec) -> Self {
        let describe = |number| {
            let name = ClusterName::new(format!("site-{number:03}")).unwrap();
            facts(name, term(1, MemberId(FIRST_LEAD + number)), true)
        };
        let mut sites = Self {
            home: Home::recover(HomeConfig::new(HOME, 1), &[]),
            now: BootTime(1_000_000),
            clusters: (0..count).map(describe).collect(),
            held: BTreeMap::new(),
            broken: None,
            refusing: BTreeSet::new(),
            asking: BTreeSet::new(),
            recalls: 0,
            messages: 0,
        };
        sites.feed(HomeInput::Clusters(sites.clusters.clone()));
        sites.apply(spec);
        sites
    }

    fn report(&self, index: u32) -> M {
        let Held { site, mandate, generation, ref terms, is_parked, has_data } = self.held[&index];
        let term = self.clusters[site].term;
        let (token, run) = match is_parked {
            true => (Token { mandate, ..Token::default() }, RunPhase::Finished),
            false => (
                Token { mandate, term, attempt: Attempt(1), ..Token::default() },
                if self.broken == Some(generation) { RunPhase::Starting } else { RunPhase::Ready },
            ),
        };
        let asks_for_spares = self.asking.contains(&site) && !is_parked;
        let report = terms.as_ref().map(|terms| RangeReport {
            version: terms.version,
            is_parked,
            has_data,
            asks_for_spares,
        });
        let message = M::Accepted {
            term,
            mandate,
            replica: replica(index),
            generation,
            node: NodeName::new("n").unwrap(),
            token,
            run,
            leaving: DrainOutlook::NotDraining,
            number: next_report_number(),
            uplink: Default::default(),
        };
        message.with_fields(report.as_ref().map_or(Extensions::NONE, Extensions::of))
    }

    fn input(&self, site: usize, message: M) -> HomeInput {
        let facts = &self.clusters[site];
        HomeInput::Message { from: facts.lead, cluster: facts.name.clone(), message }
    }

    fn answer(&mut self, site: usize, message: M) -> Option<M> {
        let ClusterFacts { term, name: cluster, .. } = self.clusters[site].clone();
        let (message, fields) = message.into_parts();
        self.messages += 1;
        match message {
            M::BidRequest { request, demands, .. } => {
                let answer = (!self.refusing.contains(&site)).then(|| (1.0, NodeName::new("n").unwrap()));
                let answer = answer.ok_or_else(|| "a rule".into());
                let lines = demands.iter().map(|it| BidLine { answer: answer.clone(), ..no_room(it) });
                Some(M::Bid { request, term, cluster, lines: lines.collect() })
            }
            M::Offer { mandate, replica, spec, replace, .. } => {
                let terms: Option<RangeTerms> = fields.get().unwrap();
                let is_parked = terms.as_ref().is_some_and(|terms| terms.arrives_parked);
                assert_eq!(spec.scaling(), None, "one generation has one workload");
                let generation = spec.generation;
                let first = Held { site, mandate, generation, terms: None, is_parked, has_data: false };
                let held = self.held.entry(replica.index).or_insert(first);
                held.is_parked &= terms.as_ref().is_some_and(|terms| terms.role() != Role::Floor);
                let is_proven = held.is_parked && terms.as_ref().is_some_and(|it| it.is_workload_proven);
                if is_proven || replace != ReplacePolicy::Keep {
                    let is_first = terms.as_ref().is_some_and(|terms| terms.role() == Role::First);
                    held.is_parked &= !(is_first && held.generation < generation);
                    held.generation = held.generation.max(generation);
                }
                held.terms = terms;
                Some(self.report(replica.index))
            }
            M::Recall { epoch, mandate, replica } => {
                self.recalls += usize::from(self.held.remove(&replica.index).is_some());
                Some(M::Returned { term, epoch, mandate, replica })
            }
            _ => None,
        }
    }

    fn deliver(&mut self, mut out: Vec<HomeOutput>) {
        while !out.is_empty() {
            let mut inputs = Vec::new();
            for output in std::mem::take(&mut out) {
                let HomeOutput::Send { to, message } = output else { continue };
                let site = usize::try_from(to.0 - FIRST_LEAD).unwrap();
                inputs.extend(self.answer(site, message).map(|answer| self.input(site, answer)));
            }
            if !inputs.is_empty() {
                self.home.handle_all(self.now, inputs, &mut out);
            }
        }
    }

    fn feed(&mut self, input: HomeInput) {
        let mut out = Vec::new();
        self.home.handle(self.now, input, &mut out);
        self.deliver(out);
    }

    fn apply(&mut self, spec: AppSpec) {
        let mut out = Vec::new();
        self.home.apply(self.now, WallTime(0), spec, &mut out).unwrap();
        self.deliver(out);
        self.run(5);
    }

    fn run(&mut self, seconds: u64) {
        let end = self.now + Micros::from_secs(seconds);
        while self.home.next_tick(self.now) < end {
            self.now = self.home.next_tick(self.now);
            self.feed(HomeInput::Tick);
        }
        self.now = end;
    }

    fn restart_home(&mut self) {
        self.home = Home::recover(HomeConfig::new(HOME, 1), &self.home.snapshot());
        self.feed(HomeInput::Clusters(self.clusters.clone()));
    }

    fn drain(&mut self, site: usize) {
        let mut out = Vec::new();
        self.home.drain_cluster(self.now, &self.clusters[site].name, true, &mut out);
        self.deliver(out);
        self.run(40);
    }

    fn set_parked(&mut self, index: u32, is_parked: bool) {
        self.held.get_mut(&index).unwrap().is_parked = is_parked;
        self.feed(self.input(self.held[&index].site, self.report(index)));
    }

    /// Lets the scaler of each site order its load once a minute.
    fn follow_loads(&mut self, loads: &[usize], minutes: u32) {
        for _ in 0..minutes {
            for (site, load) in loads.iter().copied().enumerate() {
                let own: Vec<u32> = self.held.iter().filter(|it| it.1.site == site).map(|it| *it.0).collect();
                self.asking.remove(&site);
                self.asking.extend((load > own.len()).then_some(site));
                let mut reports = Vec::new();
                for (rank, index) in own.into_iter().enumerate() {
                    self.held.get_mut(&index).unwrap().is_parked = rank >= load;
                    reports.push(self.input(site, self.report(index)));
                }
                let mut out = Vec::new();
                self.home.handle_all(self.now, reports, &mut out);
                self.deliver(out);
            }
            self.run(60);
        }
    }

    /// Returns the replicas that are awake and the mandates of each site.
    fn ranges(&self) -> Vec<(usize, usize)> {
        let of = |site| self.held.values().filter(move |held| held.site == site);
        let range = |site| (of(site).filter(|held| !held.is_parked).count(), of(site).count());
        (0..self.clusters.len()).map(range).collect()
    }

    fn generations(&self) -> Vec<u64> {
        self.held.values().map(|held| held.generation).collect()
    }

    fn spares_in(&self, site: usize) -> Vec<u32> {
        self.held.iter().filter(|(_, held)| held.site == site && held.is_parked).map(|it| *it.0).collect()
    }

    fn app(&self) -> &App {
        self.home.app(AppUid(1)).unwrap()
    }

    fn is_at_rest(&self) -> bool {
        !self.home.agenda.is_awake(AppUid(1))
    }
}

#[test]
fn spares_are_shared_among_the_clusters_that_serve_and_count_only_while_awake() {
    let mut sites = Sites::with(2, scaled(2, 8));
    assert_eq!(sites.ranges(), [(1, 4), (1, 4)]);
    let wanted = |sites: &Sites| sites.app().count_wanted(&sites.app().spec.services[0]);
    assert_eq!(wanted(&sites), 2);
    sites.set_parked(5, false);
    assert_eq!((wanted(&sites), sites.app().generation), (3, 1));
}

#[test]
fn apply_keeps_the_count_and_other_limits_replace_no_copy() {
    let mut sites = Sites::with(1, scaled(1, 4));
    sites.set_parked(1, false);
    sites.apply(scaled(1, 6));
    assert_eq!((sites.ranges(), sites.generations()), (vec![(2, 6)], vec![1; 6]));
    sites.apply(changed(scaled(1, 6)));
    assert_eq!((sites.ranges(), sites.generations()), (vec![(2, 6)], vec![3; 6]));
}

#[test]
fn replicas_that_were_scaled_away_come_back_as_parked_spares() {
    let mut sites = Sites::with(1, app(4, 100));
    sites.apply(app(1, 100));
    sites.apply(scaled(1, 4));
    assert_eq!(sites.ranges(), [(1, 4)]);
}

#[test]
fn spares_keep_their_version_while_the_new_one_does_not_serve() {
    let mut sites = Sites::with(1, scaled(1, 3));
    sites.broken = Some(2);
    sites.apply(changed(scaled(1, 4)));
    assert_eq!(sites.generations(), [2, 1, 1], "nor is a new spare given");
    sites.broken = None;
    sites.run(5);
    assert_eq!(sites.generations(), [2; 4]);
}

#[test]
fn selector_that_matches_nothing_leaves_the_ranges_also_to_a_restarted_home() {
    let mut sites = Sites::with(2, per_cluster(1, 3));
    sites.set_parked(1, false);
    let mut slip = per_cluster(1, 3);
    slip.services[0].cluster_selector = vec![("dsik".to_owned(), "ssd".to_owned())];
    sites.apply(slip);
    sites.restart_home();
    sites.run(60);
    assert_eq!((sites.ranges(), sites.recalls), (vec![(2, 3), (1, 3)], 0));
}

#[test]
fn restarted_home_stops_no_copy_until_it_knows_whether_its_spares_serve() {
    let mut spec = scaled(1, 2);
    spec.services[0].spec.partition = codeco_protocol::workload::PartitionPolicy::Fence;
    let mut sites = Sites::with(1, spec.clone());
    sites.set_parked(1, false);
    sites.home = Home::recover(HomeConfig::new(HOME, 1), &sites.home.snapshot());
    let hear = |sites: &mut Sites, input| sites.home.handle(sites.now, input, &mut Vec::new());
    let clusters = HomeInput::Clusters(sites.clusters.clone());
    hear(&mut sites, clusters);
    let first = sites.input(0, sites.report(0));
    hear(&mut sites, first);
    sites.home.apply(sites.now, WallTime(0), changed(spec), &mut Vec::new()).unwrap();
    let pick = |sites: &Sites| sites.app().mandates_of(&replica(0).service).next().unwrap().1.rolling;
    assert_eq!(pick(&sites), None, "the spare may be needed and down");

    let spare = sites.input(0, sites.report(1));
    hear(&mut sites, spare);
    assert!(pick(&sites).is_some_and(|pick| pick.stop_first));
}

#[test]
fn deselected_cluster_loses_its_spares_without_starting_one() {
    let mut sites = Sites::with(2, per_cluster(1, 3));
    sites.clusters[0].labels.insert("tier".to_owned(), "edge".to_owned());
    sites.feed(HomeInput::Clusters(sites.clusters.clone()));
    let mut narrowed = per_cluster(1, 3);
    narrowed.services[0].cluster_selector = vec![("tier".to_owned(), "edge".to_owned())];
    sites.apply(narrowed);
    assert_eq!(sites.ranges(), [(1, 3), (0, 0)]);
    let was_deselected = |entry: &&HomeReplica| entry.was_deselected(&sites.app().spec.services[0]);
    assert_eq!(sites.app().replicas.values().map(Box::as_ref).filter(was_deselected).count(), 1);
}

#[test]
fn host_without_spares_gets_half_of_the_largest_stock() {
    let mut sites = Sites::with(2, scaled(2, 10));
    sites.spares_in(0).into_iter().for_each(|index| sites.set_parked(index, false));
    sites.run(40);
    assert_eq!(sites.ranges(), [(5, 7), (1, 3)]);
}

#[test]
fn busy_host_reaches_the_maximum_less_what_the_others_run() {
    for (hosts, max) in [(2, 3), (2, 4), (2, 10), (3, 4), (3, 7), (4, 12)] {
        let mut sites = Sites::with(hosts as u128, scaled(hosts, max));
        let (hosts, max) = (hosts as usize, max as usize);
        for busy in (0..hosts).chain([0]) {
            let of_sites = |of_busy| (0..hosts).map(move |site| if site == busy { of_busy } else { 1 });
            let loads: Vec<usize> = of_sites(99).collect();
            sites.follow_loads(&loads, 12);
            let expected: Vec<_> = of_sites(max + 1 - hosts).map(|count| (count, count)).collect();
            assert_eq!(sites.ranges(), expected, "site {busy} of {hosts}, at most {max}");
        }
    }
}

#[test]
fn last_spare_moves_only_when_a_load_asks_for_it() {
    let mut sites = Sites::with(2, scaled(2, 3));
    for loads in [[2, 1], [1, 2], [2, 1], [9, 9]] {
        sites.follow_loads(&loads, 3);
        let recalls = sites.recalls;
        sites.follow_loads(&loads, 20);
        assert_eq!(sites.ranges().iter().map(|(awake, _)| awake).sum::<usize>(), 3, "{loads:?}");
        assert_eq!(sites.recalls, recalls, "{loads:?}");
        // The first site to fall idle may still give to one that asks.
        sites.follow_loads(&[1, 1], 1);
        let recalls = sites.recalls;
        sites.follow_loads(&[1, 1], 20);
        assert_eq!(sites.recalls, recalls, "after {loads:?}");
        assert!(sites.is_at_rest());
    }
}

#[test]
fn busy_host_that_takes_no_spare_does_not_keep_one_from_another() {
    let mut sites = Sites::with(3, scaled(3, 6));
    sites.refusing.insert(0);
    sites.follow_loads(&[9, 1, 1], 10);
    assert_eq!((sites.ranges()[0], sites.recalls), ((2, 2), 1));
    sites.follow_loads(&[9, 9, 1], 5);
    assert_eq!(sites.ranges(), [(2, 2), (3, 3), (1, 1)]);
}

#[test]
fn start_from_zero_is_one_for_the_load_unless_the_version_is_untried_or_the_copy_has_failed() {
    let mut sites = Sites::with(1, scaled(0, 2));
    let starts_for_load = |sites: &Sites| sites.app().replicas.values().next().unwrap().starts_for_load();
    let report = |sites: &mut Sites, broken, is_parked| {
        sites.broken = broken;
        sites.set_parked(0, is_parked);
        starts_for_load(sites)
    };
    assert!(!report(&mut sites, Some(1), false), "it has never been parked");
    report(&mut sites, None, true);
    assert!(report(&mut sites, Some(1), false));
    report(&mut sites, None, false);
    assert!(!report(&mut sites, Some(1), false), "it has served since");
    report(&mut sites, None, true);
    sites.broken = Some(2);
    sites.apply(changed(scaled(0, 2)));
    assert!(!starts_for_load(&sites));
    assert_eq!(sites.generations()[0], 2);
}

#[test]
fn host_that_takes_no_spare_causes_few_moves() {
    let mut sites = Sites::with(2, scaled(2, 10));
    sites.refusing.insert(0);
    sites.spares_in(0).into_iter().for_each(|index| sites.set_parked(index, false));
    sites.run(600);
    assert_eq!((sites.ranges(), sites.recalls), (vec![(5, 5), (1, 5)], 2));
}

#[test]
fn parked_spare_leaves_a_drained_cluster_unless_it_has_data_there() {
    let mut spec = scaled(2, 6);
    spec.services[0].spec.pod_spec_json = pod_with(CLAIM);
    let mut sites = Sites::with(2, spec);
    let with_data = sites.spares_in(0)[0];
    sites.held.get_mut(&with_data).unwrap().has_data = true;
    sites.set_parked(with_data, true);
    sites.drain(0);
    assert_eq!((sites.spares_in(0), sites.spares_in(1).len()), (vec![with_data], 3));
}

#[test]
fn drain_does_not_recall_a_spare_whose_start_the_home_has_missed() {
    let mut sites = Sites::with(2, scaled(2, 6));
    let woken = sites.spares_in(0)[0];
    sites.held.get_mut(&woken).unwrap().is_parked = false;
    sites.refusing.insert(1);
    sites.drain(0);
    assert_eq!(sites.held.get(&woken).map(|held| held.site), Some(0));
    assert!(sites.spares_in(0).is_empty());
}

#[test]
fn home_whose_journal_is_behind_the_leads_still_sets_the_terms() {
    let mut sites = Sites::with(1, scaled(1, 3));
    sites.held.get_mut(&1).unwrap().terms.as_mut().unwrap().version = 7;
    sites.set_parked(1, true);
    sites.apply(scaled(2, 3));
    let terms = sites.held[&1].terms.as_ref().unwrap();
    assert_eq!((terms.version, terms.role()), (7, Role::Floor));
}

#[test]
fn ranges_of_a_large_fleet_cost_only_the_usual_polls_and_shrink_at_once() {
    let mut sites = Sites::with(40, per_cluster(1, 20));
    sites.run(20);
    assert_eq!(sites.ranges(), [(1, 20); 40]);
    sites.messages = 0;
    sites.run(20);
    assert!(sites.messages <= 100, "five a second: {}", sites.messages);
    sites.apply(per_cluster(1, 10));
    assert_eq!(sites.ranges(), [(1, 10); 40]);
}

#[test]
fn three_hundred_ranges_of_twenty_have_a_backup() {
    // Ids are as long as random ones, because small numbers take fewer bytes.
    let uid = AppUid(u128::MAX / 3);
    let term = term(1 << 40, MemberId(u128::MAX / 5));
    let mut spec = per_cluster(1, 20);
    spec.context.uid = uid;
    let epoch = Epoch { number: 1, owner: HOME };
    let mut journal =
        vec![HomeRecord::Applied { app: uid, epoch, generation: 1, spec, created: WallTime(0) }];
    for index in 0..6_000 {
        let replica = || ReplicaId { app: uid, ..replica(index) };
        let cluster = ClusterName::new(format!("site-{}", index / 20)).unwrap();
        let mandate = MandateId(1);
        journal.extend([
            HomeRecord::Pinned {
                replica: replica(),
                pin: Some(Pin { cluster: cluster.clone(), node: None }),
            },
            HomeRecord::Mandated { replica: replica(), mandate, cluster },
            HomeRecord::Bounded { replica: replica(), mandate, limit: None, grace: Micros::from_secs(30) },
            HomeRecord::Offered { replica: replica(), mandate, term },
        ]);
    }
    let records = AppRecords(Home::recover(HomeConfig::new(HOME, 1), &journal).records_of(uid));
    assert!(wire::encode(&records).is_err(), "this size needs packing");
    let bytes = records.clone().into_backup().unwrap();
    println!("{} records in {} bytes", records.0.len(), bytes.len());
    assert_eq!(AppRecords::from_backup(&bytes).unwrap(), records);
    assert_eq!(AppBackup::new(uid, epoch, 1, bytes).app(uid).unwrap().replicas.len(), 6_000);
}

#[test]
fn application_with_parked_spares_is_at_rest() {
    for spec in [scaled(1, 4), scaled(0, 4), per_cluster(1, 4)] {
        let mut sites = Sites::with(2, spec);
        sites.run(60);
        assert!(sites.is_at_rest());
        assert_eq!(sites.recalls, 0);
    }
}

#[test]
fn standby_tells_parked_replicas_from_the_reported_phases() {
    let mut sites = Sites::with(1, scaled(0, 3));
    sites.set_parked(0, true);
    sites.set_parked(1, false);
    let records = sites.home.records_of(AppUid(1));
    let app = Home::app_of(AppUid(1), &records, &sites.app().reported_copies()).unwrap();
    let parts = Vec::from_iter(app.replicas.values().map(|entry| (entry.is_spare(), entry.is_parked())));
    assert_eq!(parts, [(false, true), (true, false), (true, true)]);
    assert_eq!(sites.held[&0].terms.as_ref().unwrap().role(), Role::First);
}

#[test]
fn running_spare_that_finds_no_cluster_is_parked_after_a_minute() {
    let mut sites = Sites::with(1, scaled(1, 2));
    sites.set_parked(1, false);
    sites.refusing.insert(0);
    let ClusterFacts { term, .. } = sites.clusters[0];
    let (epoch, mandate) = (sites.app().epoch, sites.held.remove(&1).unwrap().mandate);
    sites.feed(sites.input(0, M::Returned { term, epoch, mandate, replica: replica(1) }));
    sites.apply(scaled(1, 3));
    for (seconds, wanted) in [(50, 2), (10, 1)] {
        sites.run(seconds);
        assert_eq!(sites.app().count_wanted(&sites.app().spec.services[0]), wanted);
    }
}

#[test]
fn spare_that_runs_in_a_soaking_cluster_is_told_so() {
    use super::simulated_fleet::{Fleet, manifest};
    let placement = "autoscale: {min: 1, max: 2}, rollout: {waves: [1], soak: 60s}";
    let mut fleet = Fleet::running(1, manifest(1, placement));
    fleet.run(70);
    fleet.apply(manifest(2, placement));
    let terms = fleet.app().range_terms(&(replica(1).service, 1), MandateId(1), 2).unwrap();
    assert_eq!((terms.role(), terms.is_soaking), (Role::Spare, true));
}
