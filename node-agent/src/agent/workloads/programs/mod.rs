//! The wait of a copy for the programs that its service names by URL.

mod ahead;
mod store;
mod transfers;

use std::io;
use std::time::Duration;

use codeco_fabric::clock::wall_now;
use codeco_fabric::cores::shell::ask;
use codeco_fabric::http::download::{Author, Progress};
use codeco_protocol::api::{FetchedProgram, ProgramFile};
use codeco_protocol::backoff::{Backoff, Retries};
use codeco_protocol::demands::architecture;
use codeco_protocol::ids::{Namespace, ReplicaId};
use codeco_protocol::units::Micros;
use codeco_protocol::workload::{Workload, WorkloadSpec};
use tokio::time::Instant;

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
    ahead: ahead::Requests,
    /// Held from the look at the ledger to the end of a sweep, so that none removes what a later copy has found.
    sweeping: tokio::sync::Mutex<()>,
}

/// The party for which programs are fetched.
#[derive(Clone, Copy)]
enum Waiter<'a> {
    Copy(&'a Workload),
    Lead(&'a ahead::Request),
}

/// Returns this node's files for the `programs` of a replica. An error is the message of its copy.
fn needs_of(
    namespace: Namespace,
    app: &str,
    replica: &ReplicaId,
    programs: &[FetchedProgram],
) -> Result<Needs, String> {
    let own = architecture(std::env::consts::ARCH);
    let files = ProgramFile::choose(programs, own).map_err(|name| {
        format!("waits for the program {name}: it has no entry for the node's architecture, {own}")
    })?;
    Ok(Needs { namespace, service: format!("{app}/{}", replica.service), files })
}

fn needs_of_copy(replica: &ReplicaId, spec: &WorkloadSpec) -> Result<Needs, String> {
    needs_of(spec.namespace.clone(), spec.app.as_str(), replica, &spec.programs())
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
    pub(super) fn name_programs(&self, workload: &mut Workload) {
        if self.runtime.runs_programs()
            && let Ok(needs) = needs_of_copy(&workload.replica, &workload.spec)
        {
            name_programs(&mut workload.spec, &needs.files);
        }
    }

    /// Waits until this node has all programs of a copy, or the copy is no longer wanted.
    pub(super) async fn await_programs(&self, workload: &Workload) {
        if self.runtime.runs_programs() && !workload.spec.programs().is_empty() {
            let needs = needs_of_copy(&workload.replica, &workload.spec);
            self.await_files(Waiter::Copy(workload), needs.as_ref()).await;
        }
    }

    async fn await_files(&self, waiter: Waiter<'_>, needs: Result<&Needs, &String>) {
        let mut shown = None;
        let mut retries = Retries::new(RETRIES);
        while self.is_waiting(waiter) {
            let lack = match needs {
                Ok(needs) => self.fetch_programs(waiter, needs, &mut shown).await.err(),
                Err(message) => Some(message.clone()),
            };
            self.tell(waiter, &mut shown, lack).await;
            if shown.is_none() {
                return;
            }
            let retry_at = Instant::now() + retries.next_wait();
            while self.is_waiting(waiter) && Instant::now() < retry_at {
                tokio::time::sleep_until(retry_at.min(Instant::now() + RECHECK)).await;
            }
        }
    }

    fn is_waiting(&self, waiter: Waiter<'_>) -> bool {
        match waiter {
            Waiter::Copy(workload) => self.wanted.gate_of(&workload.replica, workload.token).is_some(),
            Waiter::Lead(request) => request.is_open(),
        }
    }

    async fn tell(&self, waiter: Waiter<'_>, shown: &mut Option<String>, lack: Option<String>) {
        match waiter {
            Waiter::Lead(request) => drop(request.lack.send_replace(lack.clone())),
            Waiter::Copy(_) if lack == *shown => {}
            Waiter::Copy(workload) => {
                if let Some(gate) = self.wanted.gate_of(&workload.replica, workload.token) {
                    // The gate keeps a stop from forgetting the copy's status in between.
                    let _start_lock = gate.lock().await;
                    self.show_wait(workload, lack.clone());
                }
            }
        }
        *shown = lack;
    }

    /// Makes one attempt at each missing program. An error is the message for the waiter.
    async fn fetch_programs(
        &self,
        waiter: Waiter<'_>,
        needs: &Needs,
        shown: &mut Option<String>,
    ) -> Result<(), String> {
        let store = Store::new(&self.member.state);
        let is_confined = self.member.rules().get().is_some_and(|it| !it.is_privileged(&needs.namespace));
        let author = if is_confined { Author::Confined } else { Author::Trusted };
        let unusable =
            |error: io::Error| format!("waits for its programs: the node cannot keep them: {error}");
        while let Some(file) = self.first_missing(waiter, &store, needs).await.map_err(unusable)? {
            let message = |state: &str| format!("waits for the program {}: {state}", file.name);
            let transfer = self.programs.transfers.join(&store, needs.namespace.as_str(), &file, author);
            let mut states = (*transfer).clone();
            loop {
                let end = states.wait_for(|state| matches!(state, State::Ended(_)));
                let is_abandoned = matches!(tokio::time::timeout(RECHECK, end).await, Ok(Err(_)));
                let state = states.borrow().clone();
                match state {
                    State::Ended(outcome) => break outcome.map_err(|why| message(&why))?,
                    State::Running(_) if is_abandoned || !self.is_waiting(waiter) => {
                        return Err(message("its download has broken off"));
                    }
                    // The reason of the last failure tells more than a server's silence.
                    State::Running(Progress { received: 0, .. }) if shown.is_some() => {}
                    State::Running(progress) => {
                        self.tell(waiter, shown, Some(message(&in_words(progress)))).await;
                    }
                }
            }
        }
        Ok(())
    }

    /// Returns the first program that the store lacks, and removes those that no copy needs.
    async fn first_missing(
        &self,
        waiter: Waiter<'_>,
        store: &Store,
        needs: &Needs,
    ) -> io::Result<Option<ProgramFile>> {
        let _sweeping = self.programs.sweeping.lock().await;
        let held = self.held_programs().await;
        let ahead = self.programs.ahead.recent();
        let is_copy = matches!(waiter, Waiter::Copy(_));
        let store = store.clone();
        let needs = needs.clone();
        tokio::task::spawn_blocking(move || {
            let missing = store.link(&needs)?;
            if let Some(held) = held {
                let kept = [held, ahead, vec![needs.clone()]].concat();
                let starting = (is_copy && missing.is_none()).then_some(&needs);
                // A full disk must not keep a stored program from its start.
                if let Err(error) = store.sweep(starting, &kept, wall_now().0 / DAY_MS) {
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
            let copies = ledger
                .entries()
                .filter_map(|(replica, entry)| needs_of_copy(replica, entry.spec.as_ref()?).ok());
            copies.collect::<Vec<_>>()
        });
        held.await.ok()
    }
}
