//! Tests of a home with many clusters and applications. They count visits and messages, never time.

use codeco_protocol::demands::GROUP_LABEL;
use codeco_protocol::gossip::AppFact;
use codeco_protocol::messages::BackupAnswer;
use codeco_protocol::wire;

use super::*;
use crate::facts::{PublishedApps, app_facts};
use crate::ranking::decision::Decision;

/// A home, and sites that answer every message at once. Site `n` has the lead `FIRST_LEAD + n`.
pub(super) struct Fleet {
    pub(super) home: Home,
    pub(super) now: BootTime,
    pub(super) clusters: Vec<ClusterFacts>,
    /// Every message that the home has sent.
    sent: Vec<(MemberId, M)>,
    pub(super) decisions: Vec<Decision>,
    has_room: bool,
    /// The backups that sites answer inquiries with; without one a site is silent.
    backups: BTreeMap<(MemberId, AppUid), wire::Opaque>,
}

const FIRST_LEAD: u128 = 100;

fn site(lead: MemberId) -> ClusterName {
    ClusterName::new(format!("site-{}", lead.0 - FIRST_LEAD)).unwrap()
}

pub(super) fn numbered(number: u128) -> AppSpec {
    let mut spec = app(1, 1);
    (spec.context.uid, spec.context.name) = (AppUid(number), AppName::new(format!("a{number}")).unwrap());
    spec
}

impl Fleet {
    /// Returns a fleet whose sites are in groups of ten, and have their number as the label `site`.
    pub(super) fn new(sites: u128) -> Self {
        let describe = |number: u128| {
            let lead = MemberId(FIRST_LEAD + number);
            let labels =
                [("site", number), (GROUP_LABEL, number / 10)].map(|(key, n)| (key.into(), n.to_string()));
            ClusterFacts { labels: labels.into(), ..facts(site(lead), term(1, lead), true) }
        };
        let (home, clusters) =
            (Home::recover(HomeConfig::new(HOME, 1), &[]), (0..sites).map(describe).collect());
        let (sent, decisions) = (Vec::new(), Vec::new());
        let mut fleet = Self {
            home,
            now: BootTime(1_000_000),
            clusters,
            sent,
            decisions,
            has_room: true,
            backups: BTreeMap::new(),
        };
        let out = fleet.describe();
        fleet.deliver(out);
        fleet
    }

    /// Tells the home about the sites, and returns its outputs undelivered.
    pub(super) fn describe(&mut self) -> Vec<HomeOutput> {
        let leads: Vec<_> =
            self.clusters.iter().filter(|facts| facts.reachable).map(|facts| facts.lead).collect();
        let peers = PeerOverview { outside: leads.iter().copied().collect(), ..PeerOverview::default() };
        let inputs = vec![
            HomeInput::Clusters(self.clusters.clone()),
            HomeInput::Keepers(leads),
            HomeInput::Peers(peers),
        ];
        let mut out = Vec::new();
        self.home.handle_all(self.now, inputs, &mut out);
        out
    }

    fn answer(&self, from: MemberId, message: &M) -> Option<HomeInput> {
        let (cluster, term, node) = (site(from), term(1, from), NodeName::new("n").unwrap());
        let message = match message.clone() {
            M::BidRequest { request, demands, .. } => {
                let answer = if self.has_room { Ok((1.0, node)) } else { Err("full".into()) };
                let lines =
                    demands.iter().map(|demand| BidLine { answer: answer.clone(), ..no_room(demand) });
                M::Bid { request, term, cluster: cluster.clone(), lines: lines.collect() }
            }
            M::Offer { epoch, mandate, replica, spec, .. } => {
                let (token, generation) =
                    (Token { epoch, mandate, term, attempt: Attempt(1) }, spec.generation);
                let (run, leaving, uplink) = (RunPhase::Ready, DrainOutlook::NotDraining, Default::default());
                M::Accepted {
                    term,
                    mandate,
                    replica,
                    generation,
                    node,
                    token,
                    run,
                    leaving,
                    number: next_report_number(),
                    uplink,
                }
            }
            M::StoreBackup { app, epoch, revision, .. } => {
                return Some(HomeInput::Backup { from, message: M::BackupStored { app, epoch, revision } });
            }
            M::RequestBackup { app } => {
                let answer = BackupAnswer::Stored(self.backups.get(&(from, app))?.clone());
                return Some(HomeInput::Backup { from, message: M::BackupReply { app, answer } });
            }
            _ => return None,
        };
        Some(HomeInput::Message { from, cluster, message })
    }

