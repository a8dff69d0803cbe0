//! A hub's questions to the homes of applications that are not its own.
//!
//! Gossip names those applications and their copies, but only a home knows the replicas that it wants. So the hub
//! asks a home after such a fact has changed. Readers of the log cause no question.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;

use codeco_api::fleet::Filter;
use codeco_fabric::clock::boot_now;
use codeco_fabric::process::Member;
use codeco_fabric::supervision::spawn_bounded;
use codeco_membership::View;
use codeco_placement::home::App;
use codeco_protocol::ids::{AppUid, MemberId};
use codeco_protocol::units::{BootTime, Micros};

use super::super::fleet::MemberFleet;
use super::super::views::AppSnapshot;
use super::recorder::{Heard, Inbox};
use crate::acm::apps::Window;
use crate::acm::changes::Origin;
use crate::acm::directory::Directory;

/// Maximum number of homes that are asked at once.
const ASKED_MAX: usize = 16;
/// Time limit of one question, with those to keepers.
const DEADLINE: Micros = Micros::from_secs(20);
/// Pause between two questions to one home, and its increase for each application of that home.
const PAUSE: Micros = Micros::from_millis(200);
const PAUSE_PER_APP: Micros = Micros::from_millis(2);
/// Pause before a connected home that has not answered is asked again.
const FAILED_PAUSE: Micros = Micros::from_secs(5);

/// The applications of another home.
pub(super) struct HomeAnswer {
    pub(super) home: MemberId,
    /// `None` if neither the home nor a keeper has answered.
    pub(super) snapshots: Option<Vec<AppSnapshot>>,
    /// True if the home itself has answered, so that an application that is missing is gone.
    pub(super) is_complete: bool,
    is_connected: bool,
}

#[derive(Debug, Default)]
struct OtherHome {
    /// A digest of its facts about its applications, and of its liveness.
    digest: u64,
    is_stale: bool,
    is_asked: bool,
    /// The earliest time of the next question.
    next_at: BootTime,
}

/// The other homes that a hub knows.
#[derive(Debug, Default)]
pub(super) struct OtherHomes {
    homes: BTreeMap<MemberId, OtherHome>,
    home_of: BTreeMap<AppUid, MemberId>,
}

impl OtherHomes {
    pub(super) fn is_known(&self, home: MemberId) -> bool {
        self.homes.contains_key(&home)
    }

    pub(super) fn ask_all_again(&mut self) {
        self.homes.values_mut().for_each(|home| home.is_stale = true);
    }

    /// Looks at the facts of members that have changed. An agent asks nobody unless somebody looks at it.
    pub(super) fn note_members(&mut self, member: &Member, members: &BTreeSet<MemberId>) {
        let shared_state = &member.shared_state;
        if !shared_state.own.is_hub() {
            return;
        }
        shared_state.with_views(|views| {
            for id in members {
                let facts = views.get(*id).into_iter().flat_map(View::apps);
                let mut owned = facts.filter(|fact| fact.epoch.owner == *id).peekable();
                if owned.peek().is_none() && !self.is_known(*id) {
                    continue;
                }
                let mut hasher = DefaultHasher::new();
                shared_state.liveness(*id).map(|liveness| liveness as u8).hash(&mut hasher);
                owned.for_each(|fact| (fact.uid, fact.generation, fact.deleting).hash(&mut hasher));
                let home = self.homes.entry(*id).or_default();
                home.is_stale |= std::mem::replace(&mut home.digest, hasher.finish()) != hasher.finish();
            }
        });
    }

    /// Notes applications that must be judged again.
    pub(super) fn note_apps(&mut self, apps: &[AppUid]) {
        for id in apps.iter().filter_map(|app| self.home_of.get(app)) {
            self.homes.entry(*id).and_modify(|home| home.is_stale = true);
        }
    }

