//! Measures how long one member's change takes to reach all others, over the connections of an idle cluster.
//!
//! Each connection runs the production gossip sender ([`GossipSender`]). Members store only the maps of those
//! that will publish a change. Unchanged maps delay nothing, and all maps of ten thousand members would not
//! fit in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use codeco_membership::spread::lazy_push::MapRequests;
use codeco_membership::spread::maps;
use codeco_membership::spread::maps::{MapChangeLog, is_behind};
use codeco_membership::spread::sender::{GossipSender, GossipSource, Outgoing};
use codeco_membership::{OwnState, Signer, StateError, View, Views};
use codeco_protocol::coordinate::Coordinate;
use codeco_protocol::gossip::{Fact, FactKey, GossipMessage, Hint, MapVersion, SealedDelta};
use codeco_protocol::ids::{Identity, MemberId};
use codeco_protocol::units::{BootTime, Micros};

use super::scenarios::{TIMEOUT, seconds};
use super::world::{DELAY, World};
use crate::engine::queue::Queue;

/// Time allowed for the initial exchange, and between two changes.
const PAUSE: Micros = Micros::from_secs(2);
/// The key of the fact that is changed. Any fact would do.
const FACT: &FactKey = &FactKey::Dialable;
/// Minimum interval between two sends on a stream.
const SEND_INTERVAL_MIN: Micros = Micros::from_millis(1);

/// One member's views of the members that publish changes.
struct SpreadMember {
    own: Identity,
    state: OwnState,
    views: Views,
    asking: MapRequests,
    relayed: MapChangeLog,
    changing: Arc<BTreeSet<MemberId>>,
}

impl SpreadMember {
    fn has(&self, owner: MemberId) -> Option<MapVersion> {
        if owner == self.own.id { Some(self.state.mark()) } else { self.views.get(owner).map(View::mark) }
    }

    fn learn(&mut self, now: BootTime, sealed: SealedDelta, is_direct: bool) -> Result<(), StateError> {
        if self.views.is_newer(sealed.owner.id, &sealed.delta) {
            let owner = sealed.owner.id;
            self.views.apply_sealed(now, sealed, is_direct)?;
            self.relayed.record(owner, self.has(owner).unwrap_or_default());
        }
        Ok(())
    }

    /// Handles a message and returns the reply for the same connection, if any.
    fn handle_message(&mut self, now: BootTime, from: MemberId, message: GossipMessage) -> Option<Outgoing> {
        match message {
            GossipMessage::Sealed(sealed) => {
                let owner = sealed.owner.id;
                if owner == self.own.id || !self.changing.contains(&owner) {
                    return None;
                }
                let theirs = MapVersion { incarnation: sealed.delta.incarnation, version: sealed.delta.to };
                let learnt = self.learn(now, sealed, owner == from);
                if owner == from {
                    return None;
                }
                if learnt.is_err() {
                    return Some(Outgoing::Ask(owner, self.has(owner).unwrap_or_default()));
                }
                self.asking.on_delivered(owner);
                Some(Outgoing::PeerHas(vec![(owner, theirs)]))
            }
            GossipMessage::Have(marks) => Some(Outgoing::PeerAsks(marks)),
            GossipMessage::Offer(marks) => Some(Outgoing::PeerOffers(marks)),
            _ => None,
        }
    }
}

impl GossipSource for SpreadMember {
    fn flushed_version(&self) -> u64 {
        self.state.version()
    }

    fn cluster_view_changes(&self) -> u64 {
        self.relayed.last()
    }

    fn address_changes(&self) -> u64 {
        0
    }

    fn point(&self) -> Option<Coordinate> {
        None
    }

    fn sealed(&mut self, from: u64) -> Option<SealedDelta> {
        self.state.sealed(from, &[])
    }

    fn marks(&self) -> Vec<(MemberId, MapVersion)> {
        self.changing.iter().filter_map(|owner| Some((*owner, self.has(*owner)?))).collect()
    }

    fn ahead(
        &self,
        since: u64,
        peer: MemberId,
        known: &BTreeMap<MemberId, MapVersion>,
    ) -> Vec<(MemberId, MapVersion)> {
        self.relayed.ahead(since, peer, known)
    }

    fn lacking(
        &self,
        wants: &BTreeSet<MemberId>,
        known: &BTreeMap<MemberId, MapVersion>,
    ) -> Vec<SealedDelta> {
        maps::lacking(self.own.cluster(), &self.views, wants, known)
    }

    fn mark(&self, owner: MemberId) -> Option<MapVersion> {
        self.has(owner)
    }

    fn is_news(&self, owner: MemberId, mark: MapVersion) -> bool {
        owner != self.own.id && is_behind(self.has(owner).unwrap_or_default(), mark)
    }

    fn may_ask(&mut self, now: BootTime, owner: MemberId, peer: MemberId) -> bool {
        self.asking.try_request(now, owner, peer)
    }

    fn hints_for(&self, _peer: &Identity, _since: u64) -> Vec<Hint> {
        Vec::new()
    }
}

/// One end of a connection.
struct Stream {
    to: usize,
    sender: GossipSender,
    /// The time of the next send.
    due: BootTime,
    /// Arrival time of the last message sent. Later messages arrive after it, because a stream is ordered.
    arrives: BootTime,
}

enum Event {
    Send { at: usize, stream: usize },
    Receive { to: usize, from: usize, message: Box<GossipMessage> },
}

