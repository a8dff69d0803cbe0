//! Resolves name conflicts between applications. Homes accept names without coordination, so two may accept
//! the same one; each application is then the other's *rival*. The one with the higher epoch, which is the
//! later one, is deleted once its home learns of the other.
//!
//! `undated.rs` has the exception for an application whose epoch may be too low.

use std::collections::BTreeMap;

use codeco_protocol::ids::{AppName, AppUid, MemberId, Namespace, ReplicaId};
use codeco_protocol::messages::Refusal;
use codeco_protocol::token::Epoch;
use codeco_protocol::units::{BootTime, Micros};

use super::bidding::Bidding;
use super::inquiry::INQUIRY_MAX;
use super::validation::NUMBER_MAX;
use super::{AdoptionPolicy, App, Home, HomeNote, HomeOutput, HomeRecord};
use crate::lead::is_available;
use crate::rules::Rule;

/// Time that a rival's claim must last before the application is deleted: a second more than a starting home
/// waits for its keepers. The other home may have an outdated journal, and be about to learn that its own
/// application was deleted.
const CONFLICT_WAIT: Micros = Micros(INQUIRY_MAX.0 + 1_000_000);
/// The shorter wait for a newly created application, which only covers updates in flight.
const CONFLICT_WAIT_IF_NEW: Micros = Micros::from_millis(500);
/// Time for which an application counts as newly created.
pub(super) const NEW_FOR: Micros = Micros::from_secs(5);

/// A live member's claim to own an application and its name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Claim {
    /// Namespace.
    pub namespace: Namespace,
    /// Name.
    pub name: AppName,
    /// Uid.
    pub uid: AppUid,
    /// The epoch under which the member owns the application.
    pub epoch: Epoch,
    /// True if the application is being deleted.
    pub deleting: bool,
}

impl App {
    /// Returns the other application with the same name, if the home knows of one.
    #[must_use]
    pub fn rival(&self) -> Option<&Claim> {
        self.rival.as_ref().map(|(claim, _)| claim.as_ref())
    }

    /// Returns the time that a rival, first seen at `since`, must last before this application gives way;
    /// `None` if it never does.
    fn wait_before_giving_way(&self, rival: &Claim, since: BootTime) -> Option<Micros> {
        if rival.deleting || rival.epoch >= self.epoch || self.outranked.contains(&rival.epoch.number) {
            None
        } else if since < self.new_until {
            Some(CONFLICT_WAIT_IF_NEW)
        } else {
            Some(CONFLICT_WAIT)
        }
    }

    fn has_ready_copy(&self) -> bool {
        let mut mandates = self.replicas.values().filter_map(|entry| entry.mandate.as_ref());
        mandates.any(|held| held.phase.is_some_and(is_available))
    }

    /// Returns the reason why a name conflict blocks further mandates, if it does.
    fn conflict_reason(&self) -> Option<String> {
        let rival = self.rival().filter(|_| AdoptionPolicy::of(self).fenced)?;
        let holder =
            format!("home {} has it for app {}; the later one is deleted", rival.epoch.owner, rival.uid);
        Some(Refusal::NameTaken(holder).to_string())
    }

