//! The wait of a copy for the programs that its service names by URL.

mod store;
mod transfers;

use std::io;
use std::time::Duration;

use codeco_fabric::clock::wall_now;
use codeco_fabric::cores::shell::ask;
use codeco_fabric::http::download::{Author, Progress};
use codeco_protocol::api::ProgramFile;
use codeco_protocol::backoff::{Backoff, Retries};
use codeco_protocol::demands::architecture;
use codeco_protocol::units::Micros;
use codeco_protocol::workload::{Workload, WorkloadSpec};

use super::Workloads;
use crate::guard::name_programs;
use store::{Needs, Store};
use transfers::{State, Transfers};

/// Interval at which a waiting copy shows its progress, and looks if it is still wanted.
const RECHECK: Duration = Duration::from_secs(2);
const RETRIES: Backoff = Backoff { first: Micros::from_secs(1), max: Micros::from_secs(300) };
const DAY_MS: u64 = 86_400_000;

#[derive(Default)]
pub(super) struct Programs {
    transfers: Transfers,
    /// Held from the look at the ledger to the end of a sweep, so that none removes what a later copy has found.
    sweeping: tokio::sync::Mutex<()>,
}

fn own_architecture() -> &'static str {
    architecture(std::env::consts::ARCH)
}

fn files_of(spec: &WorkloadSpec) -> Result<Vec<ProgramFile>, String> {
    spec.program_files(own_architecture())
}

fn in_words(Progress { received, total }: Progress) -> String {
    match total {
        _ if received == 0 => "it is being fetched".to_owned(),
        Some(total) => format!("{} of {} MiB are fetched", received >> 20, total.div_ceil(1 << 20)),
        None => format!("{} MiB are fetched", received >> 20),
    }
}

impl Workloads {
    /// Tells the runtime where the programs of a copy are.
    pub(super) fn name_programs(&self, spec: &mut WorkloadSpec) {
        if let Some(files) = files_of(spec).ok().filter(|_| self.runtime.runs_programs()) {
            name_programs(spec, &files);
        }
    }

    /// Waits until this node has all programs of a copy, or the copy is no longer wanted.
    pub(super) async fn await_programs(&self, workload: &Workload) {
        if !self.runtime.runs_programs() || workload.spec.programs().is_empty() {
            return;
        }
        let mut shown = None;
        let mut retries = Retries::new(RETRIES);
        while self.is_wanted(workload) {
            match self.fetch_programs(workload, &mut shown).await {
                Ok(()) => return self.show_program_wait(workload, &mut shown, None).await,
                Err(message) => self.show_program_wait(workload, &mut shown, Some(message)).await,
            }
            let retry_at = tokio::time::Instant::now() + retries.next_wait();
            while self.is_wanted(workload) && tokio::time::Instant::now() < retry_at {
                tokio::time::sleep_until(retry_at.min(tokio::time::Instant::now() + RECHECK)).await;
            }
        }
    }

    fn is_wanted(&self, workload: &Workload) -> bool {
        self.wanted.gate_of(&workload.replica, workload.token).is_some()
    }

    async fn show_program_wait(
        &self,
        workload: &Workload,
        shown: &mut Option<String>,
        message: Option<String>,
    ) {
        let Some(gate) = self.wanted.gate_of(&workload.replica, workload.token) else { return };
        // The gate keeps a stop from forgetting the copy's status in between.
        let _start_lock = gate.lock().await;
        if message != *shown {
            self.show_wait(workload, message.clone());
            *shown = message;
        }
    }

    /// Makes one attempt at each missing program. An error is the copy's message.
    async fn fetch_programs(&self, workload: &Workload, shown: &mut Option<String>) -> Result<(), String> {
        let files = files_of(&workload.spec).map_err(|name| {
            format!(
                "waits for the program {name}: `programs` has no entry for this node's architecture, {}",
                own_architecture()
            )
        })?;
        let needs = Needs::new(&workload.spec, workload.replica.service.as_str(), files);
        let store = Store::new(&self.member.state);
        let is_confined =
            self.member.rules().get().is_some_and(|it| !it.is_privileged(&workload.spec.namespace));
        let author = if is_confined { Author::Confined } else { Author::Trusted };
        let unusable = |error| format!("waits for its programs: this node cannot keep them: {error}");
        while let Some(file) = self.first_missing(&store, &needs).await.map_err(unusable)? {
            let message = |state: &str| format!("waits for the program {}: {state}", file.name);
            let transfer = self.programs.transfers.join(&store, &needs.namespace, &file, author);
            let mut states = (*transfer).clone();
            loop {
                let end = states.wait_for(|state| matches!(state, State::Ended(_)));
                let is_abandoned = matches!(tokio::time::timeout(RECHECK, end).await, Ok(Err(_)));
                let state = states.borrow().clone();
                match state {
                    State::Ended(outcome) => break outcome.map_err(|why| message(&why))?,
                    State::Running(_) if is_abandoned || !self.is_wanted(workload) => {
                        return Err(message("its download has broken off"));
                    }
                    // The reason of the last failure tells more than a server's silence.
                    State::Running(Progress { received: 0, .. }) if shown.is_some() => {}
                    State::Running(progress) => {
                        self.show_program_wait(workload, shown, Some(message(&in_words(progress)))).await;
                    }
                }
            }
        }
        Ok(())
    }

    /// Returns the first program that the store lacks, and removes those that no copy needs.
    async fn first_missing(&self, store: &Store, needs: &Needs) -> io::Result<Option<ProgramFile>> {
        let _sweeping = self.programs.sweeping.lock().await;
        let held = self.held_programs().await;
        let store = store.clone();
        let needs = needs.clone();
        tokio::task::spawn_blocking(move || {
            let missing = store.link(&needs)?;
            if let Some(mut held) = held {
                held.push(needs.clone());
                let starting = missing.is_none().then_some(&needs);
                // A full disk must not keep a stored program from its start.
                if let Err(error) = store.sweep(starting, &held, wall_now().0 / DAY_MS) {
                    tracing::warn!(%error, "unused programs were not removed");
                }
            }
            Ok(missing)
        })
        .await?
    }

    /// Returns the programs of all copies in the ledger, also of those that have not started since the last boot.
    async fn held_programs(&self) -> Option<Vec<Needs>> {
        let held = ask(self.ledger.get()?, |ledger, _, _| {
            let copies = ledger.entries().filter_map(|(replica, entry)| {
                let spec = entry.spec.as_ref()?;
                Some(Needs::new(spec, replica.service.as_str(), files_of(spec).ok()?))
            });
            copies.collect::<Vec<_>>()
        });
        held.await.ok()
    }
}
