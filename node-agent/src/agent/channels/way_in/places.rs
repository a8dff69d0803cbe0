//! The limit of clients' connections. A flood at one port leaves room for channels, and for the other ports.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Share of the places that only quiet ports get, as a divisor.
const RESERVE_DIVISOR: usize = 8;
/// Number of connections below which a port is quiet.
const QUIET_BELOW: usize = 32;

/// The places of one port. They are drawn from those of its node.
#[derive(Debug, Clone)]
pub(super) struct Places {
    node: Arc<Semaphore>,
    reserve: usize,
    /// The places of this port that may lie in the reserve.
    quiet: Arc<Semaphore>,
}

/// The place of one connection.
#[derive(Debug)]
pub(super) struct Place {
    _of_node: OwnedSemaphorePermit,
    _quiet: Option<OwnedSemaphorePermit>,
}

impl Places {
    /// Clients get half of the `flows_max` connections that the agent can carry.
    pub(super) fn of_node(flows_max: usize) -> Self {
        let count = flows_max / 2;
        let quiet = Arc::new(Semaphore::new(QUIET_BELOW));
        Self { node: Arc::new(Semaphore::new(count)), reserve: count / RESERVE_DIVISOR, quiet }
    }

    pub(super) fn for_another_port(&self) -> Self {
        Self { quiet: Arc::new(Semaphore::new(QUIET_BELOW)), ..self.clone() }
    }

    pub(super) fn take(&self) -> Result<Place, String> {
        let quiet = Arc::clone(&self.quiet).try_acquire_owned().ok();
        if quiet.is_none() && self.node.available_permits() <= self.reserve {
            return Err("the agent keeps its last connections for the clients of other ports".to_owned());
        }
        let of_node = Arc::clone(&self.node).try_acquire_owned();
        let of_node = of_node.map_err(|_| "clients have half of the connections that the agent can carry")?;
        Ok(Place { _of_node: of_node, _quiet: quiet })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flood_at_one_port_leaves_room_for_the_others() {
        let node = Places::of_node(8_192);
        let flood = |port: &Places| std::iter::from_fn(|| port.take().ok()).collect::<Vec<_>>();
        let [first, second] = [node.for_another_port(), node.for_another_port()];
        let taken = [flood(&first), flood(&second)];
        assert_eq!(taken.each_ref().map(Vec::len), [3_584, 32]);
        let of_others: Vec<_> = (0..20).flat_map(|_| flood(&node.for_another_port())).collect();
        assert_eq!(of_others.len(), 4_096 - 3_584 - 32);
        drop(taken);
        assert!(first.take().is_ok());
    }
}
