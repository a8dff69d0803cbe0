//! The core of the connector: one node's talk with one broker.
//!
//! The shell calls `handle_connected`, then `handle_bytes` and `handle_tick` until one fails or the connection ends,
//! then `handle_lost`. After each it sends the output and calls `take_report`. A tick is due at `next_tick`, and after
//! new bytes or peers.
//!
//! Silence alone makes no source stale, because a half-open connection or a paused node is silent too. When a source is
//! overdue, the watcher pings. The answer comes behind all earlier messages, and so proves that none was missed.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use bytes::BytesMut;
use codeco_protocol::ids::MemberId;
use codeco_protocol::sources::{ClassReport, SOURCE_TEXT_MAX, WatchState};
use codeco_protocol::units::{BootTime, Micros};
use rumqttc::{Connect, Login, Packet, QoS, Subscribe, Unsubscribe};

use super::book::Book;
use super::broker::Broker;
use super::choice::{Peer, Rivals};
use super::packets::{Incoming, Malformed, Reader};
use super::topics::Filter;
use crate::mdm::sources::endpoint::is_own_host;
use crate::mdm::sources::freshness::{ROUND_TRIP_SAMPLES, RoundTrip};
use crate::mdm::sources::moment::Moment;

/// Longest silence of a broker that owes an answer.
pub(super) const SILENCE_MAX: Micros = Micros::from_secs(10);
/// Longest wait for an answer behind other bytes. It is below the keep-alive, which the broker would enforce.
const ANSWER_WAIT_MAX: Micros = Micros::from_secs(100);
/// The broker drops a client that is silent for one and a half times as long (MQTT-3.1.2-24).
const KEEP_ALIVE_SECONDS: u16 = 120;
/// Bounds of the time between two pings when no source is overdue.
const PING_INTERVAL_MIN: Micros = Micros::from_secs(10);
const PING_INTERVAL_MAX: Micros = Micros::from_secs(60);
/// Least time between two pings.
const PING_GAP_MIN: Micros = Micros::from_millis(250);
/// Bytes at once from which a stream may count as busy. The shell then rests before it reads on, so an answer behind
/// them tells no round trip.
pub(super) const BUSY_BYTES: usize = 2 << 10;
/// Bytes between a ping and its answer above which the watcher counts as behind. A broker drops the messages of such a
/// subscriber (mosquitto.conf(5), `max_queued_messages`).
const BACKLOG_BYTES_MAX: usize = 256 << 10;
/// Bytes that are kept of a message: enough to tell that a topic is too long.
const PLAIN_BYTES_MAX: usize = 2 + SOURCE_TEXT_MAX + 1;
/// The same for Sparkplug, whose births are searched for the number of their session.
const SPARKPLUG_BYTES_MAX: usize = 64 << 10;
/// Identifier of the one request that may be under way.
const PACKET_ID: u16 = 1;
/// Return code of a refused subscription (section 3.9.3).
const SUBSCRIPTION_REFUSED: u8 = 0x80;

/// The reason why a watcher gives up a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum Fault {
    #[error("it does not speak MQTT 3.1.1; check the port and `tls`")]
    Malformed,
    #[error("it does not answer")]
    Silent,
    #[error("it refuses the user name or the password; check the class's `credentials` on this node")]
    Credentials,
    #[error("it refuses the connection with code {0}")]
    Refused(u8),
    #[error("it refuses the subscription; check the user's permissions for the topic")]
    Subscription,
    #[error("the user name, the password or the topic is too long for MQTT")]
    TooLong,
}

