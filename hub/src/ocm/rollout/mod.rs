//! The hub installs and updates the agents itself, under OCM's install strategy `Manual`. OCM's own rollout deletes
//! the add-on of a cluster that is in no decision for a moment (`addon_install_reconciler.go`), and takes a cluster
//! for updated as soon as its objects exist (`workIsReady` in `addonprogressing/controller.go`).
//!
//! To hold a cluster at its template, remove the annotation `codeco.he-codeco.eu/template` from its add-on.
//! Removing the template from `spec.configs` too ends the hold. Old `AddOnTemplate`s are never deleted. An
//! unreachable cluster is skipped, and updated when it returns.
//!
//! | file | concept |
//! |---|---|
//! | `mod` | the shell: one round, and its writes |
//! | `plan`, `record` | the state in the objects: the operator's plan, and each cluster's progress |
//! | `survey` | the clusters, as OCM and the fleet describe them |
//! | `planner` | the core: installations, waves, stops and removals |
//! | `words` | events, checks and metrics |

mod plan;
mod planner;
mod record;
mod survey;
#[cfg(test)]
mod tests;
mod words;

use std::collections::BTreeMap;
use std::sync::Arc;

use codeco_fabric::clock::{boot_now, wall_now};
use codeco_fabric::process::Metric;
use codeco_protocol::api::{CheckView, Verdict};
use codeco_protocol::ocm::ADDON;
use kube::ResourceExt as _;
use kube::api::DynamicObject;

use super::Addon;
use super::api::{Written, addon_kind, owned_by, write_some};
use super::findings::Finding;
pub use plan::{Allowance, CANARY_LABEL, Plan, TEMPLATE_LABEL};
use planner::{Action, Now, Planner};
pub use record::adoption;

/// The rollout of one hub. Every hub follows it, and the holder of the Lease also writes.
#[derive(Debug, Default)]
pub(super) struct Rollout(Planner);

/// The result of looking at the rollout.
#[derive(Default)]
pub(super) struct Round {
    pub(super) findings: Vec<Finding>,
    pub(super) metrics: Vec<Metric>,
    /// The `ClusterManagementAddOn`, if it has a plan.
    owner: Option<Arc<DynamicObject>>,
    /// The add-ons on which the actions rest, by cluster.
    seen: BTreeMap<String, Arc<DynamicObject>>,
    actions: BTreeMap<String, Action>,
}

fn warning(found: String, fix: &str) -> Finding {
    let check = CheckView::new(words::CHECK, Verdict::Warning, "read the ClusterManagementAddOn", found);
    Finding::announced("AddonMisconfigured", check.with_fix(fix))
}

/// Returns the `ClusterManagementAddOn` with its plan, if it exists. The error is the reason why the hub cannot roll
/// the agents out.
fn read_plan(addon: &Addon) -> Result<Option<(Arc<DynamicObject>, Plan)>, String> {
    let watch = &addon.watches.management;
    if let Some(problem) = watch.obstacle() {
        return Err(problem);
    }
    let Some(owner) = watch.all().pop().filter(|it| it.metadata.deletion_timestamp.is_none()) else {
        return Ok(None);
    };
    if owner.data["spec"]["installStrategy"]["type"] == "Placements" {
        return Err("OCM does so, and does not look at whether they run".to_owned());
    }
    let plan =
        Plan::read(owner.annotations()).map_err(|why| format!("ClusterManagementAddOn {ADDON}: {why}"))?;
    Ok(Some((owner, plan)))
}

impl Rollout {
    /// Decides on the next changes, from memory alone.
    pub(super) fn look(&mut self, addon: &Addon) -> Round {
        let (owner, plan) = match read_plan(addon) {
            Ok(Some(found)) => found,
            without_plan => {
                // Timers count only while the clusters are watched.
                self.0 = Planner::default();
                let finding = without_plan.err().map(|why| {
                    warning(
                        format!("the hub does not roll the agents out: {why}"),
                        "run `codeco install ocm` again",
                    )
                });
                return Round { findings: Vec::from_iter(finding), ..Round::default() };
            }
        };
        let addons = addon.watches.addons.all().into_iter();
        let seen: BTreeMap<_, _> = addons.map(|it| (it.namespace().unwrap_or_default(), it)).collect();
        let survey = survey::survey(&plan, &addon.watches, &seen, &addon.member.shared_state);
        let decision = self.0.decide(Now { boot: boot_now(), wall: wall_now() }, &plan, &survey);
        let mut findings = vec![words::finding(&plan, &decision.progress)];
        findings.extend((!survey.is_decided).then(|| {
            warning(
                format!(
                    "the Placement {} has no decision, so no cluster gets or loses the add-on",
                    plan.placement
                ),
                "create it, or name another with `codeco install ocm --placement`",
            )
        }));
        let metrics = words::metrics(&decision.progress);
        Round { findings, metrics, owner: Some(owner), seen, actions: decision.actions }
    }
}

impl Round {
    /// Writes the round's changes. Each holds only for the version of the add-on that the round has seen.
    pub(super) async fn carry_out(&self, addon: &Addon) -> Result<(), String> {
        let Some(owner) = &self.owner else { return Ok(()) };
        let mut writes = Vec::new();
        for (cluster, action) in &self.actions {
            writes.push(self.write(addon, owner, cluster, action));
        }
        let results = write_some(writes).await;
        results.into_iter().filter_map(Result::err).min().map_or(Ok(()), Err)
    }

    async fn write(
        &self,
        addon: &Addon,
        owner: &DynamicObject,
        cluster: &str,
        action: &Action,
    ) -> Result<(), String> {
        let seen = self.seen.get(cluster).map(Arc::as_ref);
        let object = addon_kind(seen.unwrap_or(owner)).named(&addon.client, cluster, ADDON);
        let written = match (action, seen) {
            (Action::Create(record), _) => {
                let mut fields = record.fields();
                fields["metadata"]["ownerReferences"] = owned_by(owner);
                for (key, value) in inherited_annotations(addon, cluster) {
                    fields["metadata"]["annotations"][key] = value.into();
                }
                object.create(fields).await?
            }
            (Action::Keep(record) | Action::Advance(record), Some(seen)) => {
                object.merge_unless_changed(&record.patch(seen)).await?
            }
            (Action::Remove, Some(seen)) => object.delete_unless_replaced(seen).await?,
            (_, None) => Written::Outdated,
        };
        if let Some(event) = words::event(cluster, action).filter(|_| written == Written::Done) {
            addon.member.events.record(event);
        }
        Ok(())
    }
}

/// Returns the annotations that OCM copies from a `ManagedCluster` to the add-ons that it makes
/// (`getAddonAnnotationsFromCluster` in `addon_install_reconciler.go`).
fn inherited_annotations(addon: &Addon, name: &str) -> BTreeMap<String, String> {
    let cluster =
        addon.watches.clusters.all().into_iter().find(|it| it.metadata.name.as_deref() == Some(name));
    let mut annotations = cluster.map_or_default(|cluster| cluster.annotations().clone());
    annotations.retain(|key, _| key.starts_with(record::GROUP));
    annotations
}
