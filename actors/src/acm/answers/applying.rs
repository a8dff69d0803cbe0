//! Applies an application after checking that it is valid and belongs to this home.

use std::time::Duration;

use codeco_api::fleet::{ApiError, Applied};
use codeco_fabric::clock::boot_now;
use codeco_fabric::cores::shell::ask;
use codeco_fabric::evidence::NewEvent;
use codeco_membership::View;
use codeco_placement::home::{AppSpec, ApplyError, BindError, Binding, ClockState, ReportedNode};
use codeco_placement::spec::app_spec;
use codeco_protocol::api::{CodecoApp, Each, ErrorBody, EventType, ResolvedApp, codes};
use codeco_protocol::ids::{AppName, AppUid};
use codeco_protocol::objects::Parcel;

use super::fleet::{MemberFleet, error};
use super::intents::{PlainRuntime, runtime_warnings, without_effect};
use super::residency::residency_error;
use super::scalers::scaling_warnings;
use super::slips::slips_in_placement;
use super::versions::withdrawn_warning;
use crate::acm::directory::own_node_view;

/// Time that an apply waits for a second member to store the specification.
const DURABLE_WAIT: Duration = Duration::from_secs(3);

/// Returns the pause before the home is asked again for a result. Most results take a round trip or two, so
/// the pauses begin short.
pub(super) fn poll_pause(waited: Duration) -> Duration {
    (waited / 2).clamp(Duration::from_millis(1), Duration::from_millis(10))
}

impl MemberFleet {
    /// Returns the application in typed units, or its validation errors.
    pub(super) fn resolved(&self, app: &CodecoApp) -> Result<ResolvedApp, ApiError> {
        // The generation (1) does not affect validation.
        app.resolve(1).map_err(|details| {
            let message = details.first().map_or_else(String::new, ToString::to_string);
            let object = Some(format!("app/{}", app.metadata.name));
            let next = Some("correct the fields named and apply again; nothing was changed".into());
            let code = codes::INVALID_MANIFEST.as_str().into();
            ApiError { status: 422, body: ErrorBody { code, message, object, next, details, ask_at: None } }
        })
    }

    /// Returns warnings about fields that have no effect in this fleet and values that are probably mistakes.
    pub(super) fn warnings(&self, app: &CodecoApp, resolved: &ResolvedApp) -> Vec<String> {
        let (shared_state, mut warnings) = (&self.member.shared_state, without_effect(app, resolved));
        let has_fact = |view: &View, fact: &str, value: &str| {
            view.host().is_some_and(|host| {
                host.discovered.iter().any(|found| (found.0.as_str(), found.1.as_str()) == (fact, value))
            })
        };
        let own_view = own_node_view(shared_state, boot_now());
        for runtime in PlainRuntime::ALL {
            // `None` if no node has this runtime; otherwise true if all such nodes can enforce limits.
            let enforces_limits = shared_state.with_views(|views| {
                let nodes =
                    views.iter().chain([&own_view]).filter(|view| has_fact(view, "runtime", runtime.name()));
                // The minimum of booleans is `false` if any of them is.
                nodes.map(|view| has_fact(view, "limits", "cgroup")).min()
            });
            if let Some(enforces_limits) = enforces_limits {
                warnings.extend(runtime_warnings(resolved, runtime, enforces_limits));
            }
        }
        warnings.extend(self.unprivileged_nodes_warning(&resolved.namespace));
        warnings.extend(self.device_warnings(resolved));
        warnings.extend(scaling_warnings(resolved));
        warnings.extend(self.need_warnings(resolved));
        warnings.extend(Self::object_warnings(resolved));
        warnings.extend(self.image_name_warnings(resolved));
        warnings.extend(self.override_warnings(app));
        warnings.extend(self.place_warnings(app));
        warnings.extend(slips_in_placement(app));
        warnings.extend(self.admission_warnings(resolved));
        warnings
    }

    /// Returns `true` if a node with this runtime is known.
    pub(super) fn has_runtime(&self, runtime: &str) -> bool {
        crate::acm::runtimes::has_runtime(&self.member.shared_state, runtime)
    }

