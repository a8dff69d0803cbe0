//! Finished jobs. They get no further mandate, even if their cluster is lost.

use codeco_protocol::ids::{ReplicaId, ServiceName};
use codeco_protocol::token::MandateId;

use super::{App, Home, HomeNote, HomeOutput, HomeRecord, Pick};

/// A mandate id that is never assigned. A `Rolling` record, otherwise used for rollouts, has this id if it
/// marks a replica as finished; it then holds the generation (version) of the specification that finished.
///
/// There is no separate record kind, because keepers of the previous CODECO version would reject a backup
/// that contained one.
pub(super) const FINISHED: MandateId = MandateId(0);

/// Returns the record that marks a replica as finished under `generation`.
pub(super) fn finished_mark(replica: ReplicaId, generation: u64) -> HomeRecord {
    HomeRecord::Rolling { replica, mandate: FINISHED, pick: Some(Pick { generation, stop_first: false }) }
}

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
            self.record(finished_mark(replica.clone(), generation), out);
            out.push(HomeOutput::Note(HomeNote::Finished(replica.clone())));
        }
    }
}
