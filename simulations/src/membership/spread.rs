//! Measures how long one member's change takes to reach all others, over the connections of an idle cluster.
//!
//! Each connection runs the production gossip sender ([`GossipSender`]). A member's versioned facts form its
//! state map, and a sealed delta is a signed change to it. `at` is the index of a member.
//!
//! Here, members store only the state maps of the few that will publish a change. Unchanged maps delay
//! nothing, and all maps of ten thousand members would not fit in memory.

use std::collections::BTreeSet;
use std::sync::Arc;

use codeco_membership::spread::lazy_push::MapRequests;
use codeco_membership::spread::maps;
use codeco_membership::spread::maps::{MapChangeLog, PeerVersions, is_behind};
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
    requests: MapRequests,
    relayed: MapChangeLog,
    // The members that will publish a change.
    publishers: Arc<BTreeSet<MemberId>>,
}

impl SpreadMember {
    /// Returns the version of `owner`'s facts that this member has.
    fn version_of(&self, owner: MemberId) -> Option<MapVersion> {
        if owner == self.own.id {
            Some(self.state.map_version())
        } else {
            self.views.get(owner).map(View::map_version)
        }
    }

    fn apply_if_newer(
        &mut self,
        now: BootTime,
        sealed: SealedDelta,
        is_direct: bool,
    ) -> Result<(), StateError> {
        if self.views.is_newer(sealed.owner.id, &sealed.delta) {
            let owner = sealed.owner.id;
            self.views.apply_sealed(now, sealed, is_direct)?;
            self.relayed.record(owner, self.version_of(owner).unwrap_or_default());
            if is_direct {
                self.requests.on_pushed(now, owner);
            }
        }
        Ok(())
    }

