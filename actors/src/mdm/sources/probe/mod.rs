//! The connector that asks one source in every period.
//!
//! Each node asks for itself, because one may reach what another does not.
//!
//! The id is the host and port as written, so all nodes report the same source. A file or a loopback port is
//! a separate source on each node. On Kubernetes, a probed file must be mounted into the agent's pod.
//!
//! | file | concept |
//! |---|---|
//! | `asking` | one probe over TCP or HTTP, of a file, or of Prometheus |
//! | `record` | the state that follows from the answers |

mod asking;
mod record;

use std::sync::Arc;

use codeco_fabric::clock::GridTimer;
use codeco_protocol::sources::Probe;
use codeco_protocol::units::Micros;

use self::record::{Outcome, Record};
use super::job::Job;
use super::moment::Moment;

/// Bounds of the time that a source has to answer, which is otherwise its period.
const DEADLINE_MIN: Micros = Micros::from_secs(2);
const DEADLINE_MAX: Micros = Micros::from_secs(10);

/// Probes the source until the future is dropped.
pub(super) async fn run(job: Job, probe: Probe) -> Result<(), String> {
    let source = record::identity(&probe.target, &job.member.full_name());
    let mut record = Record::new(Moment::now(), source, job.class.stale_after);
    let deadline = job.class.period.clamp(DEADLINE_MIN, DEADLINE_MAX).to_duration();
    let probe = Arc::new(probe);
    let timer = GridTimer::default();
    loop {
        let began = Moment::now();
        let mut asking = {
            let (probe, folders) = (Arc::clone(&probe), Arc::clone(&job.folders));
            tokio::task::spawn_blocking(move || asking::ask(&probe, &folders.credentials, deadline))
        };
        let outcome = match tokio::time::timeout(deadline * 2, &mut asking).await {
            Ok(outcome) => outcome.map_err(|error| error.to_string())?,
            Err(_) => {
                // A call into a dead mount cannot be ended. Waiting for it keeps its thread the only one.
                record.handle(began, Moment::now(), Outcome::Unclear("the probe hangs".to_owned()));
                job.reporter.report(record.report());
                asking.await.map_err(|error| error.to_string())?;
                continue;
            }
        };
        if record.handle(began, Moment::now(), outcome) {
            job.reporter.report(record.report());
        }
        timer.until(Some(GridTimer::next(job.class.period))).await;
    }
}
