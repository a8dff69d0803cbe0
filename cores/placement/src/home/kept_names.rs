//! The names of the applications whose backups a home keeps.
//!
//! Gossip tells a member which names other homes have, but it lags. A home that returns and gives its application up
//! to an adopter has the adopter's backup before any gossip, and a controller may apply the same manifest in that
//! very moment. So a backup holds its name too, unless its home is known to have the application no longer.

use codeco_protocol::ids::{AppName, AppUid, MemberId, Namespace};
use codeco_protocol::units::{BootTime, WallTime};

use super::{AppSpec, AppliedSpec, ApplyError, Home, HomeOutput};
use crate::rules::Rule;

impl Home {
    /// Returns the applications of other homes that this one keeps under a name, each with its home. Returns none if
    /// this home has an application of that name itself.
    #[must_use]
    pub fn kept_namesakes(&self, namespace: &Namespace, name: &AppName) -> Vec<(AppUid, MemberId)> {
        if self.find(namespace, name).is_some() || !Rule::BackupHoldsItsName.is_enabled() {
            return Vec::new();
        }
        let is_wanted = |(kept_namespace, kept_name): &(Namespace, AppName)| {
            kept_name == name && kept_namespace == namespace
        };
        let namesakes = self.backups().filter(|(_, backup)| backup.held_name.as_ref().is_some_and(is_wanted));
        namesakes.map(|(uid, backup)| (uid, backup.epoch.owner)).collect()
    }

    /// Like [`Home::apply`], but creates no application under the name of a backup. `ended` lists the backups that
    /// are known to have outlived their application.
    ///
    /// # Errors
    /// [`ApplyError::Elsewhere`], or as [`Home::apply`].
    pub fn apply_unless_kept(
        &mut self,
        now: BootTime,
        wall: WallTime,
        spec: AppSpec,
        ended: &[AppUid],
        out: &mut Vec<HomeOutput>,
    ) -> Result<AppliedSpec, ApplyError> {
        let kept = self.kept_namesakes(&spec.context.namespace, &spec.context.name);
        match kept.into_iter().find(|(uid, _)| !ended.contains(uid)) {
            Some((_, home)) => Err(ApplyError::Elsewhere { home }),
            None => self.apply(now, wall, spec, out),
        }
    }
}
