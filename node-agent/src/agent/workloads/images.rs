//! The wait of a copy for its images, and the answer to a lead that asks for those of a replica's next copy.

use std::sync::Arc;
use std::time::Duration;

use codeco_protocol::extension::Extension;
use codeco_protocol::ids::{MemberId, ReplicaId};
use codeco_protocol::image_pulls::{ImageNeeds, ImageStock, ImagesState};
use codeco_protocol::messages::ControlMessage;
use codeco_protocol::workload::Workload;

use super::Workloads;

/// Interval at which a waiting start asks again, which keeps its pulls going.
const RECHECK: Duration = Duration::from_secs(1);
/// Time for which an answer to the lead waits for a pull that is about to end. The lead asks once a second.
const ANSWER_WAIT: Duration = Duration::from_millis(700);

impl Workloads {
    /// Waits until this node has all images of a copy, or the copy is no longer wanted. It holds neither the copy's
    /// gate nor a permit meanwhile.
    pub(super) async fn await_images(&self, workload: &Workload) {
        let Some(images) = self.images.get() else { return };
        let needs = workload.spec.image_needs();
        let mut changes = images.subscribe();
        let mut shown = None;
        while let Some(gate) = self.wanted.gate_of(&workload.replica, workload.token) {
            let lack = images.lack(&workload.replica, &needs);
            if lack.is_some() && shown.is_none() && self.is_running(workload).await {
                return;
            }
            if lack != shown {
                // The gate keeps a stop from forgetting the copy's status in between.
                let _start_lock = gate.lock().await;
                self.show_wait(workload, lack.clone());
                shown = lack;
            }
            if shown.is_none() {
                return;
            }
            let _ = tokio::time::timeout(RECHECK, changes.changed()).await;
        }
    }

    /// Returns `true` for the repeated start of a copy, which needs no registry's consent.
    async fn is_running(&self, workload: &Workload) -> bool {
        let phase = self.runtime.phase(&workload.replica, workload.token).await;
        phase.is_ok_and(|phase| phase.is_some_and(|phase| !phase.is_ended()))
    }

    /// Begins to pull the images of a replica's next copy, and tells `lead` how far that is.
    pub(in crate::agent) fn fetch_images(
        self: &Arc<Self>,
        lead: MemberId,
        replica: ReplicaId,
        needs: ImageNeeds,
    ) {
        let images = self.images.get().cloned();
        if needs.is_stock_question {
            let stock = images.map_or(ImageStock::Missing, |images| images.stock(&needs));
            return self.answer(lead, &ImagesState::of_stock(&replica, needs.generation, stock));
        }
        let shared = Arc::clone(self);
        self.tasks.spawn(async move {
            if let Some(images) = images.as_ref().filter(|_| needs.is_spare) {
                let generation = needs.generation;
                let lack = images.lack_of_spare(&replica, needs).await;
                return shared.answer(lead, &ImagesState::new(&replica, generation, lack));
            }
            let mut lack = shared.fetch_programs_ahead(&replica, &needs, ANSWER_WAIT).await;
            if let Some(images) = images {
                let mut changes = images.subscribe();
                let end = tokio::time::Instant::now() + ANSWER_WAIT;
                lack = images.lack(&replica, &needs);
                while lack.is_some() && tokio::time::timeout_at(end, changes.changed()).await.is_ok() {
                    lack = images.lack(&replica, &needs);
                }
            }
            shared.answer(lead, &ImagesState::new(&replica, needs.generation, lack));
        });
    }

    fn answer(&self, lead: MemberId, state: &ImagesState) {
        self.member.shared_state.router.send(lead, vec![ControlMessage::Extension(Extension::of(state))]);
    }
}
