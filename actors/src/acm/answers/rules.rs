//! Shows and replaces the fleet's rules, and checks applications against them.

use std::collections::BTreeSet;

use codeco_api::RulesView;
use codeco_api::fleet::{ApiError, Filter};
use codeco_placement::home::{App, AppSpec};
use codeco_protocol::api::{FleetRules, codes};
use codeco_protocol::ids::ClusterName;

use super::fleet::{MemberFleet, error};
use super::naming::display_name;

/// Maximum number of applications, and of members, that an answer names.
const NAMED_MAX: usize = 100;

fn check_workloads(rules: &FleetRules, spec: &AppSpec) -> Result<(), String> {
    let check = |service: &codeco_placement::home::ServiceSpec| {
        rules.check_workload(&service.spec).map_err(|rule| format!("service {}: {rule}", service.name))
    };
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

fn cut(mut names: Vec<String>) -> Vec<String> {
    if names.len() > NAMED_MAX {
        let more = names.split_off(NAMED_MAX).len();
        names.push(format!("and {more} more"));
    }
    names
}

impl MemberFleet {
    /// Refuses an application that the rules allow in no cluster.
    pub(super) fn ensure_allowed(&self, spec: &AppSpec) -> Result<(), ApiError> {
        let Some(rules) = self.member.rules().get() else { return Ok(()) };
        check_workloads(&rules, spec).map_err(|why| {
            let (object, next) = (
                format!("app/{}", spec.context.name),
                "`codeco rules show` prints them; nothing was changed",
            );
            error(403, codes::RULES_REFUSED, Some(object), why, next)
        })
    }

    pub(super) fn rules_now(&self) -> RulesView {
        let (shared_state, version) = (&self.member.shared_state, self.member.rules().version());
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
            warnings.extend(unlisted);
        }
        if dry_run {
            return Ok(RulesView { rules, warnings, ..self.rules_now() });
        }
        let text = rules.map(|rules| serde_json::to_string(&rules).unwrap_or_default()).unwrap_or_default();
        // The time orders the changes of several hubs that have not heard each other.
        let version =
            self.member.shared_state.transport.clock().now().0.max(self.member.rules().version() + 1);
        let adopted = authority
            .sign_rules(version, text)
            .and_then(|signed| codeco_fabric::rules::adopt(&self.member, signed));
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
