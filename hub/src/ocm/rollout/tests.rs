//! The planner with clusters that carry out its actions, and whose agents run unless a test says otherwise.

use std::collections::BTreeSet;

use codeco_protocol::api::Verdict;
use codeco_protocol::units::{BootTime, Micros, WallTime};

use super::plan::{Allowance, Plan};
use super::planner::{Action, Agents, Now, Planner, Progress, Site, Standing, State, Stop, Survey, WAVE_MAX};
use super::record::{Installed, Record, Stage};
use super::words;

const DEADLINE_SECONDS: u64 = 600;
/// A template whose agents never get ready.
const BROKEN: &str = "broken";
/// A template whose agents restart every twenty seconds.
const CRASHING: &str = "crashing";

struct World {
    planner: Planner,
    plan: Plan,
    survey: Survey,
    seconds: u64,
    progress: Progress,
    /// Clusters whose agents the hub does not hear.
    silent: BTreeSet<String>,
    /// The clusters that got an update in one round, for each such round.
    waves: Vec<Vec<String>>,
    removed: Vec<String>,
}

fn name(index: usize) -> String {
    format!("c{index:03}")
}

impl World {
    /// Returns clusters that run the template `old`.
    fn running(clusters: usize) -> Self {
        let mut world = Self {
            planner: Planner::default(),
            plan: Plan {
                template: "old".to_owned(),
                placement: "codeco/codeco".to_owned(),
                max_failures: Allowance::Percent(10),
                deadline: Micros::from_secs(DEADLINE_SECONDS),
            },
            survey: Survey { is_decided: true, ..Survey::default() },
            seconds: 0,
            progress: Progress::default(),
            silent: BTreeSet::new(),
            waves: Vec::new(),
            removed: Vec::new(),
        };
        (0..clusters).for_each(|index| world.add(index));
        world.pass(40);
        assert_eq!(world.count(State::Current), clusters, "a first installation has no waves");
        world
    }

    fn add(&mut self, index: usize) {
        let site = Site {
            standing: Standing::Available,
            group: Some(0),
            is_canary: false,
            takes_works: false,
            installed: Installed::Missing,
            agents: None,
        };
        self.survey.sites.insert(name(index), site);
    }

    fn site(&mut self, index: usize) -> &mut Site {
        self.survey.sites.get_mut(&name(index)).unwrap()
    }

    fn template(&self, index: usize) -> &str {
        &self.survey.sites[&name(index)].installed.record().unwrap().template
    }

    fn count(&self, state: State) -> usize {
        self.progress.of(state).len()
    }

    fn wave_sizes(&self) -> Vec<usize> {
        self.waves.iter().map(Vec::len).collect()
    }

    fn update(&mut self, template: &str, seconds: u64) {
        self.plan.template = template.to_owned();
        self.pass(seconds);
    }

    fn now(&self) -> Now {
        Now { boot: BootTime(self.seconds * 1_000_000), wall: WallTime(self.seconds * 1_000) }
    }

    fn pass(&mut self, seconds: u64) {
        for _ in 0..seconds / 2 {
            self.seconds += 2;
            self.round();
        }
    }

    fn round(&mut self) {
        for (name, site) in &mut self.survey.sites {
            let record =
                site.installed.record().filter(|it| it.template != BROKEN && !self.silent.contains(name));
            site.agents = record.map(|record| Agents {
                template: record.template.clone(),
                started: WallTime(if record.template == CRASHING { self.seconds / 20 } else { 0 }),
            });
        }
        let now = self.now();
        let decision = self.planner.decide(now, &self.plan, &self.survey);
        self.progress = decision.progress;
        let mut wave = Vec::new();
        for (name, action) in decision.actions {
            if matches!(action, Action::Advance(Record { stage: Stage::Updating, .. })) {
                wave.push(name.clone());
            }
            let installed = match action {
                Action::Create(record) | Action::Keep(record) | Action::Advance(record) => {
                    Installed::Recorded(record)
                }
                Action::Remove => {
                    self.removed.push(name.clone());
                    Installed::Missing
                }
            };
            self.survey.sites.get_mut(&name).unwrap().installed = installed;
        }
        self.waves.extend((!wave.is_empty()).then_some(wave));
    }
}

