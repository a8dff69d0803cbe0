//! An application's rollout settings, read from its manifest and from the earlier ones that the home keeps.
//!
//! They are no part of a workload, so changing them replaces no copy.

use std::ops::RangeInclusive;

use codeco_protocol::api::{
    CodecoApp, PROGRESS_DEADLINE_DEFAULT, Quantity as _, Rollout, SOAK_DEFAULT, Wave,
};
use codeco_protocol::ids::AppUid;
use codeco_protocol::units::Micros;
use codeco_protocol::workload::WorkloadSpec;

use crate::home::{App, AppSpec, Home, HomeOutput, HomeRecord, Mark, ServiceSpec};
use crate::spec::app_spec;

/// The settings of one generation of an application.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct Policy {
    /// The waves, ending with one for all clusters; empty if the application has none.
    pub(super) waves: Vec<Wave>,
    pub(super) soak: Micros,
    pub(super) progress_deadline: Micros,
    pub(super) failures_max: usize,
    /// True if a failed rollout is rolled back; see `fallback.rs`.
    pub(super) rolls_back: bool,
    /// The reason to ignore windows, and the last generation that it covers.
    emergency: Option<(String, u64)>,
    /// The rollbacks that the earlier manifests show and the journal lacks.
    pub(super) new_marks: Vec<Mark>,
}

/// An earlier manifest: the generations that are known to have had it, and its content.
type Earlier = (RangeInclusive<u64>, Option<CodecoApp>);

impl Policy {
    /// Returns the reason to ignore windows, if it covers the service's generation.
    pub(super) fn emergency(&self, service: &ServiceSpec) -> Option<&String> {
        let covering = self.emergency.as_ref().filter(|(_, last)| service.spec.generation <= *last);
        covering.map(|(reason, _)| reason)
    }
}

/// Returns `false` if the manifest surely has no rollout section, which saves parsing it.
pub(super) fn may_have_section(app: &App) -> bool {
    app.spec.manifest_json.contains("\"rollout\":")
}

/// Returns `true` if a specification has waves.
pub(in crate::home) fn has_waves(spec: &AppSpec) -> bool {
    let manifest = serde_json::from_str(&spec.manifest_json).ok();
    manifest.as_ref().and_then(section).is_some_and(|rollout| !rollout.waves.is_empty())
}

fn section(manifest: &CodecoApp) -> Option<&Rollout> {
    manifest.spec.placement.as_ref()?.rollout.as_ref()
}

impl Home {
    fn earlier_manifests(&self, uid: AppUid, app: &App) -> Vec<Earlier> {
        let mut earlier: Vec<Earlier> = Vec::new();
        for (last, text) in self.versions(uid).filter(|(last, _)| *last < app.generation) {
            let first = earlier.last().map_or(last, |(before, _)| before.end().saturating_add(1));
            earlier.push((first..=last, serde_json::from_slice(text).ok()));
        }
        earlier
    }

    /// Journals the rollbacks in a specification that was just applied, with waves or without.
    pub(in crate::home) fn mark_rollbacks(&mut self, uid: AppUid, out: &mut Vec<HomeOutput>) {
        // A rollback has three versions: the restored one, the withdrawn one and its own.
        let has_restored_version = |app: &&App| self.versions(uid).count() >= 3 || !app.last_good.is_empty();
        let Some(app) = self.app(uid).filter(has_restored_version) else { return };
        if app.spec.services.iter().all(|service| service.spec.generation != app.generation) {
            return;
        }
        for mark in unmarked_rollbacks(uid, app, &self.earlier_manifests(uid, app)) {
            self.record(HomeRecord::Marked { app: uid, mark }, out);
        }
    }

