//! Jobs that have done their work: they get no further mandate, whatever becomes of their cluster.

use codeco_protocol::ids::{ReplicaId, ServiceName};
use codeco_protocol::token::MandateId;

use super::{App, Home, HomeNote, HomeOutput, HomeRecord, Pick};

/// A mandate that is never given. A pick for it says under which generation a replica has finished: keepers of the version
/// before store that record, and would refuse a copy with a new kind.
pub(super) const FINISHED: MandateId = MandateId(0);

pub(super) fn finished_mark(replica: ReplicaId, generation: u64) -> HomeRecord {
    HomeRecord::Rolling { replica, mandate: FINISHED, pick: Some(Pick { generation, stop_first: false }) }
}

impl App {
    /// A replica has done its work under the present specification.
    #[must_use]
    pub fn has_finished(&self, service: &ServiceName, index: u32) -> bool {
        let finished = self.replica(service, index).and_then(|replica| replica.finished);
        finished.is_some() && finished >= self.generation_of(service)
    }
}

impl Home {
    /// A lead says that a copy of that generation has finished. A job with a schedule is never done.
    pub(super) fn note_finished(&mut self, replica: &ReplicaId, generation: u64, out: &mut Vec<HomeOutput>) {
        let Some(app) = self.apps.get(&replica.app) else { return };
        let Some(spec) = app.service(&replica.service).map(|service| &service.spec) else { return };
        let is_news = generation == spec.generation && !app.has_finished(&replica.service, replica.index);
        if is_news && spec.is_job() && spec.schedule().is_none() {
            self.record(finished_mark(replica.clone(), generation), out);
            out.push(HomeOutput::Note(HomeNote::Finished(replica.clone())));
        }
    }
}