    fn deliver(&mut self, mut out: Vec<HomeOutput>) {
        while !out.is_empty() {
            for output in std::mem::take(&mut out) {
                match output {
                    HomeOutput::Send { to, message } => {
                        if let Some(input) = self.answer(to, &message) {
                            self.home.handle(self.now, input, &mut out);
                        }
                        self.sent.push((to, message));
                    }
                    HomeOutput::Decided(decision) => self.decisions.push(*decision),
                    _ => {}
                }
            }
        }
    }

    pub(super) fn apply(&mut self, spec: AppSpec) {
        let mut out = Vec::new();
        self.home.apply(self.now, WallTime(0), spec, &mut out).unwrap();
        self.deliver(out);
    }

    /// Ticks as a shell does. Returns the visits to applications, and the messages sent.
    fn run(&mut self, seconds: u64) -> (u64, Vec<(MemberId, M)>) {
        let (end, visits) = (self.now + Micros::from_secs(seconds), self.home.agenda.visits);
        self.sent.clear();
        while self.now < end {
            self.now = self.home.next_tick(self.now);
            let mut out = Vec::new();
            self.home.handle(self.now, HomeInput::Tick, &mut out);
            self.deliver(out);
        }
        (self.home.agenda.visits - visits, std::mem::take(&mut self.sent))
    }

    fn with_apps(sites: u128, apps: u128) -> Self {
        let mut fleet = Self::new(sites);
        (1..=apps).for_each(|number| fleet.apply(numbered(number)));
        fleet.run(15);
        fleet
    }

    fn cluster_of(&self, app: u128) -> Option<&str> {
        Some(self.home.app(AppUid(app))?.replicas.values().next()?.mandate.as_ref()?.cluster.as_str())
    }

    fn keepers_of(&self, app: u128) -> Vec<u128> {
        self.home.app(AppUid(app)).unwrap().keepers().map(|keeper| keeper.0 - FIRST_LEAD).collect()
    }
}

/// Returns the visits to applications from an apply until it is placed, with `apps` others there.
fn visits_of_apply(apps: u128) -> u64 {
    let mut fleet = Fleet::with_apps(2, apps);
    // A full pass that is due would count too.
    fleet.home.next_full_pass = fleet.now + Micros(1);
    let before = fleet.home.agenda.visits;
    fleet.apply(numbered(apps + 1));
    assert!(fleet.cluster_of(apps + 1).is_some());
    fleet.home.agenda.visits - before
}

#[test]
fn apply_visits_as_many_applications_among_a_thousand_as_among_ten() {
    assert_eq!(visits_of_apply(1_000), visits_of_apply(10));
}

#[test]
#[ignore = "full tier: .ci/run full"]
fn apply_visits_as_many_applications_among_ten_thousand_as_among_a_hundred() {
    assert_eq!(visits_of_apply(10_000), visits_of_apply(100));
}

#[test]
fn home_at_rest_polls_five_copies_a_second_and_each_in_its_turn() {
    let mut fleet = Fleet::with_apps(40, 400);
    let (visits, sent) = fleet.run(160);
    let polled = sent.iter().map(|(_, message)| match message {
        M::Offer { replica, .. } => replica.app,
        other => panic!("{other:?}"),
    });
    assert_eq!(polled.collect::<BTreeSet<_>>().len(), 400);
    assert!(sent.len() <= 5 * 165, "{}", sent.len());
    assert!(visits <= 4 * sent.len() as u64, "{visits}");
    assert!(!fleet.home.is_searching());
    assert_eq!(fleet.home.needed_members().len(), 40);
}

