//! The names of applications by their uids. Cores speak of uids, and events must name what users know.

use std::collections::BTreeMap;

use codeco_protocol::ids::{AppName, AppUid, Namespace};

/// Number of names after which those are dropped that have not been used since the last time.
const NAMES_MAX: usize = 20_000;

/// A cache in two generations, so that deleted applications do not fill it for good.
#[derive(Debug, Default)]
pub(super) struct AppNames {
    recent: BTreeMap<AppUid, (Namespace, AppName)>,
    earlier: BTreeMap<AppUid, (Namespace, AppName)>,
}

impl AppNames {
    pub(super) fn learn(&mut self, uid: AppUid, namespace: &Namespace, name: &AppName) {
        if self.recent.contains_key(&uid) {
            return;
        }
        if self.recent.len() >= NAMES_MAX {
            self.earlier = std::mem::take(&mut self.recent);
        }
        self.recent.insert(uid, (namespace.clone(), name.clone()));
    }

    pub(super) fn get(&mut self, uid: AppUid) -> Option<(Namespace, AppName)> {
        if let Some((namespace, name)) = self.earlier.remove(&uid) {
            self.learn(uid, &namespace, &name);
        }
        self.recent.get(&uid).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_in_use_outlasts_any_number_of_others() {
        let namespace = Namespace::new("default").unwrap();
        let name = AppName::new("web").unwrap();
        let mut names = AppNames::default();
        for number in 0..3 * NAMES_MAX as u128 {
            names.learn(AppUid(number), &namespace, &name);
            assert!(names.get(AppUid(0)).is_some() && names.get(AppUid(number)).is_some());
        }
        assert!(names.get(AppUid(1)).is_none());
    }
}
