//! Watchers against a played broker, in virtual time.

use bytes::BytesMut;
use codeco_protocol::ids::MemberId;
use codeco_protocol::sources::SourceState::{Fresh, Gone, Stale, Unknown};
use codeco_protocol::sources::{ClassReport, NODE_SOURCES_MAX, Reach, SourceState, WatchState};
use codeco_protocol::units::{BootTime, Micros, WallTime};
use rumqttc::{Login, Packet, Publish, QoS};

use super::broker::Broker;
use super::choice::Peer;
use super::topics::Filter;
use super::watcher::{Fault, Watcher};
use crate::mdm::sources::moment::Moment;

const OWN: u128 = 5;
const BROKER: &str = "broker:1883";
const PONG: &[u8] = b"\xd0\0";

/// A watcher whose sources are stale after 30 s, and its broker.
struct Site {
    watcher: Watcher,
    now: Moment,
    /// The broker's return codes for CONNECT and SUBSCRIBE.
    codes: [u8; 2],
    /// False while the connection is half open.
    is_answering: bool,
    sent: Vec<Packet>,
    reports: Vec<ClassReport>,
    fault: Option<Fault>,
}

impl Site {
    fn at(host: &str, filter: Filter) -> Self {
        let broker = Broker { host: host.into(), port: 1883, is_tls: false };
        Self {
            watcher: Watcher::new(MemberId(OWN), filter, broker, Micros::from_secs(30)),
            now: Moment { boot: BootTime(0), wall: WallTime(1_000) },
            codes: [0, 0],
            is_answering: true,
            sent: Vec::new(),
            reports: Vec::new(),
            fault: None,
        }
    }

    fn plain() -> Self {
        Self::at("broker", Filter::Plain("line/+".into()))
    }

    fn sparkplug() -> Self {
        Self::at("broker", Filter::Sparkplug("spBv1.0/+/+/+/#".into())).connected()
    }

    fn connected(mut self) -> Self {
        let mut output = BytesMut::new();
        let login = Some(Login::new("me", "hunter2"));
        self.watcher.handle_connected(self.now, "id".into(), login, &mut output).unwrap();
        self.exchange(output, Vec::new());
        self
    }

    /// Delivers `incoming`, and lets the broker answer until the watcher is quiet.
    fn exchange(&mut self, mut output: BytesMut, mut incoming: Vec<u8>) {
        loop {
            let handled = self.watcher.handle_bytes(self.now, &std::mem::take(&mut incoming), &mut output);
            if let Err(fault) = handled.and_then(|_| self.watcher.handle_tick(self.now, &mut output)) {
                self.fault = Some(fault);
                self.watcher.handle_lost(self.now, &fault.to_string());
                output.clear();
            }
            self.reports.extend(self.watcher.take_report());
            if output.is_empty() {
                return;
            }
            while !output.is_empty() {
                let packet = Packet::read(&mut output, usize::MAX).unwrap();
                match packet {
                    _ if !self.is_answering => {}
                    Packet::Connect(_) => incoming.extend([0x20, 2, 0, self.codes[0]]),
                    Packet::Subscribe(_) => incoming.extend([0x90, 3, 0, 1, self.codes[1]]),
                    Packet::Unsubscribe(_) => incoming.extend([0xb0, 2, 0, 1]),
                    Packet::PingReq => incoming.extend(PONG),
                    _ => panic!("a watcher must not send {packet:?}"),
                }
                self.sent.push(packet);
            }
        }
    }

    fn receive(&mut self, bytes: Vec<u8>) {
        self.exchange(BytesMut::new(), bytes);
    }

    fn publish(&mut self, topic: &str) {
        self.receive(message(topic, b"{\"time\": 0}"));
    }

    fn replay_retained(&mut self, topic: &str) {
        let mut bytes = message(topic, b"1");
        bytes[0] |= 1;
        self.receive(bytes);
    }

    /// Lets time pass, with only the ticks that the watcher asks for.
    fn pass(&mut self, seconds: u64) {
        let end = self.now.boot + Micros::from_secs(seconds);
        while self.now.boot < end {
            let boot = self.watcher.next_tick().map_or(end, |tick| tick.min(end));
            assert!(boot > self.now.boot, "a tick that is due does nothing");
            self.now = Moment { boot, wall: WallTime(1_000 + boot.0 / 1_000) };
            self.receive(Vec::new());
        }
    }

