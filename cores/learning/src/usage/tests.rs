//! Tests of meter, book and outbox, and the helpers of the steward's tests.

use std::collections::BTreeSet;
use std::sync::Arc;

use codeco_placement::ledger::{Ledger, LedgerConfig, LedgerRecord};
use codeco_protocol::api::load_manifests;
use codeco_protocol::ids::{
    AppName, AppUid, Incarnation, MemberId, Namespace, NodeName, ReplicaId, ServiceName,
};
use codeco_protocol::token::Token;
use codeco_protocol::units::{BootTime, Bytes, Micros, MilliCpu, WallTime};
use codeco_protocol::usage::{
    Admission, HOUR_MS_DEFAULT, Hour, JoinError, Limits, MIB, Maturity, ProfileBatch, Reading, ServiceKey,
    UsageProfile, Use, Version,
};

use super::*;

pub(super) const PACE: Pace = Pace { hour_ms: HOUR_MS_DEFAULT };
const CORES: MilliCpu = MilliCpu(4_000);

pub(super) fn amount(millicores: u64, mebibytes: u64) -> Use {
    Use { cpu: MilliCpu(millicores), memory: Bytes(mebibytes * MIB) }
}

pub(super) fn key(app: &str) -> ServiceKey {
    ServiceKey {
        namespace: Namespace::new("default").unwrap(),
        app: AppName::new(app).unwrap(),
        service: ServiceName::new("web").unwrap(),
    }
}

pub(super) fn replica(index: u32) -> ReplicaId {
    ReplicaId { app: AppUid(1), service: ServiceName::new("web").unwrap(), index }
}

pub(super) fn copy(admission: Admission, request: Use, promise: Use) -> HeldCopy {
    HeldCopy {
        token: Token::default(),
        key: key("shop"),
        version: Version::default(),
        admission,
        request,
        promise,
        limits: Limits::default(),
        is_running: true,
        is_stopping: false,
    }
}

pub(super) fn at_hour(hour: u64) -> WallTime {
    WallTime((480_000 + hour) * 3_600_000)
}

/// Returns a book in which `app` has used the same in each of these hours.
pub(super) fn book_with(app: &str, hours: std::ops::Range<u64>, used: Use) -> Book {
    let mut book = Book::new(HOUR_MS_DEFAULT, 64);
    for hour in hours {
        book.record(&key(app), at_hour(hour), Version::default(), used).unwrap();
    }
    book
}

fn reading(seconds: u64, cpu_ms: u64, mebibytes: u64) -> Reading {
    Reading {
        at: BootTime(seconds * 1_000_000),
        cpu_time: Micros::from_millis(cpu_ms),
        throttled_time: Some(Micros::ZERO),
        working_set: Bytes(mebibytes * MIB),
        memory_peak: None,
        memory_kills: Some(0),
    }
}

fn demand_of(meter: &mut Meter) -> Option<Use> {
    meter.take_demand(PACE.sample(), CORES).map(|(demand, _)| demand)
}

#[test]
fn throttled_time_counts_as_demand_up_to_the_capacity_and_users_see_the_true_use() {
    let mut meter = Meter::new(reading(0, 0, 10));
    meter.read(Reading { throttled_time: Some(Micros::from_secs(24)), ..reading(60, 6_000, 10) }, None);
    assert_eq!(demand_of(&mut meter), Some(amount(500, 10)));
    assert_eq!(meter.measured().cpu, Some(MilliCpu(100)));
    meter.read(Reading { throttled_time: Some(Micros::from_secs(999)), ..reading(120, 12_000, 10) }, None);
    assert_eq!(demand_of(&mut meter), Some(amount(4_000, 10)));
}

#[test]
fn frequent_looks_do_not_raise_a_profiles_cpu_and_miss_no_peak_of_memory() {
    let mut meter = Meter::new(reading(0, 0, 10));
    meter.read(reading(2, 2_000, 90), None);
    assert_eq!(meter.measured().cpu, Some(MilliCpu(1_000)));
    assert_eq!(demand_of(&mut meter), None);
    meter.read(reading(60, 3_000, 10), None);
    assert_eq!(demand_of(&mut meter), Some(amount(50, 90)));
}

