//! Counts open API connections, in total and per address.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};

/// Open connections by address.
#[derive(Debug, Default)]
pub(super) struct Peers {
    open: Mutex<HashMap<IpAddr, usize>>,
}

/// A permit for one connection; dropping it releases the permit.
#[derive(Debug)]
pub(super) struct ConnectionPermit {
    peers: Arc<Peers>,
    peer: IpAddr,
}

impl Peers {
    /// Returns a permit for another connection from `peer`, or `None` if its limit or the total limit is
    /// reached.
    pub(super) fn try_acquire(
        self: &Arc<Self>,
        peer: IpAddr,
        of_peer_max: usize,
        max: usize,
    ) -> Option<ConnectionPermit> {
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        let of_peer = open.get(&peer).copied().unwrap_or(0);
        if of_peer >= of_peer_max || open.values().sum::<usize>() >= max {
            return None;
        }
        open.insert(peer, of_peer + 1);
        Some(ConnectionPermit { peers: self.clone(), peer })
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        let mut open = self.peers.open.lock().unwrap_or_else(PoisonError::into_inner);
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
    fn place_is_refused_to_a_greedy_peer_and_when_all_are_taken_until_one_is_given_back() {
        let peers = Arc::new(Peers::default());
        let ip = |last| IpAddr::from([10, 0, 0, last]);
        let first = peers.try_acquire(ip(1), 2, 3);
        let second = peers.try_acquire(ip(1), 2, 3);
        assert!(first.is_some() && second.is_some());
        assert!(peers.try_acquire(ip(1), 2, 3).is_none(), "two of one peer");
        let third = peers.try_acquire(ip(2), 2, 3);
        assert!(third.is_some() && peers.try_acquire(ip(3), 2, 3).is_none(), "three in all");
        drop((first, second, third));
        assert!(peers.open.lock().unwrap().is_empty());
    }
}