    /// Returns warnings about Services that other applications have too, if the fleet has nodes of Kubernetes.
    async fn service_name_warnings(&self, spec: &AppSpec) -> Vec<String> {
        if !self.has_runtime("kubernetes") {
            return Vec::new();
        }
        let spec = spec.clone();
        // A home that does not answer fails the apply itself.
        ask(&self.home, move |home, _, _| home.service_name_warnings(&spec)).await.unwrap_or_default()
    }

    /// Returns the list of nodes if a service runs on each node or has needs: the home may not have tracked nodes so far.
    pub(super) fn nodes_for(&self, spec: &AppSpec) -> Option<Vec<ReportedNode>> {
        let needs_nodes = spec
            .services
            .iter()
            .any(|service| service.spec.each() == Some(Each::Node) || service.has_needs());
        needs_nodes.then(|| crate::acm::clusters::nodes(&self.member.shared_state))
    }

    pub(super) async fn apply_one(
        &self,
        app: &CodecoApp,
        parcels: &[Parcel],
        if_generation: Option<u64>,
    ) -> Result<Applied, ApiError> {
        let Some((stand_in, rollback)) = self.stand_in_for(app).await else {
            return self.check_and_apply(app, parcels, if_generation).await;
        };
        let mut applied = self.check_and_apply(&stand_in, &[], if_generation).await?;
        applied.warnings.push(withdrawn_warning(app, &rollback));
        Ok(Applied { rolled_back: Some(rollback), ..applied })
    }

    async fn check_and_apply(
        &self,
        app: &CodecoApp,
        parcels: &[Parcel],
        if_generation: Option<u64>,
    ) -> Result<Applied, ApiError> {
        let resolved = self.resolved(app)?;
        let (namespace, name) = (resolved.namespace.clone(), resolved.name.clone());
        self.ensure_unclaimed(&namespace, &name).await?;
        let ended = self.ended_namesakes(&namespace, &name).await?;
        let mut warnings = self.warnings(app, &resolved);
        if resolved.energy_limit_percent.is_some()
            && matches!(ask(&self.home, |home, _, _| home.fleet_power().0).await, Ok(0))
        {
            let warning = "appEnergyLimit has no effect while no node knows its power: give agents --power-watts or Kepler";
            warnings.push(warning.to_owned());
        }
        warnings.extend(self.check_feasibility(app).await?);
        let spec = app_spec(resolved, app, AppUid::random());
        warnings.extend(self.service_name_warnings(&spec).await);
        let turn = self.quota_turn(&namespace).await;
        self.ensure_allowed(&spec).await?;
        let elsewhere = self.apps_elsewhere(&spec).await?;
        self.store_parcels(&name, parcels).await?;
        let nodes = self.nodes_for(&spec);
        let sources = self.sources_for(&spec);
        let clock = self.member.shared_state.transport.clock().clone();
        self.change_log().expect_order(&namespace, &name, crate::acm::changes::Verb::Apply);
        let outcome = ask(&self.home, move |home, now, out| {
            nodes.into_iter().for_each(|nodes| home.set_nodes(nodes));
            sources.into_iter().for_each(|sources| home.set_sources(now, sources));
            home.set_clock_state(if clock.is_behind() { ClockState::Behind } else { ClockState::Known });
            // The bounds are found in the step that stores them, so that no other apply comes between.
            let Binding { spec, others, mut warnings } = home.bind(spec, &elsewhere)?;
            let present = home.find(&spec.context.namespace, &spec.context.name);
            warnings.extend(present.and_then(|(_, app)| app.other_home_followed()).map(|(cluster, _)| {
                format!(
                    "this change is on hold: another machine took over managing the app during an outage, and cluster \
                     {cluster} gets the change only once that machine can be reached from here"
                )
            }));
            let data_warnings = present.map_or_default(|(_, app)| app.data_warnings(&spec));
            // The home may have given the application up since the checks above.
            let applied = home
                .check_generation(&spec, if_generation)
                .and_then(|()| home.apply_unless_kept(now, clock.now(), spec, &ended, out));
            if applied.is_ok() {
                home.rebind(now, &others, out);
            }
            Ok::<_, Box<BindError>>((applied, data_warnings, warnings))
        })
        .await
        .map_err(|e| {
            let next = "apply again: it is safe to retry";
            let object = Some(format!("app/{name}"));
            error(
                503,
                codes::HOME_UNAVAILABLE,
                object,
                format!("it is not known whether {name} was accepted: {e}"),
                next,
            )
        })?;
        drop(turn);
        // The error above means that the home did not answer; these are its refusals.
        let (applied, data_warnings, bound_warnings) = outcome.map_err(|why| residency_error(&name, &why))?;
        warnings.extend(bound_warnings);
        let applied = applied.map_err(|why| match why {
            ApplyError::Elsewhere { home } => self.other_home_error(&namespace, &name, home),
            other => apply_error(&name, &other),
        })?;
        for warning in data_warnings {
            self.member.events.record_in(
                Some(namespace.clone()),
                NewEvent {
                    kind: EventType::Warning,
                    reason: "DataLeftBehind",
                    object_kind: "App",
                    object: name.to_string(),
                    message: warning.clone(),
                },
            );
            warnings.push(warning);
        }
        let action = match (applied.created, applied.changed) {
            (true, _) => "created",
            (false, true) => "configured",
            (false, false) => "unchanged",
        };
        let durable_on = self.wait_for_backup(applied.uid).await;
        if applied.created {
            self.ensure_name_kept(applied.uid, &namespace, &name).await?;
        }
        Ok(Applied {
            namespace,
            name,
            action: action.into(),
            generation: applied.generation,
            durable_on,
            rolled_back: None,
            warnings,
            shared_objects: Vec::new(),
        })
    }

