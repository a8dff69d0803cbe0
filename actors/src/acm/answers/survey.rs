//! An agent's survey of the other clusters, from which it answers in place of a hub.
//!
//! Gossip tells an agent only of its own cluster and of a few leads. So it asks those for their reports, then the
//! leads that they are connected to, and so on round the ring. It does so only for a request to its API.
//!
//! Gossiping this state would cost every idle site traffic. Nothing is stored, so an agent that restarts
//! without a hub learns of other clusters only when one connects.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use codeco_api::fleet::Filter;
use codeco_fabric::peers::InspectError;
use codeco_fabric::process::Member;
use codeco_protocol::api::{ClusterStatus, ClusterView, NodeView};
use codeco_protocol::ids::{ClusterName, MemberId};
use futures::FutureExt as _;
use futures::future::{BoxFuture, join_all};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout_at};

use super::fleet::MemberFleet;
use super::node_views::blank_cluster;
use super::site_report::{Neighbourhood, SiteNode, SiteReport, ask_neighbourhood, ask_site};
use crate::acm::passing::ROUTE_MAX;

/// Maximum number of other clusters that are asked.
const CLUSTERS_MAX: usize = 64;
/// Maximum number of members of one cluster that are asked.
const TRIES_MAX: usize = 2;
/// Maximum duration of a survey.
const DEADLINE: Duration = Duration::from_secs(5);
/// Time for which a survey is used again: at least, and for each cluster, so that readers cause few requests.
const LIFE_MIN: Duration = Duration::from_millis(300);
const LIFE_PER_CLUSTER: Duration = Duration::from_millis(100);
/// Maximum number of clusters that one warning names.
const NAMED_MAX: usize = 20;

/// The reason why a cluster has no report.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub(super) enum NoReport {
    #[error("no other cluster has a connection there")]
    NoRoute,
    #[error("an agent asks only the {CLUSTERS_MAX} nearest clusters, and the fleet may have more")]
    TooFar,
    #[error("no answer came from there: {0}")]
    Silent(String),
    #[error("an agent there was asked, but {0}")]
    Refused(String),
}

/// A cluster that has reported.
#[derive(Debug)]
pub(super) struct Site {
    /// The route to the agent that has reported.
    route: Vec<MemberId>,
    pub(super) report: SiteReport,
}

/// The other clusters. A hub's survey is empty, because it hears every node itself.
#[derive(Debug, Default)]
pub(super) struct Survey {
    pub(super) sites: BTreeMap<ClusterName, Site>,
    pub(super) unknown: BTreeMap<ClusterName, NoReport>,
}

impl Survey {
    pub(super) fn nodes(&self) -> impl Iterator<Item = &SiteNode> {
        self.sites.values().flat_map(|site| &site.report.nodes)
    }

    fn find(&self, id: MemberId) -> Option<(&Site, &SiteNode)> {
        self.sites.values().find_map(|site| {
            let position = site.report.nodes.binary_search_by_key(&id, |node| node.view.id).ok()?;
            Some((site, site.report.nodes.get(position)?))
        })
    }

    pub(super) fn node(&self, id: MemberId) -> Option<&SiteNode> {
        self.find(id).map(|(_, node)| node)
    }

    pub(super) fn route_to(&self, id: MemberId) -> Option<Vec<MemberId>> {
        let mut route = self.find(id)?.0.route.clone();
        if route.last() != Some(&id) {
            route.push(id);
        }
        Some(route)
    }

    /// Returns warnings that name the unknown clusters, or only `wanted`: one for each reason.
    pub(super) fn warnings(&self, wanted: Option<&ClusterName>) -> Vec<String> {
        let mut by_reason: BTreeMap<&NoReport, Vec<&str>> = BTreeMap::new();
        for (cluster, why) in &self.unknown {
            if wanted.is_none_or(|wanted| wanted == cluster) {
                by_reason.entry(why).or_default().push(cluster.as_str());
            }
        }
        let warning = |(why, names): (&NoReport, Vec<&str>)| {
            format!("{} not shown, because no hub is reachable and {why}", clusters_are(&names))
        };
        by_reason.into_iter().map(warning).collect()
    }

    /// Replaces the rows of other clusters by their reports, and adds a row for each unknown one.
    pub(super) fn complete_clusters(&self, rows: &mut Vec<ClusterView>) {
        let mut by_name: BTreeMap<_, _> = rows.drain(..).map(|row| (row.name.clone(), row)).collect();
        for row in self.sites.values().filter_map(|site| site.report.cluster.as_ref()) {
            by_name.insert(row.name.clone(), row.clone());
        }
        for name in self.unknown.keys() {
            by_name.entry(name.clone()).or_insert_with(|| blank_cluster(name, ClusterStatus::Unknown));
        }
        rows.extend(by_name.into_values());
    }
}

/// Returns the start of a sentence about clusters: «cluster a is», or «clusters a, b are».
pub(super) fn clusters_are(names: &[&str]) -> String {
    match names {
        [name] => format!("cluster {name} is"),
        _ if names.len() <= NAMED_MAX => format!("clusters {} are", names.join(", ")),
        _ => format!("clusters {} and {} more are", names[..NAMED_MAX].join(", "), names.len() - NAMED_MAX),
    }
}

