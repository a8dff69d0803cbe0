//! The agent's eye on a guard that another party starts. A node declares at its start whether it takes `fence`
//! replicas. So the agent ends, to be started anew, when such a guard comes late or stays away.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use codeco_protocol::api::{CheckView, Verdict};

use super::runtime::RuntimeHandle;
use super::{AgentConfig, AgentError};
use crate::guard::pods::why_no_runtime;
use crate::runtime::process::is_guard_present;
use crate::runtime::{GuardOrigin, KubernetesRuntime};

/// Interval between looks for a guard that is missing.
const LOOK_INTERVAL: Duration = Duration::from_secs(10);
/// Time for which a guard may be away. It covers the kubelet's first restarts of a container.
const ABSENCE_MAX: Duration = Duration::from_secs(60);

/// A guard that the agent expects, and does not start.
#[derive(Clone)]
pub(super) struct ExternalGuard {
    folder: PathBuf,
    runtime: Arc<KubernetesRuntime>,
}

impl ExternalGuard {
    pub(super) fn of(config: &AgentConfig, runtime: &RuntimeHandle) -> Option<Self> {
        let runtime = runtime.kubernetes().filter(|_| config.guard_origin == GuardOrigin::External)?;
        Some(Self { folder: config.guard_folder(), runtime: Arc::clone(runtime) })
    }

    /// Waits until the node's declaration is wrong, and returns the reason for the agent's end.
    pub(super) async fn change(&self) -> AgentError {
        let Some(mut silence) = self.runtime.guard_silence() else {
            while !is_guard_present(&self.folder).await {
                tokio::time::sleep(LOOK_INTERVAL).await;
            }
            return AgentError::GuardCame;
        };
        // The runtime holds the sender, so neither wait fails.
        loop {
            let _ = silence.wait_for(|is_silent| *is_silent).await;
            if tokio::time::timeout(ABSENCE_MAX, silence.wait_for(|is_silent| !is_silent)).await.is_err() {
                return AgentError::GuardGone;
            }
        }
    }

    /// Returns the check of `codeco doctor`.
    pub(super) fn check(&self) -> CheckView {
        let is_silent = self.runtime.guard_silence().is_some_and(|silence| *silence.borrow());
        let (verdict, found) = match self.runtime.unfenced_reason() {
            Some(why) => (Verdict::Warning, format!("this node takes no fence replicas: {why}")),
            None if is_silent => (Verdict::Failed, "it does not answer".to_owned()),
            None => (Verdict::Ok, "it answers".to_owned()),
        };
        let next = if why_no_runtime(&self.folder).is_some() {
            "name the runtime's socket: guard.criSocket in the agents' chart, or `codeco join --cri-socket`; \
             guard.criGroup is the group that may write to it"
        } else {
            "check this node's pod of the DaemonSet codeco-guard; if there is none, guard.nodeSelector in the agents' \
             chart may exclude the node"
        };
        CheckView::new("guard", verdict, "looked at the connection to it", found).with_fix(next)
    }
}