#[test]
fn update_goes_to_the_canaries_and_then_wave_by_wave() {
    let mut world = World::running(122);
    world.site(7).is_canary = true;
    world.site(121).is_canary = true;
    world.update("new", 30);
    assert_eq!(world.waves, [[name(7), name(121)]]);
    world.pass(200);
    assert_eq!(world.wave_sizes(), [2, WAVE_MAX, WAVE_MAX, 20]);
    assert_eq!(world.count(State::Current), 122);
    let now = world.now();
    assert!(
        world.planner.decide(now, &world.plan, &world.survey).actions.is_empty(),
        "nothing is written at rest"
    );
}

#[test]
fn decision_groups_are_updated_in_their_order() {
    let mut world = World::running(3);
    world.site(0).group = Some(2);
    world.update("new", 200);
    assert_eq!(world.waves, [vec![name(1), name(2)], vec![name(0)]]);
}

#[test]
fn agents_that_never_get_ready_or_keep_crashing_stop_at_the_canary_and_can_be_taken_back() {
    for template in [BROKEN, CRASHING] {
        let mut world = World::running(5);
        world.site(2).is_canary = true;
        world.plan.max_failures = Allowance::Percent(100);
        world.update(template, DEADLINE_SECONDS - 10);
        assert_eq!(world.progress.stop, None);
        world.pass(3 * DEADLINE_SECONDS);
        assert_eq!(world.progress.stop, Some(Stop::CanariesFailed(vec![name(2)])), "{template}");
        assert_eq!(world.wave_sizes(), [1]);
        let check = words::check(&world.plan, &world.progress);
        assert_eq!(check.verdict, Verdict::Failed);
        assert!(check.found.contains("c002") && check.next.unwrap().contains("to go back"));
        assert_eq!(words::metrics(&world.progress)[1].samples(), [(Vec::new(), 1.0)]);

        world.update("old", 40);
        assert_eq!(world.waves, [[name(2)], [name(2)]]);
        assert_eq!(world.count(State::Current), 5);
        assert_eq!(words::check(&world.plan, &world.progress).found, "old: 5 up to date");
    }
}

#[test]
fn stopped_update_goes_on_when_the_canary_runs() {
    let mut world = World::running(3);
    world.site(0).is_canary = true;
    world.silent.insert(name(0));
    world.update("new", 2 * DEADLINE_SECONDS);
    assert_eq!(world.wave_sizes(), [1]);
    world.silent.clear();
    world.pass(80);
    assert_eq!(world.count(State::Current), 3);
}

#[test]
fn failures_of_all_waves_count_against_the_allowance() {
    let mut world = World::running(150);
    world.plan.max_failures = Allowance::Count(3);
    world.silent.extend([0, 1, 50, 51].map(name));
    world.update("new", 4 * DEADLINE_SECONDS);
    assert_eq!(world.progress.stop, Some(Stop::TooManyFailed { allowed: 3 }));
    assert_eq!(world.count(State::Waiting), 50);
    world.plan.max_failures = Allowance::Count(60);
    world.pass(40);
    assert_eq!([State::Current, State::Failed].map(|state| world.count(state)), [146, 4]);
    assert_eq!(words::check(&world.plan, &world.progress).verdict, Verdict::Warning);
}

#[test]
fn site_that_is_cut_off_holds_up_neither_the_update_nor_a_new_cluster() {
    let mut world = World::running(3);
    world.plan.max_failures = Allowance::Count(0);
    world.site(0).is_canary = true;
    world.site(1).standing = Standing::CutOff;
    world.silent.insert(name(1));
    world.update("new", 2 * DEADLINE_SECONDS);
    assert_eq!(world.progress.stop, None);
    world.add(3);
    world.pass(2);
    assert_eq!([0, 1, 2, 3].map(|index| world.template(index)), ["new", "old", "new", "new"]);
    world.site(1).standing = Standing::Available;
    world.pass(2);
    assert_eq!(world.template(1), "new");
}

#[test]
fn new_cluster_gets_the_proven_template_at_once_while_an_update_is_on_trial_or_stopped() {
    let mut world = World::running(2);
    world.site(0).is_canary = true;
    for (index, seconds) in [(2, 20), (3, 2 * DEADLINE_SECONDS)] {
        world.update(BROKEN, seconds);
        world.add(index);
        world.pass(2);
        assert_eq!(world.template(index), "old");
    }
}

