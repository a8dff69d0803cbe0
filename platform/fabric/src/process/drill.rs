//! Faults of a whole process or of its network, for tests and drills (failures that an operator causes on
//! purpose): only where the configuration enables them.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use bincode::{Decode, Encode};
use codeco_protocol::ids::{Identity, MemberId};
use codeco_transport::{Impairment, Peers};
use rustix::process::{Signal, getpid, kill_process};

use crate::peers::SharedState;
use crate::supervision::spawn_after;

/// Maximum length of a pause, so that a member resumes even if the operator forgets it.
pub const PAUSE_SECONDS_MAX: u32 = 600;
/// Delay before a fault takes effect, so that the reply is still sent.
pub(super) const FAULT_DELAY: Duration = Duration::from_millis(150);

/// A fault of a member.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum Fault {
    /// Drops or delays packets between this member and others.
    Network {
        /// The affected peers.
        others: AffectedPeers,
        /// The loss, delay or cut to apply.
        impairment: Impairment,
        /// Duration of the fault.
        seconds: u32,
    },
    /// Ends all network faults.
    Heal,
    /// Suspends the process with SIGSTOP and resumes it after `seconds`.
    Pause {
        /// At most [`PAUSE_SECONDS_MAX`].
        seconds: u32,
    },
    /// Kills the process with SIGKILL.
    Kill,
}

/// The peers that a network fault affects. Their addresses are resolved once, when the fault begins.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum AffectedPeers {
    /// All peers.
    All,
    /// All peers outside the member's own cluster.
    OtherClusters,
    /// The listed members.
    Members(Vec<MemberId>),
}

/// Applies `fault` to this process, shortly after this function returns.
///
/// # Errors
/// A message for the user if the fault is invalid. Nothing has happened then.
pub(super) fn inject(shared_state: &Arc<SharedState>, fault: Fault) -> Result<(), String> {
    match fault {
        Fault::Heal => {
            let rules = shared_state.transport.heal();
            tracing::warn!(rules, "network faults were removed");
            Ok(())
        }
        Fault::Network { others, impairment, seconds } => {
            let (peers, duration) = (peers(shared_state, &others)?, Duration::from_secs(seconds.into()));
            tracing::warn!(?peers, ?impairment, seconds, "a network fault was requested");
            impairment.check(&peers, duration).map_err(|e| e.to_string())?;
            let shared_state = Arc::clone(shared_state);
            spawn_after(FAULT_DELAY, move || {
                match shared_state.transport.impair(peers, impairment, duration) {
                    Ok(()) => tracing::warn!(seconds, "the bad network is in force"),
                    Err(error) => tracing::warn!(%error, "the fault was not applied"),
                }
            });
            Ok(())
        }
        Fault::Pause { seconds } if seconds == 0 || seconds > PAUSE_SECONDS_MAX => {
            Err(format!("seconds: found {seconds}, expected 1 to {PAUSE_SECONDS_MAX}"))
        }
        Fault::Pause { seconds } => {
            wake_later(seconds).map_err(|e| format!("cannot arrange for the end of the pause: {e}"))?;
            spawn_after(FAULT_DELAY, || signal(Signal::STOP));
            Ok(())
        }
        Fault::Kill => {
            spawn_after(FAULT_DELAY, || signal(Signal::KILL));
            Ok(())
        }
    }
}

fn signal(signal: Signal) {
    if let Err(error) = kill_process(getpid(), signal) {
        tracing::error!(%error, "cannot send a signal to this process");
    }
}

/// Spawns a child process that resumes this one, because a stopped process cannot resume itself.
fn wake_later(seconds: u32) -> std::io::Result<()> {
    let pid = getpid().as_raw_nonzero();
    let mut child = Command::new("sh")
        .args(["-c", &format!("sleep {seconds}; kill -CONT {pid}")])
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()?;
    // Wait for the child so that it leaves no zombie; it exits by itself.
    std::thread::spawn(move || child.wait());
    Ok(())
}

/// Resolves the affected peers to addresses: those of their connections, and those that they publish.
fn peers(shared_state: &SharedState, others: &AffectedPeers) -> Result<Peers, String> {
    let own_cluster = shared_state.own.cluster();
    // Include each member's virtual address, which stands for it when it is reached through a relay, so that
    // relayed packets are affected too.
    let virtual_address = |identity: &Identity| shared_state.transport.relaying().address_of(identity.id);
    let addresses = |wanted: &dyn Fn(&Identity) -> bool| -> Vec<SocketAddr> {
        let mut found = BTreeSet::new();
        for linked in shared_state.links().values() {
            if wanted(linked.connection.identity()) {
                found.insert(linked.connection.remote_addr());
                found.insert(virtual_address(linked.connection.identity()));
            }
        }
        shared_state.with_views(|views| {
            for view in views.iter().filter(|view| wanted(&view.identity)) {
                found.extend(view.member().and_then(|fact| fact.address));
                found.insert(virtual_address(&view.identity));
            }
        });
        found.into_iter().collect()
    };
    match others {
        AffectedPeers::All => Ok(Peers::All),
        // A hub has no cluster, so every peer is outside it.
        AffectedPeers::OtherClusters if own_cluster.is_none() => Ok(Peers::All),
        AffectedPeers::OtherClusters => Ok(Peers::AllBut(addresses(&|id| id.cluster() == own_cluster))),
        AffectedPeers::Members(members) => {
            let found = addresses(&|id| members.contains(&id.id));
            if found.is_empty() {
                return Err("the addresses of these members are not known here".into());
            }
            Ok(Peers::Only(found))
        }
    }
}
