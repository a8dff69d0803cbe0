//! The places of an agent's flows, which its file descriptors limit. UDP has no close that an agent could always
//! see, so the UDP flow that has been idle longest makes room before the places run out.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};

/// The longest wait of a UDP flow for the place of another.
const PLACE_DEADLINE: Duration = Duration::from_secs(5);
const FULL: &str =
    "the agent carries as many connections as it can; its limit of open files may be the cause";

/// The UDP flows, by the turn of their latest use.
#[derive(Debug, Default)]
struct Order {
    flows: BTreeMap<u64, Arc<Notify>>,
    next_turn: u64,
}

impl Order {
    fn push(&mut self, displaced: Arc<Notify>) -> u64 {
        self.next_turn += 1;
        self.flows.insert(self.next_turn, displaced);
        self.next_turn
    }
}

#[derive(Debug)]
pub(super) struct Room {
    pub(super) size: usize,
    free: Arc<Semaphore>,
    order: Arc<Mutex<Order>>,
}

impl Room {
    pub(super) fn new(size: usize) -> Self {
        Self { size, free: Arc::new(Semaphore::new(size)), order: Arc::default() }
    }

    /// Keeps a quarter of the places free, because a flow takes a round trip to leave. That also keeps a line clear
    /// of its limit of streams, which QUIC raises only in steps of an eighth. A few UDP flows stay in any case.
    fn make_room(&self) {
        let free = self.free.available_permits();
        let mut order = self.order.lock();
        let is_short = free == 0 || (free <= self.size / 4 && order.flows.len() > self.size / 16);
        if is_short && let Some((_, displaced)) = order.flows.pop_first() {
            displaced.notify_one();
        }
    }

    /// Takes the place of a connection.
    pub(super) fn permit(&self) -> Result<OwnedSemaphorePermit, String> {
        self.make_room();
        Arc::clone(&self.free).try_acquire_owned().map_err(|_| FULL.to_owned())
    }

    /// Takes the place of a UDP flow.
    pub(super) async fn place(&self) -> Result<Place, String> {
        self.make_room();
        let Ok(Ok(permit)) = timeout(PLACE_DEADLINE, Arc::clone(&self.free).acquire_owned()).await else {
            return Err(FULL.to_owned());
        };
        let displaced = Arc::new(Notify::new());
        let turn = self.order.lock().push(Arc::clone(&displaced));
        let latest = Mutex::new(Use { turn, at: Instant::now(), by: Party::Sender });
        Ok(Place { _permit: permit, order: Arc::clone(&self.order), displaced, latest })
    }
}

/// The end of a flow that has sent a datagram.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Party {
    Sender,
    Receiver,
}

#[derive(Debug)]
struct Use {
    turn: u64,
    at: Instant,
    by: Party,
}

/// The place of one UDP flow.
#[derive(Debug)]
pub(super) struct Place {
    _permit: OwnedSemaphorePermit,
    order: Arc<Mutex<Order>>,
    displaced: Arc<Notify>,
    latest: Mutex<Use>,
}

impl Place {
    /// Notes a datagram.
    pub(super) fn touch(&self, by: Party) {
        let mut latest = self.latest.lock();
        let mut order = self.order.lock();
        if let Some(displaced) = order.flows.remove(&latest.turn) {
            latest.turn = order.push(displaced);
        }
        latest.at = Instant::now();
        latest.by = by;
    }

    /// Returns the time of the latest datagram, and who has sent it.
    pub(super) fn latest(&self) -> (Instant, Party) {
        let latest = self.latest.lock();
        (latest.at, latest.by)
    }

    /// Waits until the flow must make room.
    pub(super) async fn displaced(&self) {
        self.displaced.notified().await;
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.order.lock().flows.remove(&self.latest.get_mut().turn);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    fn displaced(places: &[Place]) -> Vec<usize> {
        (0..places.len()).filter(|index| places[*index].displaced().now_or_never().is_some()).collect()
    }

    #[tokio::test]
    async fn flow_that_is_idle_longest_makes_room_for_flows_and_connections() {
        let room = Room::new(8);
        let mut places = Vec::new();
        for _ in 0..6 {
            places.push(room.place().await.unwrap());
        }
        assert_eq!(displaced(&places), [0; 0]);
        places[0].touch(Party::Receiver);
        let _flow = room.place().await.unwrap();
        assert_eq!(displaced(&places), [1]);
        let _connection = room.permit().unwrap();
        assert_eq!(displaced(&places), [2]);
        assert!(room.permit().is_err());
        let mut waiting = Box::pin(room.place());
        assert!((&mut waiting).now_or_never().is_none());
        places.remove(1);
        assert!(waiting.await.is_ok());
    }
}