#[test]
fn kill_for_memory_raises_the_peak_above_the_limit_once() {
    let killed = |seconds| Reading { memory_kills: Some(1), ..reading(seconds, 0, 10) };
    let mut meter = Meter::new(reading(0, 0, 100));
    meter.read(killed(60), Some(Bytes(400 * MIB)));
    assert_eq!(demand_of(&mut meter), Some(amount(0, 500)));
    meter.read(killed(120), Some(Bytes(400 * MIB)));
    assert_eq!(demand_of(&mut meter), Some(amount(0, 10)));
}

#[test]
fn counter_that_falls_gives_no_sample_and_a_repeated_reading_changes_nothing() {
    let mut meter = Meter::new(reading(0, 1_000, 10));
    meter.read(reading(30, 90_000, 10), None);
    meter.read(reading(60, 2_000, 10), None);
    assert_eq!(meter.recent(), None);
    assert_eq!(demand_of(&mut meter), None);
    meter.read(reading(120, 8_000, 10), None);
    meter.read(reading(120, 8_000, 10), None);
    assert_eq!(meter.measured().cpu, Some(MilliCpu(100)));
    assert_eq!(demand_of(&mut meter), Some(amount(100, 10)));
}

#[test]
fn learner_in_the_fastest_time_lapse_misses_no_hour_although_its_timer_is_late() {
    let pace = Pace { hour_ms: 100 };
    let held = copy(Admission::default(), amount(500, 64), amount(500, 64));
    let room =
        Room { capacity: amount(4_000, 4_096), copies: [(replica(0), held)].into(), ..Room::default() };
    let mut learner = NodeLearner::new(pace);
    let mut book = Book::new(pace.hour_ms, 1);
    let mut wall = at_hour(0);
    for look in 0..80 {
        wall.0 += 270;
        let at = BootTime(look * 270_000);
        let reading = Reading { at, cpu_time: Micros(at.0 / 10), ..reading(0, 0, 10) };
        learner.measure(wall, &room, &[(replica(0), Token::default(), reading)], &mut book).unwrap();
    }
    let week = book.week(&key("shop"), wall).unwrap();
    assert_eq!((week.maturity, week.known_hours, week.peak()), (Maturity::Whole, 168, amount(100, 10)));
}

/// Returns a ledger with one committed replica, after the `later` records.
fn ledger_with(generation: u64, token: Token, later: &[LedgerRecord]) -> Ledger {
    let manifest = "{apiVersion: codeco.he-codeco.eu/v1alpha1, kind: CodecoApp, metadata: {name: shop}, spec: \
                    {codecoapp-msspec: [{serviceName: web, podspec: {containers: [{name: c, image: i}]}}]}}";
    let app = load_manifests("shop.yaml", manifest).unwrap().remove(0);
    let spec = app.resolve(generation).unwrap().services.remove(0).workload;
    let config = LedgerConfig {
        id: MemberId(1),
        name: NodeName::new("n").unwrap(),
        labels: vec![],
        power: None,
        traits: Default::default(),
        lease: Default::default(),
        failover: None,
        first_nonce: 0,
    };
    let records = [
        LedgerRecord::Opened { node: config.id, incarnation: Incarnation(1) },
        LedgerRecord::Reserved { replica: replica(0), token, resources: spec.resources.clone() },
        LedgerRecord::Committed { replica: replica(0), token, spec },
    ];
    Ledger::recover(config, &[&records, later].concat(), Incarnation(1)).0
}

#[test]
fn learner_sees_a_new_generation_or_a_new_copy_of_a_known_replica() {
    let successor = Token { attempt: codeco_protocol::token::Attempt(7), ..Token::default() };
    let mut room = Room::default();
    for (generation, token) in [(1, Token::default()), (2, Token::default()), (2, successor)] {
        room.update(&ledger_with(generation, token, &[]));
        let copy = &room.copies[&replica(0)];
        assert_eq!((copy.version.generation, copy.token), (generation, token));
        assert!(!copy.is_running, "it still waits for its start");
    }
}

