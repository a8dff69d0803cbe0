//! Resolves name conflicts between applications. Homes accept names without coordination, so two may accept
//! the same one. The application with the higher epoch, which is the later one, is deleted once its home
//! learns of the other.

use std::collections::BTreeMap;

use codeco_protocol::ids::{AppName, AppUid, MemberId, Namespace, ReplicaId};
use codeco_protocol::messages::{HELD_HERE, NAME_TAKEN};
use codeco_protocol::token::Epoch;
use codeco_protocol::units::{BootTime, Micros};

use super::bidding::Bidding;
use super::inquiry::INQUIRY_MAX;
use super::validation::NUMBER_MAX;
use super::{AdoptionPolicy, App, Home, HomeNote, HomeOutput, HomeRecord};
use crate::rules::Rule;

/// Time that a rival claim must last before the application is deleted. The other home may have been restored
/// from a backup, and be about to learn that its own application was deleted.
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
        self.rival.as_ref().map(|(claim, _)| claim)
    }

    /// Returns the reason why a name conflict blocks further mandates, if it does.
    fn contested(&self) -> Option<String> {
        let rival = self.rival().filter(|_| AdoptionPolicy::of(self).fenced)?;
        Some(format!(
            "{NAME_TAKEN}: home {} has it for app {}; the later one is deleted",
            rival.epoch.owner, rival.uid
        ))
    }

    /// Returns a reason that rules out every cluster because a copy with this name may be running somewhere.
    pub(super) fn veto(&self, now: BootTime, replica: &ReplicaId, bidding: &Bidding) -> Option<String> {
        if let Some(cluster) = self.may_run_unleased(&replica.service, replica.index) {
            return Some(format!(
                "cluster {cluster} may still run a copy that needs no lease; if it does not: `codeco cluster lost {cluster}`"
            ));
        }
        let entry = self.replica(&replica.service, replica.index)?;
        let declined = entry
            .declined
            .iter()
            .filter(|(_, (until, _))| *until > now)
            .map(|(cluster, (_, why))| (cluster, why));
        let lines =
            bidding.answers.iter().flat_map(|(cluster, lines)| lines.iter().map(move |line| (cluster, line)));
        let refused = lines.filter_map(|(cluster, line)| {
            Some((cluster, line.answer.as_ref().err().filter(|_| line.replica == *replica)?))
        });
        let may_lag = self.inherited && !bidding.is_plan() && Rule::HomeHearsLeads.is_enabled();
        for (cluster, why) in refused.chain(declined) {
            if why.starts_with(NAME_TAKEN) {
                return Some(why.clone());
            }
            if why == HELD_HERE
                && may_lag
                && entry.mandate.iter().chain(&entry.lost).all(|held| held.cluster != *cluster)
            {
                return Some(format!("cluster {cluster} has a mandate for it that the home's journal lacks"));
            }
        }
        let refused = self.name_refused.as_ref().filter(|(_, until)| now < *until);
        self.contested().or_else(|| refused.map(|(why, _)| why.clone()))
    }

    /// Blocks all replicas of an unplaced application if one was refused for its name: the rival's other
    /// replicas may be moving between clusters.
    pub(super) fn note_refused_name(&mut self, now: BootTime, bidding: &Bidding) {
        let mut refusals = bidding.answers.values().flatten().filter_map(|line| line.answer.as_ref().err());
        if let Some(why) = refusals.find(|why| why.starts_with(NAME_TAKEN)).filter(|_| !self.is_placed()) {
            self.name_refused = Some((why.clone(), now + CONFLICT_WAIT));
        }
    }

    fn is_placed(&self) -> bool {
        self.replicas.values().any(|replica| replica.newest().is_some())
    }
}