    /// Returns a reason that rules out every cluster because a copy with this name may be running somewhere.
    pub(super) fn veto(&self, now: BootTime, replica: &ReplicaId, bidding: &Bidding) -> Option<String> {
        let entry = self.replica(&replica.service, replica.index)?;
        // Collect `(cluster, reason)` from the recent declines of this replica's offers, and from this
        // round's refused bids.
        let declined = entry
            .declined
            .iter()
            .filter(|(_, decline)| decline.paused_until > now)
            .map(|(cluster, decline)| (cluster, &decline.reason));
        let lines =
            bidding.answers.iter().flat_map(|(cluster, lines)| lines.iter().map(move |line| (cluster, line)));
        let refusals = lines.filter_map(|(cluster, line)| {
            Some((cluster, line.answer.as_ref().err().filter(|_| line.replica == *replica)?))
        });
        // The journal may lack a mandate only if the application is inherited, that is, restored from a
        // journal or backup. `Rule` is a switch with which simulations turn a safety rule off.
        let journal_may_lag = self.inherited && !bidding.is_plan() && Rule::HomeHearsLeads.is_enabled();
        for (cluster, reason) in refusals.chain(declined) {
            if matches!(reason, Refusal::NameTaken(_)) {
                return Some(reason.to_string());
            }
            // The cluster holds the replica under a mandate that this home does not know.
            if *reason == Refusal::HeldHere
                && journal_may_lag
                && entry.mandate.iter().chain(&entry.lost).all(|held| held.cluster != *cluster)
            {
                return Some(format!(
                    "cluster {cluster} has an assignment for it that the home's journal lacks"
                ));
            }
        }
        let name_refusal = self.name_refused.as_ref().filter(|(_, until)| now < *until);
        self.conflict_reason().or_else(|| name_refusal.map(|(reason, _)| reason.clone()))
    }

    /// Blocks all replicas of an unplaced application if one was refused for its name: the rival's other
    /// replicas may be moving between clusters.
    pub(super) fn note_refused_name(&mut self, now: BootTime, bidding: &Bidding) {
        let mut refusals = bidding.answers.values().flatten().filter_map(|line| line.answer.as_ref().err());
        if let Some(why) =
            refusals.find(|why| matches!(why, Refusal::NameTaken(_))).filter(|_| !self.is_placed())
        {
            self.name_refused = Some((why.to_string(), now + CONFLICT_WAIT));
        }
    }

    pub(super) fn is_placed(&self) -> bool {
        self.replicas.values().any(|replica| replica.newest_held().is_some())
    }
}

impl Home {
    /// Checks this home's application names against the claims of other members.
    pub(super) fn resolve_name_conflicts(&mut self, now: BootTime, out: &mut Vec<HomeOutput>) {
        if self.apps.is_empty() || !Rule::LaterHomeGivesWay.is_enabled() {
            return;
        }
        let contested = self.contested_claims();
        let mut apps = std::mem::take(&mut self.peers.rivalled);
        apps.extend(contested.iter().flat_map(|claim| self.index.named(&claim.namespace, &claim.name)));
        let others = &self.peers.overview;
        let mut claims: BTreeMap<_, Vec<&Claim>> = BTreeMap::new();
        // Ignore claims with an implausibly high epoch, and claims to applications that this home has
        // deleted.
        for claim in
            contested.iter().filter(|claim| claim.epoch.number < NUMBER_MAX && !self.has_deleted(claim.uid))
        {
            claims.entry((&claim.namespace, &claim.name)).or_default().push(claim);
        }
        let (mut records, mut notes) = (Vec::new(), Vec::new());
        for uid in &apps {
            let Some(app) = self.apps.get_mut(uid).filter(|app| !app.deleting) else { continue };
            if app.is_awaiting_keepers() {
                self.peers.rivalled.insert(*uid);
                continue;
            }
            let context = &app.spec.context;
            let rivals = claims.get(&(&context.namespace, &context.name)).into_iter().flatten();
            // Take the earliest rival, preferring one that is not being deleted.
            let earliest =
                rivals.filter(|claim| claim.uid != *uid).min_by_key(|claim| (claim.deleting, claim.epoch));
            let previous_rival = app.rival.take();
            // The wait starts again whenever the rival changes.
            let since = previous_rival
                .as_ref()
                .filter(|(claim, _)| earliest == Some(&claim.as_ref()))
                .map_or(now, |(_, since)| *since);
            app.rival = earliest.map(|claim| (Box::new((*claim).clone()), since));
            self.peers.rivalled.extend(earliest.map(|_| *uid));
            // The rival is gone, so a lead's refusal of the name is obsolete.
            app.name_refused.take_if(|_| earliest.is_none() && previous_rival.is_some());
            // An application that served before it had a rival gets the long wait, so that an undated rival has
            // time to offer its name.
            if earliest.is_some() && previous_rival.is_none() && app.has_ready_copy() {
                app.new_until = app.new_until.min(now);
            }
            out.extend(app.name_offer(*uid));
            let wait = earliest.and_then(|rival| app.wait_before_giving_way(rival, since));
            match (earliest, previous_rival) {
                (Some(rival), _) if wait.is_some_and(|wait| now.since(since) >= wait) => {
                    records.push(HomeRecord::Deleting { app: *uid });
                    notes.push(HomeNote::LostNameConflict(*uid, (*rival).clone()));
                }
                // A later rival was deleted, but may have run first. Raise the epoch above the rival's, so
                // that storage that has seen its tokens accepts this application's.
                (None, Some((deleted_rival, _)))
                    if deleted_rival.epoch > app.epoch
                        && others.alive.contains(&deleted_rival.epoch.owner)
                        && !app.is_placed() =>
                {
                    let epoch = Epoch { number: deleted_rival.epoch.number + 1, ..app.epoch };
                    let (generation, spec, created) = (app.generation, app.spec.clone(), app.created);
                    records.push(HomeRecord::Applied { app: *uid, epoch, generation, spec, created });
                }
                _ => {}
            }
        }
        records.into_iter().for_each(|record| self.record(record, out));
        out.extend(notes.into_iter().map(HomeOutput::Note));
    }

