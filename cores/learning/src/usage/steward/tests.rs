//! Tests of the steward, on a node whose ledger grants promises by the same rule as the real one.

use codeco_protocol::api::AdmitBy;
use codeco_protocol::usage::{Admission, Program, Version};

use super::*;
use crate::usage::tests::{PACE, amount, at_hour, book_with, copy, key, replica};

const BY_USE: Admission = Admission { cpu: AdmitBy::Use, memory: AdmitBy::Use };
const CPU_BY_USE: Admission = Admission { cpu: AdmitBy::Use, memory: AdmitBy::Request };
/// Looks in an hour.
const HOUR: u32 = 1_800;

fn week(hours: u64, used: Use) -> Option<Arc<Week>> {
    book_with("shop", 0..hours, used).week(&key("shop"), at_hour(hours)).map(Arc::new)
}

/// A node of 4 cores and 1,000 MiB.
struct Node {
    steward: Steward,
    now: BootTime,
    room: Room,
    observed: BTreeMap<ReplicaId, Observed>,
    trimming: Trimming,
    resizes: usize,
    reports: usize,
    evicted: Vec<u32>,
}

impl Node {
    fn new() -> Self {
        let capacity = amount(4_000, 1_000);
        Self {
            steward: Steward::new(PACE),
            now: BootTime(1),
            room: Room { capacity, free: capacity, ..Room::default() },
            observed: BTreeMap::new(),
            trimming: Trimming::Allowed,
            resizes: 0,
            reports: 0,
            evicted: Vec::new(),
        }
    }

    fn add(&mut self, copy: HeldCopy, used: Use, week: Option<Arc<Week>>) {
        let replica = replica(u32::try_from(self.observed.len()).unwrap());
        assert_eq!(copy.promise.beyond(self.room.free), Use::default());
        self.room.free = self.room.free.beyond(copy.promise);
        self.room.copies.insert(replica.clone(), copy);
        self.observed.insert(replica, Observed::using(used, week));
    }

    fn uses(&mut self, index: u32, used: Use) {
        let seen = self.observed.get_mut(&replica(index)).unwrap();
        *seen = Observed::using(used, seen.week.take());
    }

    fn promise(&self, index: u32) -> Use {
        self.room.copies[&replica(index)].promise
    }

    fn outgrown(&self) -> Vec<u32> {
        self.steward.outgrown().iter().map(|copy| copy.replica.index).collect()
    }

    fn look(&mut self, times: u32) {
        for _ in 0..times {
            self.now = self.now + PACE.watch();
            let mut outputs = Vec::new();
            self.steward.look(self.now, &self.room, &self.observed, self.trimming, &mut outputs);
            outputs.into_iter().for_each(|output| self.carry_out(output));
        }
    }

    fn carry_out(&mut self, output: StewardOutput) {
        match output {
            StewardOutput::Resize(CopyNeed { replica, amount, .. }) => {
                let copy = self.room.copies.get_mut(&replica).unwrap();
                assert_eq!(copy.admission.limit(amount, copy.request), amount, "within the consent");
                let free = self.room.free;
                let room =
                    Use { cpu: free.cpu + copy.promise.cpu, memory: free.memory + copy.promise.memory };
                let has_week = self.observed[&replica].week.as_ref().is_some_and(|it| it.promise().is_some());
                assert!(has_week || copy.promise.beyond(amount) == Use::default(), "lowered without a week");
                copy.promise = amount.min_each(room);
                self.room.free = room.beyond(amount);
                self.resizes += 1;
            }
            StewardOutput::Outgrown(_) => self.reports += 1,
            StewardOutput::Evict { replica, .. } => {
                let copy = &self.room.copies[&replica];
                assert!(copy.promise.memory < copy.request.memory, "it has kept its request");
                assert!(
                    self.observed[&replica].working_set > Some(copy.promise.memory),
                    "within its promise"
                );
                self.evicted.push(replica.index);
            }
            StewardOutput::Note(..) => {}
        }
    }
}

