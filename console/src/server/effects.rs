//! The preview of an action: its effect, told from the fleet's present state. It changes nothing.

use std::sync::Arc;

use codeco_api::fleet::Filter;
use codeco_protocol::api::{
    ApiRole, AppView, CodecoApp, NAMESPACE_DEFAULT, PlanView, PlannedAction, PlannedReplica,
    REPLICAS_PER_SERVICE_MAX, ReplicaView, ServiceView,
};
use codeco_protocol::ids::{AppName, ClusterName, Namespace, NodeName, ServiceName};
use serde::Serialize;

use super::Gateway;
use super::actions::{Action, Actor, CUT_SECONDS, Fault, Member, PAUSE_SECONDS, Place, Services};
use super::obstacles::Obstacle;
use crate::client::Client;
use crate::commands::fates::{Fate, Forecast};
use crate::commands::{drain, history, scale, to_yaml};
use crate::failure::{ExitClass, Failure};
use crate::render::differences;
use crate::render::numbers::counted;

/// Maximum number of names in a sentence, and of sentences of one kind.
const NAMED_MAX: usize = 8;

/// The answer to `POST console/actions/preview`.
#[derive(Debug, Serialize)]
pub(super) struct Preview {
    command: String,
    effect: Vec<String>,
    role: ApiRole,
    allowed: bool,
    /// The reason and the next step, if the action is certain to be refused.
    #[serde(skip_serializing_if = "Option::is_none")]
    refusal: Option<String>,
    warnings: Vec<String>,
}

/// Returns the preview of `action`. An effect that cannot be found out becomes a warning. Blocks.
pub(super) fn preview(action: &Action, gateway: &Arc<Gateway>) -> Result<Preview, Failure> {
    let command = action.unchecked_line(gateway.context_to_name())?.quoted();
    gateway.with_client(|client| {
        let caller = client.who_am_i()?;
        let is_in_scope = caller.namespaces.is_empty()
            || action.namespace().is_some_and(|it| caller.namespaces.contains(it));
        let mut preview = Preview {
            command,
            effect: Vec::new(),
            role: action.role(),
            allowed: is_in_scope && caller.role >= action.role(),
            refusal: None,
            warnings: Vec::new(),
        };
        if !is_in_scope {
            let own: Vec<&str> = caller.namespaces.iter().map(Namespace::as_str).collect();
            preview.warnings.push(format!("Your token is confined to the namespace {}.", own.join(", ")));
            return Ok(preview);
        }
        if matches!(action, Action::Panic(_) | Action::Fault { .. }) && !caller.faults {
            preview.warnings.push(format!(
                "Faults are off at {}. A member refuses them unless it was started with --faults.",
                caller.member
            ));
        }
        match preview.tell(action, client) {
            Ok(()) => {}
            Err(Obstacle::Refusal(sentences)) => {
                preview.refusal = Some(sentences);
                preview.allowed = false;
                preview.effect.clear();
                preview.warnings.clear();
            }
            Err(Obstacle::Failure(failure)) if failure.status == Some(401) => return Err(*failure),
            Err(Obstacle::Failure(failure)) => {
                preview.warnings.push(format!("The effect is unknown: {}.", failure.body.message));
            }
        }
        Ok(preview)
    })
}

/// Returns a sentence such as «2 replicas will move: a, b.», or `None` without names.
fn sentence(names: &[String], words: &str) -> Option<String> {
    let named = names[..names.len().min(NAMED_MAX)].join(", ");
    let rest = names.len().checked_sub(NAMED_MAX).filter(|rest| *rest > 0);
    let rest = rest.map_or_default(|rest| format!(" and {rest} more"));
    (!names.is_empty()).then(|| format!("{} {words}: {named}{rest}.", counted(names.len(), "replica")))
}

fn replica_name(row: &ReplicaView) -> String {
    let name = format!("{}/{}-{}", row.app, row.service, row.index);
    if row.namespace.as_str() == NAMESPACE_DEFAULT { name } else { format!("{}/{name}", row.namespace) }
}

