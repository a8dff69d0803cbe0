//! `codeco dev --kubeconfig`: shows a shadow report, which tells how CODECO would place the pods of an
//! existing cluster. It runs locally and neither writes to the cluster nor installs anything.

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
    let path = kubeconfig.display().to_string();
    let failed = |why: String| {
        Failure::new(ExitClass::Error, codes::DEV_FAILED, format!("kubeconfig {path}: {why}"))
            .next("name the kubeconfig file of a cluster that `kubectl --kubeconfig FILE get nodes` reaches")
    };
    let runtime = tokio::runtime::Runtime::new()?;
    let client = runtime.block_on(codeco_fabric::kubernetes::client(&path)).map_err(failed)?;
    let version =
        runtime.block_on(async { tokio::time::timeout(API_TIMEOUT, client.apiserver_version()).await });
    let version = version.map_err(|_| failed(format!("no answer within {} s", API_TIMEOUT.as_secs())))?;
    let version = version.map_err(|error| failed(error.to_string()))?;
    writeln!(
        session.stdout,
        "observing the schedulers of a cluster with Kubernetes {}; nothing is written to it, and pods that get a node from \
         now on are compared",
        version.git_version
    )?;
    let (report_sender, mut reports) = watch::channel(ShadowReport::default());
    let (stop_sender, stopped) = oneshot::channel::<()>();
    let names = SCHEDULER_NAMES.map(str::to_owned).to_vec();
    let options = SchedulerOptions { names, authority: Authority::Observe };
    let running = runtime.spawn(async move {
        // `holds` would tell the scheduler of capacity reserved for replicas. There are none here, so the
        // channel stays empty.
        let (_, mut holds) = mpsc::channel(1);
        let stopped = Box::pin(async { drop(stopped.await) });
        scheduler::run(client, options, report_sender, &mut holds, stopped).await;
    });
    let mut screen = Screen::new(session.paint);
    let mut has_nodes = false;
    while !(stop.load(Ordering::Acquire) || (once && has_nodes)) {
        if reports.has_changed().unwrap_or(false) {
            let report = reports.borrow_and_update().clone();
            has_nodes |= report.nodes > 0;
            screen.show_text(session, render::shadow(&report))?;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    // Dropping the sender stops the scheduler.
    drop(stop_sender);
    // The scheduler only observes, so its result can be ignored.
    let _ = runtime.block_on(running);
    Ok(())
}