struct Spread {
    now: BootTime,
    readers: Vec<SpreadMember>,
    /// The streams of each member, sorted by peer.
    streams: Vec<Vec<Stream>>,
    queue: Queue<Event>,
    rng: fastrand::Rng,
    /// The awaited change (owner and version), and the times at which members received it.
    awaited: (MemberId, u64),
    reached: Vec<f64>,
    began: BootTime,
}

/// Makes `changes` members publish a change, one after the other. For each change, returns the sorted times
/// in seconds until each other member received it. Members that took over a minute are missing from the list.
pub(super) fn spread(world: &World, changes: usize, seed: u64) -> Vec<Vec<f64>> {
    let mut rng = fastrand::Rng::with_seed(seed);
    let origins: Vec<usize> = (0..changes).map(|_| rng.usize(..world.len())).collect();
    let mut spread = Spread::over(world, &origins, rng);
    spread.run_for(PAUSE, usize::MAX);
    let mut all = Vec::new();
    for origin in origins {
        all.push(spread.publish_change(origin));
        spread.run_for(PAUSE, usize::MAX);
    }
    all
}

impl Spread {
    fn over(world: &World, origins: &[usize], rng: fastrand::Rng) -> Self {
        let now = world.now();
        let changing: BTreeSet<MemberId> = origins.iter().map(|at| world.identity(*at).id).collect();
        let changing = Arc::new(changing);
        let mut spread = Self {
            now,
            readers: Vec::with_capacity(world.len()),
            streams: Vec::with_capacity(world.len()),
            queue: Queue::new(),
            rng,
            awaited: (MemberId(0), 0),
            reached: Vec::new(),
            began: now,
        };
        for at in 0..world.len() {
            let own = world.identity(at);
            // A dummy signature: authenticity of facts is not tested here.
            let sign = Arc::new(|_: &[u8]| Some(vec![1]));
            let signer = Signer { domain: "simulated".into(), owner: own.clone(), sign };
            let mut state = OwnState::signed(1, signer);
            if changing.contains(&own.id) {
                state.set(FACT, Fact::Dialable(false));
            }
            let (views, asking, changing) = (Views::default(), MapRequests::default(), Arc::clone(&changing));
            spread.readers.push(SpreadMember {
                own,
                state,
                views,
                asking,
                relayed: MapChangeLog::default(),
                changing,
            });
            let streams = world.connected(at).map(|to| {
                let talk = GossipSender::new(world.identity(to), true, now);
                Stream { to, sender: talk, due: now, arrives: now }
            });
            spread.streams.push(streams.collect());
            spread.wake(at);
        }
        spread
    }

    fn publish_change(&mut self, origin: usize) -> Vec<f64> {
        let state = &mut self.readers[origin].state;
        let before = state.fact(FACT) == Some(&Fact::Dialable(true));
        state.set(FACT, Fact::Dialable(!before));
        let version = state.version();
        self.awaited = (self.readers[origin].own.id, version);
        (self.began, self.reached) = (self.now, Vec::new());
        self.wake(origin);
        self.run_for(TIMEOUT, self.readers.len() - 1);
        std::mem::take(&mut self.reached)
    }

    /// Wakes all streams of a member after its state has changed.
    fn wake(&mut self, at: usize) {
        for stream in 0..self.streams[at].len() {
            self.schedule_send(at, stream, self.now);
        }
    }

    fn schedule_send(&mut self, at: usize, stream: usize, when: BootTime) {
        self.streams[at][stream].due = when;
        self.queue.push(when.0, Event::Send { at, stream });
    }

    /// Runs for `time`, or until `enough` members have the awaited change.
    fn run_for(&mut self, time: Micros, enough: usize) {
        let end = self.now + time;
        while self.reached.len() < enough
            && let Some((at, event)) = self.queue.pop(end.0)
        {
            self.now = self.now.max(BootTime(at));
            match event {
                Event::Send { at, stream } => self.send(at, stream),
                Event::Receive { to, from, message } => self.receive(to, from, *message),
            }
        }
        if self.reached.len() < enough {
            self.now = end;
        }
    }

    fn send(&mut self, at: usize, stream: usize) {
        let (now, line) = (self.now, &mut self.streams[at][stream]);
        if line.due > now {
            return;
        }
        for message in line.sender.poll_messages(now, &mut self.readers[at]).unwrap_or_default() {
            let wait = Micros(self.rng.u64(DELAY.0..=DELAY.1));
            line.arrives = (now + wait).max(line.arrives + Micros(1));
            let hear = Event::Receive { to: line.to, from: at, message: Box::new(message) };
            self.queue.push(line.arrives.0, hear);
        }
        let next = line.sender.next_deadline().max(now + SEND_INTERVAL_MIN);
        self.schedule_send(at, stream, next);
    }

    fn receive(&mut self, to: usize, from: usize, message: GossipMessage) {
        let sender = self.readers[from].own.id;
        let (owner, version) = self.awaited;
        let had = self.readers[to].has(owner).is_some_and(|mark| mark.version >= version);
        let relayed = self.readers[to].relayed.last();
        let answer = self.readers[to].handle_message(self.now, sender, message);
        if !had && self.readers[to].has(owner).is_some_and(|mark| mark.version >= version) {
            self.reached.push(seconds(self.now.since(self.began)));
        }
        if let Some(answer) = answer
            && let Ok(stream) = self.streams[to].binary_search_by_key(&from, |stream| stream.to)
        {
            self.streams[to][stream].sender.handle(self.now, answer, &self.readers[to]);
            self.schedule_send(to, stream, self.now);
        }
        if self.readers[to].relayed.last() != relayed {
            self.wake(to);
        }
    }
}