#[test]
fn promise_is_lowered_once_after_an_hour_and_only_with_a_whole_week_and_consent() {
    let request = amount(1_000, 200);
    let used = amount(100, 40);
    let mut node = Node::new();
    node.add(copy(BY_USE, request, request), used, week(170, used));
    node.add(copy(CPU_BY_USE, request, request), used, week(170, used));
    node.add(copy(BY_USE, request, request), used, week(100, used));
    node.add(copy(Admission::default(), request, request), used, week(170, used));
    node.look(HOUR - 1);
    assert_eq!(node.resizes, 0);
    node.look(3 * HOUR);
    assert_eq!(
        [0, 1, 2, 3].map(|index| node.promise(index)),
        [amount(100, 46), amount(100, 200), request, request]
    );
    assert_eq!(node.resizes, 2);
}

#[test]
fn daily_rhythm_changes_a_promise_at_most_twice_in_two_weeks_and_lasting_growth_raises_it() {
    let used = |hour: u64| amount(if hour % 24 < 3 { 400 } else { 20 }, 40);
    let mut book = book_with("shop", 0..0, used(0));
    for hour in 0..170 {
        book.record(&key("shop"), at_hour(hour), Version::default(), used(hour)).unwrap();
    }
    let week = book.week(&key("shop"), at_hour(170)).unwrap();
    let mut node = Node::new();
    node.add(copy(BY_USE, amount(2_000, 200), week.promise().unwrap()), used(0), Some(Arc::new(week)));
    let spend_hour = |node: &mut Node, used| {
        node.uses(0, used);
        for _ in 0..6 {
            node.now = node.now + Micros::from_secs(598);
            node.look(1);
        }
    };
    (0..24).for_each(|hour| spend_hour(&mut node, used(hour)));
    let on_first_day = node.resizes;
    (0..336).for_each(|hour| spend_hour(&mut node, used(hour)));
    assert!(node.resizes - on_first_day <= 2 && node.promise(0).cpu < MilliCpu(140), "{:?}", node.room);
    (0..24).for_each(|_| spend_hour(&mut node, amount(1_000, 40)));
    assert!(node.promise(0).cpu > MilliCpu(600), "{:?}", node.room);
}

#[test]
fn week_of_another_program_has_a_margin() {
    let request = amount(1_000, 200);
    let mut changed = copy(BY_USE, request, request);
    changed.version.program = Program(7);
    let mut node = Node::new();
    node.add(changed, amount(100, 40), week(170, amount(100, 40)));
    node.look(2 * HOUR);
    assert_eq!(node.promise(0), amount(150, 69));
}

#[test]
fn trimmed_copy_waits_for_its_week_and_then_returns_to_its_request() {
    let mut node = Node::new();
    node.add(copy(BY_USE, amount(1_000, 200), amount(100, 50)), amount(90, 40), None);
    node.look(HOUR);
    assert_eq!(node.resizes, 0);
    node.look(2 * HOUR);
    assert_eq!(node.promise(0), amount(1_000, 200));
}

#[test]
fn node_that_may_not_trim_restores_requests_as_far_as_it_has_room() {
    let mut node = Node::new();
    node.trimming = Trimming::Undone;
    for _ in 0..2 {
        node.add(
            copy(BY_USE, amount(3_000, 200), amount(100, 46)),
            amount(100, 40),
            week(170, amount(100, 40)),
        );
    }
    node.look(2 * HOUR);
    assert_eq!([node.promise(0), node.promise(1)], [amount(3_000, 200), amount(1_000, 200)]);
    assert_eq!(node.resizes, 2);
}