    /// Returns the claims of other members to names that this home has too, for the same application or another.
    fn contested_claims(&mut self) -> Vec<Claim> {
        let changes = self.index.change_count;
        let is_contested = |claim: &&Claim| self.index.named(&claim.namespace, &claim.name).next().is_some();
        let claims = match self.peers.contested.take() {
            Some((selected_at, claims)) if selected_at == changes => claims,
            _ => self.peers.overview.claims.iter().filter(is_contested).cloned().collect(),
        };
        self.peers.contested = Some((changes, claims.clone()));
        claims
    }

    /// Returns the home of an earlier application with the same name as `uid`. A backup may reveal it before
    /// gossip does.
    #[must_use]
    pub fn earlier_home(&self, uid: AppUid) -> Option<MemberId> {
        let app = self.apps.get(&uid)?;
        let is_namesake = |other: App| {
            let (ours, theirs) = (&app.spec.context, &other.spec.context);
            !other.deleting && ours.namespace == theirs.namespace && ours.name == theirs.name
        };
        // An application's first epoch is its creation time in milliseconds, so this tests for a creation
        // less than `NEW_FOR` before ours.
        let is_just_before =
            |epoch: Epoch| epoch < app.epoch && app.epoch.number - epoch.number < NEW_FOR.0 / 1_000;
        let from_backup = self
            .backups()
            .find(|(uid, backup)| is_just_before(backup.epoch) && backup.app(*uid).is_some_and(is_namesake));
        let from_gossip = app.rival().filter(|rival| !rival.deleting && rival.epoch < app.epoch);
        from_gossip.map(|rival| rival.epoch.owner).or(from_backup.map(|(_, backup)| backup.epoch.owner))
    }

    /// Returns `true` if this home has deleted the application.
    #[must_use]
    pub fn has_deleted(&self, app: AppUid) -> bool {
        self.tombstones.of(app).is_some_and(|epoch| epoch.owner == self.config.id)
    }

    /// Deletes all but the latest of this home's applications with the same name as `uid`. A home reuses a
    /// name only after a deletion, so an earlier application restored from a backup is void.
    pub(super) fn delete_earlier_namesakes(&mut self, uid: AppUid, out: &mut Vec<HomeOutput>) {
        let name_of = |app: &App| (app.spec.context.namespace.clone(), app.spec.context.name.clone());
        let Some(name) = self.app(uid).map(name_of) else { return };
        let namesakes = self.named(&name.0, &name.1).filter(|(_, app)| !app.deleting);
        let mut namesakes: Vec<_> = namesakes.map(|(uid, app)| (app.epoch, uid)).collect();
        namesakes.sort_unstable();
        namesakes.pop();
        namesakes.into_iter().for_each(|(_, app)| self.record(HomeRecord::Deleting { app }, out));
    }
}