#[test]
fn cluster_that_never_joins_is_named_and_stops_no_update() {
    let mut world = World::running(1);
    world.plan.max_failures = Allowance::Count(0);
    world.add(1);
    world.silent.insert(name(1));
    world.pass(2 * DEADLINE_SECONDS);
    assert_eq!(world.progress.stop, None);
    assert_eq!(words::check(&world.plan, &world.progress).found, "old: 1 up to date; not joined: c001");
}

#[test]
fn update_waits_while_every_canary_is_cut_off() {
    let mut world = World::running(3);
    world.site(0).is_canary = true;
    world.site(0).standing = Standing::CutOff;
    world.update("new", 100);
    assert_eq!(world.progress.stop, Some(Stop::CanariesAbsent(vec![name(0)])));
    assert!(world.waves.is_empty());
    world.site(2).is_canary = true;
    world.pass(100);
    assert_eq!(world.waves, [[name(2)], [name(1)]]);
}

#[test]
fn decisions_that_are_half_written_remove_no_addon_and_begin_no_wave() {
    let mut world = World::running(3);
    world.site(0).is_canary = true;
    world.update(BROKEN, 20);
    for (group, is_canary) in [(None, false), (Some(0), true), (Some(1), false)] {
        world.site(1).group = group;
        world.site(1).is_canary = is_canary;
        world.pass(2);
    }
    world.pass(300);
    assert_eq!(world.wave_sizes(), [1]);
    assert!(world.removed.is_empty());
}

#[test]
fn addon_goes_only_after_two_minutes_in_which_its_cluster_is_available_and_not_selected() {
    let mut world = World::running(1);
    world.site(0).group = None;
    world.pass(100);
    world.site(0).standing = Standing::CutOff;
    world.pass(1_000);
    world.site(0).standing = Standing::Available;
    world.survey.is_decided = false;
    world.pass(1_000);
    world.survey.is_decided = true;
    world.pass(100);
    assert!(world.removed.is_empty());
    world.pass(30);
    assert_eq!(world.removed, [name(0)]);
}

#[test]
fn cluster_that_is_detached_or_takes_works_loses_the_addon_at_once() {
    let mut world = World::running(2);
    world.site(0).standing = Standing::Detaching;
    world.site(1).takes_works = true;
    world.survey.sites.values_mut().for_each(|site| site.group = None);
    world.pass(2);
    assert_eq!(world.removed, [name(0), name(1)]);
}

#[test]
fn restarted_hub_keeps_a_stop_and_waits_for_agents_to_connect() {
    let mut world = World::running(3);
    world.site(0).is_canary = true;
    world.update(BROKEN, 2 * DEADLINE_SECONDS);
    world.planner = Planner::default();
    world.pass(2);
    assert!(world.progress.stop.is_some());

    world.update("new", 10);
    world.seconds += 2 * DEADLINE_SECONDS;
    world.planner = Planner::default();
    world.silent.insert(name(0));
    world.pass(40);
    assert_eq!(world.count(State::Updating), 1);
    world.silent.clear();
    world.pass(80);
    assert_eq!(world.count(State::Current), 3);
}

#[test]
fn second_hub_begins_no_wave_beside_that_of_the_first() {
    let mut world = World::running(120);
    world.update("new", 2);
    let mut second = Planner::default();
    for _ in 0..10 {
        world.pass(2);
        assert!(second.decide(world.now(), &world.plan, &world.survey).actions.is_empty());
    }
    assert_eq!(world.wave_sizes(), [WAVE_MAX]);
}

#[test]
fn addons_of_others_keep_their_templates_until_their_wave_and_held_ones_for_good() {
    let mut world = World::running(4);
    world.site(0).is_canary = true;
    world.site(1).installed = Installed::Unrecorded(Some("earlier".to_owned()));
    world.site(2).installed = Installed::Held;
    world.site(3).installed = Installed::Unnamed(world.site(3).installed.record().unwrap().clone());
    world.update("new", 20);
    assert_eq!([0, 1, 3].map(|index| world.template(index)), ["new", "earlier", "old"]);
    assert!(matches!(world.site(3).installed, Installed::Recorded(_)));
    world.pass(100);
    assert_eq!([State::Current, State::Held].map(|state| world.count(state)), [3, 1]);
    assert!(world.removed.is_empty());
}