#[test]
fn copy_that_grows_while_it_stops_is_evicted_and_teaches_nothing() {
    let token = Token::default();
    let mut room = Room::default();
    room.update(&ledger_with(1, token, &[LedgerRecord::Stopping { replica: replica(0), token }]));
    room.capacity = amount(1_000, 640);
    let stopping = room.copies.get_mut(&replica(0)).expect("it still holds its memory");
    stopping.request = amount(100, 500);
    stopping.promise = amount(100, 100);

    let mut learner = NodeLearner::new(PACE);
    let mut book = Book::new(PACE.hour_ms, 1);
    let mut out = Vec::new();
    for (seconds, mebibytes) in [(0, 90), (120, 600)] {
        let readings = [(replica(0), token, reading(seconds, 0, mebibytes))];
        learner.measure(at_hour(0), &room, &readings, &mut book).unwrap();
        learner.steer(readings[0].2.at, at_hour(0), &room, &book, Trimming::Allowed, &mut out);
    }
    assert!(matches!(out[..], [StewardOutput::Evict { .. }]), "{out:?}");
    assert!(book.week(&key("shop"), at_hour(1)).is_none() && learner.usage(&room).is_empty());
}

#[test]
fn only_a_markedly_higher_peak_is_news() {
    let mut book = book_with("shop", 0..3, amount(400, 100));
    let mut is_news = |hour, used| {
        let before = book.news();
        book.record(&key("shop"), at_hour(hour), Version::default(), used).unwrap();
        book.news() > before
    };
    assert!(!is_news(3, amount(450, 110)));
    assert!(is_news(3, amount(700, 110)));
    assert!(is_news(4, amount(10, 200)));
}

#[test]
fn profile_with_another_hour_or_from_the_future_is_refused() {
    let mut book = book_with("shop", 0..3, amount(400, 100));
    let before = book.clone();
    let profile = |hour_ms, hour| UsageProfile::new(hour_ms, at_hour(hour), Version::default(), amount(1, 1));
    let other_hour = book.join(&key("new"), &profile(100, 2), at_hour(2));
    assert!(matches!(other_hour, Err(BookError::Refused(JoinError::OtherHour { .. }))));
    let ahead = book.join(&key("shop"), &profile(HOUR_MS_DEFAULT, 9), at_hour(2));
    assert_eq!(ahead, Err(BookError::Refused(JoinError::Ahead)));
    assert_eq!(book, before);
}

#[test]
fn full_book_gives_up_a_service_of_the_past_but_none_that_runs() {
    let mut book = Book::new(HOUR_MS_DEFAULT, 2);
    let mut record = |app, hour| book.record(&key(app), at_hour(hour), Version::default(), amount(1, 1));
    assert_eq!([record("old", 0), record("a", 9), record("b", 9)], [Ok(()); 3]);
    assert_eq!(record("c", 9), Err(BookError::Full(2)));
    assert_eq!(book.get(&key("old")), None);
    book.drop_stale(at_hour(200));
    assert!(book.is_empty());
}

#[test]
fn cached_week_follows_its_profile_and_ends_with_it() {
    let mut book = book_with("shop", 0..3, amount(400, 100));
    let mut cache = WeekCache::default();
    assert_eq!(cache.all(&book, at_hour(3))[&key("shop")].peak(), amount(400, 100));
    book.record(&key("shop"), at_hour(3), Version::default(), amount(900, 100)).unwrap();
    assert_eq!(cache.all(&book, at_hour(3))[&key("shop")].peak(), amount(900, 100));
    assert!(cache.all(&book, at_hour(400)).is_empty());
}

/// Carries all that waits from one book to another, and the answers back. Returns the number of profiles sent.
fn deliver(outbox: &mut Outbox, from: &mut Book, to: &mut Book, now: WallTime) -> usize {
    let mut sent = 0;
    while outbox.due().is_some() {
        let batch = ProfileBatch::from_bytes(&outbox.next_batch(from, now).to_bytes()).unwrap();
        sent += batch.profiles.len();
        batch.profiles.iter().for_each(|(key, profile)| to.join(key, profile, now).unwrap());
        for wanted in &batch.wanted {
            to.grant(wanted, now)
                .into_iter()
                .for_each(|profile| from.join(&wanted.key, profile, now).unwrap());
        }
        outbox.on_taken();
    }
    sent
}

