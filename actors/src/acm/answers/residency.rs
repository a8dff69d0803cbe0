//! Residency at the API: the other homes' part in a bound, refusals, paths for users, and the warnings for admins.

use std::sync::Arc;

use codeco_api::fleet::{ApiError, Filter};
use codeco_fabric::clock::boot_now;
use codeco_fabric::cores::shell::ask;
use codeco_placement::home::{
    App, AppSpec, BindError, Binding, Elsewhere, Knowledge, NO_REGION, ServiceSpec,
};
use codeco_placement::residency::{Regime, consequences, wiring_of};
use codeco_placement::spec::app_spec;
use codeco_protocol::api::{CodecoApp, FleetRules, IntentView, RESIDENCY_INHERITED, codes};
use codeco_protocol::demands::REGION_LABEL;
use codeco_protocol::ids::{AppName, AppUid};
use codeco_protocol::sources::SourceClasses;
use codeco_protocol::sources::residency::{Borders, Closure};

use super::fleet::{MemberFleet, error};
use super::rules::cut;
use super::views::AppSnapshot;
use crate::acm::clusters::{borders_of, cluster_facts_under};

/// Returns the error for an application that would take data out of its regions.
pub(super) fn residency_error(name: &AppName, why: &BindError) -> ApiError {
    let next = format!("{}; nothing was changed", why.remedy());
    error(409, codes::RESIDENCY_CONFLICT, Some(format!("app/{name}")), why.to_string(), &next)
}

/// Returns a line for each bound service, with the paths by which its classes reach it.
pub(super) fn residency_intents(spec: &AppSpec, closure: &Closure) -> Vec<IntentView> {
    let mut intents = Vec::new();
    for service in &spec.services {
        let paths = closure.paths_to(&spec.key_of(&service.name));
        let written = service.spec.bound().unwrap_or_default();
        let mut causes: Vec<String> = paths.iter().map(ToString::to_string).collect();
        let former = written.classes.iter().filter(|class| paths.iter().all(|path| path.class != **class));
        causes.extend(former.map(|class| format!("{class}, by no path that is known now")));
        if causes.is_empty() {
            continue;
        }
        let due: Vec<String> =
            closure.regions_of(&spec.key_of(&service.name)).into_iter().flatten().collect();
        let paths = causes.join("; ");
        let effect = if due == written.regions {
            format!("its copies and channels stay in these regions: {paths}")
        } else if written.regions.is_empty() {
            format!(
                "it is not bound to these regions yet: {paths}; apply it again to bring its bound up to date"
            )
        } else {
            format!(
                "its copies and channels stay in these regions: {paths}; apply it again to bring its bound up to date"
            )
        };
        intents.push(IntentView {
            field: format!("placement.services.{}.{RESIDENCY_INHERITED}", service.name),
            value: if written.regions.is_empty() { due.join(",") } else { written.regions.join(",") },
            effect,
        });
    }
    intents
}

/// Returns `true` if a service may run where a class that it needs allows no new copy.
pub(super) fn may_read_outside(service: &ServiceSpec, borders: &Borders) -> bool {
    let needs = service.spec.needs();
    let mut of_classes = needs.iter().filter_map(|need| borders.regions_of(&need.class));
    of_classes
        .any(|allowed| service.regions.is_empty() || service.regions.iter().any(|it| !allowed.contains(it)))
}

fn standing(apps: &[AppSnapshot]) -> impl Iterator<Item = &AppSnapshot> {
    apps.iter().filter(|found| !found.app.deleting)
}

impl MemberFleet {
    /// Gives the home the present classes and releases, and returns the applications of other homes that may bind
    /// `spec`. A fleet without bound classes asks nobody.
    pub(super) async fn apps_elsewhere(&self, spec: &AppSpec) -> Result<Elsewhere, ApiError> {
        let borders = Arc::new(borders_of(&self.member));
        let own = spec.clone();
        let may_bind = ask(&self.home, move |home, _, _| {
            home.set_borders(borders);
            home.may_bind(&own)
        });
        // A home that does not answer fails the next step.
        if !may_bind.await.unwrap_or(false) {
            return Ok(Elsewhere::default());
        }
        let filter = Filter { namespace: Some(spec.context.namespace.clone()), ..Filter::default() };
        let (apps, unlisted) = self.all_apps(&filter).await?;
        let foreign =
            standing(&apps).filter_map(|it| it.home.clone().map(|home| (it.app.spec.clone(), home)));
        let knowledge = if unlisted.is_empty() { Knowledge::Complete } else { Knowledge::Partial };
        Ok(Elsewhere { apps: foreign.collect(), knowledge })
    }

    /// Returns `spec` with the bounds that an apply would give it now.
    pub(super) async fn binding_of(&self, spec: AppSpec, elsewhere: Elsewhere) -> Result<Binding, ApiError> {
        let name = spec.context.name.clone();
        let bound = self.read_home(move |home| home.bind(spec, &elsewhere)).await?;
        bound.map_err(|why| residency_error(&name, &why))
    }

    /// Returns what binds the services of `listed`. The list of one application gets the paths through others too.
    pub(super) async fn closure_around(&self, filter: &Filter, listed: &[AppSnapshot]) -> Closure {
        let borders = borders_of(&self.member);
        let is_bound = listed.iter().any(|found| found.app.spec.is_bound());
        if !is_bound && !borders.binds_anything() {
            return Closure::default();
        }
        // A free sender is due to be bound once the release of its channel is withdrawn.
        let mut channels = listed.iter().flat_map(|found| &found.app.spec.context.channels);
        let sends_to_others = channels.any(|channel| channel.to_app.is_some());
        let mut around = None;
        if (is_bound || sends_to_others) && filter.app.is_some() {
            let namespace = Filter { namespace: filter.namespace.clone(), ..Filter::default() };
            around = self.all_apps(&namespace).await.ok();
        }
        let apps = around.as_ref().map_or(listed, |(apps, _)| apps.as_slice());
        wiring_of(standing(apps).map(|found| &found.app.spec)).closure(&borders)
    }

