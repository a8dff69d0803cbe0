//! The scaled applications of the log. A scaler's problem changes neither a copy nor the home's state, so only the
//! facts of the leads tell that such an application must be judged again.

use std::collections::BTreeMap;

use codeco_protocol::api::Condition;
use codeco_protocol::ids::AppUid;

use super::super::fleet::MemberFleet;
use super::super::scalers::{ScaledPlaces, ScalerNews};
use super::super::views::AppSnapshot;
use crate::acm::changes::AppKey;

#[derive(Default)]
pub(super) struct ScaledApps {
    apps: BTreeMap<AppKey, (AppUid, ScaledPlaces)>,
    /// The news by which they were judged; `None` while no application is scaled.
    news: Option<ScalerNews>,
}

impl ScaledApps {
    /// Returns an application's condition `ScalingActive`, and follows it from now on.
    pub(super) fn enter(
        &mut self,
        fleet: &MemberFleet,
        key: &AppKey,
        snapshot: &AppSnapshot,
    ) -> Option<Condition> {
        let Some(places) = ScaledPlaces::of(&snapshot.app) else {
            self.forget(key);
            return None;
        };
        self.apps.insert(key.clone(), (snapshot.uid, places));
        self.news.get_or_insert_with(|| fleet.scaler_news()).condition(&snapshot.app)
    }

    pub(super) fn forget(&mut self, key: &AppKey) {
        if self.apps.remove(key).is_some() && self.apps.is_empty() {
            self.news = None;
        }
    }

    /// Returns the applications whose problem has changed since the last call.
    pub(super) fn changed(&mut self, fleet: &MemberFleet) -> Vec<AppUid> {
        let Some(known) = &mut self.news else { return Vec::new() };
        let before = std::mem::replace(known, fleet.scaler_news());
        if before == *known {
            return Vec::new();
        }
        let has_changed = |places| before.problem_in(places) != known.problem_in(places);
        self.apps.values().filter(|(_, places)| has_changed(places)).map(|(uid, _)| *uid).collect()
    }
}
