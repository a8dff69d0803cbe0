//! Shows and replaces the fleet's rules, and checks applications against them.

use std::collections::BTreeSet;

use codeco_api::RulesView;
use codeco_api::fleet::{ApiError, Filter};
use codeco_fabric::clock::boot_now;
use codeco_fabric::documents::{adopt, next_version};
use codeco_fabric::rules::Rules;
use codeco_placement::home::{App, AppSpec};
use codeco_protocol::api::{FleetRules, codes};
use codeco_protocol::ids::ClusterName;
use codeco_protocol::objects::check_kinds;

use super::fleet::{MemberFleet, error};
use super::naming::display_name;
use super::slips::slips_in_rules;
use super::unmatched::release_warnings;
use crate::acm::clusters::cluster_facts;

/// Maximum number of applications, and of members, that an answer names.
const NAMED_MAX: usize = 100;

fn check_workloads(rules: &FleetRules, spec: &AppSpec) -> Result<(), String> {
    let check = |service: &codeco_placement::home::ServiceSpec| {
        rules.check_workload(&service.spec).map_err(|rule| format!("service {}: {rule}", service.name))
    };
    rules.check_class(&spec.context.namespace, spec.context.demands.priority)?;
    spec.services.iter().try_for_each(check)
}

/// Checks an application where it runs. `home` is the cluster of its home, unless that is a hub.
fn check_running(rules: &FleetRules, app: &App, home: Option<&ClusterName>) -> Result<(), String> {
    check_workloads(rules, &app.spec)?;
    let context = &app.spec.context;
    for ((service, _), replica) in &app.replicas {
        let Some(cluster) = replica.mandate.as_ref().map(|held| &held.cluster) else { continue };
        let regions =
            app.spec.services.iter().find(|own| own.name == *service).map_or(&[][..], |own| &own.regions);
        let here = rules.check_cluster(&context.namespace, &context.demands, regions, cluster);
        here.map_err(|rule| format!("cluster {cluster}: {rule}"))?;
        if let Some(home) = home.filter(|home| *home != cluster && !rules.accepts_home(cluster, home)) {
            return Err(format!(
                "cluster {cluster} does not accept its home in {home}, which cannot end it either"
            ));
        }
    }
    Ok(())
}

/// Returns the error for an application that breaks the rules.
pub(super) fn refusal(spec: &AppSpec, why: String) -> ApiError {
    let object = Some(format!("app/{}", spec.context.name));
    error(403, codes::RULES_REFUSED, object, why, "`codeco rules show` prints them; nothing was changed")
}

/// Refuses the kinds of object that only rules can allow.
fn ensure_default_kinds(spec: &AppSpec) -> Result<(), ApiError> {
    let checked = spec.services.iter().try_for_each(|service| check_kinds(&service.spec.carried(), None));
    checked.map_err(|why| refusal(spec, why))
}

/// Shortens a list of names or warnings for an answer.
pub(super) fn cut(mut names: Vec<String>) -> Vec<String> {
    if names.len() > NAMED_MAX {
        let more = names.split_off(NAMED_MAX).len();
        names.push(format!("and {more} more"));
    }
    names
}

impl MemberFleet {
    /// Refuses an application that the rules allow in no cluster, or that exceeds its namespace's quota.
    pub(super) async fn ensure_allowed(&self, spec: &AppSpec) -> Result<(), ApiError> {
        self.ensure_all_allowed(std::slice::from_ref(spec)).await
    }

    /// Like `ensure_allowed`, for applications that are applied in this order.
    pub(super) async fn ensure_all_allowed(&self, specs: &[AppSpec]) -> Result<(), ApiError> {
        specs.iter().try_for_each(|spec| self.ensure_needs_allowed(spec))?;
        let Some(rules) = self.member.rules().get() else {
            return specs.iter().try_for_each(ensure_default_kinds);
        };
        for spec in specs {
            check_workloads(&rules, spec).map_err(|why| refusal(spec, why))?;
        }
        self.ensure_within_quotas(&rules, specs).await
    }

    pub(super) fn rules_now(&self) -> RulesView {
        let shared_state = &self.member.shared_state;
        let version = self.member.rules().version();
        let lagging: BTreeSet<String> = shared_state.with_views(|views| {
            // A node sees the version only of its own cluster and of its peers.
            let known = views.iter().filter(|view| view.member().is_some() && view.rules_version() < version);
            let trust = shared_state.transport.trust();
            known.filter(|view| !trust.is_member_revoked(view.identity.id)).map(display_name).collect()
        });
        let rules = self.member.rules().get().as_deref().cloned();
        RulesView { version, rules, lagging: cut(lagging.into_iter().collect()), warnings: Vec::new() }
    }

    pub(super) async fn sign_rules(
        &self,
        rules: Option<FleetRules>,
        dry_run: bool,
    ) -> Result<RulesView, ApiError> {
        let authority = self.require_authority()?;
        let mut warnings = Vec::new();
        if let Some(rules) = &rules {
            let (apps, unlisted) = self.all_apps(&Filter::default()).await?;
            warnings = cut(apps.iter().filter_map(|found| self.warning_about(rules, &found.app)).collect());
            let unconfined =
                apps.iter().filter_map(|found| self.unconfined_copies_warning(rules, &found.app));
            warnings.extend(cut(unconfined.collect()));
            warnings.extend(cut(self.exceeded_quotas(rules, &apps)));
            let standing = apps.iter().filter(|found| !found.app.deleting);
            let specs: Vec<&AppSpec> = standing.map(|found| &found.app.spec).collect();
            warnings.extend(cut(release_warnings(&rules.released_channels, &specs)));
            warnings.extend(unlisted);
            warnings.extend(cut(rules.warnings()));
            let clusters = cluster_facts(&self.member.shared_state, boot_now());
            let names: Vec<&str> = clusters.iter().map(|cluster| cluster.name.as_str()).collect();
            warnings.extend(cut(slips_in_rules(rules, &names)));
        }
        warnings.extend(self.residency_warnings(&self.member.classes().get(), rules.as_ref()).await);
        if dry_run {
            return Ok(RulesView { rules, warnings, ..self.rules_now() });
        }
        let text = rules.map_or_default(|rules| serde_json::to_string(&rules).unwrap_or_default());
        let version = next_version::<Rules>(&self.member);
        let adopted =
            authority.sign_rules(version, text).and_then(|signed| adopt::<Rules>(&self.member, signed));
        adopted.map_err(|why| self.unavailable(why))?;
        Ok(RulesView { warnings, ..self.rules_now() })
    }

    fn warning_about(&self, rules: &FleetRules, app: &App) -> Option<String> {
        let home = self.member.shared_state.view(app.epoch.owner);
        let why = check_running(rules, app, home.as_ref().and_then(|view| view.identity.cluster())).err()?;
        let context = &app.spec.context;
        Some(format!("app {}/{} runs on, but takes no change: {why}", context.namespace, context.name))
    }
}