#[test]
fn new_site_gets_a_week_that_the_hub_learns_shortly_after_the_first_wish() {
    let wall = at_hour(170);
    let mut lead = Book::new(HOUR_MS_DEFAULT, 64);
    let mut outbox = Outbox::new(Reader::Hub);
    let running = BTreeSet::from([key("shop"), key("unknown")]);
    outbox.fill(BootTime(0), wall, &lead, &running, Round::News);
    deliver(&mut outbox, &mut lead, &mut Book::new(HOUR_MS_DEFAULT, 64), wall);

    let mut hub = book_with("shop", 0..170, amount(200, 100));
    for _ in 0..10 {
        let Some(now) = outbox.next_wish() else { break };
        outbox.fill(now, wall, &lead, &running, Round::News);
        deliver(&mut outbox, &mut lead, &mut hub, wall);
        assert!(lead.is_whole(&key("shop"), wall));
    }
    assert_eq!((lead.len(), outbox.next_wish()), (1, None));
}

#[test]
fn node_sends_all_to_a_new_lead_then_news_at_once_and_the_last_hour_of_an_ended_job_in_turn() {
    let now = at_hour(5);
    let mut node = book_with("job", 0..5, amount(400, 100));
    node.record(&key("elsewhere"), now, Version::default(), amount(1, 1)).unwrap();
    let mut lead = Book::new(HOUR_MS_DEFAULT, 64);
    let mut outbox = Outbox::new(Reader::Lead);
    let mut round = |app: &str, used, running: &[ServiceKey], round| {
        node.record(&key(app), now, Version::default(), used).unwrap();
        outbox.fill(BootTime(0), now, &node, &running.iter().cloned().collect(), round);
        deliver(&mut outbox, &mut node, &mut lead, now)
    };
    let job = [key("job")];
    assert_eq!(round("job", amount(400, 100), &job, Round::News), 2);
    assert_eq!(round("job", amount(410, 100), &job, Round::News), 0);
    assert_eq!(round("job", amount(900, 100), &job, Round::News), 1);
    assert_eq!(round("job", amount(950, 100), &[], Round::News), 0);
    assert_eq!(round("elsewhere", amount(2, 1), &[], Round::Regular), 1);
    assert_eq!(round("job", amount(950, 100), &[], Round::Regular), 0);
    let hour = Hour::at(now, HOUR_MS_DEFAULT);
    assert_eq!(lead.get(&key("job")).unwrap().peak_in(hour), Some(amount(950, 100)));
}

#[test]
fn batch_that_was_not_taken_waits_and_is_sent_again() {
    let book = book_with("shop", 0..5, amount(400, 100));
    let mut outbox = Outbox::new(Reader::Deputy);
    outbox.fill(BootTime(0), at_hour(5), &book, &BTreeSet::from([key("shop")]), Round::News);
    let batch = outbox.next_batch(&book, at_hour(5));
    outbox.on_failure(batch.clone(), BootTime(7));
    assert!(outbox.due().is_some_and(|due| due > BootTime(7)));
    assert_eq!((batch.profiles.len(), outbox.next_batch(&book, at_hour(5))), (1, batch));
}

#[test]
fn largest_batch_fits_into_an_inspection_request() {
    let name = "a".repeat(63);
    let longest = ServiceKey {
        namespace: Namespace::new(name.clone()).unwrap(),
        app: AppName::new(name.clone()).unwrap(),
        service: ServiceName::new(name).unwrap(),
    };
    let book = book_with("shop", 0..400, amount(400, 100));
    let profile = Arc::clone(book.get(&key("shop")).unwrap());
    let batch = ProfileBatch {
        profiles: vec![(longest.clone(), profile); ProfileBatch::REQUEST_MAX],
        wanted: vec![book.wish_for(&longest, at_hour(400)); ProfileBatch::REQUEST_MAX],
        has_more: false,
    };
    assert!(batch.to_bytes().len() < 16_000, "{}", batch.to_bytes().len());
}

#[test]
fn measurement_after_the_clock_was_set_back_starts_a_new_profile() {
    let mut book = book_with("shop", 50..53, amount(400, 100));
    book.record(&key("shop"), at_hour(2), Version::default(), amount(10, 20)).unwrap();
    assert_eq!(book.profiles(), book_with("shop", 2..3, amount(10, 20)).profiles());
}