    fn see(&mut self, peers: &[Peer]) {
        self.watcher.handle_peers(self.now, peers);
        self.receive(Vec::new());
    }

    fn report(&self) -> &ClassReport {
        self.reports.last().unwrap()
    }

    fn states(&self) -> Vec<(&str, SourceState)> {
        self.report().sources.iter().map(|source| (source.id.as_str(), source.state())).collect()
    }

    fn has_reported(&self, state: SourceState) -> bool {
        self.reports.iter().flat_map(|report| &report.sources).any(|source| source.state() == state)
    }

    fn subscriptions(&self) -> usize {
        self.sent.iter().filter(|packet| matches!(packet, Packet::Subscribe(_))).count()
    }
}

fn message(topic: &str, payload: &[u8]) -> Vec<u8> {
    let mut bytes = BytesMut::new();
    Publish::new(topic, QoS::AtMostOnce, payload).write(&mut bytes).unwrap();
    bytes.to_vec()
}

/// A birth or death of the edge node `n` in the session `number`.
fn of_session(kind: &str, number: u8) -> Vec<u8> {
    message(&format!("spBv1.0/g/{kind}/n"), &[&b"\x12\x09\x0a\x05bdSeq\x58"[..], &[number]].concat())
}

fn peer(id: u128, watch: WatchState, topics: &[&str]) -> Peer {
    let topics = topics.iter().map(|topic| (*topic).to_owned()).collect();
    Peer { id: MemberId(id), is_live: true, watch, broker: BROKER.into(), topics }
}

#[test]
fn source_is_stale_after_its_silence_and_dated_by_its_last_data() {
    let mut site = Site::plain().connected();
    site.pass(7);
    site.publish("line/7");
    let source = &site.report().sources[0];
    assert_eq!(source.address, "mqtt://broker:1883/line/7");
    assert_eq!(source.attributes["topic"], "line/7");
    site.pass(29);
    assert_eq!(site.states(), [("7", Fresh)]);
    site.pass(1);
    assert_eq!(site.states(), [("7", Stale)]);
    assert_eq!(site.report().sources[0].since_ms, 8_000);
    site.publish("line/7");
    assert_eq!(site.states(), [("7", Fresh)]);
}

#[test]
fn steady_topics_make_no_report_and_few_pings() {
    let mut site = Site::plain().connected();
    let round: Vec<u8> = (0..100).flat_map(|line| message(&format!("line/{line}"), b"1")).collect();
    site.receive(round.clone());
    let (reports, sent) = (site.reports.len(), site.sent.len());
    for _ in 0..60 {
        site.pass(10);
        site.receive(round.clone());
    }
    assert_eq!(site.reports.len(), reports);
    assert_eq!(site.sent.len() - sent, 20);
}

#[test]
fn retained_message_only_names_its_source() {
    let mut site = Site::plain().connected();
    site.replay_retained("line/7");
    assert_eq!(site.states(), [("7", Unknown)]);
    site.pass(30);
    site.replay_retained("line/7");
    assert_eq!(site.states(), [("7", Stale)]);
    assert!(!site.has_reported(Fresh));
}

#[test]
fn clearing_a_retained_message_is_no_data() {
    let mut site = Site::plain().connected();
    site.replay_retained("line/7");
    site.pass(30);
    site.receive([message("line/7", b""), message("line/8", b"")].concat());
    site.pass(1);
    assert_eq!(site.states(), [("7", Stale)]);
    assert!(!site.has_reported(Fresh));
}

#[test]
fn filter_without_wildcards_names_its_source() {
    let mut site = Site::at("broker", Filter::Plain("line/7".into())).connected();
    site.pass(30);
    assert_eq!(site.states(), [("line/7", Stale)]);
}

