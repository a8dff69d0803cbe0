//! Finds the home of an application name, and takes an application over from a home that will not return.
//!
//! A claim is a member's published statement that an application of that name exists, with the epoch that
//! names its home.

use std::time::{Duration, Instant};

use codeco_api::fleet::{ApiError, Filter};
use codeco_fabric::clock::boot_now;
use codeco_fabric::cores::shell::ask;
use codeco_membership::Liveness;
use codeco_placement::home::{Home, INQUIRY_MAX};
use codeco_protocol::api::{ActorState, codes};
use codeco_protocol::compat::sentences::HOME_API;
use codeco_protocol::ids::{AppName, AppUid, MemberId, Namespace};

use super::fleet::{MemberFleet, error, matches};
use super::naming::display_name;
use crate::acm::apps::Window;
use crate::acm::directory::Directory;

/// Maximum wait for a home to settle the ownership of a name: 2 s longer than it may spend asking its
/// keepers.
const OWNERSHIP_WAIT: Duration = Duration::from_micros(INQUIRY_MAX.0 + 2_000_000);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl MemberFleet {
    /// Fails if this member is not the home of the name and another member is, or was until it vanished.
    pub(super) async fn ensure_owned(&self, namespace: &Namespace, name: &AppName) -> Result<(), ApiError> {
        self.ensure_unclaimed(namespace, name).await?;
        self.ended_namesakes(namespace, name).await.map(drop)
    }

    /// Returns this member's backups under a name, if their homes say that those applications have ended. Fails if
    /// one of them may live. It asks the homes, because their gossip may not have arrived.
    pub(super) async fn ended_namesakes(
        &self,
        namespace: &Namespace,
        name: &AppName,
    ) -> Result<Vec<AppUid>, ApiError> {
        let key = (namespace.clone(), name.clone());
        let mut ended = Vec::new();
        for (uid, home) in self.read_home(move |home| home.kept_namesakes(&key.0, &key.1)).await? {
            // The list is in the order of the uids, so it would begin with this one.
            let window = Window { after: uid.0.checked_sub(1).map(AppUid), count: 1 };
            let (.., answer) = self.ask_holder(home, window, |_| true).await;
            if !answer.is_ok_and(|apps| apps.iter().all(|(listed, app)| *listed != uid || app.deleting)) {
                return Err(self.other_home_error(namespace, name, home));
            }
            ended.push(uid);
        }
        Ok(ended)
    }

    /// Fails if another member is the home of the name, and this one is not.
    pub(super) async fn ensure_unclaimed(
        &self,
        namespace: &Namespace,
        name: &AppName,
    ) -> Result<(), ApiError> {
        self.ensure_no_gossiped_home(namespace, name).await?;
        self.ensure_no_listed_home(namespace, name).await
    }

    /// Asks the members that `codeco get` asks. Gossip alone can miss an application: an agent hears few members of other
    /// clusters, and the view of an unreachable home may predate its adoption.
    async fn ensure_no_listed_home(&self, namespace: &Namespace, name: &AppName) -> Result<(), ApiError> {
        let shared_state = &self.member.shared_state;
        let is_gossiped =
            Directory::read(shared_state, |entries, _| entries.named(Some(namespace), name).next().is_some());
        if shared_state.own.is_hub() && !is_gossiped {
            return Ok(());
        }
        let key = (namespace.clone(), name.clone());
        if self.read_home(move |home| home.find(&key.0, &key.1).is_some()).await? {
            return Ok(());
        }
        let filter =
            Filter { namespace: Some(namespace.clone()), app: Some(name.clone()), ..Filter::default() };
        let (apps, _) = self.all_apps(&filter).await?;
        let elsewhere = apps.iter().filter(|found| found.home.is_some() && !found.app.deleting);
        let listed: Vec<_> = elsewhere.map(|found| (found.app.epoch, found.uid)).collect();
        let newest =
            self.read_home(move |home| listed.into_iter().filter(|(_, uid)| !home.has_deleted(*uid)).max());
        match newest.await? {
            Some((epoch, _)) => Err(self.other_home_error(namespace, name, epoch.owner)),
            None => Ok(()),
        }
    }

    async fn ensure_no_gossiped_home(&self, namespace: &Namespace, name: &AppName) -> Result<(), ApiError> {
        let shared_state = &self.member.shared_state;
        let (own_id, began, now) = (shared_state.own.id, Instant::now(), boot_now());
        let claims: Vec<_> = Directory::read(shared_state, |entries, views| {
            // A backup may have outlived a deletion, so the view of the home overrules a standby's claim. An older
            // view of an unreachable home does not: it may predate the application, or its adoption.
            let age = |member| views.get(member).map(|view| view.age(now));
            let overrules = |home, standby| {
                let is_alive =
                    matches!(shared_state.liveness(home), Some(Liveness::Alive | Liveness::Suspect));
                age(home).is_some() && (is_alive || age(home) <= age(standby))
            };
            let valid = entries.named(Some(namespace), name).filter(|(claimant, app)| {
                *claimant == app.epoch.owner || !(app.deleting || overrules(app.epoch.owner, *claimant))
            });
            valid.map(|(_, app)| (app.uid, app.epoch)).collect()
        });
        loop {
            let (app_namespace, app_name, known_claims) = (namespace.clone(), name.clone(), claims.clone());
            // Yields whether this home is still unsure about the name, and the highest epoch in which another
            // home claims it.
            let check = move |home: &Home| match home.find(&app_namespace, &app_name) {
                Some((_, app)) => (app.is_awaiting_keepers(), None),
                None => {
                    let forgotten = known_claims.iter().any(|(uid, epoch)| home.has_forgotten(*uid, *epoch));
                    let foreign_claims = known_claims
                        .iter()
                        .filter(|(uid, epoch)| epoch.owner != own_id && !home.has_deleted(*uid));
                    (forgotten, foreign_claims.map(|(_, epoch)| *epoch).max())
                }
            };
            match self.read_home(check).await? {
                // Another home claims the name; or this home is unsure and there is time left; or the name
                // may be used.
                (_, Some(epoch)) => return Err(self.other_home_error(namespace, name, epoch.owner)),
                (true, None) if began.elapsed() < OWNERSHIP_WAIT => tokio::time::sleep(POLL_INTERVAL).await,
                _ => return Ok(()),
            }
        }
    }

    /// Has another home delete an application, if this member is a hub. Returns `true` if that home accepted.
    pub(super) async fn delete_at_home(&self, namespace: Namespace, name: AppName) -> bool {
        let shared_state = &self.member.shared_state;
        let claims = Directory::read(shared_state, |entries, _| {
            entries.named(Some(&namespace), &name).map(|(_, app)| app.epoch).max()
        });
        let Some(home) = claims.filter(|_| shared_state.own.is_hub()).map(|epoch| epoch.owner) else {
            return false;
        };
        self.inspect_node(home, codeco_fabric::peers::InspectRequest::Delete(namespace, name)).await.is_ok()
    }

    /// Fails if a newly created application loses its name to one that another home accepted slightly
    /// earlier.
    pub(super) async fn ensure_name_kept(
        &self,
        uid: AppUid,
        namespace: &Namespace,
        name: &AppName,
    ) -> Result<(), ApiError> {
        let Ok(Some(rival)) = self.read_home(move |home| home.earlier_home(uid)).await else {
            return Ok(());
        };
        let began = Instant::now();
        // Another home was earlier: wait to see if this one gives the application up.
        while began.elapsed() < OWNERSHIP_WAIT {
            if !self.read_home(move |home| home.app(uid).is_some_and(|app| !app.deleting)).await? {
                return Err(self.other_home_error(namespace, name, rival));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Makes this hub the home of an application, using a keeper's backup.
    pub(super) async fn become_home(&self, namespace: Namespace, name: AppName) -> Result<(), ApiError> {
        let object = Some(format!("app/{name}"));
        let refused = |why: &str, next| {
            error(
                409,
                codes::APP_NOT_TAKEN_OVER,
                object.clone(),
                format!("app {namespace}/{name} stays as it is: {why}"),
                next,
            )
        };
        if !self.member.shared_state.own.is_hub() {
            return Err(refused(
                "only hubs take applications over",
                "select a hub's context with `codeco context use`",
            ));
        }
        let filter =
            Filter { namespace: Some(namespace.clone()), app: Some(name.clone()), ..Filter::default() };
        let (apps, _) = self.all_apps(&filter).await?;
        // `home` is `None` for the applications of this member.
        let named = apps.into_iter().filter(|found| matches(&filter, found) && found.home.is_some());
        let Some(found) = named.max_by_key(|found| found.app.epoch) else {
            if !self.apps_now(&filter, Window::ALL).await?.is_empty() {
                return Ok(());
            }
            let message = format!("no member that can be asked keeps a copy of app {namespace}/{name}");
            return Err(error(
                404,
                codes::APP_NOT_FOUND,
                object,
                message,
                "`codeco get apps -A` lists the known applications",
            ));
        };
        let taken =
            ask(&self.home, move |home, now, out| home.take_over(now, found.uid, &found.app, out)).await;
        let next = "`codeco get apps -o yaml` names its home; `codeco delete` ends it there";
        taken.map_err(|e| self.home_unavailable(&e))?.map_err(|why| refused(&why.to_string(), next))
    }

    pub(super) fn other_home_error(&self, namespace: &Namespace, name: &AppName, home: MemberId) -> ApiError {
        let shared_state = &self.member.shared_state;
        let view = shared_state.view(home);
        let home_name = view.as_ref().map_or_else(|| home.to_string(), display_name);
        let cluster = view.as_ref().and_then(|view| view.identity.cluster().cloned());
        // An agent has no connection to most members of other clusters, although they are reachable.
        let is_reachable = match shared_state.liveness(home) {
            Some(Liveness::Alive | Liveness::Suspect) => true,
            _ => {
                cluster.is_some()
                    && !shared_state.own.is_hub()
                    && cluster.as_ref() != shared_state.own.cluster()
            }
        };
        let api = view
            .and_then(|view| crate::acm::access::api_address(&view))
            .map_or_else(String::new, |api| format!("{HOME_API}https://{api}"));
        let message = format!(
            "app {namespace}/{name} is managed by {home_name}{api}; it can be changed, and its history read, \
             only there"
        );
        let next = match cluster {
            _ if !is_reachable => format!(
                "{home_name} is unreachable: start it or restore its network, and try again; only if it is gone for good, \
                 make a running hub manage the app with `codeco take-over app {name} -n {namespace}`"
            ),
            Some(cluster) => format!("run the command again with `--agent {cluster}`"),
            None => "run the command again with that hub's context, and without --agent".to_owned(),
        };
        error(409, codes::APP_ELSEWHERE, Some(format!("app/{name}")), message, &next)
    }

    pub(super) async fn read_home<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Home) -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        ask(&self.home, |home, _, _| read(home)).await.map_err(|e| self.home_unavailable(&e))
    }

    /// Returns the error for a home that does not answer, with the cause of its failure if it has failed.
    fn home_unavailable(&self, why: &dyn std::fmt::Display) -> ApiError {
        let mut actors = self.member.actor_views().into_iter();
        let failed =
            actors.find(|actor| actor.name.ends_with("/acm/home") && actor.state != ActorState::Running);
        let (cause, next) = match failed.and_then(|home| home.last_error) {
            Some(cause) => (cause, "remove that cause; the home is started again by itself"),
            None => (why.to_string(), "wait a moment; `codeco get events` says why its home does not answer"),
        };
        let message = format!("{} cannot read its applications now: {cause}", self.member.full_name());
        error(503, codes::HOME_UNAVAILABLE, None, message, next)
    }
}