fn place_name(place: &Place) -> String {
    match &place.node {
        Some(node) => format!("{}/{node}", place.cluster),
        None => format!("the cluster {}", place.cluster),
    }
}

/// Returns the name of a planned replica, with its place if that is known.
fn planned_name(replica: &PlannedReplica) -> String {
    let place = |cluster: Option<&ClusterName>, node: Option<&NodeName>| match (cluster, node) {
        (Some(cluster), Some(node)) => format!(" on {cluster}/{node}"),
        (Some(cluster), None) => format!(" in {cluster}"),
        (None, _) => String::new(),
    };
    let place = match replica.action {
        PlannedAction::Create | PlannedAction::Wait => place(replica.cluster.as_ref(), replica.node.as_ref()),
        _ => place(replica.from_cluster.as_ref(), replica.from_node.as_ref()),
    };
    format!("{}-{}{place}", replica.service, replica.index)
}

fn fetch_app(client: &Client, namespace: &Namespace, name: &AppName) -> Result<AppView, Failure> {
    let filter = Filter { namespace: Some(namespace.clone()), app: Some(name.clone()), ..Filter::default() };
    let found = client.list::<AppView>("apps", &filter)?.items.pop();
    found.ok_or_else(|| Failure::not_found(format!("app/{name}")))
}

/// Returns the service of this name, or all without a name.
fn chosen(app: AppView, name: Option<&ServiceName>) -> Result<Vec<ServiceView>, Failure> {
    let mut services = app.services;
    services.retain(|service| name.is_none_or(|name| service.name == *name));
    match name {
        Some(name) if services.is_empty() => {
            Err(Failure::not_found(format!("service {name} of app/{}", app.name)))
        }
        _ => Ok(services),
    }
}

impl Preview {
    fn say(&mut self, sentence: impl Into<String>) {
        self.effect.push(sentence.into());
    }

    fn tell(&mut self, action: &Action, client: &Client) -> Result<(), Obstacle> {
        if action.exceeds_replicas_max() {
            return Err(Obstacle::Refusal(format!(
                "A service has at most {REPLICAS_PER_SERVICE_MAX} replicas. Choose a smaller number."
            )));
        }
        if let Action::Scale { namespace, app, .. } | Action::Rollback { namespace, app, .. } = action
            && let Some(object) = fetch_app(client, namespace, app).ok().and_then(|view| view.object)
        {
            return Err(Obstacle::Refusal(format!(
                "The application {app} is owned by {object}. Next step: {}.",
                object.remedy()
            )));
        }
        match action {
            Action::Cordon(place) => {
                drain::find(client, &place.word())?;
                self.say(format!(
                    "No new replica is placed on {} until it is uncordoned.",
                    place_name(place)
                ));
                self.say("The replicas there keep running.");
            }
            Action::Uncordon(place) => {
                drain::find(client, &place.word())?;
                self.say(format!(
                    "New replicas may be placed on {} again, and a drain ends.",
                    place_name(place)
                ));
                self.say("Replicas that have moved away return only by rebalancing.");
            }
            Action::Drain(place) => self.tell_drain(place, client)?,
            Action::Scale { namespace, app, service, replicas: wanted } => {
                for view in chosen(self.app_to_change(client, namespace, app)?, Some(service))? {
                    if view.autoscale.is_some() {
                        return Err(Obstacle::Refusal(format!(
                            "The service {service} follows its load, so it has no number to set. Change its limits \
                             with `codeco scale --min --max`, or in the manifest."
                        )));
                    }
                    if let Some(each) = view.each {
                        return Err(Obstacle::Refusal(format!(
                            "The service {service} has one replica for each {each}, so it has no number to set. \
                             Change its selectors in the manifest, or the labels of the {each}s."
                        )));
                    }
                    let present = counted(view.replicas_wanted, "replica");
                    self.say(format!("The service {service} goes from {present} to {wanted}."));
                }
                // Manifests and plans need the role of the action itself.
                if self.allowed {
                    let (apps, _) = scale::scaled(
                        client,
                        namespace,
                        app,
                        Some(service.as_str()),
                        scale::Count::Replicas(*wanted),
                    )?;
                    plans_of(client, &apps)?.into_iter().for_each(|plan| self.tell_plan(plan));
                }
            }
            Action::Rollback { namespace, app, to } if self.allowed => {
                self.tell_rollback(client, namespace, app, *to)?;
            }
            Action::Rollback { app, .. } => {
                self.say(format!(
                    "The application {app} goes back to an earlier manifest, and keeps its numbers of replicas."
                ));
            }
            Action::Restart(services) => self.tell_restart(services, client)?,
            Action::Run(services) => self.tell_run(services, client)?,
            Action::RestartActor(Actor { member, actor }) => {
                self.say(format!("The actor {} of {member} stops, and starts again.", actor.0));
                self.say("Its children restart with it, and so do actors that depend on it.");
            }
            Action::Panic(Actor { member, actor }) => {
                self.say(format!("The actor {} of {member} panics once, at its next message.", actor.0));
                self.say("Its supervisor restarts it, and records the failure.");
            }
            Action::Fault { member, fault } => self.tell_fault(member, *fault),
        }
        Ok(())
    }

