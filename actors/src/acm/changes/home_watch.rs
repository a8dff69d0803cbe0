//! The applications that have changed in this member's home.
//!
//! A home visits resting applications now and then. A digest of each tells those visits from changes, so that they
//! wake nobody.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use codeco_placement::home::{App, ChangeMark, Home};
use codeco_protocol::api::CodecoApp;
use codeco_protocol::ids::{AppName, AppUid, ClusterName};
use codeco_protocol::units::BootTime;
use parking_lot::Mutex;

use super::states::AppKey;

/// The changes of a home since they were last taken.
#[derive(Debug, Default)]
pub(in crate::acm) struct HomeNews {
    pub(in crate::acm) changed: BTreeSet<AppUid>,
    pub(in crate::acm) gone: BTreeSet<AppKey>,
    /// The applications whose waves have taken a step.
    pub(in crate::acm) in_waves: BTreeSet<AppName>,
    /// The drained clusters, if they have changed.
    pub(in crate::acm) drained: Option<BTreeSet<ClusterName>>,
}

#[derive(Debug, Default)]
struct Watched {
    mark: Option<ChangeMark>,
    /// The digest, generation and name of each application.
    apps: BTreeMap<AppUid, (u64, u64, AppKey)>,
    /// The present generation of each application that repeats an earlier manifest, and that one's generation.
    repeats: BTreeMap<AppUid, (u64, u64)>,
    drained: BTreeSet<ClusterName>,
    news: HomeNews,
}

/// The watcher of a member's home. It does nothing until it is switched on.
#[derive(Debug, Default)]
pub(in crate::acm) struct HomeWatch(Mutex<Option<Watched>>);

impl HomeWatch {
    /// Switches it on. Call this before the home starts.
    pub(in crate::acm) fn switch_on(&self) {
        self.0.lock().get_or_insert_default();
    }

    /// Looks at the applications that the home has touched. Returns `true` if any has changed.
    pub(in crate::acm) fn observe(&self, home: &Home) -> bool {
        let mut guard = self.0.lock();
        let Some(Watched { mark, apps, repeats, drained, news }) = &mut *guard else { return false };
        let touched = mark.replace(home.change_mark()).and_then(|mark| home.touched_since(mark));
        let all = || home.apps().map(|(uid, _)| uid).chain(apps.keys().copied()).collect();
        let mut has_changed = !home.drained().eq(drained.iter());
        if has_changed {
            *drained = home.drained().cloned().collect();
            news.drained = Some(drained.clone());
            // The end of an unreachable cluster's drain changes no replica, but their health.
            news.changed.extend(apps.keys());
        }
        for uid in touched.unwrap_or_else(all) {
            let Some(app) = home.app(uid).filter(|app| !app.retired) else {
                repeats.remove(&uid);
                has_changed |= apps.remove(&uid).is_some_and(|(.., key)| news.gone.insert(key));
                continue;
            };
            let digest = digest(home, app);
            if apps.get(&uid).is_none_or(|(known, ..)| *known != digest) {
                let context = &app.spec.context;
                let key = AppKey { namespace: context.namespace.clone(), name: context.name.clone() };
                let before = apps.insert(uid, (digest, app.generation, key));
                if before.is_none_or(|(_, generation, _)| generation != app.generation) {
                    match repeated_generation(&home.versions(uid).collect::<Vec<_>>()) {
                        Some(earlier) => repeats.insert(uid, (app.generation, earlier)),
                        None => repeats.remove(&uid),
                    };
                }
                has_changed |= news.changed.insert(uid);
            }
        }
        has_changed
    }

    /// Notes a step of an application's waves, which no digest shows.
    pub(in crate::acm) fn note_wave(&self, app: &AppName) {
        if let Some(watched) = &mut *self.0.lock() {
            watched.news.in_waves.insert(app.clone());
        }
    }

    pub(in crate::acm) fn take(&self) -> HomeNews {
        self.0.lock().as_mut().map_or_default(|watched| std::mem::take(&mut watched.news))
    }

    /// Returns all applications and drained clusters as news, or `None` until the home has started.
    pub(in crate::acm) fn everything(&self) -> Option<HomeNews> {
        let guard = self.0.lock();
        let watched = guard.as_ref().filter(|watched| watched.mark.is_some())?;
        let changed = watched.apps.keys().copied().collect();
        Some(HomeNews { changed, drained: Some(watched.drained.clone()), ..HomeNews::default() })
    }

    /// Returns the earlier generation whose manifest `generation` has, as after `codeco rollback`.
    pub(in crate::acm) fn repeated_by(&self, uid: AppUid, generation: u64) -> Option<u64> {
        let (present, earlier) = *self.0.lock().as_ref()?.repeats.get(&uid)?;
        (present == generation).then_some(earlier)
    }

    pub(in crate::acm) fn owns(&self, uid: AppUid) -> bool {
        self.0.lock().as_ref().is_some_and(|watched| watched.apps.contains_key(&uid))
    }
}

/// Returns the earlier generation to whose manifest the last of `versions` goes back, with any numbers of replicas. A
/// restart or a scaling repeats the one before it.
pub(super) fn repeated_generation(versions: &[(u64, &[u8])]) -> Option<u64> {
    let [earlier @ .., (_, last), (_, present)] = versions else { return None };
    let parse = |text: &[u8]| serde_json::from_slice::<CodecoApp>(text).ok();
    let present = earlier.first().and_then(|_| parse(present))?;
    let is_repeated = |text: &[u8]| {
        parse(text).is_some_and(|it| {
            it.is_same_but_for_counts(&present) || it.restored_over(&present).is_same_but_for_counts(&present)
        })
    };
    if is_repeated(last) {
        return None;
    }
    earlier.iter().rfind(|(_, text)| is_repeated(text)).map(|(generation, _)| *generation)
}

/// Returns a hash of all that the home adds to the views of an application.
fn digest(home: &Home, app: &App) -> u64 {
    let mut hasher = DefaultHasher::new();
    (app.generation, app.deleting, app.sources_left_out(), app.other_home_followed()).hash(&mut hasher);
    for service in &app.spec.services {
        (app.count_wanted(service), app.stalled(&service.name)).hash(&mut hasher);
    }
    for (key, replica) in &app.replicas {
        (key, &replica.waiting, &replica.rejection).hash(&mut hasher);
        if let Some(held) = &replica.mandate {
            (&held.cluster, held.recalling, &held.accepted, held.phase, held.rolling.is_some())
                .hash(&mut hasher);
            held.waits_for.as_ref().map(|wait| &wait.reason).hash(&mut hasher);
            // The reason has an age, which a fixed time keeps from counting as a change.
            home.without_source(BootTime(0), app, key).hash(&mut hasher);
        }
    }
    hasher.finish()
}
