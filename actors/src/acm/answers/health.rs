//! Adds the health to the view of an application.
//!
//! The change log may be a moment behind the view, so the view is assessed again. The log supplies only the memory:
//! the problems that have outlasted their grace period, and the last failed runs.

use codeco_fabric::clock::wall_now;
use codeco_protocol::api::{AppView, ReplicaView};
use codeco_protocol::ids::ClusterName;
use codeco_protocol::units::Micros;

use super::fleet::MemberFleet;
use super::views::AppSnapshot;
use crate::acm::changes::{AppKey, Circumstances, Hearing, HomeWatch, Lineage, Origin, REFUSED, assess_app};

impl MemberFleet {
    pub(super) fn add_health(&self, snapshot: &AppSnapshot, rows: &[ReplicaView], view: &mut AppView) {
        let own = &self.member.shared_state.own;
        let key = AppKey { namespace: view.namespace.clone(), name: view.name.clone() };
        let repeated = self.member.components.get::<HomeWatch>().repeated_by(view.uid, view.generation);
        let name_of = |id| self.member.shared_state.name_of(id);
        let lineage = Lineage::of(&snapshot.app, &snapshot.changes, rows, repeated, name_of);
        let changes = self.change_log();
        let is_kept = changes.is_kept();
        let log = changes.log();
        // An agent's log lacks other clusters, but the rows say which of those are unreachable.
        let hearing = |cluster: &ClusterName| {
            let is_logged = is_kept && own.cluster().is_none_or(|own| own == cluster);
            if is_logged { log.hearing(cluster) } else { Hearing::Led }
        };
        let is_followed = is_kept && (own.is_hub() || snapshot.origin == Origin::OwnHome);
        let before = log.apps.get(&key);
        let circumstances = Circumstances {
            now: wall_now(),
            lineage: &lineage,
            origin: snapshot.origin,
            hearing: &hearing,
            is_draining: &|row| log.is_draining(row),
            // Like the first look of `codeco status`, this finds a refusal instead of seeing it begin.
            waited: if is_followed { Micros::ZERO } else { REFUSED },
            before,
        };
        let (mut state, _) = assess_app(view, rows, &circumstances);
        if !is_followed {
            state.mark_found();
        }
        if let Some(before) = before {
            state.keep_times_of(before);
        }
        view.health = Some(state.health);
        view.problems = state.advised_problems(&key, view.object.as_ref());
    }
}