#[test]
fn pass_over_sleeping_applications_yields_nothing() {
    let mut fleet = Fleet::with_apps(40, 100);
    fleet.clusters[3].reachable = false;
    let out = fleet.describe();
    fleet.deliver(out);
    for _ in 0..30 {
        fleet.run(1);
        let mut out = Vec::new();
        fleet.home.run_full_pass(fleet.now, &mut out);
        fleet.deliver(out);
        let (mut woken, mut out) = (fleet.home.clone(), Vec::new());
        assert!(woken.apps.keys().filter(|uid| !woken.agenda.is_awake(**uid)).count() > 80);
        woken.agenda.wake_all(fleet.home.apps.keys().copied());
        woken.run_full_pass(fleet.now, &mut out);
        assert_eq!(out, []);
    }
}

#[test]
fn pass_that_outlasts_its_pause_is_followed_by_a_rest() {
    let Fleet { mut home, now, .. } = Fleet::with_apps(2, 300);
    home.run_full_pass(now, &mut Vec::new());
    home.agenda.wake_all((1..=300).map(AppUid));
    let ended = home.next_full_pass + Micros(1);
    assert!(home.is_long_pass_due(ended));
    home.rest_after_long_pass(now, ended);
    assert!(!home.is_long_pass_due(ended + ended.since(now)));
    assert!(home.is_long_pass_due(ended + Micros::from_secs(5)));
}

#[test]
fn cluster_that_returns_is_polled_at_once_for_all_its_copies() {
    let mut fleet = Fleet::with_apps(40, 400);
    let (lead, name) = (fleet.clusters[3].lead, fleet.clusters[3].name.clone());
    let held = (1..=400).filter(|app| fleet.cluster_of(*app) == Some(name.as_str())).count();
    let mut polls = 0;
    for reachable in [false, true] {
        fleet.run(2);
        fleet.clusters[3].reachable = reachable;
        let is_poll = |output: &&HomeOutput| match output {
            HomeOutput::Send { to, message: M::Offer { .. } } => *to == lead,
            _ => false,
        };
        let out = fleet.describe();
        polls += out.iter().filter(is_poll).count();
        fleet.deliver(out);
    }
    assert!(held > 0 && fleet.home.needed_clusters().any(|needed| *needed == name));
    assert_eq!(polls, held);
}

