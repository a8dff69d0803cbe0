//! `codeco dev --kubeconfig`: shows how CODECO would place the pods of an existing cluster. It runs locally
//! and neither writes to the cluster nor installs anything.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use codeco_node_agent::scheduler::{self, SCHEDULER_NAMES, SchedulerOptions};
use codeco_protocol::api::{ShadowReport, codes};
use codeco_protocol::authority::Authority;
use tokio::sync::{mpsc, oneshot, watch};

use super::screen::Screen;
use crate::failure::{ExitClass, Failure};
use crate::render;
use crate::session::Session;

/// Interval between polls of the report.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Timeout for the first response of the API server.
const API_TIMEOUT: Duration = Duration::from_secs(10);

/// Shows the report until `stop` is set or, with `once`, until the cluster's nodes are known.
pub(super) fn watch_cluster(
    kubeconfig: &Path,
    once: bool,
    stop: &AtomicBool,
    session: &mut Session<'_>,
) -> Result<(), Failure> {
    let from = kubeconfig.display().to_string();
    let failed = |why: String| {
        Failure::new(ExitClass::Error, codes::DEV_FAILED, format!("kubeconfig {from}: {why}"))
            .next("name the kubeconfig file of a cluster that `kubectl --kubeconfig FILE get nodes` reaches")
    };
    let runtime = tokio::runtime::Runtime::new()?;
    let client = runtime.block_on(codeco_actors::kubernetes::client(&from)).map_err(failed)?;
    let version =
        runtime.block_on(async { tokio::time::timeout(API_TIMEOUT, client.apiserver_version()).await });
    let version = version.map_err(|_| failed(format!("no answer within {} s", API_TIMEOUT.as_secs())))?;
    let version = version.map_err(|error| failed(error.to_string()))?;
    writeln!(
        session.stdout,
        "beside the schedulers of a cluster of Kubernetes {}; nothing is written to it, and pods that get a node from \
         now on are compared",
        version.git_version
    )?;
    let (report, mut reports) = watch::channel(ShadowReport::default());
    let (ended, stopped) = oneshot::channel::<()>();
    let names = SCHEDULER_NAMES.map(str::to_owned).to_vec();
    let options = SchedulerOptions { names, authority: Authority::Observe };
    let running = runtime.spawn(async move {
        // No other component reserves capacity in this cluster, so the channel stays empty.
        let (_, mut holds) = mpsc::channel(1);
        let stopped = Box::pin(async { drop(stopped.await) });
        scheduler::run(client, options, report, &mut holds, stopped).await;
    });
    let mut screen = Screen::new(session.paint);
    let mut is_known = false;
    while !(stop.load(Ordering::Acquire) || (once && is_known)) {
        if reports.has_changed().unwrap_or(false) {
            let now = reports.borrow_and_update().clone();
            is_known |= now.nodes > 0;
            screen.show_text(session, render::shadow(&now))?;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    drop(ended);
    // The scheduler only observes, so its result can be ignored.
    let _ = runtime.block_on(running);
    Ok(())
}