    /// Waits until two members store the specification, or no keeper can be reached in time. Returns the
    /// number of members that store it.
    pub(super) async fn wait_for_backup(&self, uid: AppUid) -> u32 {
        let began = std::time::Instant::now();
        // The home yields the number of keepers that store this application, and whether it has any keeper to
        // ask.
        loop {
            let found = ask(&self.home, move |home, _, _| {
                let keepers = home.app(uid).map(|app| app.keepers().count());
                (keepers.unwrap_or(0), home.has_keepers())
            });
            let (keepers, has_keepers) = found.await.unwrap_or_default();
            // The home itself counts as one.
            let holders = 1 + u32::try_from(keepers).unwrap_or(u32::MAX - 1);
            if holders >= 2 || !has_keepers || began.elapsed() > DURABLE_WAIT {
                return holders;
            }
            tokio::time::sleep(poll_pause(began.elapsed())).await;
        }
    }
}

/// Returns the API error for an application that the home cannot accept in its current state.
pub(super) fn apply_error(name: &AppName, why: &ApplyError) -> ApiError {
    let (status, code, next) = match why {
        ApplyError::Deleting { .. } => {
            (409, codes::APP_DELETING, "`codeco get replicas` shows what is left of it")
        }
        ApplyError::Changed { .. } => (409, codes::APP_CHANGED, "repeat the command"),
        ApplyError::Deleted => (404, codes::NOT_FOUND, "`codeco get apps -A` lists the applications"),
        ApplyError::InDoubt => (
            503,
            codes::HOME_UNAVAILABLE,
            "apply again in some seconds; if this lasts, restore its network, because it must reach a cluster first",
        ),
        ApplyError::Elsewhere { .. } => (409, codes::APP_ELSEWHERE, "ask that member"),
        ApplyError::SkipsWaves { .. } => (
            422,
            codes::INVALID_MANIFEST,
            "add it as a new service and remove the old one later, or apply without `rollout.waves`",
        ),
        ApplyError::Full => (409, codes::HUB_FULL, "`codeco get apps -A` lists them"),
    };
    error(status, code, Some(format!("app/{name}")), why.to_string(), &format!("{next}; nothing was changed"))
}