    /// Returns an application. Fails if its home cannot be asked: a list may come from a backup, a history never does.
    fn app_to_change(
        &self,
        client: &Client,
        namespace: &Namespace,
        name: &AppName,
    ) -> Result<AppView, Failure> {
        if self.allowed {
            client.history(namespace, name)?;
        }
        fetch_app(client, namespace, name)
    }

    fn tell_rollback(
        &mut self,
        client: &Client,
        namespace: &Namespace,
        app: &AppName,
        to: Option<u64>,
    ) -> Result<(), Obstacle> {
        let restored = history::restored(client, namespace, app, to).map_err(|failure| match to {
            None if failure.class == ExitClass::Usage && failure.status.is_none() => {
                Obstacle::Refusal(format!("{}. Choose one of the listed revisions.", failure.body.message))
            }
            _ if failure.class != ExitClass::NotFound || failure.status.is_some() => failure.into(),
            Some(to) => Obstacle::Refusal(format!(
                "The home of {app} does not keep generation {to}. Choose one of the listed revisions."
            )),
            None => Obstacle::Refusal(format!(
                "The application {app} has no earlier version, apart from any that were rolled back automatically \
                 or differ only in their numbers of replicas. Apply the manifest that you want instead."
            )),
        })?;
        self.say(format!("The application {app} goes back to generation {}.", restored.generation));
        self.warnings.extend(restored.warning.map(|warning| format!("Take care: {warning}.")));
        for plan in plans_of(client, &restored.apps)? {
            self.effect.extend(differences::sentences(&plan.differences, NAMED_MAX));
            let kept = plan.replicas.iter().filter(|it| plan.changes && it.action == PlannedAction::Keep);
            let kept: Vec<String> = kept.map(planned_name).collect();
            self.tell_plan(plan);
            self.effect.extend(sentence(&kept, "will stay untouched"));
        }
        Ok(())
    }

    fn tell_drain(&mut self, place: &Place, client: &Client) -> Result<(), Failure> {
        let target = drain::find(client, &place.word())?;
        let mut rows = drain::replicas_in(client, &target)?;
        rows.items.retain(|row| !drain::is_of_a_predecessor(&target, row));
        let apps = drain::apps_of(client, &rows.items)?;
        self.say(format!("No new replica is placed on {} until it is uncordoned.", place_name(place)));
        let Forecast { fates, warnings } = Forecast::of(client, &rows.items, &apps, &target);
        if fates.is_empty() && rows.warnings.is_empty() {
            self.say("No replica runs there.");
        }
        for fate in Fate::ALL {
            let names: Vec<String> =
                fates.iter().filter(|it| it.0 == fate).map(|it| replica_name(it.1)).collect();
            let list = if fate == Fate::Unknown { &mut self.warnings } else { &mut self.effect };
            list.extend(sentence(&names, fate.words()));
        }
        let warnings = warnings.into_iter().chain(drain::data_warnings(&target, &rows.items, &apps));
        self.warnings.extend(warnings.take(NAMED_MAX).map(|warning| format!("The replica {warning}.")));
        self.warnings.extend(rows.warnings);
        Ok(())
    }

