//! Revision history and restart of an application.

use codeco_api::fleet::{ApiError, Applied};
use codeco_fabric::clock::wall_now;
use codeco_fabric::cores::shell::ask;
use codeco_placement::home::{Binding, Elsewhere};
use codeco_protocol::api::{CodecoApp, List, RevisionView, RolledBack, codes};
use codeco_protocol::ids::{AppName, Namespace, ServiceName};

use super::applying::apply_error;
use super::fleet::{MemberFleet, error};
use super::residency::{may_read_outside, residency_error};
use crate::acm::clusters::borders_of;

pub(super) fn not_found(name: &AppName, subject: &str) -> ApiError {
    let next = "`codeco get apps -A` lists what is known, `codeco describe app/NAME` its services";
    error(404, codes::APP_NOT_FOUND, Some(format!("app/{name}")), format!("{subject} was not found"), next)
}

/// Returns the warning for a manifest that an automatic rollback has withdrawn.
pub(super) fn withdrawn_warning(app: &CodecoApp, rollback: &RolledBack) -> String {
    format!(
        "this manifest has failed before, so only its numbers of replicas count ({rollback}); to try it again, change any \
         other field, or run `codeco rollback app/{} -n {} --to {}`",
        app.metadata.name, app.metadata.namespace, rollback.failed_generation
    )
}

impl MemberFleet {
    /// Returns the manifest that the home takes in place of `app`, if an automatic rollback has withdrawn that. Rules
    /// and quotas must judge the manifest that will run.
    pub(super) async fn stand_in_for(&self, app: &CodecoApp) -> Option<(CodecoApp, RolledBack)> {
        // Only a manifest that asks for a rollback can have had one.
        app.spec.placement.as_ref()?.rollout.as_ref()?.auto_rollback?;
        let namespace = Namespace::new(app.metadata.namespace.as_str()).ok()?;
        let name = AppName::new(app.metadata.name.as_str()).ok()?;
        let app = app.clone();
        self.read_home(move |home| home.find(&namespace, &name)?.1.stand_in_for(&app)).await.ok()?
    }

    /// Lists the stored manifests of an application, each with its generation.
    pub(super) async fn versions(
        &self,
        namespace: Namespace,
        name: AppName,
    ) -> Result<List<RevisionView>, ApiError> {
        self.ensure_owned(&namespace, &name).await?;
        let unknown = not_found(&name, &format!("app {namespace}/{name}"));
        let found = self.read_home(move |home| {
            let (uid, _) = home.find(&namespace, &name)?;
            Some(home.versions(uid).map(|(generation, text)| (generation, text.to_vec())).collect::<Vec<_>>())
        });
        let view = |(generation, text): (u64, Vec<u8>)| {
            let rolled_back = RolledBack::noted_in(&String::from_utf8_lossy(&text));
            Some(RevisionView { generation, manifest: serde_json::from_slice(&text).ok()?, rolled_back })
        };
        Ok(List::new("Revision", found.await?.ok_or(unknown)?.into_iter().filter_map(view).collect()))
    }

    /// Restarts one service of an application, or all of them if `service` is `None`.
    pub(super) async fn restart_app(
        &self,
        namespace: Namespace,
        name: AppName,
        service: Option<ServiceName>,
    ) -> Result<Applied, ApiError> {
        self.ensure_owned(&namespace, &name).await?;
        let key = (namespace.clone(), name.clone());
        let stored = key.clone();
        let stored =
            self.read_home(move |home| Some(home.find(&stored.0, &stored.1)?.1.spec.clone())).await?;
        let elsewhere = match &stored {
            Some(spec) => self.apps_elsewhere(spec).await?,
            None => Elsewhere::default(),
        };
        let borders = borders_of(&self.member);
        let applied = ask(&self.home, move |home, now, out| {
            let (namespace, name) = key;
            let (_, app) = home
                .find(&namespace, &name)
                .ok_or_else(|| not_found(&name, &format!("app {namespace}/{name}")))?;
            let all_services: Vec<ServiceName> =
                app.spec.services.iter().map(|service| service.name.clone()).collect();
            let to_restart = match service {
                Some(service) if !all_services.contains(&service) => {
                    return Err(not_found(&name, &format!("service {service} of app {name}")));
                }
                Some(service) => vec![service],
                None => all_services,
            };
            // The same specification is applied again; "renewing" a service has its copies replaced all the
            // same.
            let mut restarted = app.spec.services.iter().filter(|it| to_restart.contains(&it.name));
            let may_strand_reader = restarted.any(|service| may_read_outside(service, &borders));
            let Binding { spec, others, warnings } = match home.bind(app.spec.clone(), &elsewhere) {
                Ok(binding) => binding,
                // The copy would stop, and no lead would start the next.
                Err(why) if may_strand_reader => return Err(residency_error(&name, &why)),
                // Any other restart must stay possible under a class that has changed since.
                Err(why) => {
                    let warnings = vec![format!("its bound stays outdated: {why}; {}", why.remedy())];
                    Binding { spec: app.spec.clone(), others: Vec::new(), warnings }
                }
            };
            let applied = home
                .apply_renewing(now, wall_now(), spec, &to_restart, out)
                .map_err(|why| apply_error(&name, &why))?;
            home.rebind(now, &others, out);
            Ok((applied, warnings))
        });
        // Of the two `?` below, the first is for a home that did not answer, the second for its refusal.
        let (applied, warnings) = applied.await.map_err(|e| {
            let message = format!("it is not known whether {name} is restarted: {e}");
            error(
                503,
                codes::HOME_UNAVAILABLE,
                Some(format!("app/{name}")),
                message,
                "`codeco get apps -o wide` shows its generation",
            )
        })??;
        let durable_on = self.wait_for_backup(applied.uid).await;
        Ok(Applied {
            namespace,
            name,
            action: "restarted".into(),
            generation: applied.generation,
            durable_on,
            rolled_back: None,
            warnings,
            shared_objects: Vec::new(),
        })
    }
}
