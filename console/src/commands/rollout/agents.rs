//! `codeco rollout agents`: the next wave of an upgrade of the agents, for an operator's automation. The
//! wave follows from the versions that the nodes report, so nothing is stored between two calls.

use std::collections::BTreeMap;

use clap::Args;
use codeco_hub::fleet::Filter;
use codeco_protocol::api::{
    ClusterStatus, ClusterView, GROUP_LABEL, NodeView, SiteState, SiteView, WINDOW_LABEL, Wave, Window,
    rfc3339,
};
use codeco_protocol::ids::ClusterName;
use codeco_protocol::units::WallTime;
use serde::Serialize;

use crate::commands::now;
use crate::failure::Failure;
use crate::render::clean;
use crate::render::rollout::sites;
use crate::session::{Output, Session};

/// Arguments of `rollout agents`.
#[derive(Debug, Args)]
pub(crate) struct AgentsArgs {
    /// Version to reach, as `codeco get nodes -o json` shows it.
    #[arg(long, value_name = "VERSION")]
    to: String,
    /// Clusters that have the version at the end of each wave: a total, a percentage or group=NAME.
    #[arg(long, value_delimiter = ',', value_parser = parse_wave, default_value = "1,10%,100%")]
    waves: Vec<Wave>,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,
}

fn parse_wave(text: &str) -> Result<Wave, String> {
    match text.strip_prefix("group=") {
        Some(name) => Ok(Wave::Group(name.to_owned())),
        None => text.parse().map_err(|expected| format!("expected group=NAME, {expected}")),
    }
}

/// The state of an upgrade.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Upgrade {
    /// Current wave, from 1.
    wave: usize,
    waves: usize,
    /// The clusters to upgrade now. Empty while one that has the version is not ready.
    next: Vec<ClusterName>,
    /// The clusters that are not ready on the version, the most urgent first.
    sites: Vec<SiteView>,
}

impl AgentsArgs {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let client = session.client()?;
        let clusters = client.list::<ClusterView>("clusters", &Filter::default())?;
        let nodes = client.list::<NodeView>("nodes", &Filter::default())?;
        session.warn(&clusters.warnings)?;
        session.warn(&nodes.warnings)?;
        let upgrade = plan(&self.to, &Wave::completed(&self.waves), &clusters.items, &nodes.items, now());
        if let Some(as_yaml) = self.output.yaml() {
            return session.write_value(&upgrade, as_yaml);
        }
        let next: Vec<&str> = upgrade.next.iter().map(ClusterName::as_str).collect();
        let step = if upgrade.sites.is_empty() {
            format!("every cluster runs {}", clean(&self.to))
        } else if next.is_empty() {
            "no cluster may be upgraded now".to_owned()
        } else {
            format!("upgrade {}", next.join(" "))
        };
        let table = sites(&upgrade.sites, self.output == Output::Wide);
        Ok(write!(session.stdout, "wave {} of {}: {step}\n{table}", upgrade.wave, upgrade.waves)?)
    }
}

/// Describes a cluster with `old` agents of another version and `new` ones of the wanted version.
fn site(cluster: &ClusterView, (old, new): (usize, usize), now: WallTime) -> SiteView {
    let window = cluster.labels.get(WINDOW_LABEL).map(|text| text.parse::<Window>());
    let is_ready = cluster.status == ClusterStatus::Ready;
    let mut opens_at = None;
    let (state, message) = match window {
        // The version may be the reason why a cluster is silent.
        _ if new > 0 && !is_ready => (SiteState::Unready, "it has the version and is not ready".to_owned()),
        _ if new > 0 && old > 0 => (SiteState::Updating, format!("{new} of {} agents have it", old + new)),
        _ if new > 0 => (SiteState::Updated, String::new()),
        _ if !is_ready => (SiteState::Off, "not all of its nodes are ready".to_owned()),
        Some(Err(expected)) => (SiteState::WrongWindow, format!("label {WINDOW_LABEL}: expected {expected}")),
        Some(Ok(window)) if !window.is_open(now) => {
            opens_at = window.next_opening(now);
            let opens =
                opens_at.map_or_else(|| "never opens".into(), |at| format!("opens at {}", rfc3339(at)));
            (SiteState::Closed, format!("its window {opens}"))
        }
        _ => (SiteState::Due, String::new()),
    };
    SiteView { cluster: cluster.name.clone(), state, opens_at, message }
}

