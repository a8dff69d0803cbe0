//! Assertions on a home's new records and offers, in debug builds only. Replayed records are not checked,
//! because a journal or a backup may be damaged.

use codeco_protocol::ids::{AppUid, ReplicaId};
use codeco_protocol::messages::ControlMessage;
use codeco_protocol::token::MandateId;

use super::{Home, HomeMandate, HomeRecord, HomeReplica};

impl Home {
    /// Checks a new record against the state before it.
    pub(super) fn check_record(&self, record: &HomeRecord) {
        match record {
            HomeRecord::Mandated { replica, mandate, .. } => {
                let Some(entry) = self.entry(replica) else { return };
                debug_assert!(
                    entry.mandate.as_ref().is_none_or(|held| held.offers.may_go_elsewhere()),
                    "a replica goes elsewhere only if the mandate rule agrees, or its mandate was declared lost"
                );
                // An adopter may take on one of the numbers that it has skipped.
                let is_adopter = self
                    .app(replica.app)
                    .is_some_and(|app| app.possible_adopters.contains_key(&self.config.id));
                let is_skipped = is_adopter && entry.lost.last().is_some_and(|own| own.id < *mandate);
                debug_assert!(
                    mandate.0 >= entry.next_mandate || is_skipped,
                    "a mandate number is never used twice"
                );
            }
            HomeRecord::HandedBack { replica, mandate } => debug_assert!(
                self.held(replica, *mandate).is_some_and(|held| held.offers.may_go_elsewhere())
                    || self.written_off.mandates.contains_key(&(replica.clone(), *mandate)),
                "a mandate ends only if the mandate rule agrees, or it was written off"
            ),
            HomeRecord::Offered { replica, mandate, term } => debug_assert!(
                self.held(replica, *mandate).is_some_and(|held| held.offers.offered_to < Some(*term)),
                "the term that a mandate was offered to only grows"
            ),
            HomeRecord::Lost { replica, mandate, .. } => debug_assert!(
                self.entry(replica)
                    .and_then(|entry| entry.mandate.as_ref())
                    .is_some_and(|held| held.id == *mandate),
                "only the current mandate is declared lost"
            ),
            HomeRecord::Applied { app, .. }
            | HomeRecord::Adopted { app, .. }
            | HomeRecord::BackupStored { app, .. }
            | HomeRecord::Removed { app } => self.check_app_record(*app, record),
            _ => {}
        }
    }

    fn check_app_record(&self, uid: AppUid, record: &HomeRecord) {
        let (app, backup) = (self.apps.get(&uid), self.backups.get(&uid));
        match record {
            // Generation 1 starts an application anew.
            HomeRecord::Applied { epoch, generation: generation @ 2.., .. } => debug_assert!(
                app.is_some_and(|app| { *epoch >= app.epoch && *generation >= app.generation }),
                "the epoch and the generation of an application never go back"
            ),
            HomeRecord::Adopted { epoch, .. } => {
                debug_assert!(
                    backup.is_some_and(|backup| epoch.number >= backup.epoch.number.saturating_add(1)),
                    "an adoption raises the epoch"
                );
                debug_assert!(
                    backup.is_some_and(|backup| !backup.adoption.fenced),
                    "an application with a fence service is never adopted"
                );
            }
            HomeRecord::BackupStored { epoch, revision, .. } => debug_assert!(
                backup.is_none_or(|backup| (backup.epoch, backup.revision) < (*epoch, *revision)),
                "a backup is replaced only by a later one"
            ),
            HomeRecord::Removed { .. } => debug_assert!(
                app.is_some_and(
                    |app| app.deleting && app.replicas.values().all(|entry| entry.newest_held().is_none())
                ),
                "an application is removed only when it is being deleted and no cluster holds a mandate"
            ),
            _ => {}
        }
    }

    /// Checks an offer at the moment that it is queued.
    pub(super) fn check_offer(&self, offer: &ControlMessage) {
        let ControlMessage::Offer { term, mandate, replica, .. } = offer else { return };
        let held = self.held(replica, *mandate);
        debug_assert!(
            held.is_some_and(|held| held.offers.offered_to >= Some(*term) && !held.offers.may_go_elsewhere()),
            "an offer leaves only after its term is journalled and binds the mandate"
        );
        debug_assert!(held.is_some_and(|held| !held.recalling), "a recalled mandate is not offered");
    }

    fn entry(&self, replica: &ReplicaId) -> Option<&HomeReplica> {
        self.apps.get(&replica.app)?.replica(&replica.service, replica.index)
    }

    fn held(&self, replica: &ReplicaId, mandate: MandateId) -> Option<&HomeMandate> {
        let entry = self.entry(replica)?;
        entry.mandate.iter().chain(&entry.lost).find(|held| held.id == mandate)
    }
}
