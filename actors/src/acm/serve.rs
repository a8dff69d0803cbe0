//! Starts a member's API server and turns its refusals into events and metrics.

use std::sync::Arc;
use std::time::Duration;

use codeco_api::fleet::Fleet;
use codeco_api::{
    Access, ApiServer, ApiTokens, IdentityProvider, Limits, RefusalReport, Refusals, tls_config,
};
use codeco_fabric::evidence::NewEvent;
use codeco_fabric::process::{Member, Metric, catalog};
use codeco_protocol::api::EventType;
use codeco_transport::identity::CredentialsSlot;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;

/// Time after a reported refusal in which its repeats are collected, with a margin.
const REPEATS_FOLLOW: Duration = Duration::from_secs(70);

/// Serves the API on `listener` until `stop` becomes true. `slot` holds the member's current certificate.
/// Each refusal (a request or connection that is turned away) is counted and becomes an event.
///
/// # Errors
/// If TLS cannot be set up, which is a bug.
pub fn serve_api(
    member: &Arc<Member>,
    listener: TcpListener,
    slot: Arc<CredentialsSlot>,
    fleet: Arc<dyn Fleet>,
    tokens: Arc<ApiTokens>,
    provider: Option<Arc<dyn IdentityProvider>>,
    mut stop: watch::Receiver<bool>,
) -> Result<(JoinHandle<()>, Arc<Refusals>), rustls::Error> {
    let (refusals, reports) = Refusals::new();
    let refusals = Arc::new(refusals);
    tokio::spawn(report_api_refusals(reports, Arc::clone(&refusals), Arc::clone(member)));
    let access = Access {
        tokens,
        own: member.shared_state.own.id,
        clock: member.shared_state.transport.clock().clone(),
        audit: Arc::clone(&member.audit),
        provider,
    };
    let server = ApiServer::new(
        tls_config(slot)?,
        fleet,
        access,
        Arc::clone(&refusals),
        Limits::default(),
        member.full_name(),
    );
    let stopped = async move {
        // A dropped sender also stops the server.
        let _ = stop.wait_for(|stop| *stop).await;
    };
    Ok((tokio::spawn(server.serve(listener, Box::pin(stopped))), refusals))
}

/// Returns the number of refusals by reason.
#[must_use]
#[allow(clippy::cast_precision_loss)]
pub fn refusals_metric(refusals: &Refusals) -> Metric {
    let counts = refusals.counts().into_iter();
    catalog::API_REFUSALS
        .with(counts.map(|(reason, n)| (vec![("reason", reason.as_str().to_owned())], n as f64)).collect())
}

/// Emits an event for each new refusal. Repeats within a minute only increase the event's count.
async fn report_api_refusals(
    mut reports: mpsc::Receiver<RefusalReport>,
    refusals: Arc<Refusals>,
    member: Arc<Member>,
) {
    let emit = |refusal: RefusalReport, times: u64| {
        let token_suffix = refusal.name.as_deref().map_or(String::new(), |name| format!(" as {name}"));
        let event = NewEvent {
            kind: EventType::Warning,
            reason: "RequestRefused",
            object_kind: "Peer",
            object: refusal.peer.to_string(),
            message: format!("{}{token_suffix}: {}", refusal.reason.as_str(), refusal.route),
        };
        member.events.record_times(event, times);
    };
    // The ticker runs only after a refusal, so that an idle API never wakes the process.
    let mut last_report: Option<std::time::Instant> = None;
    let mut ticker = tokio::time::interval(Duration::from_secs(1));
    ticker.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
    loop {
        tokio::select! {
            refusal = reports.recv() => match refusal {
                Some(refusal) => {
                    // This refusal, and the earlier ones that were not reported.
                    let times = refusal.unreported + 1;
                    emit(refusal, times);
                    last_report = Some(std::time::Instant::now());
                }
                None => return,
            },
            _ = ticker.tick(), if last_report.is_some_and(|at| at.elapsed() < REPEATS_FOLLOW) => {
                for repeat in refusals.take_repeats() {
                    let times = repeat.unreported;
                    emit(repeat, times);
                }
            }
        }
    }
}