#[test]
fn joined_profile_is_ignored_if_unmeasured_for_more_than_a_week() {
    let profile = UsageProfile::new(HOUR_MS_DEFAULT, at_hour(0), Version::default(), amount(1, 1));
    for (hour, is_ignored) in [(168, false), (169, true)] {
        let mut book = Book::new(HOUR_MS_DEFAULT, 1);
        book.join(&key("shop"), &profile, at_hour(hour)).unwrap();
        assert_eq!(book.is_empty(), is_ignored, "hour {hour}");
    }
}

#[test]
fn full_book_replaces_a_profile_only_if_it_is_over_two_hours_older() {
    let mut book = Book::new(HOUR_MS_DEFAULT, 1);
    for (app, hour, result) in [("old", 0, Ok(())), ("new", 2, Err(BookError::Full(1))), ("new", 3, Ok(()))] {
        assert_eq!(book.record(&key(app), at_hour(hour), Version::default(), amount(1, 1)), result);
    }
}

#[test]
fn revision_advances_only_if_a_stale_profile_is_dropped() {
    let mut book = book_with("shop", 0..1, amount(1, 1));
    let before = book.revision();
    book.drop_stale(at_hour(168));
    assert_eq!(book.revision(), before);
    book.drop_stale(at_hour(169));
    assert!(book.revision() > before);
}

#[test]
fn partial_profile_is_sent_only_to_a_member_that_lacks_over_two_hours() {
    let book = book_with("shop", 0..10, amount(1, 1));
    for (lacking, is_sent) in [(2, false), (3, true)] {
        let wanted = book_with("shop", lacking..10, amount(1, 1)).wish_for(&key("shop"), at_hour(10));
        assert_eq!(book.grant(&wanted, at_hour(10)).is_some(), is_sent, "{lacking}");
    }
}

#[test]
fn sample_needs_40_ms_and_rounds_to_the_nearest_millicore() {
    for (span_ms, cpu) in [(39, None), (40, Some(25)), (60, Some(17)), (70, Some(14))] {
        let later = Reading { at: BootTime(span_ms * 1_000), ..reading(0, 1, 10) };
        assert_eq!(Sample::between(&reading(0, 0, 10), &later).map(|sample| sample.cpu.0), cpu);
    }
}

#[test]
fn demand_is_due_after_90_percent_of_a_minute() {
    let mut meter = Meter::new(reading(0, 0, 10));
    for (seconds, demand) in [(53, None), (54, Some(amount(0, 10)))] {
        meter.read(reading(seconds, 0, 10), None);
        assert_eq!(demand_of(&mut meter), demand);
    }
}

#[test]
fn node_is_measured_every_two_seconds_if_overcommitted_and_never_if_empty() {
    let learner = NodeLearner::new(PACE);
    assert_eq!(learner.period(&Room::default()), None);
    for (reserved, seconds) in [(500, 60), (499, 2)] {
        let held = copy(Admission::default(), amount(500, 64), amount(reserved, 64));
        let room = Room { copies: [(replica(0), held)].into(), ..Room::default() };
        assert_eq!(learner.period(&room), Some(Micros::from_secs(seconds)));
    }
}

#[test]
fn page_round_trips_unless_its_header_is_damaged() {
    let batch = ProfileBatch { profiles: vec![], wanted: vec![], has_more: true };
    let page = encode_page(&batch);
    let (&header, body) = page.split_first_chunk().unwrap();
    assert_eq!((page_len(header), decode_page(header, body)), (Some(body.len()), Some(batch)));
    let damaged = header.map(|byte| !byte);
    assert_eq!((page_len(damaged), decode_page(damaged, body)), (None, None));
}

#[test]
fn usage_shows_the_need_of_the_outgrown_replica_only_and_no_outdated_measurement() {
    let copies = [
        copy(Admission::default(), amount(900, 64), amount(100, 64)),
        copy(Admission::default(), amount(100, 64), amount(100, 64)),
    ];
    let copies = (0..).map(replica).zip(copies).collect();
    let room = Room { capacity: amount(1_000, 640), copies, ..Room::default() };
    let (mut learner, mut book) = (NodeLearner::new(PACE), Book::new(PACE.hour_ms, 1));
    for seconds in [0, 2, 4, 6] {
        let readings = [(replica(0), Token::default(), reading(seconds, seconds * 950, 10))];
        learner.measure(at_hour(0), &room, &readings, &mut book).unwrap();
        learner.steer(readings[0].2.at, at_hour(0), &room, &book, Trimming::Allowed, &mut Vec::new());
    }
    let [busy, other] = &learner.usage(&room)[..] else { panic!("two replicas run") };
    assert!(busy.needs.is_some_and(|needs| needs.cpu >= MilliCpu(950)), "{busy:?}");
    assert!(busy.measured.is_some() && other.needs.is_none(), "{busy:?} {other:?}");
    learner.measure(at_hour(0), &room, &[], &mut book).unwrap();
    assert!(learner.usage(&room)[0].measured.is_none());
}

