//! The planner's input, read from OCM's objects and from the fleet.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use codeco_actors::acm::clusters::cluster_facts;
use codeco_fabric::clock::boot_now;
use codeco_fabric::peers::SharedState;
use codeco_membership::Liveness;
use codeco_protocol::gossip::MemberFact;
use kube::ResourceExt as _;
use kube::api::DynamicObject;

use super::plan::{CANARY_LABEL, Plan, TEMPLATE_LABEL};
use super::planner::{Agents, Site, Standing, Survey};
use super::record::{Installed, Stage};
use crate::ocm::api::Watches;
use crate::ocm::clusters::{PLACEMENT, is_cut_off, list, takes_works};

/// Labels of a decision that name its group (cluster/v1beta1/types_placementdecision.go).
const GROUP_INDEX: &str = "cluster.open-cluster-management.io/decision-group-index";
const GROUP_NAME: &str = "cluster.open-cluster-management.io/decision-group-name";

const UNKNOWN: Site = Site {
    standing: Standing::Unknown,
    group: None,
    is_canary: false,
    takes_works: false,
    installed: Installed::Missing,
    agents: None,
};

fn has_label(object: &DynamicObject, key: &str, value: &str) -> bool {
    object.labels().get(key).is_some_and(|found| found == value)
}

fn site_of(cluster: &DynamicObject) -> Site {
    let standing = if cluster.metadata.deletion_timestamp.is_some() {
        Standing::Detaching
    } else if is_cut_off(cluster) {
        Standing::CutOff
    } else {
        Standing::Available
    };
    let is_canary = has_label(cluster, CANARY_LABEL, "true");
    Site { standing, is_canary, takes_works: takes_works(cluster), ..UNKNOWN }
}

/// Returns `true` if OCM's probe has found pods that are not ready. The fleet cannot know of an agent that never
/// started, nor of the guards.
fn lacks_pods(addon: &DynamicObject) -> bool {
    list(addon, "/status/conditions").any(|it| it["type"] == "Available" && it["status"] == "False")
}

fn agent_of(member: &MemberFact) -> Option<Agents> {
    let labels = &member.node.as_ref().filter(|_| member.not_ready.is_none())?.labels;
    let (_, template) = labels.iter().find(|(key, _)| key == TEMPLATE_LABEL)?;
    Some(Agents { template: template.clone(), started: member.started })
}

/// Returns the agents of a cluster as one, unless any is not ready or of another template.
fn together(agents: Vec<Option<Agents>>) -> Option<Agents> {
    let agents: Vec<Agents> = agents.into_iter().collect::<Option<_>>()?;
    let youngest = agents.iter().max_by_key(|agent| agent.started.0)?;
    agents.iter().all(|agent| agent.template == youngest.template).then(|| youngest.clone())
}

/// Gives the `awaited` clusters their agents, if the hub reaches their leads.
fn add_agents(survey: &mut Survey, awaited: &BTreeSet<String>, shared_state: &SharedState) {
    let mut living = BTreeMap::<String, Vec<Option<Agents>>>::new();
    shared_state.with_views(|views| {
        for view in views.iter() {
            let Some(cluster) = view.identity.cluster().filter(|it| awaited.contains(it.as_str())) else {
                continue;
            };
            if matches!(shared_state.liveness(view.identity.id), Some(Liveness::Alive | Liveness::Suspect)) {
                living.entry(cluster.to_string()).or_default().push(view.member().and_then(agent_of));
            }
        }
    });
    for facts in cluster_facts(shared_state, boot_now()).into_iter().filter(|facts| facts.reachable) {
        if let Some(site) = survey.sites.get_mut(facts.name.as_str()) {
            site.agents = living.remove(facts.name.as_str()).and_then(together);
        }
    }
}

/// Describes every cluster. The fleet is read only while some cluster's agents are awaited.
pub(super) fn survey(
    plan: &Plan,
    watches: &Watches,
    addons: &BTreeMap<String, Arc<DynamicObject>>,
    shared_state: &SharedState,
) -> Survey {
    let sites = watches.clusters.all().iter().map(|cluster| (cluster.name_any(), site_of(cluster))).collect();
    let mut survey = Survey { sites, is_decided: false };
    let (namespace, placement) = plan.placement.split_once('/').unwrap_or_default();
    for decision in watches.decisions.all() {
        if decision.metadata.namespace.as_deref() != Some(namespace)
            || !has_label(&decision, PLACEMENT, placement)
        {
            continue;
        }
        survey.is_decided = true;
        let group = decision.labels().get(GROUP_INDEX).and_then(|index| index.parse().ok()).unwrap_or(0);
        for name in list(&decision, "/status/decisions").filter_map(|entry| entry["clusterName"].as_str()) {
            let site = survey.sites.entry(name.to_owned()).or_insert(UNKNOWN);
            site.group = Some(group);
            site.is_canary |= has_label(&decision, GROUP_NAME, "canary");
        }
    }
    let mut awaited = BTreeSet::new();
    for (name, addon) in addons {
        let installed = Installed::of(addon);
        if installed.record().is_some_and(|record| record.stage != Stage::Running) && !lacks_pods(addon) {
            awaited.insert(name.clone());
        }
        survey.sites.entry(name.clone()).or_insert(UNKNOWN).installed = installed;
    }
    if !awaited.is_empty() {
        add_agents(&mut survey, &awaited, shared_state);
    }
    survey
}

#[cfg(test)]
mod tests {
    use codeco_protocol::units::WallTime;

    use super::*;

    #[test]
    fn agents_count_only_if_all_are_ready_and_of_one_template() {
        let agents =
            |template: &str, started| Agents { template: template.to_owned(), started: WallTime(started) };
        assert_eq!(together(vec![Some(agents("new", 2)), Some(agents("new", 1))]), Some(agents("new", 2)));
        assert_eq!(together(vec![Some(agents("new", 2)), Some(agents("old", 1))]), None);
        assert_eq!(together(vec![Some(agents("new", 2)), None]), None);
        assert_eq!(together(Vec::new()), None);
    }
}