#[test]
fn half_open_connection_makes_sources_unknown_and_silence_counts_anew() {
    let mut site = Site::plain().connected();
    site.publish("line/7");
    site.is_answering = false;
    site.pass(3_600);
    assert_eq!(site.fault, Some(Fault::Silent));
    assert_eq!(site.report().watch(), WatchState::Blind);
    assert_eq!(site.states(), [("7", Unknown)]);

    site.is_answering = true;
    let mut site = site.connected();
    site.pass(29);
    assert!(!site.has_reported(Stale));
    site.pass(1);
    assert_eq!(site.states(), [("7", Stale)]);
}

#[test]
fn node_that_was_paused_reads_what_has_waited_before_it_judges() {
    let mut site = Site::plain().connected();
    site.publish("line/7");
    site.now.boot = site.now.boot + Micros::from_secs(600);
    site.is_answering = false;
    site.receive(Vec::new());
    site.receive([message("line/7", b"1"), PONG.to_vec()].concat());
    assert!(!site.has_reported(Stale) && site.fault.is_none());
}

#[test]
fn watcher_that_is_behind_calls_no_source_stale() {
    let mut site = Site::plain().connected();
    site.publish("line/7");
    site.is_answering = false;
    site.pass(30);
    site.receive([message("line/8", &vec![0; 1 << 20]), PONG.to_vec()].concat());
    assert_eq!(site.states(), [("7", Unknown), ("8", Fresh)]);
    assert!(site.report().problem.contains("narrow the topic"));

    site.is_answering = true;
    site.pass(30);
    assert!(!site.has_reported(Stale), "the flood may have ended a moment ago");
    site.pass(30);
    assert_eq!(site.states(), [("7", Stale), ("8", Stale)]);
    assert_eq!(site.report().problem, "");
}

#[test]
fn answer_behind_a_busy_stream_changes_no_round_trip() {
    let mut site = Site::plain().connected();
    site.is_answering = false;
    for _ in 0..5 {
        site.pass(31);
        site.receive([message("line/7", &[0; 4_000]), PONG.to_vec()].concat());
    }
    assert_eq!((site.report().round_trip_us, site.fault), (Some(0), None));
}

#[test]
fn flood_of_topics_displaces_no_source_and_stops_being_news() {
    let mut site = Site::plain().connected();
    site.publish("line/real");
    let flood = |from: u32| {
        (from..from + 2_000).flat_map(|n| message(&format!("line/{n}"), b"1")).collect::<Vec<u8>>()
    };
    site.receive(flood(0));
    assert_eq!((site.report().sources.len(), site.report().left_out), (NODE_SOURCES_MAX, 1_000));
    let reports = site.reports.len();
    site.receive(flood(2_000));
    assert_eq!(site.reports.len(), reports);

    for _ in 0..200 {
        site.pass(20);
        site.publish("line/real");
    }
    assert_eq!((site.states(), site.report().left_out), (vec![("real", Fresh)], 0));
}

#[test]
fn topic_that_cannot_be_listed_is_counted_and_ends_no_connection() {
    let mut site = Site::plain().connected();
    site.publish(&format!("line/{}", "x".repeat(60_000)));
    site.publish(&format!("line/{}", "x".repeat(240)));
    site.publish("line/\u{1b}[2J");
    site.receive(b"\x30\x08\0\x06line/\xff".to_vec());
    assert_eq!((site.states(), site.report().left_out, site.fault), (Vec::new(), 4, None));
}

#[test]
fn refusals_and_nonsense_are_named_without_the_password() {
    for (codes, fault) in
        [([5, 0], Fault::Credentials), ([3, 0], Fault::Refused(3)), ([0, 0x80], Fault::Subscription)]
    {
        let site = Site { codes, ..Site::plain() }.connected();
        assert_eq!(site.fault, Some(fault));
        assert!(site.reports.iter().all(|report| report.watch() == WatchState::Blind));
        assert!(site.report().problem.starts_with("broker broker:1883: it refuses"));
        assert!(!format!("{:?}", site.reports).contains("hunter2"));
    }
    let mut site = Site::plain().connected();
    site.receive(b"HTTP/1.1 400".to_vec());
    assert_eq!(site.fault, Some(Fault::Malformed));
}

