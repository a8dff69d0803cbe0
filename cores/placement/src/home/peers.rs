//! A home's view of the other members and their applications, kept up to date by changes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use codeco_protocol::gossip::AppFact;
use codeco_protocol::ids::{AppUid, MemberId};
use codeco_protocol::token::Epoch;
use codeco_protocol::units::BootTime;

use super::{Claim, Home, HomeOutput, KEEPERS};

/// This member's view of the other members.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PeerOverview {
    /// Members that are alive.
    pub alive: BTreeSet<MemberId>,
    /// For each application, the live members that own it or store a backup, each with its epoch.
    pub holders: BTreeMap<AppUid, Vec<(MemberId, Epoch)>>,
    /// Members that an operator has removed permanently.
    pub forgotten: BTreeSet<MemberId>,
    /// The live hubs. Only a hub can take over an application, at an operator's command.
    pub hubs: BTreeSet<MemberId>,
    /// Applications owned by live members.
    pub claims: Vec<Claim>,
    /// The live members outside this member's cluster.
    pub outside: BTreeSet<MemberId>,
}

/// A version of a member's facts about applications. Only equality has a meaning.
pub type AppsVersion = (u64, u64);

/// A [`PeerOverview`] that lists only the applications of members whose facts have changed.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct PeerChanges {
    /// The members, without holders and claims.
    pub members: PeerOverview,
    /// All applications of each live member whose version differs from [`Home::apps_version_of`].
    pub apps: Vec<(MemberId, AppsVersion, Vec<AppFact>)>,
}

impl PeerOverview {
    /// Adds an application that `member` owns or keeps.
    pub fn add_app(&mut self, member: MemberId, app: &AppFact) {
        self.holders.entry(app.uid).or_insert_with(|| Vec::with_capacity(KEEPERS)).push((member, app.epoch));
        // The owner of the epoch is the home; any other holder is a keeper.
        if app.epoch.owner == member {
            let (namespace, name) = (app.namespace.clone(), app.name.clone());
            self.claims.push(Claim {
                namespace,
                name,
                uid: app.uid,
                epoch: app.epoch,
                deleting: app.deleting,
            });
        }
    }
}

/// State for tracking other members and their backups.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct PeerTracker {
    pub(super) overview: PeerOverview,
    /// The applications that each member has in `overview`, and their version.
    listed: BTreeMap<MemberId, (AppsVersion, Vec<AppUid>)>,
    /// Applications that members keep in this home's name, and that it does not have.
    pub(super) strays: BTreeSet<AppUid>,
    /// The claims to names that this home has too, and the home's count of changes when they were selected;
    /// `None` after a change of the claims.
    pub(super) contested: Option<(u64, Vec<Claim>)>,
    /// Applications that have a rival.
    pub(super) rivalled: BTreeSet<AppUid>,
    /// Homes of stored backups that are not alive, each with the time it was first missed.
    pub(super) silent_homes: BTreeMap<MemberId, BootTime>,
    /// Applications for which a refused adoption has been reported.
    pub(super) refusals_reported: BTreeSet<AppUid>,
    /// Deletions that wait only for acknowledgements: the start of the wait, and `true` once it was reported.
    pub(super) waiting_deletions: BTreeMap<AppUid, (BootTime, bool)>,
    /// The backups most recently dropped at their home's request, so that a late request to store one is
    /// ignored.
    pub(super) dropped: VecDeque<(AppUid, Epoch)>,
}

impl PeerTracker {
    pub(super) fn note_removed(&mut self, app: AppUid) {
        self.strays.extend(self.overview.holders.contains_key(&app).then_some(app));
    }

    /// Returns `true` if time alone may bring an adoption or a question to a keeper.
    pub(super) fn has_chores(&self) -> bool {
        !self.silent_homes.is_empty() || !self.strays.is_empty()
    }

    /// Returns the members that keep each stray application.
    pub(super) fn stray_holders(&self) -> impl Iterator<Item = (&AppUid, &Vec<(MemberId, Epoch)>)> {
        self.strays.iter().filter_map(|app| self.overview.holders.get_key_value(app))
    }
}

