//! The hubs that an agent dials, given by address or by name.
//!
//! A name stands for one hub, such as one behind a load balancer, so one of its addresses is used at a time.
//! It is looked up in the background, at the start and after a failed dial: an agent neither waits for DNS nor
//! asks it while connected.

use std::convert::Infallible;
use std::fmt;
use std::net::SocketAddr;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use codeco_protocol::backoff::{Backoff, Retries};
use codeco_protocol::units::Micros;
use futures::FutureExt as _;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, watch};

use crate::supervision::{ChildSpec, loop_child};

/// Timeout of one lookup.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause between two lookups of one name.
const PAUSE: Backoff = Backoff { first: Micros::from_secs(1), max: Micros::from_secs(30) };

/// The UDP address of a hub as a user gives it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum HubAddress {
    /// An IP address and a port.
    Numeric(SocketAddr),
    /// A DNS name and a port.
    Named(String, u16),
}

impl FromStr for HubAddress {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if let Ok(address) = text.trim().parse() {
            return Ok(Self::Numeric(address));
        }
        let is_label = |label: &str| {
            (1..=63).contains(&label.len()) && label.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
        };
        // Digits and dots alone are a mistyped address.
        let is_name = |host: &str| {
            host.len() <= 254
                && host.strip_suffix('.').unwrap_or(host).split('.').all(is_label)
                && host.contains(|c: char| c.is_ascii_alphabetic())
        };
        let named = text.trim().rsplit_once(':').filter(|(host, _)| is_name(host));
        named.and_then(|(host, port)| Some(Self::Named(host.to_owned(), port.parse().ok()?))).ok_or_else(|| {
            format!("found {text:?}, expected a host and a port, such as hub.example:7300, 10.0.0.5:7300 or [fd00::5]:7300")
        })
    }
}

impl fmt::Display for HubAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Numeric(address) => address.fmt(f),
            Self::Named(host, port) => write!(f, "{host}:{port}"),
        }
    }
}

impl TryFrom<String> for HubAddress {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<HubAddress> for String {
    fn from(address: HubAddress) -> Self {
        address.to_string()
    }
}

#[derive(Debug)]
struct Hub {
    given: HubAddress,
    /// The address to dial, or the reason why there is none.
    current: Mutex<Result<SocketAddr, String>>,
    dial_failed: Notify,
}

impl Hub {
    fn current(&self) -> Result<SocketAddr, String> {
        self.current.lock().clone()
    }
}

/// The current addresses of an agent's hubs. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct Hubs {
    hubs: Vec<Arc<Hub>>,
    changes: watch::Sender<()>,
}

impl Hubs {
    /// Names have no address until [`Self::look_up`] runs.
    #[must_use]
    pub fn new(given: &[HubAddress]) -> Self {
        let hub = |given: &HubAddress| {
            let current = match given {
                HubAddress::Numeric(address) => Ok(*address),
                HubAddress::Named(..) => Err("DNS has not answered yet".to_owned()),
            };
            Arc::new(Hub { given: given.clone(), current: Mutex::new(current), dial_failed: Notify::new() })
        };
        Self { hubs: given.iter().map(hub).collect(), changes: watch::Sender::default() }
    }

    /// Keeps the names resolved to addresses that a socket at `listen` can dial. Never returns.
    pub async fn look_up(self, listen: SocketAddr) -> Infallible {
        let lookups = self.named().map(|hub| follow_name(Arc::clone(hub), listen, self.changes.clone()));
        futures::future::join_all(lookups.collect::<Vec<_>>()).await;
        std::future::pending().await
    }

    /// Returns the actor `hub-names`, which runs [`Self::look_up`], if a hub is given by name.
    #[must_use]
    pub fn child(&self, listen: SocketAddr) -> Option<ChildSpec> {
        self.named().next()?;
        let hubs = self.clone();
        Some(loop_child("hub-names", move || hubs.clone().look_up(listen).map(drop)))
    }

    fn named(&self) -> impl Iterator<Item = &Arc<Hub>> {
        self.hubs.iter().filter(|hub| matches!(hub.given, HubAddress::Named(..)))
    }