#[test]
fn successor_takes_over_the_topics_so_that_a_dead_sensor_becomes_stale() {
    let mut site = Site::plain();
    let watcher = peer(9, WatchState::Watching, &["line/7", "line/8", "other/1"]);
    site.see(&[watcher]);
    let mut site = site.connected();
    site.pass(600);
    assert_eq!(
        (site.report().watch(), site.states(), site.subscriptions()),
        (WatchState::Reaching, Vec::new(), 0)
    );
    assert!(site.report().round_trip_us.is_some());

    // The watcher has restarted, and its new life lists nothing.
    site.see(&[peer(9, WatchState::Blind, &[])]);
    assert_eq!(site.states(), [("7", Unknown), ("8", Unknown)]);
    site.pass(20);
    site.publish("line/8");
    site.pass(10);
    assert_eq!(site.states(), [("7", Stale), ("8", Fresh)]);
}

#[test]
fn lowest_live_node_subscribes_and_the_higher_of_two_watchers_gives_way() {
    let dead = Peer { is_live: false, ..peer(1, WatchState::Watching, &["line/7"]) };
    let mut site = Site::plain();
    site.see(&[dead.clone(), peer(2, WatchState::Reaching, &[])]);
    let mut site = site.connected();
    assert_eq!(site.report().watch(), WatchState::Reaching);
    site.see(&[dead, peer(2, WatchState::Blind, &[]), peer(6, WatchState::Reaching, &[])]);
    assert_eq!((site.report().watch(), site.states()), (WatchState::Watching, vec![("7", Unknown)]));
    site.see(&[peer(2, WatchState::Reaching, &[]), peer(6, WatchState::Watching, &[])]);
    assert_eq!(site.report().watch(), WatchState::Watching);
    site.see(&[peer(2, WatchState::Watching, &[])]);
    site.publish("line/7");
    assert_eq!((site.report().watch(), site.states()), (WatchState::Reaching, Vec::new()));
    assert!(matches!(site.sent.last(), Some(Packet::Unsubscribe(_))));
}

#[test]
fn nodes_without_a_common_broker_each_subscribe_for_themselves() {
    for (host, theirs) in [("broker", "other:1883"), ("localhost", "localhost:1883")] {
        let mut site = Site::at(host, Filter::Plain("line/+".into()));
        site.see(&[Peer { broker: theirs.into(), ..peer(1, WatchState::Watching, &["line/7"]) }]);
        let site = site.connected();
        let report = site.report();
        assert_eq!(
            (report.watch(), report.reach(), site.states()),
            (WatchState::Watching, Reach::Node, Vec::new())
        );
    }
}

#[test]
fn sparkplug_lives_from_birth_to_death_however_silent() {
    let mut site = Site::sparkplug();
    site.receive(of_session("NBIRTH", 1));
    site.publish("spBv1.0/g/DBIRTH/n/a");
    site.publish("spBv1.0/g/DDATA/n/b");
    site.publish("spBv1.0/g/DDATA/n2/a");
    site.publish("spBv1.0/g/DCMD/n/c");
    site.replay_retained("spBv1.0/g/NDEATH/n");
    site.replay_retained("spBv1.0/g/NBIRTH/old");
    site.pass(3_600);
    site.publish("spBv1.0/g/DDEATH/n/b");
    let others = [("g/n2", Fresh), ("g/n2/a", Fresh), ("g/old", Unknown)];
    assert_eq!(site.states(), [[("g/n", Fresh), ("g/n/a", Fresh), ("g/n/b", Gone)], others].concat());
    site.receive(of_session("NDEATH", 1));
    assert_eq!(site.states(), [[("g/n", Gone), ("g/n/a", Gone), ("g/n/b", Gone)], others].concat());
}

#[test]
fn late_death_of_an_earlier_session_ends_nothing() {
    let mut site = Site::sparkplug();
    site.receive(of_session("NBIRTH", 1));
    site.publish("spBv1.0/g/DBIRTH/n/a");
    site.receive(of_session("NBIRTH", 1));
    assert_eq!(site.states(), [("g/n", Fresh), ("g/n/a", Fresh)]);
    site.receive(of_session("NBIRTH", 2));
    site.receive(of_session("NDEATH", 1));
    assert_eq!(site.states(), [("g/n", Fresh), ("g/n/a", Unknown)]);
}
