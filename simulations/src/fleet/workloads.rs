//! Starts and stops copies on simulated machines, and simulates the guard.
//!
//! A `host` is the index of a machine, and delays are in microseconds. "Process" means a copy's process here,
//! not the agent's.

use codeco_placement::ledger::{LedgerInput, RuntimeFact};
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::token::Token;
use codeco_protocol::units::BootTime;
use codeco_protocol::workload::{PartitionPolicy, Workload};

use super::world::{Event, World};
use crate::engine::invariant::Violation;
use crate::operations::processes;
use crate::places::Scene;

impl World {
    pub(crate) fn start_workload(&mut self, host: usize, workload: Workload) {
        let boot = self.machines[host].boot;
        let Some(node) = &mut self.machines[host].node else { return };
        if let Some(process) = node.runtime.start(workload) {
            let delay = self.rng.u64(1_000..200_000);
            self.after(delay, Event::ProcessStarts { host, boot, process });
        }
    }

    pub(crate) fn stop_workload(
        &mut self,
        host: usize,
        replica: ReplicaId,
        token: Token,
    ) -> Result<(), Violation> {
        processes::check_stop(self, host, &replica, token)?;
        let boot = self.machines[host].boot;
        let Some(node) = &mut self.machines[host].node else { return Ok(()) };
        // `Some(true)`: the process runs, and takes up to a second to stop. `Some(false)`: nothing runs, so
        // it is reported stopped soon. `None`: it is already stopping.
        match node.runtime.stop(&replica, token) {
            Some(true) => {
                let delay = self.rng.u64(1_000..1_000_000);
                self.after(delay, Event::ProcessStops { host, boot, copy: Box::new((replica, token)) });
            }
            Some(false) => {
                let delay = self.rng.u64(1_000..20_000);
                self.after(delay, Event::ProcessStops { host, boot, copy: Box::new((replica, token)) });
            }
            None => {}
        }
        Ok(())
    }

    pub(crate) fn process_starts(&mut self, host: usize, id: u64) -> Result<(), Violation> {
        let Some(Workload { replica, token, spec }) = processes::start(self, host, id)? else {
            return Ok(());
        };
        let boot = self.machines[host].boot;
        if self.draws_manifests() && spec.is_job() {
            let duration = self.rng.u64(300_000..5_000_000);
            self.after(duration, Event::ProcessEnds { host, boot, process: id });
        }
        if spec.partition == PartitionPolicy::Fence
            && let Some(node) = self.node(host)
        {
            let when = self.true_time_of(host, node.runtime.lease_until());
            self.queue.push(when, Event::GuardFires { host, boot });
        }
        let delay = self.rng.u64(1_000..800_000);
        self.after(delay, Event::ProcessReady { host, boot, process: id });
        self.feed_ledger(host, LedgerInput::Runtime { replica, token, fact: RuntimeFact::Starting })
    }

    pub(crate) fn process_ready(&mut self, host: usize, id: u64) -> Result<(), Violation> {
        let Some(Workload { replica, token, .. }) = processes::become_ready(self, host, id)? else {
            return Ok(());
        };
        self.feed_ledger(host, LedgerInput::Runtime { replica, token, fact: RuntimeFact::Ready })
    }

    pub(crate) fn process_stops(
        &mut self,
        host: usize,
        replica: ReplicaId,
        token: Token,
    ) -> Result<(), Violation> {
        let Some(node) = &mut self.machines[host].node else { return Ok(()) };
        node.runtime.remove(&replica, token);

        self.note(host, format_args!("stopped {replica} {token}"));
        self.feed_ledger(host, LedgerInput::Runtime { replica, token, fact: RuntimeFact::Stopped })
    }

    /// Checks whether the guard's lease has expired. If so, schedules the kill up to 0.4 s later, which is
    /// within the safety margin of leases.
    pub(crate) fn guard_fires(&mut self, host: usize) {
        let (now, boot) = (self.read_clock(host), self.machines[host].boot);
        let Some(node) = &self.machines[host].node else { return };
        if !node.runtime.lease_holds(now) {
            let delay = self.rng.u64(0..400_000);
            self.after(delay, Event::GuardKills { host, boot });
        }
    }

    /// Kills all `fence` copies, unless the lease was renewed in the meantime.
    pub(crate) fn guard_kills(&mut self, host: usize) -> Result<(), Violation> {
        let now: BootTime = self.read_clock(host);
        let Some(node) = &mut self.machines[host].node else { return Ok(()) };
        if node.runtime.lease_holds(now) {
            return Ok(());
        }
        for (replica, token) in node.runtime.kill_fenced() {
            self.counts.guard_kills += 1;

            self.note(host, format_args!("guard kills {replica}"));
            self.feed_ledger(host, LedgerInput::Runtime { replica, token, fact: RuntimeFact::Fenced })?;
        }
        Ok(())
    }
}
