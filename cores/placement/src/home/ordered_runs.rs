//! `codeco run` at the home: a new generation for jobs alone, which `lead/ordered_runs.rs` turns into one run.

use codeco_protocol::ids::{AppUid, ServiceName};
use codeco_protocol::run::RunOrders;
use codeco_protocol::units::{BootTime, WallTime};

use super::apply::Trigger;
use super::{AppliedSpec, ApplyError, Home, HomeOutput, ServiceSpec};

/// The reason why no run was ordered. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RunOrderError {
    /// The application or the service does not exist.
    #[error("it is not known here")]
    Unknown,
    /// The service is no job, or the application has none.
    #[error("it has no job")]
    NoJob,
    /// The application takes no change now.
    #[error(transparent)]
    Refused(#[from] ApplyError),
}

impl ServiceSpec {
    /// Asks for one more run under `generation`, after the one that is under way.
    pub(super) fn order_run(&mut self, generation: u64) {
        let orders = self.spec.run_orders();
        let follows_an_order = orders.ordered_in == self.spec.generation;
        let unchanged_since = if follows_an_order { orders.unchanged_since } else { self.spec.generation };
        self.spec.set_run_orders(RunOrders { ordered_in: generation, unchanged_since, ..orders });
        self.spec.generation = generation;
    }
}

impl Home {
    /// Has each replica of one job, or of all jobs of an application, run once more.
    ///
    /// # Errors
    /// [`RunOrderError`].
    pub fn order_runs(
        &mut self,
        now: BootTime,
        wall: WallTime,
        uid: AppUid,
        service: Option<&ServiceName>,
        out: &mut Vec<HomeOutput>,
    ) -> Result<AppliedSpec, RunOrderError> {
        let app = self.apps.get_mut(&uid).ok_or(RunOrderError::Unknown)?;
        if service.is_some_and(|name| app.service(name).is_none()) {
            return Err(RunOrderError::Unknown);
        }
        let meant = app.spec.services.iter().filter(|it| service.is_none_or(|name| *name == it.name));
        let jobs: Vec<ServiceName> = meant.filter(|it| it.spec.is_job()).map(|it| it.name.clone()).collect();
        if jobs.is_empty() {
            return Err(RunOrderError::NoJob);
        }
        // The order needs no pick, so all leads must hear of it now, and not at their next poll.
        let entries = app.replicas.iter_mut().filter(|((name, _), _)| jobs.contains(name));
        for held in entries.filter_map(|(_, entry)| entry.mandate.as_mut()) {
            held.ask_again = BootTime(0);
        }
        let spec = app.spec.clone();
        Ok(self.store_spec(now, wall, spec, &jobs, Trigger::Run, out)?)
    }
}