/// The state of a survey under way: a search by breadth over the connections between clusters.
#[derive(Debug)]
struct Search {
    own: ClusterName,
    survey: Survey,
    /// The routes to members of each cluster, the best first. A lead is best, because it is connected to all its nodes.
    routes: BTreeMap<ClusterName, BTreeSet<Route>>,
    asked: BTreeMap<ClusterName, Vec<MemberId>>,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Route {
    ends_at_follower: bool,
    length: usize,
    end: MemberId,
    members: Vec<MemberId>,
}

impl Search {
    fn new(own: ClusterName) -> Self {
        Self { own, survey: Survey::default(), routes: BTreeMap::new(), asked: BTreeMap::new() }
    }

    /// Notes the neighbourhood of the agent at the end of `route`.
    fn learn(&mut self, route: &[MemberId], neighbourhood: &Neighbourhood) {
        let peers = neighbourhood.peers.iter().map(|peer| &peer.cluster);
        for name in neighbourhood.names.iter().chain(peers) {
            if *name != self.own && !self.survey.sites.contains_key(name) {
                self.survey.unknown.entry(name.clone()).or_insert(NoReport::NoRoute);
            }
        }
        for peer in &neighbourhood.peers {
            let members = [route, &[peer.id]].concat();
            let route =
                Route { ends_at_follower: !peer.is_lead, length: members.len(), end: peer.id, members };
            self.routes.entry(peer.cluster.clone()).or_default().insert(route);
        }
    }

    /// Returns the clusters to ask next, each with its route. None are left at the end of the search.
    fn next_round(&mut self) -> Vec<(ClusterName, Vec<MemberId>)> {
        let mut round = Vec::new();
        let mut is_cut_short = false;
        for cluster in self.survey.unknown.keys() {
            let asked = self.asked.get(cluster).map_or(&[][..], Vec::as_slice);
            let mut routes = self.routes.get(cluster).into_iter().flatten();
            let Some(route) = routes.find(|route| asked.len() < TRIES_MAX && !asked.contains(&route.end))
            else {
                continue;
            };
            // A route to one of the cluster's nodes has one member more.
            if route.length >= ROUTE_MAX || (asked.is_empty() && self.asked.len() >= CLUSTERS_MAX) {
                is_cut_short = true;
                continue;
            }
            self.asked.entry(cluster.clone()).or_default().push(route.end);
            round.push((cluster.clone(), route.members.clone()));
        }
        if is_cut_short {
            let unasked = self.survey.unknown.iter_mut().filter(|(name, _)| !self.asked.contains_key(*name));
            unasked.for_each(|(_, why)| *why = NoReport::TooFar);
        }
        round
    }

    fn note_answer(
        &mut self,
        cluster: ClusterName,
        route: Vec<MemberId>,
        answer: Result<SiteReport, NoReport>,
    ) {
        match answer {
            Ok(report) => {
                self.learn(&route, &report.neighbourhood);
                self.survey.unknown.remove(&cluster);
                self.survey.sites.insert(cluster, Site { route, report });
            }
            Err(why) => drop(self.survey.unknown.insert(cluster, why)),
        }
    }
}

async fn take_survey(member: &Member, own: &ClusterName) -> Survey {
    let shared_state = &*member.shared_state;
    let deadline = Instant::now() + DEADLINE;
    let mut search = Search::new(own.clone());
    search.learn(&[], &Neighbourhood::of(shared_state));
    // If the lead does not answer, the clusters that it has named before stay unknown.
    if let Some(lead) = member.fact().lead.filter(|lead| *lead != shared_state.own.id)
        && let Ok(neighbourhood) = ask_neighbourhood(shared_state, lead).await
    {
        search.learn(&[lead], &neighbourhood);
    }
    loop {
        let round = search.next_round();
        if round.is_empty() {
            return search.survey;
        }
        let requests =
            round.iter().map(|(cluster, route)| timeout_at(deadline, ask_site(shared_state, cluster, route)));
        let answers = join_all(requests).await;
        for ((cluster, route), answer) in round.into_iter().zip(answers) {
            let answer = match answer {
                Ok(Ok(report)) => Ok(report),
                Ok(Err(InspectError::Refused(why))) => Err(NoReport::Refused(why)),
                Ok(Err(InspectError::Unreachable(why))) => Err(NoReport::Silent(why)),
                Err(_) => {
                    Err(NoReport::Silent(format!("all clusters together have {} s", DEADLINE.as_secs())))
                }
            };
            search.note_answer(cluster, route, answer);
        }
    }
}

/// The latest survey, and the end of its life. Requests that arrive during a survey wait for it.
#[derive(Debug, Default)]
struct LatestSurvey(Mutex<Option<(Instant, Arc<Survey>)>>);

impl MemberFleet {
    /// Returns a recent survey of the other clusters.
    pub(super) fn survey(&self) -> BoxFuture<'_, Arc<Survey>> {
        async move {
            let Some(own) = self.member.shared_state.own.cluster() else { return Arc::default() };
            let latest = self.member.components.get::<LatestSurvey>();
            let mut latest = latest.0.lock().await;
            let began = Instant::now();
            if let Some((_, survey)) = latest.as_ref().filter(|(end, _)| began < *end) {
                return Arc::clone(survey);
            }
            let survey = Arc::new(take_survey(&self.member, own).await);
            let for_size = LIFE_PER_CLUSTER * u32::try_from(survey.sites.len()).unwrap_or_default();
            // A survey that has waited for a silent cluster lives as long, or every request would wait again.
            let life = LIFE_MIN.max(for_size).max(began.elapsed());
            *latest = Some((Instant::now() + life, Arc::clone(&survey)));
            survey
        }
        .boxed()
    }