#[test]
fn leaking_copy_is_raised_in_few_steps_then_outgrown_and_only_then_evicted() {
    let mut node = Node::new();
    node.add(copy(BY_USE, amount(1_000, 900), amount(100, 46)), amount(100, 40), week(170, amount(100, 40)));
    node.add(copy(Admission::default(), amount(500, 600), amount(500, 600)), amount(100, 400), None);
    let mut outgrown_at = None;
    let mut mebibytes = 40;
    while node.evicted.is_empty() {
        mebibytes += 1;
        node.uses(0, amount(100, mebibytes));
        node.look(1);
        outgrown_at = outgrown_at.or((node.outgrown() == [0]).then_some(mebibytes));
        assert!(outgrown_at.is_some() || node.promise(0).memory.0 >= mebibytes * MIB * 115 / 100);
    }
    assert_eq!((outgrown_at, mebibytes, &node.evicted[..]), (Some(348), 499, &[0][..]));
    assert!(node.resizes <= 26 && node.reports <= 6, "{} resizes, {} reports", node.resizes, node.reports);
}

#[test]
fn eviction_takes_the_largest_excess_and_no_more_than_needed() {
    let mut node = Node::new();
    node.add(copy(CPU_BY_USE, amount(100, 700), amount(100, 700)), amount(1, 400), None);
    for used in [150, 260, 140] {
        node.add(copy(BY_USE, amount(100, 900), amount(100, 100)), amount(1, used), None);
    }
    node.look(5);
    assert_eq!(node.evicted, [2]);
}

#[test]
fn steep_rise_is_stopped_before_memory_is_short() {
    let mut node = Node::new();
    node.add(copy(BY_USE, amount(100, 900), amount(100, 100)), amount(1, 80), None);
    node.add(copy(Admission::default(), amount(100, 900), amount(100, 900)), amount(1, 400), None);
    node.look(1);
    node.uses(0, amount(1, 230));
    node.look(1);
    node.uses(0, amount(1, 380));
    node.look(1);
    assert_eq!(node.evicted, [0]);
}

#[test]
fn single_step_on_a_node_with_memory_to_spare_evicts_nothing() {
    let mut node = Node::new();
    node.add(copy(BY_USE, amount(100, 900), amount(100, 100)), amount(1, 10), None);
    node.add(copy(Admission::default(), amount(100, 900), amount(100, 900)), amount(1, 1), None);
    node.look(1);
    node.uses(0, amount(1, 350));
    node.look(5);
    assert_eq!(node.evicted, [0_u32; 0]);
}

#[test]
fn copy_of_the_old_program_leaves_the_free_room_to_the_rollout() {
    let mut old = copy(BY_USE, amount(1_000, 200), amount(100, 46));
    old.version.program = Program(7);
    let mut node = Node::new();
    node.add(old, amount(90, 40), week(170, amount(100, 40)));
    node.look(3 * HOUR);
    assert_eq!(node.promise(0), amount(100, 46));
}

#[test]
fn busy_node_gives_up_the_trimmed_copy_furthest_above_its_promise_until_it_calms() {
    let mut node = Node::new();
    node.add(copy(Admission::default(), amount(3_800, 10), amount(3_800, 10)), amount(2_500, 1), None);
    for used in [400, 900] {
        node.add(copy(CPU_BY_USE, amount(2_000, 10), amount(100, 10)), amount(used, 1), None);
    }
    node.look(2);
    assert_eq!(node.outgrown(), [0_u32; 0]);
    node.look(1);
    assert_eq!(node.outgrown(), [2]);
    assert!(node.steward.outgrown()[0].amount.cpu >= MilliCpu(900));
    node.uses(1, amount(910, 1));
    node.look(10);
    assert_eq!((node.outgrown(), node.reports), (vec![2], 1));
    node.uses(0, amount(100, 1));
    node.look(3);
    assert_eq!(node.outgrown(), [0_u32; 0]);
}

