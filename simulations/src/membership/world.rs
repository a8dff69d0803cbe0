//! The simulated cluster and its network.
//!
//! `at` is the index of a member, a ring is its membership core, and a `link` is the id of a connection. A
//! cut drops the packets in one direction between two members.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use codeco_membership::{
    DisconnectReason, Liveness, MembershipInput as In, MembershipOutput as Out, Ring, RingConfig,
    SharedTopology,
};
use codeco_protocol::gossip::{Life, Probe, Rumor};
use codeco_protocol::ids::{ClusterName, Identity, MemberId, Role};
use codeco_protocol::units::{BootTime, Micros};

use super::links::Links;
use super::rumors::{RumorHandle, Rumors};
use crate::engine::alarm::Alarm;
use crate::engine::probes::{PACKET, RESET_DELAY, probe_bytes};
use crate::engine::queue::Queue;

/// Timeout of an unanswered dial.
const DIAL_TIMEOUT: Micros = Micros::from_secs(5);
/// Minimum and maximum one-way delay, in microseconds.
pub(super) const DELAY: (u64, u64) = (200, 1_500);
/// Delay before a lost reliable message is resent.
const RESEND_DELAY: Micros = Micros::from_millis(60);
/// Maximum reliable messages that a blocked connection queues. Further ones are dropped, as by a full outbox.
const BLOCKED_MAX: usize = 1_024;
const MILLION: u32 = 1_000_000;

/// A queued event. Members are `u32` indices to save memory, because millions of events are queued.
#[derive(Debug, Clone, Copy)]
enum Event {
    Tick(u32),
    Probe { from: u32, to: u32, link: u64, probe: Probe, is_pulse: bool },
    Rumor { from: u32, to: u32, link: u64, handle: RumorHandle },
    Connect { from: u32, to: u32 },
    DialFailed { from: u32, to: u32 },
    Lost { at: u32, other: u32, link: u64, reason: DisconnectReason },
}

/// A rumor blocked by a cut.
#[derive(Debug)]
struct BlockedRumor {
    link: u64,
    due: BootTime,
    handle: RumorHandle,
}

#[derive(Debug)]
struct Host {
    ring: Ring,
    alarm: Alarm,
    up: bool,
    paused_until: BootTime,
    /// Connections, as this side sees them.
    links: Links,
}

/// A change in one member's view of another's liveness.
#[derive(Debug, Clone, Copy)]
pub struct LivenessChange {
    /// The time of the change.
    pub at: BootTime,
    /// The member whose view changed.
    pub observer: usize,
    /// The member that the view is about.
    pub subject: usize,
    /// The new liveness.
    pub liveness: Liveness,
}

/// A simulated cluster and its network.
#[derive(Debug)]
pub struct World {
    config: RingConfig,
    now: BootTime,
    hosts: Vec<Host>,
    name: ClusterName,
    shared: Arc<SharedTopology>,
    queue: Queue<Event>,
    rumors: Rumors,
    /// Blocked rumors, by sender and receiver.
    blocked: BTreeMap<(u32, u32), Vec<BlockedRumor>>,
    next_link: u64,
    rng: fastrand::Rng,
    /// The partition side of each host. Packets pass only within a side.
    sides: Vec<u8>,
    /// One-way cuts, as sender and receiver.
    one_way_cuts: BTreeSet<(usize, usize)>,
    loss: u32,
    bytes: u64,
    probes: u64,
    liveness_changes: Vec<LivenessChange>,
    /// A reusable buffer for the outputs of a step.
    out: Vec<Out>,
}

fn member_id(at: u32) -> MemberId {
    MemberId(u128::from(at) + 1)
}

fn index(member: MemberId) -> u32 {
    u32::try_from(member.0).unwrap_or(1) - 1
}

/// Narrows a member's index to the `u32` that events store.
fn narrow(at: usize) -> u32 {
    u32::try_from(at).unwrap_or(u32::MAX)
}

impl World {
    /// Creates `nodes` members that know of each other's existence and nothing else.
    #[must_use]
    pub fn new(nodes: usize, config: RingConfig, seed: u64) -> Self {
        Self::start(nodes, config, seed, false)
    }

    /// Creates `nodes` members that see each other as alive but are not yet connected. This skips the
    /// messages of a simultaneous start, whose number is quadratic.
    #[must_use]
    pub fn already_joined(nodes: usize, config: RingConfig, seed: u64) -> Self {
        Self::start(nodes, config, seed, true)
    }

