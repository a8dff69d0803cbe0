//! `codeco doctor`: runs health checks on the members and on this machine.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use clap::Args;
use codeco_actors::acm::doctor::udp;
use codeco_hub::fleet::Filter;
use codeco_protocol::api::{CheckView, DoctorView, Verdict, codes};

use super::now;
use crate::failure::{ExitClass, Failure};
use crate::object::parse_arg;
use crate::render::{self, TableOptions, clean};
use crate::session::{Output, Session};

/// Member name shown for the checks that run on this machine.
const HERE: &str = "here";
/// Timeout for a hub's reply to a UDP probe.
const UDP_TIMEOUT: Duration = Duration::from_millis(1_500);
/// Clock skew above this value is reported as a warning.
const SKEW_MS: u64 = 1_000;

/// Arguments of `doctor`.
#[derive(Debug, Args)]
pub(crate) struct DoctorArgs {
    /// Check only the members of this cluster.
    #[arg(long)]
    cluster: Option<String>,
    /// Check only this node.
    #[arg(long)]
    node: Option<String>,
    /// UDP address of a hub to probe from this machine, in addition to the hubs that the fleet reports. With
    /// this option, no context is needed.
    #[arg(long = "hub", value_name = "ADDRESS")]
    hubs: Vec<SocketAddr>,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,
}

impl DoctorArgs {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let (cluster, node) = (self.cluster.as_deref(), self.node.as_deref());
        let filter = Filter {
            cluster: cluster.map(parse_arg).transpose()?,
            node: node.map(parse_arg).transpose()?,
            ..Filter::default()
        };
        let mut view = self.fetch_checks(session, &filter)?;
        let mut hubs = self.hubs.clone();
        hubs.extend(view.hubs.iter().filter_map(|hub| hub.parse::<SocketAddr>().ok()));
        // An unspecified address, such as `0.0.0.0`, cannot be probed.
        hubs.retain(|hub| !hub.ip().is_unspecified());
        hubs.sort_unstable();
        hubs.dedup();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        for hub in hubs {
            let mut check = runtime.block_on(udp(&format!("hub {hub}"), hub, UDP_TIMEOUT));
            check.member = HERE.to_owned();
            view.checks.push(check);
        }
        // Each warning reports a member that did not respond, which counts as a failed check.
        let checks_of_silent = view.warnings.iter().map(|warning| {
            let mut check =
                CheckView::new("answer", Verdict::Failed, "asked it to run its self-checks", warning.clone())
                    .with_fix("check the machine, its network and its agent's log; `codeco get nodes` shows when it was last seen");
            // The member's name is the second word of the warning.
            check.member = warning.split([' ', ':']).nth(1).unwrap_or_default().to_owned();
            check
        });
        let silent: Vec<CheckView> = checks_of_silent.collect();
        view.checks.extend(silent);
        // Worst verdict first, then by member and check.
        view.checks.sort_by(|a, b| (b.verdict, &a.member, &a.check).cmp(&(a.verdict, &b.member, &b.check)));
        self.print(session, &view)?;
        if view.checks.iter().any(|check| check.verdict == Verdict::Failed) {
            return Err(Failure::new(ExitClass::Unhealthy, codes::CLOSED, "at least one check failed"));
        }
        Ok(())
    }

    /// Fetches the results of the fleet's self-checks. An unreachable API becomes a failed check.
    fn fetch_checks(&self, session: &Session<'_>, filter: &Filter) -> Result<DoctorView, Failure> {
        let local_view = |checks| DoctorView { now: now(), hubs: Vec::new(), checks, warnings: Vec::new() };
        let client = match session.client() {
            Ok(client) => client,
            // The `--hub` addresses can be checked without a context.
            Err(_) if !self.hubs.is_empty() => return Ok(local_view(Vec::new())),
            Err(failure) => return Err(failure),
        };
        let action = format!("asked {} for the fleet's self-checks", client.server());
        let (started, before) = (Instant::now(), now());
        match client.doctor(filter) {
            Ok(mut view) => {
                let found = format!("answered after {} ms", started.elapsed().as_millis());
                let mut api = CheckView::new("api", Verdict::Ok, action, found);
                // The server's time is compared with the local times before and after the request.
                let mut clock = check_clock(view.now.0, before.0, now().0);
                for check in [&mut api, &mut clock] {
                    check.member = HERE.to_owned();
                }
                view.checks.extend([api, clock]);
                Ok(view)
            }
            Err(failure) if matches!(failure.class, ExitClass::Unreachable | ExitClass::Timeout) => {
                let next = failure.body.next.clone().unwrap_or_default();
                let mut check = CheckView::new("api", Verdict::Failed, action, failure.body.message.clone())
                    .with_fix(next);
                check.member = HERE.to_owned();
                Ok(local_view(vec![check]))
            }
            Err(failure) => Err(failure),
        }
    }

    fn print(&self, session: &mut Session<'_>, view: &DoctorView) -> Result<(), Failure> {
        if let Some(as_yaml) = self.output.yaml() {
            return session.write_value(view, as_yaml);
        }
        let options =
            TableOptions { wide: self.output == Output::Wide, all_namespaces: false, paint: session.paint };
        let table = render::table(&view.checks, now());
        session.stdout.write_all(table.render(options).as_bytes())?;
        let count = |verdict| view.checks.iter().filter(|check| check.verdict == verdict).count();
        for check in &view.checks {
            if let Some(next) = &check.next {
                let line = format!("{} {}: {next}", check.member, check.check);
                writeln!(session.stdout, "next: {}", clean(&line))?;
            }
        }
        let (failed, warnings) = (count(Verdict::Failed), count(Verdict::Warning));
        Ok(writeln!(session.stdout, "{} checks: {failed} failed, {warnings} warnings", view.checks.len())?)
    }
}

/// Compares the server's clock with this machine's, read `before` and `after` the request.
fn check_clock(server_time: u64, before: u64, after: u64) -> CheckView {
    // The server read its clock between `before` and `after`, so only the distance from that interval proves
    // a skew.
    let skew_ms = server_time.saturating_sub(after).max(before.saturating_sub(server_time));
    let verdict = if skew_ms > SKEW_MS { Verdict::Warning } else { Verdict::Ok };
    let found = if skew_ms == 0 { "agrees".to_owned() } else { format!("at least {skew_ms} ms apart") };
    CheckView::new("clock", verdict, "compared this machine's clock with that of the API server", found)
        .with_fix("correct this machine's clock: ages in tables are told by it")
}