impl Home {
    /// Returns the version of a member's applications that this home has from [`PeerChanges`].
    #[must_use]
    pub fn apps_version_of(&self, member: MemberId) -> Option<AppsVersion> {
        self.peers.listed.get(&member).map(|(version, _)| *version)
    }

    /// Returns the live members that own an application or store its backup.
    pub fn holders_of(&self, app: AppUid) -> impl Iterator<Item = MemberId> {
        self.peers.overview.holders.get(&app).into_iter().flatten().map(|(member, _)| *member)
    }

    /// Replaces the view of the other members.
    pub(super) fn handle_peers(
        &mut self,
        now: BootTime,
        mut overview: PeerOverview,
        out: &mut Vec<HomeOutput>,
    ) {
        let peers = &mut self.peers;
        peers.overview.holders = std::mem::take(&mut overview.holders);
        peers.overview.claims = std::mem::take(&mut overview.claims);
        peers.listed.clear();
        peers.contested = None;
        let all: Vec<AppUid> = peers.overview.holders.keys().copied().collect();
        self.ask_late_keepers(now, &all, out);
        self.update_members(now, overview, all);
    }

    /// Updates the view of the other members.
    pub(super) fn handle_peer_changes(
        &mut self,
        now: BootTime,
        PeerChanges { members, apps }: PeerChanges,
        out: &mut Vec<HomeOutput>,
    ) {
        let PeerTracker { overview, listed, contested, .. } = &mut self.peers;
        let gone = listed.keys().filter(|member| !members.alive.contains(member));
        let outdated: BTreeSet<MemberId> =
            gone.chain(apps.iter().map(|(member, ..)| member)).copied().collect();
        for member in &outdated {
            for app in listed.remove(member).map_or_default(|(_, apps)| apps) {
                let Some(holders) = overview.holders.get_mut(&app) else { continue };
                holders.retain(|(holder, _)| holder != member);
                if holders.is_empty() {
                    overview.holders.remove(&app);
                }
            }
        }
        if !outdated.is_empty() {
            overview.claims.retain(|claim| !outdated.contains(&claim.epoch.owner));
            *contested = None;
        }
        let mut changed = Vec::new();
        for (member, version, facts) in apps {
            facts.iter().for_each(|fact| overview.add_app(member, fact));
            listed.insert(member, (version, facts.iter().map(|fact| fact.uid).collect()));
            changed.extend(facts.iter().map(|fact| fact.uid));
        }
        self.ask_late_keepers(now, &changed, out);
        self.update_members(now, members, changed);
    }

    /// Takes the sets of members from `members`, and tracks silent homes and stray applications. `changed`
    /// lists the applications that have new holders.
    fn update_members(&mut self, now: BootTime, members: PeerOverview, changed: Vec<AppUid>) {
        if self.peers.overview.hubs != members.hubs {
            self.wake_unkept();
        }
        let PeerTracker { overview, strays, silent_homes, refusals_reported, .. } = &mut self.peers;
        if overview.forgotten != members.forgotten {
            self.agenda.wake_all(self.index.pinning_nodes.iter().copied());
        }
        (overview.alive, overview.forgotten) = (members.alive, members.forgotten);
        (overview.hubs, overview.outside) = (members.hubs, members.outside);
        let is_stray = |app: &AppUid| {
            let mut holders = overview.holders.get(app).into_iter().flatten();
            !self.apps.contains_key(app) && holders.any(|(_, epoch)| epoch.owner == self.config.id)
        };
        strays.retain(is_stray);
        strays.extend(changed.into_iter().filter(is_stray));
        let homes = &self.index.backup_homes;
        silent_homes.retain(|home, _| homes.contains_key(home) && !overview.alive.contains(home));
        for home in homes.keys().filter(|home| !overview.alive.contains(home)) {
            silent_homes.entry(*home).or_insert(now);
        }
        // Report the refusal again if a home returns and then falls silent again.
        refusals_reported.retain(|uid| {
            self.backups.get(uid).is_some_and(|backup| silent_homes.contains_key(&backup.epoch.owner))
        });
    }
}