    pub(super) fn note_answer(&mut self, answer: &HomeAnswer) {
        let snapshots = answer.snapshots.as_deref().unwrap_or_default();
        if answer.is_complete {
            self.home_of.retain(|_, home| *home != answer.home);
        }
        self.home_of.extend(snapshots.iter().map(|snapshot| (snapshot.uid, answer.home)));
        let Some(home) = self.homes.get_mut(&answer.home) else { return };
        let has_failed = answer.is_connected && !answer.is_complete;
        let pause = if has_failed { FAILED_PAUSE } else { PAUSE };
        home.is_asked = false;
        home.is_stale |= has_failed;
        home.next_at = boot_now() + pause + Micros(PAUSE_PER_APP.0 * snapshots.len() as u64);
        if answer.is_complete && snapshots.is_empty() && !home.is_stale {
            self.homes.remove(&answer.home);
        }
    }

    pub(super) fn next_due(&self) -> Option<BootTime> {
        let asked = || self.homes.values().filter(|home| home.is_asked);
        let has_room = asked().count() < ASKED_MAX;
        let stale = self.homes.values().filter(|home| home.is_stale && has_room);
        stale.chain(asked()).map(|home| home.next_at).min()
    }

    /// Asks the homes whose applications have changed. Their answers arrive in the inbox.
    pub(super) fn ask_due(&mut self, fleet: &MemberFleet) {
        let now = boot_now();
        for home in self.homes.values_mut().filter(|home| home.is_asked && now >= home.next_at) {
            home.is_asked = false;
            home.is_stale = true;
        }
        let room = ASKED_MAX.saturating_sub(self.homes.values().filter(|home| home.is_asked).count());
        let due =
            self.homes.iter_mut().filter(|(_, home)| home.is_stale && !home.is_asked && now >= home.next_at);
        for (id, home) in due.take(room) {
            *home =
                OtherHome { digest: home.digest, is_stale: false, is_asked: true, next_at: now + DEADLINE };
            let id = *id;
            let fleet = fleet.clone();
            spawn_bounded(Duration::from_micros(DEADLINE.0), async move {
                let answer = fleet.ask_home(id).await;
                Inbox::post(&fleet.member, Heard::Home(answer));
            });
        }
    }
}

impl MemberFleet {
    /// Asks a home for its applications, or else those that keep its backups.
    async fn ask_home(&self, home: MemberId) -> HomeAnswer {
        let shared_state = &self.member.shared_state;
        let is_owned = move |app: &App| app.epoch.owner == home && !app.retired;
        let (_, name, answer) = self.ask_holder(home, Window::ALL, is_owned).await;
        let is_complete = answer.is_ok();
        let mut apps: Option<BTreeMap<AppUid, App>> = answer.ok().map(BTreeMap::from_iter);
        if !is_complete {
            let local = self.read_home(move |own| {
                let backups = own.backups().filter(|(_, backup)| backup.epoch.owner == home);
                backups.filter_map(|(uid, backup)| Some((uid, backup.app(uid)?))).collect::<Vec<_>>()
            });
            let mut kept = local.await.unwrap_or_default();
            let holdings = Directory::read(shared_state, |entries, _| entries.holdings(&Filter::default()));
            for (_, keeper) in holdings.into_iter().filter(|(of, holder)| *of == home && *holder != home) {
                kept.extend(self.ask_holder(keeper, Window::ALL, is_owned).await.2.unwrap_or_default());
            }
            for (uid, app) in kept {
                let newest = apps.get_or_insert_default();
                if newest.get(&uid).is_none_or(|other| other.is_behind(&app)) {
                    newest.insert(uid, app);
                }
            }
            self.add_schedule_reports(apps.iter_mut().flatten().map(|(uid, app)| (*uid, app)).collect())
                .await;
        }
        let origin = if is_complete { Origin::OtherHome } else { Origin::Backup };
        let snapshot = |(uid, app)| AppSnapshot::foreign(uid, app, name.clone(), origin);
        let snapshots = apps.map(|apps| apps.into_iter().map(snapshot).collect());
        HomeAnswer { home, snapshots, is_complete, is_connected: shared_state.link(home).is_some() }
    }
}