impl From<Malformed> for Fault {
    fn from(_: Malformed) -> Self {
        Self::Malformed
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// CONNECT is unanswered.
    Greeting,
    /// So many pings are still to be answered. A round trip that is corrected later would send all sources again.
    Measuring(usize),
    /// The node only checks that it reaches the broker.
    Connected,
    /// SUBSCRIBE is unanswered. Messages may come already (section 3.8.4).
    Subscribing,
    Subscribed,
}

#[derive(Debug)]
struct Connection {
    stage: Stage,
    /// Time of the last CONNECT or SUBSCRIBE.
    asked: BootTime,
    /// Time of the last bytes.
    heard: BootTime,
    /// Time of the last ping.
    pinged: BootTime,
    /// The bytes that have come since that ping, while it is unanswered.
    backlog: Option<usize>,
    /// True if the last answer came behind too many bytes. The flood may have lasted until just before the next.
    was_behind: bool,
}

impl Connection {
    /// Returns the time of the oldest request that is unanswered.
    fn waiting_since(&self) -> Option<BootTime> {
        let request = matches!(self.stage, Stage::Greeting | Stage::Subscribing).then_some(self.asked);
        request.into_iter().chain(self.backlog.map(|_| self.pinged)).min()
    }

    fn deadline(&self) -> Option<BootTime> {
        let since = self.waiting_since()?;
        Some((since.max(self.heard) + SILENCE_MAX).min(since + ANSWER_WAIT_MAX))
    }

    fn ping(&mut self, now: BootTime, output: &mut BytesMut) -> Result<(), Fault> {
        self.pinged = now;
        self.backlog = Some(0);
        send(&Packet::PingReq, output)
    }
}

/// One node's watch on the topics of one class.
#[derive(Debug)]
pub(super) struct Watcher {
    own: MemberId,
    broker: Broker,
    stale_after: Micros,
    book: Book,
    rivals: Rivals,
    reader: Reader,
    connection: Option<Connection>,
    watch: WatchState,
    problem: String,
    round_trip: RoundTrip,
    /// True from a subscription until another node has one. Only then are the topics published, so that a lost broker
    /// does not make every node repeat them.
    is_listing: bool,
    is_changed: bool,
}

impl Watcher {
    pub(super) fn new(own: MemberId, filter: Filter, broker: Broker, stale_after: Micros) -> Self {
        Self {
            own,
            stale_after,
            rivals: Rivals::new(&broker, &[]),
            reader: reader(&filter),
            book: Book::new(filter, broker.clone(), stale_after),
            broker,
            connection: None,
            watch: WatchState::Blind,
            problem: String::new(),
            round_trip: RoundTrip::default(),
            is_listing: false,
            is_changed: true,
        }
    }

    /// Takes the topics that this node listed before its restart.
    pub(super) fn handle_recalled(&mut self, now: Moment, topics: &[String]) {
        for topic in topics {
            self.book.learn(now, topic);
        }
        self.is_listing |= !topics.is_empty();
    }

    /// Takes the reports of the other nodes. A node keeps the topics of the watcher, so that as its successor it misses
    /// no source that has fallen silent meanwhile.
    pub(super) fn handle_peers(&mut self, now: Moment, peers: &[Peer]) {
        let rivals = Rivals::new(&self.broker, peers);
        self.is_changed |= rivals.reach != self.rivals.reach;
        self.rivals = rivals;
        let is_subscriber = self.is_subscriber();
        let is_led = !is_subscriber && rivals.watcher.is_some();
        if is_led {
            self.is_changed |= std::mem::take(&mut self.is_listing);
            self.book.clear();
        }
        // Another node's loopback is another broker.
        if is_own_host(&self.broker.host) {
            return;
        }
        let authority = self.broker.authority();
        // The list of a failed node would bring back what a watcher has forgotten since.
        let counts = |peer: &&Peer| peer.broker == authority && (peer.is_live || !(is_subscriber || is_led));
        for topic in peers.iter().filter(counts).flat_map(|peer| &peer.topics) {
            self.book.learn(now, topic);
        }
    }

    fn is_subscriber(&self) -> bool {
        self.connection.as_ref().is_some_and(|it| matches!(it.stage, Stage::Subscribing | Stage::Subscribed))
    }

    /// Greets the broker over a new connection.
    pub(super) fn handle_connected(
        &mut self,
        now: Moment,
        client_id: String,
        login: Option<Login>,
        output: &mut BytesMut,
    ) -> Result<(), Fault> {
        self.reader = reader(self.book.filter());
        let (asked, heard, pinged) = (now.boot, now.boot, now.boot);
        self.connection = Some(Connection {
            stage: Stage::Greeting,
            asked,
            heard,
            pinged,
            backlog: None,
            was_behind: false,
        });
        let connect = Connect { keep_alive: KEEP_ALIVE_SECONDS, login, ..Connect::new(client_id) };
        send(&Packet::Connect(connect), output)
    }