    /// Like `survey`, but asks nobody if only this agent's own cluster is `wanted`.
    pub(super) async fn survey_of(&self, wanted: Option<&ClusterName>) -> Arc<Survey> {
        if wanted.is_some() && wanted == self.member.shared_state.own.cluster() {
            return Arc::default();
        }
        self.survey().await
    }

    /// Returns the matching nodes of the given clusters or of all, also those that only the survey knows. The
    /// warnings name the clusters whose nodes are missing.
    pub(super) async fn nodes_of_fleet(
        &self,
        filter: &Filter,
        clusters: Option<&BTreeSet<ClusterName>>,
    ) -> (Vec<NodeView>, Vec<String>) {
        let wanted = filter.cluster.as_ref();
        let survey = self.survey_of(wanted).await;
        let mut nodes = self.nodes_among(filter, clusters);
        if !survey.sites.is_empty() {
            nodes.retain(|node| !survey.sites.contains_key(&node.cluster));
            let is_selected = |node: &&NodeView| {
                wanted.is_none_or(|wanted| *wanted == node.cluster)
                    && clusters.is_none_or(|clusters| clusters.contains(&node.cluster))
                    && filter.node.as_ref().is_none_or(|name| *name == node.name)
            };
            nodes.extend(survey.nodes().map(|node| &node.view).filter(is_selected).cloned());
            nodes.sort_by(|a, b| (&a.cluster, &a.name).cmp(&(&b.cluster, &b.name)));
        }
        let mut warnings = survey.warnings(wanted);
        if let Some(wanted) =
            wanted.filter(|wanted| warnings.is_empty() && self.is_unreported(&survey, wanted))
        {
            warnings.push(format!("cluster {wanted} is unknown without a hub: no agent knows it"));
        }
        (nodes, warnings)
    }

    /// Returns `true` if this member is an agent, and has no report on another cluster.
    pub(super) fn is_unreported(&self, survey: &Survey, cluster: &ClusterName) -> bool {
        self.member.shared_state.own.cluster().is_some_and(|own| own != cluster)
            && !survey.sites.contains_key(cluster)
    }
}

#[cfg(test)]
mod tests {
    use super::super::site_report::Peer;
    use super::*;

    fn name(number: u128) -> ClusterName {
        ClusterName::new(format!("c-{number:03}")).unwrap()
    }

    /// Surveys a ring of clusters from number 0, in which each lead is connected to `reach` others on each side.
    fn survey_ring(clusters: u128, reach: u128, silent: &[u128]) -> Survey {
        let neighbourhood = |of: u128| {
            let near =
                (1..=reach).flat_map(|step| [(of + step) % clusters, (of + clusters - step) % clusters]);
            let peers =
                near.map(|number| Peer { cluster: name(number), id: MemberId(number), is_lead: true });
            Neighbourhood { peers: peers.collect(), names: BTreeSet::new() }
        };
        let mut search = Search::new(name(0));
        search.learn(&[], &neighbourhood(0));
        loop {
            let round = search.next_round();
            if round.is_empty() {
                return search.survey;
            }
            for (cluster, route) in round {
                assert!(route.len() < ROUTE_MAX);
                let MemberId(number) = *route.last().unwrap();
                let answer = if silent.contains(&number) {
                    Err(NoReport::Silent("it is off".into()))
                } else {
                    let report = serde_json::json!({"nodes": [], "neighbourhood": neighbourhood(number), "has_more": false});
                    Ok(serde_json::from_value(report).unwrap())
                };
                search.note_answer(cluster, route, answer);
            }
        }
    }

    #[test]
    fn search_goes_round_the_ring_and_names_a_silent_cluster() {
        let survey = survey_ring(12, 1, &[3]);
        assert_eq!(survey.sites.len(), 10);
        assert_eq!(survey.sites[&name(4)].route.len(), 8, "it is reached from the other side");
        assert_eq!(
            survey.warnings(None),
            [
                "cluster c-003 is not shown, because no hub is reachable and no answer came from there: it is off"
            ]
        );
        assert!(survey.warnings(Some(&name(4))).is_empty());
    }

    #[test]
    fn search_of_a_large_fleet_ends_and_says_so() {
        let survey = survey_ring(1_000, 4, &[]);
        assert_eq!(survey.sites.len(), CLUSTERS_MAX);
        assert!(!survey.unknown.is_empty() && survey.unknown.values().all(|why| *why == NoReport::TooFar));
    }
}
