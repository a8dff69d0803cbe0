//! Counts open API connections, in total and per address.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;

/// Open connections by address.
#[derive(Debug, Default)]
pub struct Peers {
    open: Mutex<HashMap<IpAddr, usize>>,
}

/// A permit for one connection; dropping it releases the permit.
#[derive(Debug)]
pub struct ConnectionPermit {
    peers: Arc<Peers>,
    peer: IpAddr,
}

impl Peers {
    /// Returns a permit for another connection from `peer`, or `None` if its limit or the total limit is
    /// reached.
    pub fn try_acquire(
        self: &Arc<Self>,
        peer: IpAddr,
        per_peer_max: usize,
        total_max: usize,
    ) -> Option<ConnectionPermit> {
        let mut open = self.open.lock();
        let peer_count = open.get(&peer).copied().unwrap_or(0);
        if peer_count >= per_peer_max || open.values().sum::<usize>() >= total_max {
            return None;
        }
        open.insert(peer, peer_count + 1);
        Some(ConnectionPermit { peers: self.clone(), peer })
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        let mut open = self.peers.open.lock();
        if let Some(count) = open.get_mut(&self.peer) {
            *count -= 1;
            if *count == 0 {
                open.remove(&self.peer);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn permits_are_limited_per_peer_and_in_total() {
        let peers = Arc::new(Peers::default());
        let ip = |last| IpAddr::from([10, 0, 0, last]);
        // The limits are 2 connections per peer and 3 in total.
        let first = peers.try_acquire(ip(1), 2, 3);
        let second = peers.try_acquire(ip(1), 2, 3);
        assert!(first.is_some() && second.is_some());
        assert!(peers.try_acquire(ip(1), 2, 3).is_none(), "the limit is two per peer");
        let third = peers.try_acquire(ip(2), 2, 3);
        assert!(third.is_some() && peers.try_acquire(ip(3), 2, 3).is_none(), "the limit is three in total");
        drop((first, second, third));
        assert!(peers.open.lock().is_empty());
    }
}