    /// Makes all sources unknown, because the connection has ended or could not be made.
    pub(super) fn handle_lost(&mut self, now: Moment, reason: &str) {
        self.connection = None;
        self.round_trip = RoundTrip::default();
        self.book.start_anew(now);
        self.set(WatchState::Blind, format!("broker {}: {reason}", self.broker.authority()));
    }

    fn set(&mut self, watch: WatchState, problem: String) {
        self.is_changed |= watch != self.watch || problem != self.problem;
        self.watch = watch;
        self.problem = problem;
    }

    /// Takes bytes from the broker, and returns the number of packets that they complete.
    pub(super) fn handle_bytes(
        &mut self,
        now: Moment,
        mut bytes: &[u8],
        output: &mut BytesMut,
    ) -> Result<usize, Fault> {
        let mut packets = 0;
        while let Some(connection) = self.connection.as_mut().filter(|_| !bytes.is_empty()) {
            let before = bytes.len();
            let packet = self.reader.read(&mut bytes)?;
            connection.heard = now.boot;
            connection.backlog =
                connection.backlog.map(|backlog| backlog.saturating_add(before - bytes.len()));
            let Some(packet) = packet else { break };
            packets += 1;
            match (connection.stage, packet) {
                (Stage::Greeting, Incoming::Connected(0)) => {
                    connection.stage = Stage::Measuring(ROUND_TRIP_SAMPLES);
                    connection.ping(now.boot, output)?;
                }
                // Section 3.2.2.3. Mosquitto answers a wrong password with 5, «not authorized».
                (Stage::Greeting, Incoming::Connected(4 | 5)) => return Err(Fault::Credentials),
                (Stage::Greeting, Incoming::Connected(code)) => return Err(Fault::Refused(code)),
                (Stage::Greeting, _) | (_, Incoming::Connected(_)) => return Err(Fault::Malformed),
                (Stage::Subscribing, Incoming::Subscribed(SUBSCRIPTION_REFUSED)) => {
                    return Err(Fault::Subscription);
                }
                (Stage::Subscribing, Incoming::Subscribed(_)) => {
                    connection.stage = Stage::Subscribed;
                    self.is_listing = true;
                    self.set(WatchState::Watching, String::new());
                }
                (Stage::Subscribing | Stage::Subscribed, Incoming::Message(message)) => {
                    self.book.handle_message(now, message);
                }
                (_, Incoming::Pong) => self.handle_pong(now, output)?,
                // Messages that were under way when the node gave way.
                (_, Incoming::Message(_) | Incoming::Subscribed(_) | Incoming::Unsubscribed) => {}
            }
        }
        Ok(packets)
    }

    fn handle_pong(&mut self, now: Moment, output: &mut BytesMut) -> Result<(), Fault> {
        let Some(connection) = &mut self.connection else { return Ok(()) };
        let Some(backlog) = connection.backlog.take() else { return Ok(()) };
        let (stage, pinged) = (connection.stage, connection.pinged);
        let is_behind = backlog > BACKLOG_BYTES_MAX;
        let was_behind = std::mem::replace(&mut connection.was_behind, is_behind);
        if backlog < BUSY_BYTES {
            self.is_changed |= self.round_trip.record(now.boot.since(pinged));
        }
        match stage {
            Stage::Measuring(left @ 2..) => {
                connection.stage = Stage::Measuring(left - 1);
                connection.ping(now.boot, output)?;
            }
            Stage::Measuring(_) => connection.stage = Stage::Connected,
            Stage::Subscribed if is_behind || was_behind => {
                self.book.handle_gaps(now);
                let problem =
                    "the broker sends more than a node reads, so silence proves nothing: narrow the topic";
                self.set(WatchState::Watching, problem.to_owned());
            }
            Stage::Subscribed => {
                self.book.handle_complete(pinged);
                self.set(WatchState::Watching, String::new());
            }
            Stage::Greeting | Stage::Connected | Stage::Subscribing => {}
        }
        Ok(())
    }

