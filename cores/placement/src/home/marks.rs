//! Marks: journalled facts about an application that bind no cluster. A home of 0.2.0 skips them
//! (`compat/home.rs`), and then decides as that version always did.

use std::ops::RangeInclusive;

use codeco_protocol::ids::{AppUid, ReplicaId, ServiceName};
use codeco_protocol::token::MandateId;
use codeco_protocol::units::WallTime;

use super::pins::Absence;
use super::undated::OUTRANKED_MAX;
use super::{App, HomeRecord};

/// A fact about an application that a home could not derive again after a restart.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Mark {
    /// The application was created while its home did not know the time.
    Undated,
    /// The application never gives way to an undated rival, whose home relies on that.
    Outranks {
        /// The number of the rival's epoch.
        epoch: u64,
    },
    /// A version was complete, so an automatic rollback may go back to it.
    Complete {
        /// The application's generation.
        generation: u64,
    },
    /// A rollout has taken a replica from its place.
    Deselected {
        /// The service.
        service: ServiceName,
        /// The replica's index.
        index: u32,
        /// The generation that was being rolled out.
        generation: u64,
    },
    /// A job without a schedule has failed, and is not repeated.
    Failed {
        /// The service.
        service: ServiceName,
        /// The replica's index.
        index: u32,
        /// The generation that has failed.
        generation: u64,
    },
    /// A scheduled job was handed back.
    ScheduleReached {
        /// The service.
        service: ServiceName,
        /// The replica's index.
        index: u32,
        /// The latest assignment that had been given by then.
        mandate: MandateId,
        /// The point that its runs had reached.
        point: SchedulePoint,
    },
    /// A rollback has given a service's present generation the workload of earlier ones.
    Restored {
        /// The service.
        service: ServiceName,
        /// The earlier generations.
        generations: RangeInclusive<u64>,
    },
}

/// The point that a scheduled job has reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum SchedulePoint {
    /// Its next run is due at the first scheduled time after this one.
    WaitsSince(WallTime),
    /// It owes the run with this name.
    Owes(WallTime),
    /// It owes the run with this name to an order or a restart.
    OwesOrder(WallTime),
}

impl App {
    pub(super) fn replay_mark(&mut self, mark: &Mark) {
        match mark {
            Mark::Undated => self.is_undated = true,
            Mark::Outranks { epoch } => {
                self.outranked.extend((self.outranked.len() < OUTRANKED_MAX).then_some(*epoch));
            }
            Mark::Complete { generation } => self.last_complete = Some(*generation),
            Mark::Deselected { service, index, generation } => {
                let entry = self.replicas.get_mut(&(service.clone(), *index));
                if let Some(Absence::Idle { deselected_by, .. }) = entry.and_then(|it| it.absence.as_mut()) {
                    *deselected_by = Some(*generation);
                }
            }
            Mark::Failed { service, index, generation } => {
                if let Some(entry) = self.replicas.get_mut(&(service.clone(), *index)) {
                    entry.failed = Some(*generation);
                }
            }
            Mark::ScheduleReached { service, index, mandate, point } => {
                if let Some(entry) = self.replicas.get_mut(&(service.clone(), *index)) {
                    entry.schedule_reached = Some((*mandate, *point));
                }
            }
            Mark::Restored { service, generations } => self.add_restored(service, generations.clone()),
        }
    }

    /// Appends the records that reproduce the marks and the absences of places. They must follow those of the
    /// mandates, because a mandate ends an absence.
    pub(super) fn snapshot_marks(&self, uid: AppUid, records: &mut Vec<HomeRecord>) {
        let marked = |mark| HomeRecord::Marked { app: uid, mark };
        records.extend(self.is_undated.then(|| marked(Mark::Undated)));
        records.extend(self.outranked.iter().map(|epoch| marked(Mark::Outranks { epoch: *epoch })));
        records.extend(self.last_complete.map(|generation| marked(Mark::Complete { generation })));
        records.extend(self.restored_marks().map(marked));
        for ((service, index), entry) in &self.replicas {
            records.extend(entry.failed.map(|generation| {
                marked(Mark::Failed { service: service.clone(), index: *index, generation })
            }));
            records.extend(entry.schedule_reached.map(|(mandate, point)| {
                marked(Mark::ScheduleReached { service: service.clone(), index: *index, mandate, point })
            }));
            let Some(absence) = &entry.absence else { continue };
            let replica = ReplicaId { app: uid, service: service.clone(), index: *index };
            records.push(HomeRecord::Pinned { replica: replica.clone(), pin: None });
            match *absence {
                Absence::Returning => records.push(HomeRecord::Pinned { replica, pin: entry.pin.clone() }),
                Absence::Idle { deselected_by: Some(generation), .. } => {
                    records.push(marked(Mark::Deselected {
                        service: replica.service,
                        index: *index,
                        generation,
                    }));
                }
                Absence::Idle { deselected_by: None, .. } => {}
            }
        }
    }
}