fn plan(
    version: &str,
    waves: &[Wave],
    clusters: &[ClusterView],
    nodes: &[NodeView],
    now: WallTime,
) -> Upgrade {
    let mut agents: BTreeMap<&ClusterName, (usize, usize)> = BTreeMap::new();
    for node in nodes {
        let (old, new) = agents.entry(&node.cluster).or_default();
        *(if node.version == version { new } else { old }) += 1;
    }

    let all: Vec<(&ClusterView, SiteView)> = clusters
        .iter()
        .map(|cluster| (cluster, site(cluster, agents.get(&cluster.name).copied().unwrap_or_default(), now)))
        .collect();
    let in_state = |state: SiteState, wave: &Wave| -> Vec<ClusterName> {
        let is_in_wave = |cluster: &ClusterView| match wave {
            Wave::Group(name) => cluster.labels.get(GROUP_LABEL) == Some(name),
            Wave::Count(_) | Wave::Percent(_) => true,
        };
        let found = all.iter().filter(|(cluster, site)| site.state == state && is_in_wave(cluster));
        found.map(|(cluster, _)| cluster.name.clone()).collect()
    };
    let (mut wave, mut next) = (waves.len(), Vec::new());
    for (number, candidate) in (1..).zip(waves) {
        let (updated, mut due) =
            (in_state(SiteState::Updated, candidate).len(), in_state(SiteState::Due, candidate));
        let size = candidate.size(all.len());
        if size.map_or(updated == 0 || !due.is_empty(), |size| updated < size) {
            due.truncate(size.map_or(usize::MAX, |size| size - updated));
            (wave, next) = (number, due);
            break;
        }
    }
    let mut sites: Vec<SiteView> =
        all.into_iter().map(|(_, site)| site).filter(|site| site.state != SiteState::Updated).collect();
    sites.sort_by_key(|site| (site.state, site.opens_at));
    if sites.iter().any(|site| matches!(site.state, SiteState::Unready | SiteState::Updating)) {
        next.clear();
    }
    Upgrade { wave, waves: waves.len(), next, sites }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::fleet;

    /// Plans for clusters `c0`, `c1`, … Each letter is one: due, window closed, off, updated, or broken by
    /// the version.
    fn next(letters: &str) -> (usize, Vec<String>) {
        let (mut clusters, mut nodes) = (Vec::new(), Vec::new());
        for (number, letter) in letters.chars().enumerate() {
            let name = ClusterName::new(format!("c{number}")).unwrap();
            let status = if "ob".contains(letter) { ClusterStatus::NoLead } else { ClusterStatus::Ready };
            let labels = (letter == 'w').then(|| (WINDOW_LABEL.to_owned(), "never".to_owned()));
            let version = if "ub".contains(letter) { "2" } else { "1" }.to_owned();
            nodes.push(NodeView { cluster: name.clone(), version, ..fleet::nodes().remove(0) });
            clusters.push(ClusterView {
                energy: None,
                carbon_intensity: None,
                carbon_reading: None,
                name,
                status,
                labels: labels.into_iter().collect(),
                ..fleet::cluster()
            });
        }
        let waves = Wave::completed(&[Wave::Count(1), Wave::Percent(50)]);
        let upgrade = plan("2", &waves, &clusters, &nodes, WallTime(0));
        (upgrade.wave, upgrade.next.iter().map(ToString::to_string).collect())
    }

    #[test]
    fn next_wave_skips_closed_and_silent_clusters_and_waits_for_health() {
        assert_eq!(next("owdddd"), (1, vec!["c2".to_owned()]));
        assert_eq!(next("owbddd"), (1, vec![]));
        assert_eq!(next("owuddd"), (2, vec!["c3".to_owned(), "c4".to_owned()]));
        assert_eq!(next("owuuud"), (3, vec!["c5".to_owned()]));
    }
}