impl Home {
    /// Checks this home's application names against the claims of other members.
    pub(super) fn resolve_name_conflicts(&mut self, now: BootTime, out: &mut Vec<HomeOutput>) {
        if self.apps.is_empty() || !Rule::LaterHomeGivesWay.is_enabled() {
            return;
        }
        let others = &self.peers.others;
        let mut claims: BTreeMap<_, Vec<&Claim>> = BTreeMap::new();
        for claim in others
            .claims
            .iter()
            .filter(|claim| claim.epoch.number < NUMBER_MAX && !self.has_deleted(claim.uid))
        {
            claims.entry((&claim.namespace, &claim.name)).or_default().push(claim);
        }
        let (mut records, mut notes) = (Vec::new(), Vec::new());
        for (uid, app) in self.apps.iter_mut().filter(|(_, app)| !app.deleting && !app.is_awaiting_keepers())
        {
            let context = &app.spec.context;
            let rivals = claims.get(&(&context.namespace, &context.name)).into_iter().flatten();
            let first =
                rivals.filter(|claim| claim.uid != *uid).min_by_key(|claim| (claim.deleting, claim.epoch));
            let before = app.rival.take();
            let since =
                before.as_ref().filter(|(known, _)| first == Some(&known)).map_or(now, |(_, since)| *since);
            app.rival = first.map(|claim| ((*claim).clone(), since));
            app.name_refused.take_if(|_| first.is_none() && before.is_some());
            let patience = if since < app.new_until { CONFLICT_WAIT_IF_NEW } else { CONFLICT_WAIT };
            match (first, before) {
                (Some(rival), _)
                    if !rival.deleting && rival.epoch < app.epoch && now.since(since) >= patience =>
                {
                    records.push(HomeRecord::Deleting { app: *uid });
                    notes.push(HomeNote::LostNameConflict(*uid, (*rival).clone()));
                }
                // The later application may have run first. Raise the epoch so that storage that has seen its
                // token accepts this one's.
                (None, Some((gone, _)))
                    if gone.epoch > app.epoch
                        && others.alive.contains(&gone.epoch.owner)
                        && !app.is_placed() =>
                {
                    let epoch = Epoch { number: gone.epoch.number + 1, ..app.epoch };
                    let (generation, spec, created) = (app.generation, app.spec.clone(), app.created);
                    records.push(HomeRecord::Applied { app: *uid, epoch, generation, spec, created });
                }
                _ => {}
            }
        }
        records.into_iter().for_each(|record| self.record(record, out));
        out.extend(notes.into_iter().map(HomeOutput::Note));
    }

    /// Returns the home of an earlier application with the same name as `uid`. A backup may reveal it before
    /// gossip does.
    #[must_use]
    pub fn earlier_home(&self, uid: AppUid) -> Option<MemberId> {
        let app = self.apps.get(&uid)?;
        let is_namesake = |other: App| {
            let (own, theirs) = (&app.spec.context, &other.spec.context);
            !other.deleting && own.namespace == theirs.namespace && own.name == theirs.name
        };
        let just_before =
            |epoch: Epoch| epoch < app.epoch && app.epoch.number - epoch.number < NEW_FOR.0 / 1_000;
        let kept = self
            .backups()
            .find(|(uid, copy)| just_before(copy.epoch) && copy.app(*uid).is_some_and(is_namesake));
        let heard = app.rival().filter(|rival| !rival.deleting && rival.epoch < app.epoch);
        heard.map(|rival| rival.epoch.owner).or(kept.map(|(_, copy)| copy.epoch.owner))
    }

    /// Returns `true` if this home has deleted the application.
    #[must_use]
    pub fn has_deleted(&self, app: AppUid) -> bool {
        self.tombstones.of(app).is_some_and(|epoch| epoch.owner == self.config.id)
    }

    /// Deletes all but the latest of this home's applications with the same name as `uid`. A home reuses a
    /// name only after a deletion, so an earlier application restored from a backup is void.
    pub(super) fn delete_earlier_namesakes(&mut self, uid: AppUid, out: &mut Vec<HomeOutput>) {
        let name = |app: &App| (app.spec.context.namespace.clone(), app.spec.context.name.clone());
        let Some(wanted) = self.apps.get(&uid).map(name) else { return };
        let namesakes = self.apps().filter(|(_, app)| !app.deleting && name(app) == wanted);
        let mut namesakes: Vec<_> = namesakes.map(|(uid, app)| (app.epoch, uid)).collect();
        namesakes.sort_unstable();
        namesakes.pop();
        namesakes.into_iter().for_each(|(_, app)| self.record(HomeRecord::Deleting { app }, out));
    }
}