    /// Does what is due.
    pub(super) fn handle_tick(&mut self, now: Moment, output: &mut BytesMut) -> Result<(), Fault> {
        let next_ping = self.next_ping();
        let Some(connection) = &mut self.connection else { return Ok(()) };
        if connection.deadline().is_some_and(|deadline| deadline <= now.boot) {
            return Err(Fault::Silent);
        }
        if next_ping.is_some_and(|at| at <= now.boot) {
            connection.ping(now.boot, output)?;
        }
        match connection.stage {
            Stage::Connected if self.rivals.should_take_over(self.own) => {
                connection.stage = Stage::Subscribing;
                connection.asked = now.boot;
                self.book.start_anew(now);
                // With QoS 0 and a clean session, the broker stores nothing for this client.
                let subscribe = Subscribe::new(self.book.filter().subscription(), QoS::AtMostOnce);
                send(&Packet::Subscribe(Subscribe { pkid: PACKET_ID, ..subscribe }), output)
            }
            Stage::Subscribed if self.rivals.should_give_way(self.own) => {
                connection.stage = Stage::Connected;
                self.book.start_anew(now);
                self.is_listing = false;
                self.set(WatchState::Reaching, String::new());
                let topics = vec![self.book.filter().subscription()];
                send(&Packet::Unsubscribe(Unsubscribe { pkid: PACKET_ID, topics }), output)
            }
            Stage::Connected => {
                self.set(WatchState::Reaching, String::new());
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn next_ping(&self) -> Option<BootTime> {
        let connection =
            self.connection.as_ref().filter(|connection| connection.waiting_since().is_none())?;
        if connection.stage != Stage::Subscribed {
            return Some(connection.pinged + PING_INTERVAL_MAX);
        }
        let regular = connection.pinged + self.stale_after.clamp(PING_INTERVAL_MIN, PING_INTERVAL_MAX);
        let overdue = self.book.next_overdue().unwrap_or(regular);
        Some(overdue.clamp(connection.pinged + PING_GAP_MIN, regular))
    }

    /// Returns the time of the next tick; `None` without a connection.
    pub(super) fn next_tick(&self) -> Option<BootTime> {
        self.connection.as_ref()?.deadline().or_else(|| self.next_ping())
    }

    /// Returns the time of the oldest request that the broker has not answered.
    pub(super) fn waiting_since(&self) -> Option<BootTime> {
        self.connection.as_ref()?.waiting_since()
    }

    /// Returns the topics that this node publishes.
    pub(super) fn listed_topics(&self) -> Vec<String> {
        self.book.topics().filter(|_| self.is_listing).map(str::to_owned).collect()
    }

    /// Returns whether the report may differ from the last that was taken.
    pub(super) fn has_news(&mut self) -> bool {
        self.is_changed |= self.book.take_change() && self.is_listing;
        self.is_changed
    }

    /// Returns the report, if it may have changed.
    pub(super) fn take_report(&mut self) -> Option<ClassReport> {
        if !self.has_news() {
            return None;
        }
        self.is_changed = false;
        Some(ClassReport {
            watch: self.watch.into(),
            reach: self.rivals.reach.into(),
            sources: if self.is_listing { self.book.sources() } else { Vec::new() },
            left_out: if self.is_listing { self.book.left_out() } else { 0 },
            problem: self.problem.clone(),
            round_trip_us: self.round_trip.published_us().filter(|_| self.watch != WatchState::Blind),
            broker: self.broker.authority(),
            ..ClassReport::default()
        })
    }
}

fn reader(filter: &Filter) -> Reader {
    Reader::new(match filter {
        Filter::Plain(_) => PLAIN_BYTES_MAX,
        Filter::Sparkplug(_) => SPARKPLUG_BYTES_MAX,
    })
}

/// Encodes a packet. Its texts have lengths of 16 bits, which `rumqttc` does not check.
fn send(packet: &Packet, output: &mut BytesMut) -> Result<(), Fault> {
    packet.write(output, u16::MAX.into()).map(drop).map_err(|_| Fault::TooLong)
}