/// [`Node::carry_out`] judges each step.
#[test]
fn random_use_breaks_no_rule_and_steady_use_comes_to_rest() {
    let weeks = [None, week(100, amount(50, 30)), week(170, amount(50, 30)), week(170, amount(400, 90))];
    for seed in 0..20 {
        println!("seed {seed}");
        let mut random = fastrand::Rng::with_seed(seed);
        let mut node = Node::new();
        for _ in 0..5 {
            let admission = [BY_USE, CPU_BY_USE, Admission::default()][random.usize(..3)];
            let request = amount(800, if admission == BY_USE { 600 } else { 200 });
            let promise = admission.limit(amount(random.u64(10..800), random.u64(16..200)), request);
            node.add(copy(admission, request, promise), amount(1, 1), weeks[random.usize(..4)].clone());
        }
        for _ in 0..40 {
            node.uses(random.u32(..5), amount(random.u64(..1_500), random.u64(1..300)));
            node.now = node.now + Micros::from_secs(random.u64(..1_800));
            node.look(random.u32(1..5));
        }
        let rest = |node: &mut Node| {
            for _ in 0..100 {
                node.now = node.now + Micros::from_secs(6 * 3_600);
                node.look(1);
            }
            (node.resizes, node.reports)
        };
        assert_eq!(rest(&mut node), rest(&mut node));
    }
}

/// Returns a node without free capacity, whose only replica has a reservation of 100m and 100 MiB.
fn full_node(request: Use, used: Use, foreign: Use) -> Node {
    let mut node = Node::new();
    node.add(copy(BY_USE, request, amount(100, 100)), used, None);
    node.room.foreign = foreign;
    node.room.free = Use::default();
    node
}

#[test]
fn overcommitted_replica_moves_if_cpu_usage_with_foreign_workloads_exceeds_90_percent() {
    for (request, used, foreign, moves) in [
        (900, 600, 3_000, false),
        (900, 600, 3_001, true),
        (100, 600, 3_001, false),
        // The replica must also exceed its reservation by over 1 % of the node's CPU.
        (900, 140, 3_800, false),
        (900, 141, 3_800, true),
    ] {
        let mut node = full_node(amount(request, 100), amount(used, 1), amount(foreign, 0));
        node.look(3);
        assert_eq!(node.outgrown() == [0], moves, "{used}m of {request}m, foreign {foreign}m");
    }
}

#[test]
fn overcommitted_replica_is_evicted_if_memory_usage_with_foreign_workloads_exceeds_90_percent() {
    for (request, used, foreign, is_evicted) in
        [(900, 200, 700, false), (900, 200, 701, true), (100, 200, 701, false), (900, 100, 850, false)]
    {
        let mut node = full_node(amount(100, request), amount(1, used), amount(0, foreign));
        node.look(1);
        assert_eq!(node.evicted == [0], is_evicted, "{used} of {request} MiB, foreign {foreign} MiB");
    }
}

#[test]
fn evicted_replica_that_still_runs_is_evicted_again_after_30_seconds() {
    let mut node = full_node(amount(100, 900), amount(1, 200), amount(0, 800));
    // Looks are two seconds apart.
    node.look(15);
    assert_eq!(node.evicted, [0]);
    node.look(1);
    assert_eq!(node.evicted, [0, 0]);
}

#[test]
fn reservation_follows_the_week_only_from_10_percent_up_or_20_percent_and_10m_down() {
    for (reserved, learned, expected) in
        [(100, 109, 100), (100, 110, 110), (100, 81, 100), (100, 80, 80), (40, 31, 40), (40, 30, 30)]
    {
        let mut node = Node::new();
        let held = copy(CPU_BY_USE, amount(1_000, 100), amount(reserved, 100));
        node.add(held, amount(1, 1), week(170, amount(learned, 1)));
        node.look(1);
        node.now = node.now + PACE.hour();
        node.look(1);
        assert_eq!(node.promise(0).cpu, MilliCpu(expected), "{learned}m learned");
    }
}

#[test]
fn daily_mean_without_demand_decays_and_keeps_its_peak_until_the_next_day_ends() {
    let mut mean = DailyMean::new(MilliCpu(810));
    // Half a day weighs half as much as the mean, so two thirds remain.
    for expected in [(540, 810), (360, 810), (240, 810), (160, 360)] {
        mean.add(MilliCpu::ZERO, Micros::from_secs(12 * 3_600), PACE);
        assert_eq!((mean.now().0, mean.highest().0), expected);
    }
}

