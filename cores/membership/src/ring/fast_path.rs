//! The steady-state fast path of the failure detector, `Ring`. It handles only pings, replies and beats, and
//! leaves everything else to the ring's regular code, the full path.
//!
//! Most members are idle most of the time, and then memory access dominates the cost, both for an agent and
//! for thousands of members in a simulation. The state needed while idle is therefore stored compactly, apart
//! from the rest.

use codeco_protocol::gossip::Probe;
use codeco_protocol::ids::MemberId;
use codeco_protocol::units::{BootTime, Micros};

use super::probe_state::{ProbeState, ProbeTiming};
use crate::MembershipOutput;

/// Number of connections up to which one input may cost a scan of them all. A hub has thousands, and a reply
/// from each.
pub(super) const SCANNED_MAX: usize = 64;

/// State of the fast path. The full path also uses `last_tick`, `sequence` and `rng`.
#[derive(Debug, Clone)]
pub(super) struct FastPath {
    /// `None` while the fast path is inactive.
    params: Option<FastPathParams>,
    /// Connections in probe order: members of our cluster, then all others, called outsiders, by id.
    contacts: Vec<(MemberId, ProbeState)>,
    /// Number of `contacts` that are members of our cluster.
    peers: usize,
    /// Number of `contacts` whose reply is outstanding.
    awaited: usize,
    /// Among many `contacts`, their earliest deadline as of the last scan. A sign of life only postpones one.
    earliest: Option<BootTime>,
    pub(super) last_tick: BootTime,
    pub(super) sequence: u32,
    pub(super) rng: fastrand::Rng,
}

/// Values that stay constant while the fast path is active.
#[derive(Debug, Clone, Copy)]
pub(super) struct FastPathParams {
    /// Time at which the full path must run again.
    pub(super) until: BootTime,
    /// Digest of the membership view.
    pub(super) view: u32,
    pub(super) timing: ProbeTiming,
    /// Probe timeout.
    pub(super) window: Micros,
    /// A gap between ticks longer than this means that the process has stalled; see
    /// [`super::RingConfig::late`].
    pub(super) late: Micros,
}

impl FastPath {
    pub(super) fn new(rng: fastrand::Rng, now: BootTime) -> Self {
        let (params, contacts, earliest) = Default::default();
        Self { params, contacts, peers: 0, awaited: 0, earliest, last_tick: now, sequence: 0, rng }
    }

    /// Activates the fast path.
    pub(super) fn enter(
        &mut self,
        params: FastPathParams,
        peers: impl Iterator<Item = (MemberId, ProbeState)>,
        outsiders: impl Iterator<Item = (MemberId, ProbeState)>,
    ) {
        self.params = Some(params);
        self.contacts.clear();
        self.contacts.extend(peers);
        self.peers = self.contacts.len();
        self.contacts.extend(outsiders);
        self.scan();
    }

    fn scan(&mut self) {
        let states = || self.contacts.iter().map(|(_, state)| state);
        self.awaited = states().filter(|state| state.awaiting.is_some()).count();
        // A ping is repeated before its timeout, so the next ping is the earliest deadline.
        let are_many = self.contacts.len() > SCANNED_MAX;
        self.earliest = are_many.then(|| states().map(|state| state.next_ping).min()).flatten();
    }

    fn index_of(&self, member: MemberId) -> Option<usize> {
        let (peers, outsiders) = self.contacts.split_at(self.peers);
        let outsider = || outsiders.binary_search_by_key(&member, |(id, _)| *id).ok();
        peers.iter().position(|(id, _)| *id == member).or_else(|| Some(self.peers + outsider()?))
    }

    /// Deactivates the fast path. Returns each connection's probe state, in the order given on entry.
    pub(super) fn exit(&mut self) -> impl Iterator<Item = ProbeState> {
        self.params = None;
        self.contacts.drain(..).map(|(_, state)| state)
    }

    /// Returns the earliest deadline; `None` if the fast path is inactive.
    pub(super) fn next_deadline(&self, now: BootTime) -> Option<BootTime> {
        let params = self.params.as_ref()?;
        if let Some(earliest) = self.earliest {
            return Some(earliest.min(params.until));
        }
        let deadlines = self.contacts.iter().map(|(_, state)| state.next_deadline(now, params.window));
        Some(deadlines.fold(params.until, BootTime::min))
    }

    /// Keeps the wait for the next deadline from counting as a stall: the fast path asks for no other ticks.
    pub(super) fn discount_wait(&mut self, now: BootTime) {
        if let Some(deadline) = self.next_deadline(now) {
            self.last_tick = self.last_tick.max(deadline.min(now));
        }
    }

    /// Handles a tick. Returns `false` if the full path must handle it instead.
    pub(super) fn tick(&mut self, now: BootTime, out: &mut Vec<MembershipOutput>) -> bool {
        let Some(FastPathParams { view, timing, late, until, .. }) = self.params else {
            return false;
        };
        self.discount_wait(now);
        // The full path takes over at its deadline, after a stall of this process, and while a reply is
        // outstanding.
        if now >= until || now.since(self.last_tick) > late || self.awaited > 0 {
            return false;
        }
        self.last_tick = now;
        for (id, state) in &mut self.contacts {
            // `reverse_path_ok` is the ping's claim that the peer's packets reach us.
            if let Some(reverse_path_ok) = state.poll_ping(now, &timing) {
                self.sequence = self.sequence.wrapping_add(1);
                let probe = Probe::Ping { sequence: self.sequence, reverse_path_ok, view };
                out.push(MembershipOutput::Send { to: *id, probe });
            }
        }
        self.scan();
        true
    }

    /// Handles a probe. Returns `false` if the full path must handle it instead.
    pub(super) fn on_probe(
        &mut self,
        now: BootTime,
        from: MemberId,
        probe: Probe,
        out: &mut Vec<MembershipOutput>,
    ) -> bool {
        let Some(FastPathParams { view, timing, .. }) = self.params else { return false };
        let Some(index) = self.index_of(from) else { return false };
        // An outsider's digest covers another cluster, so it is not compared.
        let agrees = |theirs| theirs == view || index >= self.peers;
        match probe {
            Probe::Ping { sequence, reverse_path_ok: true, view: theirs } if agrees(theirs) => {
                out.push(MembershipOutput::Send { to: from, probe: Probe::Pong { sequence, view } });
                let request = self.contacts[index].1.request_to_slow_down(now, &timing);
                out.extend(request.map(|probe| MembershipOutput::Send { to: from, probe }));
            }
            Probe::Pong { view: theirs, .. } | Probe::Beat { view: theirs } if agrees(theirs) => {}
            _ => return false,
        }
        let was_awaited = self.contacts[index].1.awaiting.is_some();
        self.contacts[index].1.record_contact(now, &mut self.rng);
        self.awaited -= usize::from(was_awaited);
        if was_awaited && self.awaited == 0 && self.earliest.is_some() {
            self.scan();
        }
        true
    }
}
