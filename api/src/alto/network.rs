//! The network as ALTO shows it. A cost that is not known is left out, never given as zero.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use codeco_protocol::coordinate::Coordinate;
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
    /// Its address.
    pub address: Option<IpAddr>,
    /// Its network coordinate.
    pub point: Option<Coordinate>,
}

/// The network at one moment.
#[derive(Debug, Clone, Default)]
pub struct Network {
    pub(super) now: WallTime,
    /// The node that stands for each PID.
    pub(super) pids: BTreeMap<String, Node>,
    /// The nodes by address. One that several clusters use is left out, because it names no node.
    pub(super) endpoints: BTreeMap<IpAddr, Node>,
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
        let (mut pids, mut claims) = (BTreeMap::new(), BTreeMap::new());
        for node in nodes {
            pids.entry(node.pid.clone()).or_insert_with(|| node.clone());
            let Some(address) = node.address else { continue };
            let claim = claims.entry(address.to_canonical()).or_insert(Some(node));
            *claim = claim.filter(|first| first.pid == node.pid);
        }
        let endpoints =
            claims.into_iter().filter_map(|(address, node)| Some((address, node?.clone()))).collect();
        Self { now, pids, endpoints, measured, history }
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