    /// Returns the addresses to dial now.
    #[must_use]
    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.hubs.iter().filter_map(|hub| hub.current().ok()).collect()
    }

    /// Returns the names without an address, each with the reason.
    #[must_use]
    pub fn unresolved(&self) -> Vec<(String, String)> {
        self.hubs.iter().filter_map(|hub| Some((hub.given.to_string(), hub.current().err()?))).collect()
    }

    /// Has the name behind `address`, if any, looked up again.
    pub fn on_dial_failed(&self, address: SocketAddr) {
        self.hubs
            .iter()
            .filter(|hub| hub.current() == Ok(address))
            .for_each(|hub| hub.dial_failed.notify_one());
    }

    /// Subscribes to changes of the addresses.
    #[must_use]
    pub fn subscribe(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }
}

async fn follow_name(hub: Arc<Hub>, listen: SocketAddr, changes: watch::Sender<()>) {
    let name = hub.given.to_string();
    let mut lookups = Retries::new(PAUSE);
    // An address from an earlier run stays until it fails: a lookup would turn to the next.
    if hub.current().is_ok() {
        hub.dial_failed.notified().await;
    }
    loop {
        let found = match tokio::time::timeout(LOOKUP_TIMEOUT, tokio::net::lookup_host(&name)).await {
            Ok(found) => found.map(Iterator::collect).map_err(|error| error.to_string()),
            Err(_) => Err(format!("DNS did not answer within {} s", LOOKUP_TIMEOUT.as_secs())),
        };
        let before = hub.current();
        let next = found.and_then(|found| next_address(found, listen, before.as_ref().ok()));
        // The last address stays while DNS fails: the hub may well return there.
        if next != before && (next.is_ok() || before.is_err()) {
            match &next {
                Ok(address) => tracing::info!(name, %address, "the name of a hub is resolved"),
                Err(error) => tracing::warn!(name, error, "the name of a hub is not resolved; trying again"),
            }
            *hub.current.lock() = next;
            changes.send_replace(());
        }
        tokio::time::sleep(lookups.next_wait()).await;
        if hub.current().is_ok() {
            let since = tokio::time::Instant::now();
            hub.dial_failed.notified().await;
            if since.elapsed() > 2 * PAUSE.max.to_duration() {
                lookups.reset();
            }
        }
    }
}

/// Returns the address of a name that follows the one that has failed, so that all get their turn.
fn next_address(
    mut found: Vec<SocketAddr>,
    listen: SocketAddr,
    failed: Option<&SocketAddr>,
) -> Result<SocketAddr, String> {
    // A socket at `[::]` reaches both families.
    let is_dual = listen.is_ipv6() && listen.ip().is_unspecified();
    found.retain(|address| is_dual || address.is_ipv6() == listen.is_ipv6());
    found.sort_unstable();
    let next = found.iter().find(|address| Some(*address) > failed).or(found.first());
    next.copied().ok_or_else(|| format!("it has no address that can be dialled from {}", listen.ip()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_addresses_are_read_and_slips_are_refused() {
        for text in ["10.0.0.5:7300", "[fd00::5]:7300", "a1-b.elb.example:7300", "hub:1", "hub.example.:7300"]
        {
            assert_eq!(text.parse::<HubAddress>().unwrap().to_string(), text);
        }
        for text in
            [":7300", "hub.example", "10.0.5:7300", "https://hub:7300", "fd00::5:7300", "a..b:1", "a:70000"]
        {
            assert!(text.parse::<HubAddress>().unwrap_err().contains("such as hub.example:7300"), "{text}");
        }
    }

    #[test]
    fn addresses_of_a_name_take_turns_within_the_family_of_the_socket() {
        let address = |text: &str| text.parse::<SocketAddr>().unwrap();
        let [first, second, v6] = ["10.0.0.1:1", "10.0.0.2:1", "[fd00::1]:1"].map(address);
        let next = |listen, failed| next_address(vec![v6, second, first], address(listen), failed);
        assert_eq!(next("0.0.0.0:0", None), Ok(first));
        assert_eq!(next("0.0.0.0:0", Some(&first)), Ok(second));
        assert_eq!(next("0.0.0.0:0", Some(&second)), Ok(first));
        assert_eq!(next("[::]:0", Some(&second)), Ok(v6));
        assert_eq!(next("[fd00::2]:0", None), Ok(v6));
        assert!(next_address(vec![v6], first, None).unwrap_err().contains("from 10.0.0.1"));
    }
}