    /// Handles a message. Returns the input for this connection's gossip sender, if any: either a request to
    /// send, or news about the versions that the peer has or wants.
    fn handle_message(&mut self, now: BootTime, from: MemberId, message: GossipMessage) -> Option<Outgoing> {
        match message {
            GossipMessage::Sealed(sealed) => {
                let owner = sealed.owner.id;
                if owner == self.own.id || !self.publishers.contains(&owner) {
                    return None;
                }
                let theirs = MapVersion { life: sealed.delta.life, version: sealed.delta.to };
                let applied = self.apply_if_newer(now, sealed, owner == from);
                // Only a relayed delta needs a follow-up: request the map if the delta did not fit, or else
                // note that the peer has it.
                if owner == from {
                    return None;
                }
                if applied.is_err() {
                    return Some(Outgoing::Ask(owner, self.version_of(owner).unwrap_or_default()));
                }
                self.requests.on_delivered(owner);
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

    fn map_versions(&self) -> Vec<(MemberId, MapVersion)> {
        self.publishers.iter().filter_map(|owner| Some((*owner, self.version_of(*owner)?))).collect()
    }

    fn newer_than_peer(
        &self,
        since: u64,
        peer: MemberId,
        known: &PeerVersions,
    ) -> Vec<(MemberId, MapVersion)> {
        self.relayed.newer_than_peer(since, peer, known)
    }

    fn requested_deltas(&self, wants: &BTreeSet<MemberId>, known: &PeerVersions) -> Vec<SealedDelta> {
        maps::requested_deltas(self.own.cluster(), &self.views, wants, known)
    }

    fn map_version(&self, owner: MemberId) -> Option<MapVersion> {
        self.version_of(owner)
    }

    fn is_news(&self, owner: MemberId, mark: MapVersion) -> bool {
        owner != self.own.id && is_behind(self.version_of(owner).unwrap_or_default(), mark)
    }

    fn may_ask(&mut self, now: BootTime, owner: MemberId, peer: MemberId) -> bool {
        self.requests.try_request(now, owner, peer)
    }

    fn hints_for(&self, _peer: &Identity, _since: u64, _sites: usize) -> Vec<Hint> {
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
    last_arrival: BootTime,
}

enum Event {
    Send { at: usize, stream: usize },
    Receive { to: usize, from: usize, message: Box<GossipMessage> },
}

struct Spread {
    now: BootTime,
    members: Vec<SpreadMember>,
    /// The streams of each member, sorted by peer.
    streams: Vec<Vec<Stream>>,
    queue: Queue<Event>,
    rng: fastrand::Rng,
    /// The awaited change: its owner and version.
    awaited: (MemberId, u64),
    // Seconds after `began` at which members received the awaited change.
    reached: Vec<f64>,
    began: BootTime,
}

/// Makes `changes` members publish a change, one after the other. For each change, returns the sorted times
/// in seconds until each other member received it. Members that took over a minute are missing from the list.
pub(super) fn spread(world: &World, changes: usize, seed: u64) -> Vec<Vec<f64>> {
    let mut rng = fastrand::Rng::with_seed(seed);
    let origins: Vec<usize> = (0..changes).map(|_| rng.usize(..world.len())).collect();
    let mut spread = Spread::over(world, &origins, rng);
    // `usize::MAX`: run for the whole pause, however many members have the change.
    spread.run_for(PAUSE, usize::MAX);
    let mut times = Vec::new();
    for origin in origins {
        times.push(spread.publish_change(origin));
        spread.run_for(PAUSE, usize::MAX);
    }
    times
}

impl Spread {
    /// Creates the members and a stream for each connection of `world`. Only `origins` will publish.
    fn over(world: &World, origins: &[usize], rng: fastrand::Rng) -> Self {
        let now = world.now();
        let publishers: BTreeSet<MemberId> = origins.iter().map(|at| world.identity(*at).id).collect();
        let publishers = Arc::new(publishers);
        let mut spread = Self {
            now,
            members: Vec::with_capacity(world.len()),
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
            // Every member is in its first life.
            let mut state = OwnState::signed(1, signer);
            if publishers.contains(&own.id) {
                state.set(FACT, Fact::Dialable(false));
            }
            let (views, requests, publishers) =
                (Views::default(), MapRequests::default(), Arc::clone(&publishers));
            spread.members.push(SpreadMember {
                own,
                state,
                views,
                requests,
                relayed: MapChangeLog::default(),
                publishers,
            });
            let streams = world.connected(at).map(|to| {
                // `true`: the peer is in the same cluster.
                let sender = GossipSender::new(world.identity(to), true, now);
                Stream { to, sender, due: now, last_arrival: now }
            });
            spread.streams.push(streams.collect());
            spread.wake(at);
        }
        spread
    }

    /// Toggles the fact at `origin`. Returns the seconds until each other member has it.
    fn publish_change(&mut self, origin: usize) -> Vec<f64> {
        let state = &mut self.members[origin].state;
        let before = state.fact(FACT) == Some(&Fact::Dialable(true));
        state.set(FACT, Fact::Dialable(!before));
        let version = state.version();
        self.awaited = (self.members[origin].own.id, version);
        (self.began, self.reached) = (self.now, Vec::new());
        self.wake(origin);
        self.run_for(TIMEOUT, self.members.len() - 1);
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
            && let Some((time, event)) = self.queue.pop(end.0)
        {
            self.now = self.now.max(BootTime(time));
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
        let (now, connection) = (self.now, &mut self.streams[at][stream]);
        // A later `schedule_send` has superseded this event.
        if connection.due > now {
            return;
        }
        for message in connection.sender.poll_messages(now, &mut self.members[at]).unwrap_or_default() {
            let delay = Micros(self.rng.u64(DELAY.0..=DELAY.1));
            connection.last_arrival = (now + delay).max(connection.last_arrival + Micros(1));
            let event = Event::Receive { to: connection.to, from: at, message: Box::new(message) };
            self.queue.push(connection.last_arrival.0, event);
        }
        if let Some(next) = connection.sender.next_deadline() {
            self.schedule_send(at, stream, next.max(now + SEND_INTERVAL_MIN));
        }
    }

    fn receive(&mut self, to: usize, from: usize, message: GossipMessage) {
        let sender = self.members[from].own.id;
        let (owner, version) = self.awaited;
        let had_change = self.members[to].version_of(owner).is_some_and(|mark| mark.version >= version);
        let relayed_before = self.members[to].relayed.last();
        let answer = self.members[to].handle_message(self.now, sender, message);
        if !had_change && self.members[to].version_of(owner).is_some_and(|mark| mark.version >= version) {
            self.reached.push(seconds(self.now.since(self.began)));
        }
        if let Some(answer) = answer
            && let Ok(stream) = self.streams[to].binary_search_by_key(&from, |stream| stream.to)
        {
            self.streams[to][stream].sender.handle(self.now, answer, &self.members[to]);
            self.schedule_send(to, stream, self.now);
        }
        if self.members[to].relayed.last() != relayed_before {
            self.wake(to);
        }
    }
}
