//! The actor of a member's API server, and the one that turns its refusals into events.

use std::sync::Arc;
use std::time::Duration;

use codeco_api::fleet::Fleet;
use codeco_api::{
    Access, ApiNames, ApiServer, ApiTokens, IdentityProvider, Limits, NamedCertificate, RefusalReport,
    Refusals, tls_config,
};
use codeco_fabric::evidence::NewEvent;
use codeco_fabric::process::{Member, Metric, catalog};
use codeco_fabric::supervision::{ChildSpec, Policy, loop_child, server_child};
use codeco_protocol::api::EventType;
use codeco_transport::identity::CredentialsSlot;
use futures::FutureExt as _;
use tokio::net::TcpListener;
use tokio::sync::{Mutex, mpsc};

/// Time after a reported refusal in which its repeats are collected, with a margin.
const REPEATS_FOLLOW: Duration = Duration::from_secs(70);

/// Time that requests in flight get when the server stops.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// The parts of a member's API.
pub struct ApiParts {
    /// The bound socket, which is kept across restarts.
    pub listener: TcpListener,
    /// The member's current certificate.
    pub slot: Arc<CredentialsSlot>,
    /// The names at which ordinary clients reach the API.
    pub names: ApiNames,
    /// The source of answers.
    pub fleet: Arc<dyn Fleet>,
    /// The identity provider, if people can sign in at this member.
    pub provider: Option<Arc<dyn IdentityProvider>>,
}

/// Opens the certificate for ordinary clients, if the API has names.
fn named_certificate(member: &Member, names: &ApiNames) -> Result<Option<NamedCertificate>, String> {
    if names.is_empty() {
        return Ok(None);
    }
    let named = NamedCertificate::open(&member.state, names, member.shared_state.own.id)?;
    if named.has_replaced {
        member.events.record(NewEvent {
            kind: EventType::Warning,
            reason: "ApiAuthorityChanged",
            object_kind: "Member",
            object: member.name.clone(),
            message: format!(
                "its API has a new certificate for {}; give its clients the output of `codeco ca api` again",
                named.authority.names.join(", ")
            ),
        });
    }
    Ok(Some(named))
}

/// Returns the actors `refusals` and `api`, and the counts of refusals: requests or connections that are
/// turned away.
pub(super) fn api_children(
    member: &Arc<Member>,
    tokens: &Arc<ApiTokens>,
    parts: ApiParts,
) -> Result<([ChildSpec; 2], Arc<Refusals>), String> {
    let named = named_certificate(member, &parts.names)?;
    let (refusals, reports) = Refusals::new();
    let refusals = Arc::new(refusals);
    let access = Access {
        tokens: Arc::clone(tokens),
        own: member.shared_state.own.id,
        clock: member.shared_state.transport.clock().clone(),
        audit: Arc::clone(&member.audit),
        provider: parts.provider,
        api_authority: named.as_ref().map(|named| named.authority.clone()),
    };
    let server = ApiServer::new(
        tls_config(parts.slot, named).map_err(|error| error.to_string())?,
        parts.fleet,
        access,
        Arc::clone(&refusals),
        Limits::default(),
        member.full_name(),
    );
    let listener = Arc::new(parts.listener);
    let api = server_child("api", Policy::default(), move |stop| {
        server.clone().serve(Arc::clone(&listener), stop.cancelled_owned().boxed()).map(Ok)
    });
    let reports = Arc::new(Mutex::new(reports));
    let counts = Arc::clone(&refusals);
    let member = Arc::clone(member);
    let reporter = loop_child("refusals", move || {
        report_api_refusals(Arc::clone(&reports), Arc::clone(&counts), Arc::clone(&member))
    });
    Ok(([reporter, api.stop_timeout(STOP_TIMEOUT)], refusals))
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
    reports: Arc<Mutex<mpsc::Receiver<RefusalReport>>>,
    refusals: Arc<Refusals>,
    member: Arc<Member>,
) {
    let mut reports = reports.lock().await;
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
