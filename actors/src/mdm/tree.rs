//! The subtree of MDM, and its actor `host`.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use codeco_fabric::cores::shell::CoreMessage;
use codeco_fabric::process::{Cadence, Member, Routine, routine_child};
use codeco_fabric::supervision::{self, ChildSpec, Policy};
use codeco_placement::ledger::LedgerInput;
use codeco_protocol::gossip::{Fact, FactKey};
use codeco_protocol::resources::Resources;
use tokio::sync::watch;

use super::features::{self, ConfiguredLabels};
use super::labels::{self, Labels, Origin, OwnLabels};
use super::sources::{self, OwnSources, SourceFolders};
use super::{HostScanner, SCAN_SECONDS};
use crate::swm::LedgerRef;

/// Interval between rounds, in seconds.
const ROUND_SECONDS: u32 = 10;

/// The facts about a host that no scan finds.
#[derive(Debug, Clone)]
pub struct HostConfig {
    /// Name of the runtime, such as `process`.
    pub runtime: String,
    /// True if the runtime enforces CPU and memory limits.
    pub sets_limits: bool,
    /// Data sources that the operator declares for this node.
    pub data_sources: Vec<(String, String)>,
    /// The node's capacity, unless its runtime reports that itself.
    pub declared_capacity: Option<Resources>,
    /// The labels in the agent's options.
    pub configured_labels: ConfiguredLabels,
    /// The labels that the runtime gives the node.
    pub runtime_labels: watch::Receiver<Labels>,
    /// The folders in which the node finds its sources.
    pub folders: SourceFolders,
}

/// Returns the subtree `mdm`: the actors `host`, `features` and `labels`, the subtree `sources`, and the
/// `connectors` that read other things.
///
/// It reads all labels before it returns, and blocks for that. So the ledger never reports the node without one.
#[must_use]
pub fn subtree(
    member: &Arc<Member>,
    config: HostConfig,
    ledger: &LedgerRef,
    connectors: Vec<ChildSpec>,
) -> ChildSpec {
    let scanner = Arc::new(HostScanner {
        state: member.state.clone(),
        runtime: config.runtime,
        limits: config.sets_limits,
        data_sources: config.data_sources,
        ..HostScanner::default()
    });
    let own_labels = OwnLabels::of(member);
    own_labels.set_standard(&member.name);
    own_labels.add_host(&scanner.scan());
    own_labels.set(Origin::Runtime, config.runtime_labels.borrow().clone());
    if let Some(capacity) = &config.declared_capacity {
        OwnSources::of(member).set_capacity(capacity);
    }
    let folders = Arc::new(config.folders);
    let mut children = vec![
        host_child(member, ledger, scanner, config.declared_capacity),
        features::open(member, &folders, config.configured_labels),
        labels::child(own_labels, config.runtime_labels, ledger.clone()),
        sources::subtree(member, folders),
    ];
    children.extend(connectors);
    supervision::subtree("mdm", children)
}

fn host_child(
    member: &Arc<Member>,
    ledger: &LedgerRef,
    scanner: Arc<HostScanner>,
    declared_capacity: Option<Resources>,
) -> ChildSpec {
    let member = Arc::clone(member);
    let ledger = ledger.clone();
    let cadence = Cadence::Every(Duration::from_secs(ROUND_SECONDS.into()));
    routine_child("host", Policy::default(), cadence, move || Host {
        scanner: Arc::clone(&scanner),
        declared_capacity: declared_capacity.clone(),
        member: Arc::clone(&member),
        ledger: ledger.clone(),
        rounds_until_scan: 0,
    })
}

/// Reports this node's capacity, readiness and facts.
struct Host {
    member: Arc<Member>,
    ledger: LedgerRef,
    scanner: Arc<HostScanner>,
    declared_capacity: Option<Resources>,
    rounds_until_scan: u32,
}

#[async_trait]
impl Routine for Host {
    async fn run(&mut self) -> Result<(), String> {
        if let Some(capacity) = self.declared_capacity.clone() {
            let input = LedgerInput::Capacity { capacity, foreign: Resources::default() };
            // A restarting ledger gets the capacity at startup, so a lost message is harmless.
            let _ = self.ledger.try_send(CoreMessage::Input(input));
        }
        self.member.publish_readiness();
        if self.rounds_until_scan == 0 {
            self.rounds_until_scan = SCAN_SECONDS.div_ceil(ROUND_SECONDS);
            let scanner = Arc::clone(&self.scanner);
            let host =
                tokio::task::spawn_blocking(move || scanner.scan()).await.map_err(|e| e.to_string())?;
            OwnLabels::of(&self.member).add_host(&host);
            self.member.shared_state.publish_fact(&FactKey::Host, Fact::Host(Box::new(host)));
        }
        self.rounds_until_scan -= 1;
        Ok(())
    }
}
