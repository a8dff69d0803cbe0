//! Plans of a rollback. The home finds the copies that never left the restored version only after the
//! apply, in `unmarked_rollbacks`. A plan must leave the same copies alone.

use codeco_placement::home::{AppSpec, Home, PlanAction, PlanEntry, leaders_of};
use codeco_placement::spec::app_spec;
use codeco_protocol::api::CodecoApp;
use codeco_protocol::ids::{AppUid, ServiceName};

/// Turns the changes of copies that already run the workload of `manifest` into `Keep`.
pub(super) fn keep_restored_copies(home: &Home, manifest: &CodecoApp, entries: &mut [PlanEntry]) {
    let Some(uid) = entries.first().map(|entry| entry.replica.app) else { return };
    let Some((app, next)) = home.app(uid).zip(spec_of(manifest, uid)) else { return };
    let read = |text| spec_of(&serde_json::from_slice(text).ok()?, uid);
    let versions: Vec<_> = home.versions(uid).map(|(last, text)| (last, read(text))).collect();
    for entry in entries.iter_mut().filter(|entry| entry.action == PlanAction::Change) {
        let service = &entry.replica.service;
        let held =
            app.replicas.get(&(service.clone(), entry.replica.index)).and_then(|it| it.mandate.as_ref());
        // A copy whose turn has come may be replaced already.
        let copy = held.filter(|held| held.rolling.is_none()).and_then(|held| held.accepted.as_ref());
        let Some(&(generation, ..)) = copy else { continue };
        let is_next = |spec: &AppSpec| has_same_workload(spec, &next, service);
        let is_restored =
            version_in(&versions, generation).is_some_and(|it| it.as_ref().is_some_and(is_next));
        let is_changed =
            !version_in(&versions, app.generation).is_some_and(|it| it.as_ref().is_some_and(is_next));
        // The home's own plan has judged a service with tracks.
        let has_tracks = app.spec.services.iter().any(|it| it.name == *service && app.has_tracks(it));
        let is_bound = app.spec.services.iter().any(|it| it.name == *service && it.spec.bound().is_some());
        if is_restored && is_changed && !has_tracks && !is_bound && !is_follower(&next, service) {
            entry.action = PlanAction::Keep;
            entry.to.clone_from(&entry.from);
            "its copy still runs this version".clone_into(&mut entry.why);
        }
    }
}

fn spec_of(manifest: &CodecoApp, uid: AppUid) -> Option<AppSpec> {
    Some(app_spec(manifest.resolve(0).ok()?, manifest, uid))
}

/// Returns the version that an application had in `generation`. Each is listed under its last generation, so the
/// earlier ones of the oldest are unknown.
fn version_in<T>(versions: &[(u64, T)], generation: u64) -> Option<&T> {
    let is_known = versions.first()?.0 <= generation;
    versions.iter().find(|(last, _)| is_known && generation <= *last).map(|(_, version)| version)
}

fn has_same_workload(earlier: &AppSpec, next: &AppSpec, name: &ServiceName) -> bool {
    let [before, after] = [earlier, next].map(|spec| spec.services.iter().find(|it| it.name == *name));
    before.zip(after).is_some_and(|(before, after)| {
        // A job runs again after any change.
        !after.spec.is_job()
            && earlier.context.channels == next.context.channels
            && earlier.has_needs_of(next)
            && before.spec.has_same_template(&after.spec)
            && before.node_selector == after.node_selector
            && before.cluster_selector == after.cluster_selector
            && (after.spec.each().is_none() || before.regions == after.regions)
    })
}

/// Returns `true` for a service that moves with others.
fn is_follower(spec: &AppSpec, name: &ServiceName) -> bool {
    let service = spec.services.iter().find(|it| it.name == *name);
    service.is_some_and(|it| leaders_of(&spec.services, &spec.context.channels, it).next().is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copy_belongs_to_the_first_version_that_lasted_until_its_generation() {
        let versions = [(2, "oldest"), (5, "restarted"), (6, "present")];
        let found = [1, 2, 3, 5, 6, 7].map(|generation| version_in(&versions, generation).copied());
        assert_eq!(
            found,
            [None, Some("oldest"), Some("restarted"), Some("restarted"), Some("present"), None]
        );
    }
}