    /// Reads an application's settings; `None` if it has no rollout section.
    pub(super) fn read_policy(&self, uid: AppUid, app: &App) -> Option<Policy> {
        let manifest: CodecoApp =
            may_have_section(app).then(|| serde_json::from_str(&app.spec.manifest_json).ok())??;
        let rollout = section(&manifest)?;
        let earlier = self.earlier_manifests(uid, app);
        let span = |text: &Option<String>| text.as_deref().and_then(|text| Micros::parse_quantity(text).ok());
        let has_waves = !rollout.waves.is_empty();
        Some(Policy {
            waves: if has_waves { Wave::completed(&rollout.waves) } else { Vec::new() },
            soak: span(&rollout.soak).unwrap_or(SOAK_DEFAULT),
            progress_deadline: span(&rollout.progress_deadline).unwrap_or(PROGRESS_DEADLINE_DEFAULT),
            failures_max: rollout.max_failures.unwrap_or(0) as usize,
            rolls_back: rollout.auto_rollback == Some(true),
            emergency: rollout.emergency.clone().zip(emergency_began(rollout, &earlier)),
            new_marks: if has_waves { unmarked_rollbacks(uid, app, &earlier) } else { Vec::new() },
        })
    }
}

/// Returns the generation that introduced the emergency. A home that lacks the manifest before it cannot
/// tell, and obeys the windows.
fn emergency_began(rollout: &Rollout, earlier: &[Earlier]) -> Option<u64> {
    let differs = |(_, manifest): &&Earlier| {
        manifest.as_ref().and_then(section).is_none_or(|before| before.emergency != rollout.emergency)
    };
    earlier.iter().rfind(differs).map(|(generations, _)| generations.end().saturating_add(1))
}

/// Finds the services whose newest generation has gone back to an earlier workload. Leads accept only rising
/// generations, so a rollback cannot reuse the earlier number.
fn unmarked_rollbacks(uid: AppUid, app: &App, earlier: &[Earlier]) -> Vec<Mark> {
    let resolve = |manifest: &CodecoApp| Some(app_spec(manifest.resolve(0).ok()?, manifest, uid));
    let specs: Vec<(&RangeInclusive<u64>, AppSpec)> =
        earlier.iter().filter_map(|(range, manifest)| Some((range, resolve(manifest.as_ref()?)?))).collect();
    let first_unambiguous = app.change_log().ambiguous_until.saturating_add(1);
    let mut marks = Vec::new();
    // A job runs again after any change, and a follower moves with the services that it follows. A manifest does
    // not tell the labels that overrides went by, or a bound, so such a service has its rollbacks in its tracks.
    let is_judged = |s: &&ServiceSpec| !s.spec.is_job() && !app.is_follower(&s.name) && !app.has_tracks(s);
    for service in app.spec.services.iter().filter(is_judged) {
        let workload = WorkloadSpec { generation: 0, ..service.spec.clone() };
        let is_same_service = |s: &ServiceSpec| {
            (&s.name, &s.node_selector, &s.cluster_selector)
                == (&service.name, &service.node_selector, &service.cluster_selector)
                && WorkloadSpec { generation: 0, ..s.spec.clone() }.has_same_template(&workload)
                && (workload.each().is_none() || s.regions == service.regions)
        };
        let is_same = |spec: &AppSpec| {
            spec.context.channels == app.spec.context.channels
                && spec.has_needs_of(&app.spec)
                && spec.services.iter().any(is_same_service)
        };
        // A restart raises the generation without a new manifest, and must replace every copy.
        let is_changed = specs
            .iter()
            .any(|(range, spec)| range.end().saturating_add(1) == service.spec.generation && !is_same(spec));
        if !is_changed {
            continue;
        }
        // An adopter has no earlier manifests, but its backup had the last good version.
        for good in app.last_good_versions().filter(|good| is_same_service(good)) {
            let generation = good.spec.generation;
            let is_in_history = specs.iter().any(|(range, _)| range.contains(&generation));
            if generation >= first_unambiguous && !is_in_history && !app.is_restored(service, generation) {
                marks.push(Mark::Restored {
                    service: service.name.clone(),
                    generations: generation..=generation,
                });
            }
        }
        for (range, spec) in specs.iter().filter(|(range, _)| *range.end() < service.spec.generation) {
            let generations = first_unambiguous.max(*range.start())..=*range.end();
            if is_same(spec) && !generations.is_empty() && !app.is_restored(service, *range.end()) {
                marks.push(Mark::Restored { service: service.name.clone(), generations });
            }
        }
    }
    marks
}