    fn tell_plan(&mut self, plan: PlanView) {
        let with = |action| plan.replicas.iter().filter(move |replica| replica.action == action);
        let names = |action| with(action).map(planned_name).collect::<Vec<_>>();
        if !plan.changes {
            self.say("Nothing changes.");
        }
        self.effect.extend(sentence(&names(PlannedAction::Create), "will start"));
        self.effect.extend(sentence(&names(PlannedAction::Change), "will be replaced"));
        self.effect.extend(sentence(&names(PlannedAction::Remove), "will stop"));
        self.effect.extend(sentence(&names(PlannedAction::Wait), "will wait for a node that fits"));
        let first_waiting = with(PlannedAction::Wait).next();
        self.warnings.extend(
            first_waiting.map(|it| format!("The replica {} waits: {}.", planned_name(it), it.reason)),
        );
        self.warnings.extend(plan.warnings);
    }

    fn tell_restart(&mut self, services: &Services, client: &Client) -> Result<(), Failure> {
        let app = self.app_to_change(client, &services.namespace, &services.app)?;
        for service in chosen(app, services.service.as_ref())? {
            let name = &service.name;
            self.say(match (service.job, service.replicas_wanted) {
                (Some(_), _) => format!("Any run of {}/{name} stops, and a new one begins.", services.app),
                (None, 0) => format!("The service {name} has no replica to restart."),
                (None, 1) => format!("The replica of {name} is replaced."),
                (None, count) => {
                    format!("The {count} replicas of {name} are replaced in turn, as in a rollout.")
                }
            });
        }
        Ok(())
    }

    fn tell_run(&mut self, services: &Services, client: &Client) -> Result<(), Obstacle> {
        let app = self.app_to_change(client, &services.namespace, &services.app)?;
        for job in chosen(app, services.service.as_ref())?.iter().filter(|service| service.job.is_some()) {
            self.say(format!(
                "One more run of {}/{} begins, after any that is under way.",
                services.app, job.name
            ));
        }
        if self.effect.is_empty() {
            return Err(Obstacle::Refusal("There is no job to run. Restart the service instead.".to_owned()));
        }
        Ok(())
    }

    fn tell_fault(&mut self, member: &Member, fault: Fault) {
        self.say(match fault {
            Fault::Kill => {
                format!("The process of {member} is killed. It stays down until something starts it.")
            }
            Fault::Pause => {
                format!("The process of {member} stands still for {PAUSE_SECONDS} s, and then goes on.")
            }
            Fault::Cut => {
                format!(
                    "The member {member} loses all packets to and from other members for {CUT_SECONDS} s."
                )
            }
            Fault::Heal => format!("All injected network faults of {member} end."),
        });
        match (member, fault) {
            (Member::Node(..), Fault::Heal) => {
                self.say(format!(
                    "A node that is cut off gets this order through its own API. If the console cannot reach that, \
                     a cut made here ends by itself after {CUT_SECONDS} s."
                ));
            }
            (Member::Node(..), _) => {
                self.say("If that outlasts the node's lease, its replicas start elsewhere.");
            }
            (Member::Hub(_), Fault::Heal) => {}
            (Member::Hub(_), _) => self.say("Replicas keep running, and clusters keep deciding."),
        }
    }
}

fn plans_of(client: &Client, apps: &[CodecoApp]) -> Result<Vec<PlanView>, Failure> {
    let mut plans = Vec::new();
    for app in apps {
        plans.extend(client.plan_at_home(&format!("app/{}", app.metadata.name), &to_yaml(app)?)?);
    }
    Ok(plans)
}