/// Returns the notes of one look after `pause`, each with the index of its replica. Nothing is carried out.
fn notes_after(node: &mut Node, pause: Micros) -> Vec<(u32, StewardNote)> {
    node.now = node.now + pause;
    let mut outputs = Vec::new();
    node.steward.look(node.now, &node.room, &node.observed, node.trimming, &mut outputs);
    let note = |output| match output {
        StewardOutput::Note(replica, note) => Some((replica.index, note)),
        _ => None,
    };
    outputs.into_iter().filter_map(note).collect()
}

#[test]
fn reservations_shrink_before_others_grow_into_exactly_the_freed_capacity() {
    let mut node = Node::new();
    let reserved = [amount(100, 115), amount(1_000, 50), amount(1_000, 115)];
    for promise in reserved {
        node.add(copy(BY_USE, amount(4_000, 200), promise), amount(1, 1), None);
    }
    node.room.free.cpu = MilliCpu::ZERO;
    node.look(1);
    let [busy, quiet] = [3_000, 100].map(|millicores| week(170, amount(millicores, 100)));
    for (seen, week) in node.observed.values_mut().zip([busy, quiet.clone(), quiet]) {
        seen.week = week;
    }
    let expected = [
        (2, StewardNote::Lowered { from: reserved[2], to: amount(100, 115) }),
        (1, StewardNote::Raised { from: reserved[1], to: amount(100, 115) }),
        (0, StewardNote::Raised { from: reserved[0], to: amount(1_900, 115) }),
    ];
    assert_eq!(notes_after(&mut node, PACE.hour()), expected);
}

#[test]
fn after_two_hours_without_a_week_running_replicas_share_the_free_capacity_in_order() {
    let mut node = Node::new();
    let from = amount(100, 100);
    for is_running in [false, true, true] {
        node.add(HeldCopy { is_running, ..copy(BY_USE, amount(3_000, 100), from) }, amount(1, 1), None);
    }
    node.look(1);
    assert_eq!(notes_after(&mut node, Micros::from_secs(7_199)), []);
    let restored = |millicores| StewardNote::Restored { from, to: amount(millicores, 100) };
    assert_eq!(notes_after(&mut node, Micros::from_secs(1)), [(1, restored(3_000)), (2, restored(900))]);
}

#[test]
fn reservation_is_not_lowered_while_a_resource_is_unmeasured() {
    let mut node = Node::new();
    let used = amount(100, 40);
    node.add(copy(BY_USE, amount(1_000, 200), amount(1_000, 200)), used, week(170, used));
    node.observed.get_mut(&replica(0)).unwrap().working_set = None;
    node.look(1);
    assert_eq!(notes_after(&mut node, PACE.hour()), []);
}

#[test]
fn unmeasured_neighbour_counts_with_its_reservation_if_it_runs() {
    for is_running in [true, false] {
        let mut node = full_node(amount(100, 900), amount(1, 200), Use::default());
        let neighbour = HeldCopy { is_running, ..copy(Admission::default(), amount(1, 750), amount(1, 750)) };
        node.room.copies.insert(replica(1), neighbour);
        node.look(1);
        assert_eq!(node.evicted == [0], is_running);
    }
}

#[test]
fn outgrown_replica_stays_listed_until_it_has_fitted_three_times_in_a_row() {
    let mut node = full_node(amount(100, 900), amount(1, 200), Use::default());
    node.look(1);
    node.uses(0, amount(1, 10));
    let is_listed = [(); 3].map(|()| {
        node.look(1);
        node.outgrown() == [0]
    });
    assert_eq!(is_listed, [true, true, false]);
}

#[test]
fn note_on_a_reservation_names_only_the_resources_that_change() {
    let note = |to| StewardNote::Lowered { from: amount(500, 64), to }.to_string();
    assert!(note(amount(100, 64)).contains("reservation is 100m of CPU in place of 500m:"));
    assert!(note(amount(500, 32)).contains("reservation is 32Mi of memory in place of 64Mi:"));
}
