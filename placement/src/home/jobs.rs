//! Finished jobs. They get no further mandate, even if their cluster is lost.

use codeco_protocol::ids::{ReplicaId, ServiceName};

use super::{App, Home, HomeNote, HomeOutput, HomeRecord};

impl App {
    /// Returns `true` if the replica has finished under the current specification.
    #[must_use]
    pub fn has_finished(&self, service: &ServiceName, index: u32) -> bool {
        let finished = self.replica(service, index).and_then(|replica| replica.finished);
        finished.is_some() && finished >= self.generation_of(service)
    }
}

impl Home {
    /// Records a lead's report that a copy of `generation` has finished. A job that repeats on a schedule
    /// never counts as finished.
    pub(super) fn note_finished(&mut self, replica: &ReplicaId, generation: u64, out: &mut Vec<HomeOutput>) {
        let Some(app) = self.apps.get(&replica.app) else { return };
        let Some(spec) = app.service(&replica.service).map(|service| &service.spec) else { return };
        let is_new = generation == spec.generation && !app.has_finished(&replica.service, replica.index);
        if is_new && spec.is_job() && spec.schedule().is_none() {
            self.record(HomeRecord::Finished { replica: replica.clone(), generation }, out);
            out.push(HomeOutput::Note(HomeNote::Finished(replica.clone())));
        }
    }
}
