//! The wait between ready members and a fleet that takes any command. Clusters reach the hub, and its tokens reach
//! the agents, by gossip a moment after they have joined.

use std::time::{Duration, Instant};

use serde_json::Value;

use crate::local::{AdminAccess, Api, LocalFleet};

/// Maximum time to wait. A fleet that takes longer is usable all the same, a little later.
const WAIT_MAX: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Waits until the hub lists all `clusters` and every agent accepts its token. Returns the time that this took.
pub(super) fn await_gossip(fleet: &LocalFleet, hub: &AdminAccess, clusters: usize) -> Duration {
    let began = Instant::now();
    let agents = fleet.apis().into_iter().map(|server| (server, 0));
    for (server, expected) in std::iter::once((hub.server.clone(), clusters)).chain(agents) {
        let access = AdminAccess { server, ca: hub.ca.clone(), token: hub.token.clone() };
        let Ok(api) = Api::new(&access, Vec::new()) else { continue };
        let is_informed = || api.list::<Value>("clusters").is_ok_and(|listed| listed.len() >= expected);
        while began.elapsed() < WAIT_MAX && !is_informed() {
            std::thread::sleep(POLL_INTERVAL);
        }
    }
    began.elapsed()
}