#[test]
fn late_sample_in_a_time_lapse_counts_only_for_the_hours_that_it_spans() {
    let pace = Pace { hour_ms: 100 };
    let held = copy(Admission::default(), amount(500, 64), amount(500, 64));
    let room =
        Room { capacity: amount(4_000, 4_096), copies: [(replica(0), held)].into(), ..Room::default() };
    let (mut learner, mut book) = (NodeLearner::new(pace), Book::new(pace.hour_ms, 1));
    for at in [BootTime(0), BootTime(270_000)] {
        let readings = [(replica(0), Token::default(), Reading { at, ..reading(0, 0, 10) })];
        learner.measure(at_hour(0), &room, &readings, &mut book).unwrap();
    }
    assert_eq!(book.week(&key("shop"), at_hour(0)).unwrap().known_hours, 3);
}

#[test]
fn reader_of_a_book_gets_only_the_profiles_that_have_changed_since_its_revision() {
    let mut book = book_with("shop", 0..1, amount(1, 1));
    let seen = book.revision();
    book.record(&key("shop"), at_hour(0), Version::default(), amount(1, 1)).unwrap();
    book.record(&key("new"), at_hour(0), Version::default(), amount(1, 1)).unwrap();
    assert_eq!(book.changed_since(seen).collect::<Vec<_>>(), [&key("new")]);
    assert_eq!(book.news_since(seen).collect::<Vec<_>>(), [&key("new")]);
    assert_eq!((book.len(), book.profiles().len()), (2, 2));
}

#[test]
fn steady_usage_is_news_only_when_its_week_becomes_whole_or_its_program_changes() {
    let mut book = book_with("shop", 0..160, amount(400, 100));
    let mut is_news = |hour, version| {
        let before = book.news();
        book.record(&key("shop"), at_hour(hour), version, amount(400, 100)).unwrap();
        book.news() > before
    };
    assert_eq!((160..175).filter(|hour| is_news(*hour, Version::default())).count(), 1);
    assert!(is_news(175, Version { generation: 2, program: codeco_protocol::usage::Program(7) }));
}

#[test]
fn missing_week_is_requested_again_after_a_pause_and_a_whole_one_only_once_from_the_leader() {
    let running = BTreeSet::from([key("shop")]);
    let [partial, whole] = [5, 170].map(|hours| book_with("shop", 170 - hours..170, amount(1, 1)));
    for (reader, book, expected) in [
        (Reader::Hub, &partial, [1, 0, 1, 1]),
        (Reader::Hub, &whole, [0; 4]),
        (Reader::Lead, &whole, [1, 0, 0, 0]),
    ] {
        let mut outbox = Outbox::new(reader);
        let rounds = [(0, Round::News), (1, Round::News), (2, Round::News), (3, Round::Regular)];
        let requests = rounds.map(|(seconds, round)| {
            outbox.fill(BootTime(seconds * 1_000_000), at_hour(170), book, &running, round);
            outbox.next_batch(book, at_hour(170)).wanted.len()
        });
        assert_eq!(requests, expected, "{reader:?}");
    }
}

#[test]
fn back_off_of_an_outbox_resets_once_a_batch_is_taken() {
    let mut outbox = Outbox::new(Reader::Hub);
    let book = book_with("shop", 0..1, amount(1, 1));
    outbox.fill(BootTime(0), at_hour(0), &book, &BTreeSet::new(), Round::News);
    let fail = |outbox: &mut Outbox| {
        let batch = outbox.next_batch(&book, at_hour(0));
        outbox.on_failure(batch, BootTime(0));
        outbox.due().unwrap()
    };
    let first = fail(&mut outbox);
    assert!(fail(&mut outbox) > first);
    outbox.on_taken();
    assert_eq!(fail(&mut outbox), first);
}
