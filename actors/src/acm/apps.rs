//! Transfers a home's applications, page by page, to other members that list them.

use bincode::{Decode, Encode};
use codeco_api::fleet::Filter;
use codeco_fabric::peers::InspectRequest;
use codeco_placement::home::{App, AppRecords, Home, HomeRecord, ReportedCopy};
use codeco_protocol::gossip::AppFact;
use codeco_protocol::ids::{AppUid, MemberId, Namespace};
use codeco_protocol::wire::{self, WireMessage};

use super::passing::ask_along;
use super::unplaced;

/// Size limit of a page.
const PAGE_BYTES: usize = 768 << 10;
/// Maximum number of pages read from one home.
const PAGES_MAX: usize = 128;

/// A part of a list of applications in the order of their uids.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Window {
    /// The part begins after this uid.
    pub after: Option<AppUid>,
    /// Maximum number of applications.
    pub count: usize,
}

impl Window {
    /// The whole list.
    pub const ALL: Self = Self { after: None, count: usize::MAX };
}

/// One application of a page, as its home stores it: its records and the last reports on its copies.
#[derive(Debug, Clone, PartialEq, Encode, Decode)]
pub struct PagedApp {
    /// The application's uid.
    pub uid: AppUid,
    /// The journal records that describe the application.
    pub records: Vec<HomeRecord>,
    /// The last reports on its copies.
    pub reports: Vec<ReportedCopy>,
    /// Keepers that have persisted its current specification.
    pub keepers: Vec<MemberId>,
}

/// A page of a home's applications, sorted by uid.
#[derive(Debug, Clone, PartialEq, Default, Encode, Decode)]
pub struct AppPages {
    /// The applications.
    pub apps: Vec<PagedApp>,
    /// True if more applications follow.
    pub more: bool,
}

impl WireMessage for AppPages {
    const KIND: u16 = 66;
    const MAX_LEN: usize = 1 << 20;
    codeco_protocol::codec!();
}

/// Returns the applications and backups of `home` whose uid follows `after`, as many as fit into one
/// response. With `namespaces`, only those in them.
#[must_use]
pub fn page(home: &Home, after: Option<AppUid>, namespaces: &[Namespace]) -> AppPages {
    let mut pages = AppPages::default();
    let mut size = 0;
    for uid in home.uids_after(after) {
        let owned = home.app(uid).map(|app| PagedApp {
            uid,
            records: [home.records_of(uid), unplaced::records_of(app)].concat(),
            reports: app.reported_copies(),
            keepers: app.keepers().collect(),
        });
        let from_backup = || {
            let backup = home.backup(uid)?;
            let AppRecords(records) = AppRecords::from_backup(&backup.records).ok()?;
            Some(PagedApp { uid, records, reports: Vec::new(), keepers: Vec::new() })
        };
        let Some(app) = owned.or_else(from_backup) else { continue };
        if !namespaces.is_empty()
            && !app.app().is_some_and(|app| namespaces.contains(&app.spec.context.namespace))
        {
            continue;
        }
        // Encoding the application alone measures its size.
        let mut single = AppPages { apps: vec![app], more: false };
        let bytes = wire::encode(&single).or_else(|_| {
            single.apps.iter_mut().for_each(PagedApp::drop_idle_spares);
            wire::encode(&single)
        });
        // An application that alone exceeds the size of a response is skipped.
        let Ok(bytes) = bytes else { continue };
        if !pages.apps.is_empty() && size + bytes.len() > PAGE_BYTES {
            pages.more = true;
            break;
        }
        size += bytes.len();
        pages.apps.extend(single.apps);
    }
    pages
}

impl PagedApp {
    /// Leaves out the spares that are not known to run. They are most of a scaled service in many clusters.
    fn drop_idle_spares(&mut self) {
        let Some(app) = self.app() else { return };
        let is_idle = |key| app.replicas.get(&key).is_some_and(|entry| entry.is_idle_spare());
        self.records.retain_mut(|record| {
            !record.replica_mut().is_some_and(|it| is_idle((it.service.clone(), it.index)))
        });
        self.reports.retain(|(service, index, ..)| !is_idle((service.clone(), *index)));
    }

    /// Rebuilds the application; `None` if the records do not describe one.
    #[must_use]
    pub fn app(&self) -> Option<App> {
        let mut app = Home::app_of(self.uid, &self.records, &self.reports)?;
        app.set_keepers(&self.keepers);
        unplaced::restore(&mut app, &self.records);
        Some(app)
    }
}

/// Asks the member at the end of `route` for those of its applications and backups that are in `window` and `is_wanted`.
///
/// # Errors
/// A message for the user if the member could not be queried.
pub async fn ask_apps(
    shared_state: &codeco_fabric::peers::SharedState,
    route: &[MemberId],
    window: Window,
    is_wanted: impl Fn(&App) -> bool,
) -> Result<Vec<(AppUid, App)>, String> {
    let mut found = Vec::new();
    let mut after = window.after;
    for _ in 0..PAGES_MAX {
        let answer =
            ask_along(shared_state, route, InspectRequest::Apps(after)).await.map_err(|e| e.to_string())?;
        let pages: AppPages = wire::decode(&answer).map_err(|e| format!("its answer cannot be read: {e}"))?;
        let last = pages.apps.last().map(|page| page.uid);
        let wanted = pages.apps.iter().filter_map(|page| Some((page.uid, page.app().filter(&is_wanted)?)));
        found.extend(wanted.take(window.count - found.len()));
        // Also stop if the cursor does not advance, so that a faulty peer cannot repeat a page.
        if !pages.more || last.is_none() || last <= after || found.len() == window.count {
            break;
        }
        after = last;
    }
    Ok(found)
}

/// Returns the matching applications that an unreachable `home` owns, and that a listing therefore lacks.
pub fn owned_by<'a>(
    filter: &'a Filter,
    home: MemberId,
    facts: &'a [AppFact],
) -> impl Iterator<Item = &'a AppFact> {
    facts.iter().filter(move |app| app.epoch.owner == home && filter.includes_app(&app.namespace, &app.name))
}

#[cfg(test)]
mod tests {
    use codeco_protocol::ids::AppName;
    use codeco_protocol::token::Epoch;

    use super::*;

    #[test]
    fn unreachable_home_is_reported_only_for_matching_apps_that_it_owns() {
        let (home, name) = (MemberId(1), |name: &str| AppName::new(name).unwrap());
        let fact = |app: &str, owner| AppFact {
            uid: AppUid(1),
            namespace: Namespace::new("default").unwrap(),
            name: name(app),
            epoch: Epoch { number: 1, owner },
            generation: 1,
            deleting: false,
        };
        // The home owns "web", and only keeps a backup of "copied".
        let facts = [fact("web", home), fact("copied", MemberId(2))];
        let missed = |app: Option<&str>| {
            let filter = Filter { app: app.map(name), ..Filter::default() };
            owned_by(&filter, home, &facts).count()
        };
        // The applications missing for each filter by name; `None` is no filter.
        assert_eq!([None, Some("web"), Some("copied"), Some("other")].map(missed), [1, 1, 0, 0]);
    }
}
