//! The network as ALTO shows it. A cost that is not known is left out, never given as zero.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use codeco_protocol::coordinate::Coordinate;
use codeco_protocol::gossip::Prefix;
use codeco_protocol::ids::MemberId;
use codeco_protocol::units::{Micros, WallTime};

/// Length of a calendar's intervals.
pub(super) const HOUR_MS: u64 = 3_600_000;
/// Number of a calendar's intervals.
pub(super) const HOURS: u64 = 24;
/// The PID of all other addresses, which makes a map complete (RFC 7285 §11.2.2). No cluster has such a name.
pub(super) const OTHER_PID: &str = "_other";

/// The members' coordinates in each of the last 24 hours, by hours since 1970.
#[derive(Debug, Clone, Default)]
pub struct History(BTreeMap<u64, Arc<BTreeMap<MemberId, Coordinate>>>);

impl History {
    /// Remembers the `points`, if this hour has none yet.
    pub fn record(&mut self, now: WallTime, points: impl FnOnce() -> BTreeMap<MemberId, Coordinate>) {
        let hour = now.0 / HOUR_MS;
        self.0.retain(|known, _| *known <= hour && known + HOURS > hour);
        self.0.entry(hour).or_insert_with(|| Arc::new(points()));
    }
}

/// A node that is alive.
#[derive(Debug, Clone)]
pub struct Node {
    /// Its id.
    pub id: MemberId,
    /// Its cluster.
    pub pid: String,
    /// Its agent's address.
    pub address: Option<IpAddr>,
    /// Further addresses that lie on it: on Kubernetes its own, and those of its pods.
    pub prefixes: Vec<Prefix>,
    /// Its network coordinate.
    pub point: Option<Coordinate>,
}

/// The network at one moment.
#[derive(Debug, Clone, Default)]
pub struct Network {
    pub(super) now: WallTime,
    /// The node that stands for each PID.
    pub(super) pids: BTreeMap<String, Node>,
    /// The node of each range. One that several clusters use names no node.
    owners: BTreeMap<Prefix, Option<Arc<Node>>>,
    measured: BTreeMap<(MemberId, MemberId), Option<Micros>>,
    history: History,
}

impl Network {
    /// The first of `nodes` in each PID stands for it. `measured` has `None` for a link that is down.
    #[must_use]
    pub fn new(
        now: WallTime,
        nodes: &[Node],
        measured: BTreeMap<(MemberId, MemberId), Option<Micros>>,
        history: History,
    ) -> Self {
        let mut pids = BTreeMap::new();
        let mut owners = BTreeMap::<Prefix, Option<Arc<Node>>>::new();
        for node in nodes {
            pids.entry(node.pid.clone()).or_insert_with(|| node.clone());
            let shared = Arc::new(node.clone());
            let of_agent = node.address.map(|address| Prefix::of(address.to_canonical()));
            for prefix in node.prefixes.iter().copied().chain(of_agent) {
                let owner = owners.entry(prefix).or_insert_with(|| Some(Arc::clone(&shared)));
                owner.take_if(|first| first.pid != node.pid);
            }
        }
        Self { now, pids, owners, measured, history }
    }

    /// Returns the node of `address`: that of the longest prefix that matches (RFC 7285 §11.2.2).
    pub(super) fn node_at(&self, address: IpAddr) -> Option<&Node> {
        Prefix::of(address).with_wider().find_map(|prefix| self.owners.get(&prefix))?.as_deref()
    }

    /// Returns each range with its PID. One that several clusters use is listed only if a wider one would match
    /// its addresses.
    pub(super) fn prefixes(&self) -> impl Iterator<Item = (Prefix, &str)> {
        self.owners.iter().filter_map(move |(prefix, owner)| match owner {
            Some(node) => Some((*prefix, node.pid.as_str())),
            None => {
                let is_covered = prefix.with_wider().skip(1).any(|wider| self.owners.contains_key(&wider));
                is_covered.then_some((*prefix, OTHER_PID))
            }
        })
    }

    /// Returns the measured round trip, or else the estimated one.
    pub(super) fn round_trip(&self, from: &Node, to: &Node) -> Option<Micros> {
        if from.id == to.id {
            return Some(Micros::ZERO);
        }
        let measured = self.measured.get(&(from.id, to.id)).or_else(|| self.measured.get(&(to.id, from.id)));
        measured.copied().unwrap_or_else(|| Some(from.point?.estimate(&to.point?)?.round_trip))
    }

    /// Returns a round trip for each hour from this one on: the estimate of a day before, or else the present one.
    pub(super) fn calendar(&self, from: &Node, to: &Node) -> Option<Vec<Micros>> {
        let present = self.round_trip(from, to)?;
        let yesterday = |ahead: u64| {
            let hour = (self.now.0 / HOUR_MS + ahead).checked_sub(HOURS)?;
            let points = self.history.0.get(&hour).filter(|_| ahead > 0 && from.id != to.id)?;
            Some(points.get(&from.id)?.estimate(points.get(&to.id)?)?.round_trip)
        };
        Some((0..HOURS).map(|ahead| yesterday(ahead).unwrap_or(present)).collect())
    }
}