#[test]
fn application_that_fits_one_cluster_in_a_thousand_is_placed_in_its_first_round() {
    let mut fleet = Fleet::new(1_000);
    for (number, label) in [(1, "777"), (2, "none")] {
        let mut spec = numbered(number);
        spec.services[0].cluster_selector = vec![("site".into(), label.into())];
        fleet.apply(spec);
    }
    assert_eq!(fleet.cluster_of(1), Some("site-777"));
    let names: Vec<_> = fleet.decisions[0].ranking.candidates.iter().map(|c| c.name.as_str()).collect();
    assert_eq!(names, ["site-777", "999 other clusters"]);
    let waiting = fleet
        .home
        .app(AppUid(2))
        .unwrap()
        .replicas
        .values()
        .next()
        .unwrap()
        .waiting
        .clone()
        .map(|it| it.message);
    assert!(waiting.unwrap().contains("the manifest's clusterSelector asks for site=none"));
    assert!(fleet.home.is_searching());
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn slow_many_unplaceable_applications_share_about_ten_rounds_a_second() {
    let mut fleet = Fleet::new(40);
    fleet.has_room = false;
    (1..=200).for_each(|number| fleet.apply(numbered(number)));
    fleet.run(40);
    let requests = fleet.run(40).1.len();
    assert!((4 * 200..=4 * 10 * 40).contains(&requests), "{requests}");
    fleet.has_room = true;
    fleet.run(21);
    assert!((1..=200).all(|app| fleet.cluster_of(app).is_some()));
}

#[test]
fn keepers_are_the_first_two_in_a_small_fleet_and_neighbours_in_a_large_one() {
    let small = Fleet::with_apps(8, 20);
    assert!((1..=20).all(|app| small.keepers_of(app) == [0, 1]));
    let mut large = Fleet::with_apps(40, 200);
    let pairs: BTreeSet<_> = (1..=200).map(|app| large.keepers_of(app)).collect();
    assert!(pairs.len() > 30 && pairs.iter().all(|pair| [1, 39].contains(&(pair[1] - pair[0]))), "{pairs:?}");
    for number in 201..=220 {
        let mut spec = numbered(number);
        spec.services[0].cluster_selector = vec![(GROUP_LABEL.into(), "2".into())];
        large.apply(spec);
        assert_eq!(large.keepers_of(number).iter().map(|site| site / 10).collect::<Vec<_>>(), [2, 2]);
    }
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn slow_restarted_home_asks_no_more_members_at_once_than_a_shell_has_in_flight() {
    let mut fleet = Fleet::with_apps(700, 700);
    let keepers = fleet.home.needed_members();
    fleet.home = Home::recover(HomeConfig::new(HOME, 1), &fleet.home.snapshot());
    fleet.sent.clear();
    let out = fleet.describe();
    fleet.deliver(out);
    let first: BTreeSet<_> = fleet.sent.iter().map(|(to, _)| *to).collect();
    let later: BTreeSet<_> = fleet.run(1).1.iter().map(|(to, _)| *to).collect();
    assert!(keepers.len() > 500);
    assert_eq!((first.len(), later.len()), (500, keepers.len() - 500));
}

#[test]
fn restarted_home_moves_no_backup_while_its_sites_return_and_replaces_those_that_stay_away() {
    let mut fleet = Fleet::with_apps(100, 300);
    let keepers = |fleet: &Fleet| (1..=300).map(|app| fleet.keepers_of(app)).collect::<Vec<_>>();
    let before = keepers(&fleet);
    for (uid, app) in fleet.home.apps() {
        let records = wire::Opaque(wire::encode(&AppRecords(fleet.home.records_of(uid))).unwrap());
        fleet.backups.extend(app.keepers().map(|keeper| ((keeper, uid), records.clone())));
    }
    fleet.home = Home::recover(HomeConfig::new(HOME, 1), &fleet.home.snapshot());
    let mut stored_at = BTreeSet::new();
    // Forty sites return at once, fifty after ten seconds, and ten never.
    for (returned, seconds) in [(40, 10), (90, 15)] {
        fleet.clusters.iter_mut().enumerate().for_each(|(number, facts)| facts.reachable = number < returned);
        let out = fleet.describe();
        fleet.sent.clear();
        fleet.deliver(out);
        let sent = std::mem::take(&mut fleet.sent).into_iter().chain(fleet.run(seconds).1);
        stored_at.extend(
            sent.filter(|(_, it)| matches!(it, M::StoreBackup { .. })).map(|(to, _)| to.0 - FIRST_LEAD),
        );
    }
    assert!(stored_at.iter().all(|site| *site >= 40), "those that were asked have the state: {stored_at:?}");
    let returned = |sites: &Vec<u128>| sites.iter().copied().filter(|site| *site < 90).collect::<Vec<_>>();
    assert_eq!(keepers(&fleet), before.iter().map(returned).collect::<Vec<_>>());
    fleet.run(10);
    assert!(keepers(&fleet).iter().all(|sites| returned(sites).len() == KEEPERS));
}

#[test]
fn published_updates_add_up_to_the_facts_of_the_home() {
    let (mut fleet, mut published, mut facts) = (Fleet::new(2), PublishedApps::default(), BTreeMap::new());
    fleet.has_room = false;
    for number in 1..=6 {
        fleet.apply(numbered(number));
        if number % 2 == 0 {
            let context = numbered(number - 1).context;
            fleet.home.delete(fleet.now, &context.namespace, &context.name, &mut Vec::new()).unwrap();
        }
        let updates = published.updates(&fleet.home);
        assert_eq!(updates.len(), if number % 2 == 0 { 2 } else { 1 });
        facts.extend(updates);
        assert_eq!(facts.values().flatten().cloned().collect::<Vec<_>>(), app_facts(&fleet.home, |_| true));
    }
}

#[test]
fn changes_of_peers_add_up_to_their_overview() {
    let (mut home, context) = (Home::recover(HomeConfig::new(HOME, 1), &[]), numbered(1).context);
    let fact = |uid, owner| {
        let (namespace, name) = (context.namespace.clone(), context.name.clone());
        AppFact {
            uid: AppUid(uid),
            namespace,
            name,
            epoch: Epoch { number: 1, owner },
            generation: 1,
            deleting: false,
        }
    };
    let mut feed = |alive: &[MemberId], apps| {
        let members = PeerOverview { alive: alive.iter().copied().collect(), ..PeerOverview::default() };
        home.handle(BootTime(1), HomeInput::PeerChanges(PeerChanges { members, apps }), &mut Vec::new());
        let overview = &home.peers.overview;
        (overview.holders.values().flatten().count(), overview.claims.len(), home.peers.strays.len())
    };
    let both = vec![(EAST, (1, 1), vec![fact(1, EAST)]), (WEST, (1, 1), vec![fact(1, EAST), fact(2, HOME)])];
    assert_eq!(feed(&[EAST, WEST], both), (3, 1, 1));
    assert_eq!(feed(&[EAST, WEST], vec![(WEST, (1, 2), vec![fact(1, EAST)])]), (2, 1, 0));
    assert_eq!(feed(&[WEST], Vec::new()), (1, 0, 0));
}

#[test]
fn repeats_are_paced_by_recipient_in_a_large_fleet_except_for_a_users_command() {
    let admitted = |home: &mut Home| {
        (0..600).filter(|to| home.may_repeat_to(BootTime(1_000_000), MemberId(*to))).count()
    };
    assert_eq!(admitted(&mut Fleet::new(32).home), 600);
    let mut home = Fleet::new(33).home;
    assert_eq!(admitted(&mut home), 500);
    assert_eq!(admitted(&mut home), 500, "further messages of a pass to the same members are free");
    home.pacer.exempt = true;
    assert_eq!(admitted(&mut home), 600);
    home.pacer.end_pass();
    assert_eq!(admitted(&mut home), 0);
}

#[test]
fn resend_interval_and_retry_delay_grow_with_the_backlog_up_to_a_limit() {
    for (apps, resend_ms, retry_seconds) in [(10, 300, 1), (1_000, 500, 100), (21_000, 10_000, 120)] {
        let mut home = Fleet::new(2).home;
        home.agenda.wake_all((0..apps).map(AppUid));
        home.agenda.waiting = (0..apps).map(AppUid).collect();
        assert_eq!(home.resend_interval(), Micros::from_millis(resend_ms));
        assert_eq!(home.stretched(Micros::from_secs(1)), Micros::from_secs(retry_seconds));
    }
}

#[test]
fn replica_of_a_large_home_keeps_its_turn_to_be_polled_whenever_it_reports() {
    let mut home = Fleet::new(2).home;
    // Five polls a second reach 400 replicas in 80 seconds.
    home.index.mandates = 400;
    let mut polls = BTreeSet::new();
    for now in (0..240).map(|second| BootTime(0) + Micros::from_secs(second)) {
        let poll = home.next_poll(now, &replica(0));
        assert!(
            (Micros::from_secs(10)..Micros::from_secs(90)).contains(&poll.since(now)),
            "{now:?}: {poll:?}"
        );
        polls.insert(poll);
    }
    assert!(
        polls.iter().zip(polls.iter().skip(1)).all(|(poll, next)| next.since(*poll) == Micros::from_secs(80))
    );
}

#[test]
fn tick_of_a_home_with_a_backlog_only_brings_the_next_full_pass_forward() {
    let Fleet { mut home, now, .. } = Fleet::new(2);
    home.agenda.wake_all((1..=300).map(AppUid));
    let (visits, regular) = (home.agenda.visits, home.next_tick(now));
    home.handle(now, HomeInput::Tick, &mut vec![]);
    assert_eq!(home.agenda.visits, visits);
    assert!(home.next_tick(now) < regular);
}