    /// Refuses applications that could each be applied, but not all.
    pub(super) async fn ensure_no_conflict_among(&self, apps: &[CodecoApp]) -> Result<(), ApiError> {
        if apps.len() < 2 || !borders_of(&self.member).binds_anything() {
            return Ok(());
        }
        let mut specs: Vec<AppSpec> = Vec::new();
        for app in apps {
            specs.push(app_spec(self.resolved(app)?, app, AppUid::random()));
        }
        let (stored, _) = self.all_apps(&Filter::default()).await?;
        let is_replaced = |other: &AppSpec| {
            let mut contexts = specs.iter().map(|spec| &spec.context);
            contexts.any(|it| it.namespace == other.context.namespace && it.name == other.context.name)
        };
        let others: Vec<&AppSpec> =
            standing(&stored).map(|found| &found.app.spec).filter(|spec| !is_replaced(spec)).collect();
        let applied: Vec<&AppSpec> = specs.iter().collect();
        let regime = self.regime(&self.member.classes().get(), self.member.rules().get().as_deref());
        match regime.conflict_among(&applied, &others) {
            Some(why) => Err(residency_error(&why.service.app, &why)),
            None => Ok(()),
        }
    }

    fn regime(&self, classes: &SourceClasses, rules: Option<&FleetRules>) -> Regime {
        let is_ruled = rules.is_some_and(|rules| rules.sets_label(REGION_LABEL));
        let clusters = cluster_facts_under(&self.member.shared_state, rules, boot_now());
        let mut regime = Regime { borders: Borders::new(classes, rules), ..Regime::default() };
        for facts in clusters {
            let declared = facts.labels.get(REGION_LABEL).map(String::as_str);
            if let Some(region) = declared.or(is_ruled.then_some(NO_REGION)) {
                regime.regions.insert(facts.name.clone(), region.to_owned());
            }
            regime.labels.insert(facts.name, facts.labels);
        }
        regime
    }

    /// Returns warnings about the channels that would be cut, and the bounds that would be outdated, if these were
    /// the classes and the rules.
    pub(super) async fn residency_warnings(
        &self,
        classes: &SourceClasses,
        rules: Option<&FleetRules>,
    ) -> Vec<String> {
        let before = self.regime(&self.member.classes().get(), self.member.rules().get().as_deref());
        let after = self.regime(classes, rules);
        if before == after || !(before.borders.binds_anything() || after.borders.binds_anything()) {
            return Vec::new();
        }
        let Ok((apps, _)) = self.all_apps(&Filter::default()).await else {
            return vec![
                "the applications cannot be listed now, so it is not known which channels this cuts"
                    .to_owned(),
            ];
        };
        let apps: Vec<&App> = standing(&apps).map(|found| &found.app).collect();
        cut(consequences(&apps, &before, &after))
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::api::{API_VERSION, load_manifests};

    use super::*;

    #[test]
    fn free_sender_to_a_bound_service_is_told_that_its_bound_is_outdated() {
        let spec = |name: &str, channels: &str, placement: &str| {
            let text = format!(
                "{{apiVersion: {API_VERSION}, kind: CodecoApp, metadata: {{name: {name}}}, spec: {{placement: \
                 {{{placement}}}, codecoapp-msspec: [{{serviceName: s, serviceChannels: [{channels}], podspec: \
                 {{containers: [{{name: c, image: i}}]}}}}]}}}}"
            );
            let manifest = load_manifests("a.yaml", &text).unwrap().remove(0);
            app_spec(manifest.resolve(1).unwrap(), &manifest, AppUid(1))
        };
        let office =
            spec("office", "{channelName: c, otherService: {appName: plc, serviceName: s, port: 80}}", "");
        let plc = spec("plc", "", "needs: [{source: press}]");
        let mut borders = Borders::default();
        borders.set_class("press", &["eu".to_owned()]);
        let intents = residency_intents(&office, &wiring_of([&office, &plc]).closure(&borders));
        assert_eq!(intents[0].value, "eu");
        assert!(
            intents[0].effect.starts_with("it is not bound to these regions yet: press → "),
            "{intents:?}"
        );
    }

    #[test]
    fn only_a_reader_whose_class_has_lost_one_of_its_regions_may_read_outside() {
        let mut borders = Borders::default();
        borders.set_class("press", &["us".to_owned()]);
        for (rules, expected) in [
            ("needs: [{source: press}], residency: [eu]", true),
            ("needs: [{source: press}]", true),
            ("needs: [{source: press}], residency: [us]", false),
            ("residency: [eu]", false),
        ] {
            let text = format!(
                "{{apiVersion: {API_VERSION}, kind: CodecoApp, metadata: {{name: a}}, spec: {{placement: {{{rules}}}, \
                 codecoapp-msspec: [{{serviceName: s, podspec: {{containers: [{{name: c, image: i}}]}}}}]}}}}"
            );
            let manifest = load_manifests("a.yaml", &text).unwrap().remove(0);
            let spec = app_spec(manifest.resolve(1).unwrap(), &manifest, AppUid(1));
            assert_eq!(may_read_outside(&spec.services[0], &borders), expected, "{rules}");
        }
    }
}
