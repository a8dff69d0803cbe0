//! The hub as an add-on of Open Cluster Management (OCM). OCM's own manager renders a template into each
//! cluster's agents; this module does the rest. While OCM's hub is down, everything here stays as it is.
//!
//! | file | concept |
//! |---|---|
//! | `api` | OCM's kinds, their watches, and writes with a deadline |
//! | `clusters` | labels and taints from `ManagedCluster`s and `PlacementDecision`s |
//! | `rollout` | the clusters that have the add-on, and the template of each |
//! | `site_configs` | warnings of `AddOnDeploymentConfig`s |
//! | `findings` | checks, metrics and events of the last round |
//! | `tokens` | a join token for each cluster |
//! | `scores` | an `AddOnPlacementScore` for each cluster |
//! | `works`, `workload` | applications as `ManifestWork`s, for clusters without agents |

mod api;
mod clusters;
mod findings;
mod rollout;
mod scores;
mod site_configs;
mod tokens;
mod workload;
mod works;

use std::sync::Arc;
use std::time::Duration;

use codeco_actors::acm::clusters::cluster_facts;
use codeco_actors::acm::home::HomeRef;
use codeco_actors::acm::managed_clusters::ManagedClusters;
use codeco_api::fleet::Fleet;
use codeco_fabric::clock::boot_now;
use codeco_fabric::kubernetes::lease::LeaseExpiry;
use codeco_fabric::process::Member;
use codeco_fabric::supervision::{ChildSpec, Policy, TaskGroup, task_child};
use kube::Client;

use crate::kubernetes::Server;
use api::Watches;
use clusters::Labels;
use findings::Finding;
pub(crate) use findings::Findings;
pub use rollout::{Allowance, CANARY_LABEL, Plan, TEMPLATE_LABEL, adoption};
pub(crate) use works::{Deliveries, Delivery};

/// Interval between rounds. They read only memory unless something has changed.
const ROUND_EVERY: Duration = Duration::from_secs(2);
/// Time for which a hub without saved labels waits for OCM's at its start.
const FIRST_LIST_MAX: Duration = Duration::from_secs(30);

/// The add-on's view of OCM.
pub(crate) struct Addon {
    client: Client,
    member: Arc<Member>,
    watches: Watches,
    labels: Labels,
}

/// Gives the member the labels that it saved. It must have them before its home decides: a missing label would
/// end the replicas that are pinned by it. So they are loaded even if the add-on is off.
///
/// # Errors
/// The file, and the reason.
pub(crate) fn restore_labels(member: &Member) -> Result<bool, String> {
    let saved = clusters::load(&member.state)?;
    Ok(saved.map(|saved| member.shared_state.components.get::<ManagedClusters>().set(saved)).is_some())
}

/// Waits for OCM's labels and saves them, for a hub that has none saved.
///
/// # Errors
/// OCM's objects cannot be listed in time.
pub(crate) async fn fetch_labels(client: Client, member: Arc<Member>) -> Result<(), String> {
    let watches = TaskGroup::default();
    let mut addon = Addon::start(client, member, &watches);
    addon.watches.wait_until_listed(FIRST_LIST_MAX).await?;
    addon.update_labels()
}

/// Returns the actor `ocm`. Each start lists OCM's objects anew, and nothing changes until it has.
pub(crate) fn child(server: Server, member: Arc<Member>, home: HomeRef, lease: LeaseExpiry) -> ChildSpec {
    server.deliveries.note_round(boot_now());
    Findings::offer_checks(&member);
    task_child("ocm", Policy::default(), move || {
        let watches = TaskGroup::default();
        let addon = Addon::start(server.client.clone(), Arc::clone(&member), &watches);
        let serving =
            addon.serve(Arc::clone(&server.fleet), home.clone(), lease.clone(), server.deliveries.clone());
        async move { watches.own(serving).await }
    })
}

impl Addon {
    fn start(client: Client, member: Arc<Member>, watches: &TaskGroup) -> Self {
        Self { watches: Watches::start(&client, watches), client, member, labels: Labels::default() }
    }

    fn update_labels(&mut self) -> Result<(), String> {
        let shared_state = &self.member.shared_state;
        let known = cluster_facts(shared_state, boot_now());
        let reachable = known.into_iter().filter(|facts| facts.reachable).map(|facts| facts.name).collect();
        let before = shared_state.components.get::<ManagedClusters>().get();
        let objects = (&self.watches.clusters.all()[..], &self.watches.decisions.all()[..]);
        let after = self.labels.next(boot_now(), &before, objects, &reachable);
        if after != *before || !clusters::is_saved(&self.member.state) {
            // A replica may be pinned by a new label at once, so the label must outlast a crash.
            clusters::save(&self.member.state, &after)?;
            shared_state.components.get::<ManagedClusters>().set(after);
            shared_state.notify_fleet_change();
        }
        Ok(())
    }

    /// Never returns. Of several hubs, the holder of the Lease writes add-ons, tokens and scores,
    /// and each delivers its own applications.
    async fn serve(
        mut self,
        fleet: Arc<dyn Fleet>,
        home: HomeRef,
        lease: LeaseExpiry,
        deliveries: Deliveries,
    ) {
        let mut tokens = tokens::Tokens::default();
        let mut scores = scores::Scores::default();
        let mut works = works::Works::new(deliveries.clone());
        let mut rollout = rollout::Rollout::default();
        loop {
            if self.watches.are_listed() {
                let mut problems = Vec::from_iter(self.update_labels().err());
                let round = rollout.look(&self);
                if lease.borrow().is_some_and(|until| boot_now() < until) {
                    problems.extend(round.carry_out(&self).await.err());
                    problems.extend(tokens.renew(&self, fleet.as_ref()).await.err());
                    problems.extend(scores.publish(&self).await.err());
                }
                let began = boot_now();
                problems.extend(works.deliver(&self, &home).await.err());
                deliveries.note_round(began);
                let mut findings = round.findings;
                findings.extend(problems.into_iter().map(Finding::failure));
                let warnings =
                    site_configs::checks(&self.watches.addons.all(), &self.watches.site_configs.all());
                findings.extend(
                    warnings.into_iter().map(|check| Finding::announced("AddonMisconfigured", check)),
                );
                Findings::publish(&self.member, findings, round.metrics);
            }
            tokio::time::sleep(ROUND_EVERY).await;
        }
    }
}