    fn start(nodes: usize, config: RingConfig, seed: u64, already_joined: bool) -> Self {
        let now = BootTime(1_000_000);
        let mut world = Self {
            config,
            now,
            hosts: Vec::with_capacity(nodes),
            name: ClusterName::new("c").unwrap_or_else(|_| unreachable!("a valid name")),
            shared: Arc::new(SharedTopology::new((0..narrow(nodes)).map(member_id))),
            queue: Queue::new(),
            rumors: Rumors::default(),
            blocked: BTreeMap::new(),
            next_link: 0,
            rng: fastrand::Rng::with_seed(seed),
            sides: vec![0; nodes],
            one_way_cuts: BTreeSet::new(),
            loss: 0,
            bytes: 0,
            probes: 0,
            liveness_changes: Vec::new(),
            out: Vec::new(),
        };
        for at in 0..narrow(nodes) {
            // All members start in life 1.
            let mut ring = world.new_ring(at, 1);
            if already_joined {
                ring.assume_all_alive(Life { started: 1, refutations: 0 });
            }
            world.hosts.push(Host {
                ring,
                alarm: Alarm::default(),
                up: true,
                paused_until: now,
                links: Links::default(),
            });
        }
        for at in 0..narrow(nodes) {
            let delay = Micros(world.rng.u64(0..100_000));
            world.tick_after(at, delay, false);
        }
        world
    }

    /// Creates the membership core of a member that knows of all others.
    fn new_ring(&mut self, at: u32, started: u64) -> Ring {
        let (identity, seed) = (self.identity_of(at), self.rng.u64(..));
        Ring::with_shared_topology(self.config, identity, started, seed, self.now, &self.shared)
            .unwrap_or_else(|| unreachable!("the topology has every member"))
    }

    fn identity_of(&self, at: u32) -> Identity {
        Identity { role: Role::Node(self.name.clone()), id: member_id(at) }
    }

    fn host(&mut self, at: u32) -> &mut Host {
        &mut self.hosts[at as usize]
    }

    fn link(&self, from: u32, to: u32) -> Option<u64> {
        self.hosts[from as usize].links.get(to)
    }

    fn after(&mut self, wait: Micros, event: Event) {
        self.queue.push((self.now + wait).0, event);
    }

    fn tick_after(&mut self, at: u32, wait: Micros, is_soon: bool) {
        let when = (self.now + wait).0;
        if let Some(when) = self.host(at).alarm.follow(when, is_soon) {
            self.queue.push(when, Event::Tick(at));
        }
    }

    /// Answers a QUIC packet of a connection that `at` does not have: a running process resets it.
    fn reset(&mut self, at: u32, other: u32, link: u64) {
        if self.host(at).up && self.passes(at, other) {
            let wait = Micros(RESET_DELAY + self.delay().0);
            self.after(wait, Event::Lost { at: other, other: at, link, reason: DisconnectReason::Lost });
        }
    }

    /// Returns the virtual time.
    #[must_use]
    pub fn now(&self) -> BootTime {
        self.now
    }

    /// Returns the bytes sent so far by all members.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns the probes and answers sent so far by all members.
    #[must_use]
    pub fn probes(&self) -> u64 {
        self.probes
    }

    /// Takes the liveness changes since the last call.
    pub fn take_liveness_changes(&mut self) -> Vec<LivenessChange> {
        std::mem::take(&mut self.liveness_changes)
    }

    /// Returns the number of members.
    #[must_use]
    pub fn len(&self) -> usize {
        self.hosts.len()
    }

