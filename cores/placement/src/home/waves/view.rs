//! A rollout as operators see it.

use std::collections::BTreeSet;

use codeco_protocol::api::{GROUP_LABEL, RolloutPhase, RolloutView, SiteState, SiteView, Wave, rfc3339};
use codeco_protocol::ids::ClusterName;
use codeco_protocol::units::WallTime;

use super::policy::Policy;
use super::run::{Halt, Run};
use super::sites::Survey;
use crate::home::{App, Home, ServiceSpec};

/// Maximum number of clusters that a message names.
const NAMES_MAX: usize = 3;

/// Lists the first few of some clusters.
pub(super) fn names<'a>(clusters: impl Iterator<Item = &'a ClusterName>) -> String {
    let all: Vec<&str> = clusters.map(ClusterName::as_str).collect();
    let (listed, others) = all.split_at(all.len().min(NAMES_MAX));
    let listed = listed.join(", ");
    if others.is_empty() { listed } else { format!("{listed} and {} more", others.len()) }
}

/// Explains a wait by the numbers of clusters whose window is closed, and that are off.
fn describe_absent(closed: usize, off: usize) -> String {
    let clusters = |count| if count == 1 { "1 cluster".to_owned() } else { format!("{count} clusters") };
    match (closed, off) {
        (0, 0) => "no cluster can be updated now".to_owned(),
        (_, 0) => format!("waiting for {} with a closed window", clusters(closed)),
        (0, _) => format!("waiting for {} that cannot be reached", clusters(off)),
        _ => {
            format!("waiting for {} with a closed window and {off} that cannot be reached", clusters(closed))
        }
    }
}

impl Run {
    pub(super) fn names_in(&self, state: SiteState) -> String {
        names(self.sites.iter().filter(|(_, site)| site.state == state).map(|(cluster, _)| cluster))
    }

    /// Explains the phase. `soak_ends` is the wall time at which a soak ends, if it is known.
    pub(super) fn explain(&self, policy: &Policy, soak_ends: Option<WallTime>) -> String {
        let silenced =
            self.sites.iter().filter(|(_, site)| site.was_admitted && site.state == SiteState::Off);
        match (self.halt, self.phase, policy.waves.get(self.wave)) {
            (Some(Halt::Failed), ..) => format!("it has failed in {}", self.names_in(SiteState::Failed)),
            (Some(Halt::Silenced), ..) => {
                format!(
                    "{} became unreachable after receiving it",
                    names(silenced.map(|(cluster, _)| cluster))
                )
            }
            (Some(Halt::Unready), ..) => {
                format!("it is not known to be ready in {}", self.names_in(SiteState::Unready))
            }
            (Some(Halt::Unreported), ..) => {
                format!("waiting for reports from {}", self.names_in(SiteState::Unknown))
            }
            (Some(Halt::Unplaced), ..) => "waiting for replicas to be placed".to_owned(),
            (_, RolloutPhase::Complete, _) => "every cluster has it".to_owned(),
            (_, RolloutPhase::Updating, _) => format!("updating {}", self.names_in(SiteState::Updating)),
            (_, RolloutPhase::Soaking, _) => {
                let is_last =
                    self.wave + 1 == policy.waves.len() || self.count(SiteState::Updated) == self.sites.len();
                let next = if is_last { "the last soak ends" } else { "the next wave starts" };
                match soak_ends {
                    Some(at) => format!("{next} at {}", rfc3339(at)),
                    None => format!("{next} after {}", policy.soak),
                }
            }
            _ if self.keeps_deselected => {
                "it serves nowhere, so the places that its selectors exclude keep their copies".to_owned()
            }
            (.., Some(Wave::Group(name))) => {
                format!("no cluster with a replica and the label {GROUP_LABEL}={name} can be updated now")
            }
            _ => describe_absent(self.count(SiteState::Closed), self.count(SiteState::Off)),
        }
    }
}

impl Home {
    /// Describes a service's rollout, if it has waves or waits for a window.
    pub(in crate::home) fn rollout_view(&self, app: &App, service: &ServiceSpec) -> Option<RolloutView> {
        let Some((policy, run)) = app.policy().zip(app.waves.runs.get(&service.name)) else {
            return self.windows_view(app, service);
        };
        let surveys = self.survey(app, service);
        let is_updated = |cluster: &ClusterName| surveys.get(cluster).is_some_and(Survey::is_updated);
        let describe = |cluster: &ClusterName, state| match state {
            SiteState::Closed => self.closed_site(cluster),
            _ => SiteView { cluster: cluster.clone(), state, opens_at: None, message: String::new() },
        };
        // A crash-looping cluster has the version, and serves between its crashes.
        let is_failing = |state| state == SiteState::Failed && run.phase != RolloutPhase::Complete;
        let others =
            run.sites.iter().filter(|(cluster, site)| !is_updated(cluster) || is_failing(site.state));
        let mut sites: Vec<SiteView> = others.map(|(cluster, site)| describe(cluster, site.state)).collect();
        sites.sort_by_key(|site| (site.state, site.opens_at));
        let soak_ends = run.soaking_since.and_then(|since| self.wall.at(since + policy.soak));
        Some(RolloutView {
            service: service.name.clone(),
            generation: service.spec.generation,
            phase: run.phase,
            wave: run.wave + 1,
            waves: policy.waves.len(),
            clusters: run.sites.len(),
            clusters_updated: run.sites.len() - sites.len(),
            message: run.explain(policy, soak_ends),
            emergency: policy.emergency(service).filter(|_| !sites.is_empty()).cloned(),
            falls_back_to: app.fallback_of(service),
            sites,
        })
    }

    /// Describes a rollout without waves, if a window holds it back.
    fn windows_view(&self, app: &App, service: &ServiceSpec) -> Option<RolloutView> {
        let outdated = app.mandates_of(&service.name).map(|(_, held)| held).filter(|held| {
            held.accepted
                .as_ref()
                .is_some_and(|(generation, ..)| !app.is_up_to_date_in(service, &held.cluster, *generation))
        });
        let closed: BTreeSet<&ClusterName> = outdated
            .filter(|held| self.awaits_window(app, service, held))
            .map(|held| &held.cluster)
            .collect();
        if closed.is_empty() {
            return None;
        }
        let surveys = self.survey(app, service);
        Some(RolloutView {
            service: service.name.clone(),
            generation: service.spec.generation,
            phase: RolloutPhase::Waiting,
            wave: 0,
            waves: 0,
            clusters: surveys.len(),
            clusters_updated: surveys.values().filter(|site| site.is_updated()).count(),
            message: format!("waiting for the window of {}", names(closed.iter().copied())),
            emergency: None,
            falls_back_to: None,
            sites: closed.into_iter().map(|cluster| self.closed_site(cluster)).collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wait_names_no_count_of_zero() {
        assert_eq!(describe_absent(0, 1), "waiting for 1 cluster that cannot be reached");
        assert_eq!(describe_absent(2, 0), "waiting for 2 clusters with a closed window");
        assert!(describe_absent(2, 1).ends_with("closed window and 1 that cannot be reached"));
    }
}