    /// Returns `true` if there are no members.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.hosts.is_empty()
    }

    /// Returns a member's identity.
    #[must_use]
    pub fn identity(&self, at: usize) -> Identity {
        self.identity_of(narrow(at))
    }

    /// Returns the peers that a member considers connected, in order.
    pub fn connected(&self, at: usize) -> impl Iterator<Item = usize> {
        self.hosts[at].links.iter().map(|(other, _)| other as usize)
    }

    /// Returns `true` if a member is running.
    #[must_use]
    pub fn is_up(&self, at: usize) -> bool {
        self.hosts[at].up
    }

    /// Returns the liveness of `subject` as seen by `observer`.
    #[must_use]
    pub fn liveness(&self, observer: usize, subject: usize) -> Option<Liveness> {
        self.hosts[observer].ring.liveness(member_id(narrow(subject)))
    }

    /// Returns the numbers of other members that `observer` sees as alive, suspect and dead.
    #[must_use]
    pub fn counts(&self, observer: usize) -> (usize, usize, usize) {
        self.hosts[observer].ring.counts()
    }

    /// Sets the datagram loss, per million.
    pub fn set_loss(&mut self, per_million: u32) {
        self.loss = per_million;
    }

    /// Partitions the members. Packets pass only within a side.
    pub fn partition(&mut self, side_of: impl Fn(usize) -> u8) {
        self.sides = (0..self.hosts.len()).map(side_of).collect();
    }

    /// Heals all partitions and cuts.
    pub fn heal(&mut self) {
        self.sides.fill(0);
        self.one_way_cuts.clear();
        for ((from, to), blocked) in std::mem::take(&mut self.blocked) {
            for BlockedRumor { link, due, handle } in blocked {
                // Deliver the rumor at its next resend.
                let resends = self.now.since(due).0.div_ceil(RESEND_DELAY.0);
                let wait = (due + Micros(resends * RESEND_DELAY.0)).since(self.now);
                self.after(wait, Event::Rumor { from, to, link, handle });
            }
        }
    }

    /// Keeps a blocked rumor until the cut heals, because QUIC resends it until the connection is given up.
    fn hold_blocked(&mut self, (from, to): (u32, u32), rumor: BlockedRumor) {
        let queue = self.blocked.entry((from, to)).or_default();
        if queue.len() < BLOCKED_MAX {
            queue.push(rumor);
        } else {
            self.rumors.release(rumor.handle);
        }
    }

    fn drop_blocked(&mut self, from: u32, to: u32) {
        for BlockedRumor { handle, .. } in self.blocked.remove(&(from, to)).unwrap_or_default() {
            self.rumors.release(handle);
        }
    }

    /// Cuts the direction from `from` to `to`.
    pub fn cut_one_way(&mut self, from: usize, to: usize) {
        self.one_way_cuts.insert((from, to));
    }

    /// Kills a process.
    pub fn kill(&mut self, at: usize) {
        self.hosts[at].up = false;
        let links = std::mem::take(&mut self.hosts[at].links);
        links.iter().for_each(|(other, _)| self.drop_blocked(narrow(at), other));
    }

    /// Restarts a process with a new life.
    pub fn restart(&mut self, at: usize) {
        let ring = self.new_ring(narrow(at), self.now.0);
        let host = &mut self.hosts[at];
        host.ring = ring;
        host.up = true;
        host.paused_until = self.now;
        self.tick_after(narrow(at), Micros(1), false);
    }

    /// Pauses a process: it does nothing for `time`, then handles everything at once.
    pub fn pause(&mut self, at: usize, time: Micros) {
        self.hosts[at].paused_until = self.now + time;
    }

    /// Returns `true` if a process is paused, or was within the last three seconds.
    #[must_use]
    pub fn is_recently_paused(&self, at: usize) -> bool {
        self.hosts[at].paused_until + Micros::from_secs(3) > self.now
    }

    fn passes(&self, from: u32, to: u32) -> bool {
        let (from, to) = (from as usize, to as usize);
        self.sides[from] == self.sides[to]
            && (self.one_way_cuts.is_empty() || !self.one_way_cuts.contains(&(from, to)))
    }

    fn delay(&mut self) -> Micros {
        Micros(self.rng.u64(DELAY.0..=DELAY.1))
    }

    /// Runs until `end`.
    pub fn run_until(&mut self, end: BootTime) {
        while let Some((at, event)) = self.queue.pop(end.0) {
            self.now = self.now.max(BootTime(at));
            self.step(event);
        }
        self.now = self.now.max(end);
    }

    /// Runs for `time`.
    pub fn run_for(&mut self, time: Micros) {
        self.run_until(self.now + time);
    }

    /// Handles an event, or postpones it while its host is paused.
    fn step(&mut self, event: Event) {
        let host = match event {
            Event::Tick(at) | Event::Lost { at, .. } => at,
            Event::Probe { to, .. } | Event::Rumor { to, .. } | Event::Connect { to, .. } => to,
            Event::DialFailed { from, .. } => from,
        };
        let paused_until = self.host(host).paused_until;
        if paused_until > self.now {
            self.after(Micros(paused_until.since(self.now).0 + 1), event);
            return;
        }
        match event {
            Event::Tick(at) => {
                let now = self.now.0;
                match self.host(at).alarm.on_event(now) {
                    (true, _) => self.feed(at, In::Tick),
                    (false, Some(when)) => self.queue.push(when, Event::Tick(at)),
                    (false, None) => {}
                }
            }
            Event::Probe { from, to, link, probe, is_pulse } => match self.host(to).links.probes(from) {
                Some((current, lane)) if current == link => {
                    lane.on_receive(probe, is_pulse);
                    self.feed(to, In::Probe { from: member_id(from), probe });
                }
                _ if is_pulse => {}
                _ => self.reset(to, from, link),
            },
            Event::Rumor { from, to, link, handle } => {
                let is_reachable = self.passes(from, to);
                if !is_reachable && self.link(from, to) == Some(link) {
                    self.hold_blocked((from, to), BlockedRumor { link, due: self.now, handle });
                    return;
                }
                if is_reachable && self.host(to).up && self.link(to, from) == Some(link) {
                    let rumor = self.rumors.take(handle);
                    self.feed(to, In::Rumor { from: member_id(from), rumor });
                } else {
                    self.rumors.release(handle);
                    if is_reachable {
                        self.reset(to, from, link);
                    }
                }
            }
            Event::Connect { from, to } => self.connect(from, to),
            Event::DialFailed { from, to } => self.feed(from, In::DialFailed(member_id(to))),
            Event::Lost { at, other, link, reason } => self.lose_link(at, other, link, reason),
        }
    }

    fn lose_link(&mut self, at: u32, other: u32, link: u64, reason: DisconnectReason) {
        if self.link(at, other) == Some(link) {
            self.host(at).links.remove(other);
            self.drop_blocked(at, other);
            self.feed(at, In::Disconnected { member: member_id(other), reason });
        }
    }

    fn connect(&mut self, from: u32, to: u32) {
        let up = self.host(from).up && self.host(to).up;
        if !(up && self.passes(from, to) && self.passes(to, from)) {
            self.after(DIAL_TIMEOUT, Event::DialFailed { from, to });
            return;
        }
        self.next_link += 1;
        let link = self.next_link;
        // The handshake, in both directions.
        self.bytes += 6_000;
        for (at, other) in [(from, to), (to, from)] {
            self.host(at).links.put(other, link);
            let identity = self.identity_of(other);
            self.feed(at, In::Connected(identity));
        }
    }

    fn feed(&mut self, at: u32, input: In) {
        if !self.host(at).up {
            return;
        }
        let (now, mut out) = (self.now, std::mem::take(&mut self.out));
        self.host(at).ring.handle(now, input, &mut out);
        let wait = self.host(at).ring.next_tick(now).since(now);
        self.tick_after(at, wait, wait.0 <= self.config.retry.0 / 2);
        for output in out.drain(..) {
            self.execute_output(at, output);
        }
        self.out = out;
    }

    fn execute_output(&mut self, from: u32, output: Out) {
        match output {
            Out::Send { to, probe } => {
                let to = index(to);
                let Some((link, lane)) = self.host(from).links.probes(to) else { return };
                let is_pulse = lane.on_send(probe);
                self.bytes += probe_bytes(probe, is_pulse);
                self.probes += 1;
                let lost = self.rng.u32(0..MILLION) < self.loss;
                if self.passes(from, to) && !lost {
                    let wait = self.delay();
                    self.after(wait, Event::Probe { from, to, link, probe, is_pulse });
                }
            }
            Out::SendRumor { to, rumor } => {
                let to = index(to);
                // The size is estimated from the typical bytes per entry.
                let size = match &rumor {
                    Rumor::Living(list) => 60 * list.len() as u64,
                    Rumor::Dead(list) => 28 * list.len() as u64,
                    _ => 60,
                };
                self.bytes += 2 * PACKET + size;
                let mut wait = self.delay();
                // Each loss delays the rumor by one resend.
                while self.rng.u32(0..MILLION) < self.loss {
                    wait.0 += RESEND_DELAY.0;
                }
                if let Some(link) = self.link(from, to) {
                    let handle = self.rumors.insert(rumor);
                    self.after(wait, Event::Rumor { from, to, link, handle });
                }
            }
            Out::Dial(member) => {
                let wait = Micros(2 * self.delay().0);
                self.after(wait, Event::Connect { from, to: index(member.id) });
            }
            Out::Drop(member) | Out::CloseStale(member) => {
                let to = index(member);
                if let Some(link) = self.link(from, to) {
                    let reason = DisconnectReason::Unneeded;
                    self.after(Micros(1), Event::Lost { at: from, other: to, link, reason });
                    if self.passes(from, to) {
                        let wait = self.delay();
                        self.after(wait, Event::Lost { at: to, other: from, link, reason });
                    }
                }
            }
            Out::TimedOut(member) => {
                let (other, reason) = (index(member), DisconnectReason::Lost);
                if let Some(link) = self.link(from, other) {
                    self.after(Micros(1), Event::Lost { at: from, other, link, reason });
                    if self.passes(from, other) {
                        let wait = self.delay();
                        self.after(wait, Event::Lost { at: other, other: from, link, reason });
                    }
                }
            }
            Out::Changed { member, liveness } => {
                let (observer, subject) = (from as usize, index(member.id) as usize);
                self.liveness_changes.push(LivenessChange { at: self.now, observer, subject, liveness });
            }
            Out::CutOff(_) => {}
        }
    }
}
