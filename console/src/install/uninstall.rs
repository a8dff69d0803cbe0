//! `codeco uninstall`: removes what CODECO has created in a Kubernetes cluster, except what holds data.

use std::time::{Duration, Instant};

use clap::{Args, ValueEnum};
use codeco_protocol::api::codes;
use serde::Serialize;
use serde_json::json;

use super::cluster::{Cluster, POLL_INTERVAL};
use super::inventory::{self, CLAIM, Object, PROPAGATED};
use super::objects::{GUARD, InstallComponent};
use super::{ClusterArgs, Format, check_context};
use crate::failure::{ExitClass, Failure};
use crate::render::numbers::seconds;
use crate::session::Session;

/// A component to remove.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Component {
    /// The hub. Applications keep running.
    Hub,
    /// The agents, and the applications' pods and objects in this cluster.
    #[value(alias = "agents")]
    Agent,
}

/// Arguments of `uninstall`.
#[derive(Debug, Args)]
pub(crate) struct UninstallArgs {
    /// Remove only this component [default: both].
    component: Option<Component>,
    #[command(flatten)]
    cluster: ClusterArgs,
    /// List what would be removed and kept, without changing anything.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation at a terminal.
    #[arg(short, long)]
    yes: bool,
    /// Print the removed and kept objects in this format.
    #[arg(short, long, value_enum, value_name = "FORMAT")]
    output: Option<Format>,
    /// Maximum time to wait for the objects to go, such as 90s or 5m.
    #[arg(long, default_value = "5m", value_parser = seconds)]
    timeout: u64,
}

/// The steps of a removal, in their order. Agents would restore what is deleted before them, and a `fence` pod stops
/// gracefully only while its guard is there.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    Hub,
    Agents,
    Pods,
    ApplicationObjects,
    AgentInstallation,
}

impl Step {
    const ALL: [Self; 5] =
        [Self::Hub, Self::Agents, Self::Pods, Self::ApplicationObjects, Self::AgentInstallation];

    fn component(self) -> InstallComponent {
        if self == Self::Hub { InstallComponent::Hub } else { InstallComponent::Agent }
    }

    fn objects(self, cluster: &Cluster) -> Result<Vec<Object>, Failure> {
        match self {
            Self::Hub => inventory::installation(cluster, InstallComponent::Hub),
            Self::Pods => inventory::pods(cluster),
            Self::ApplicationObjects => inventory::application_objects(cluster),
            Self::Agents | Self::AgentInstallation => {
                let mut objects = inventory::installation(cluster, InstallComponent::Agent)?;
                objects.retain(|it| (it.runs_pods() && it.name() != GUARD) == (self == Self::Agents));
                Ok(objects)
            }
        }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Reference<'a> {
    api_version: &'a str,
    kind: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    namespace: Option<&'a str>,
    name: &'a str,
}

fn references(objects: &[Object]) -> Vec<Reference<'_>> {
    let mut references = Vec::new();
    for object in objects {
        let ((api_version, kind), namespace) = (object.kind, object.metadata.namespace.as_deref());
        references.push(Reference { api_version, kind, namespace, name: object.name() });
    }
    references
}

/// Takes the revisions from the owners of propagated claims. Agents of 0.3.0 have made them their owners, so the
/// garbage collector would delete the claims with them.
fn disown_claims(cluster: &Cluster) -> Result<(), Failure> {
    for claim in cluster.list(CLAIM, PROPAGATED)? {
        let owners = claim.owner_references.as_deref().unwrap_or_default();
        let others: Vec<_> = owners.iter().filter(|owner| owner.kind != "ControllerRevision").collect();
        if others.len() < owners.len() {
            cluster.merge(CLAIM, &claim, &json!({ "metadata": { "ownerReferences": others } }))?;
        }
    }
    Ok(())
}

fn await_gone(cluster: &Cluster, objects: &[Object], deadline: Instant) -> Result<(), Failure> {
    for object in objects {
        while cluster.exists(object.kind, &object.metadata)? {
            if Instant::now() > deadline {
                let message = format!("{object} is still being deleted");
                return Err(Failure::new(ExitClass::Timeout, codes::INSTALL_FAILED, message).next(
                    "a pod stays while its node is down: start that node or delete it, and run this command again",
                ));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }
    Ok(())
}

impl UninstallArgs {
    pub(crate) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        check_context(session)?;
        let components = match self.component {
            Some(Component::Hub) => &[InstallComponent::Hub][..],
            Some(Component::Agent) => &[InstallComponent::Agent],
            None => &[InstallComponent::Hub, InstallComponent::Agent],
        };
        let steps: Vec<Step> =
            Step::ALL.into_iter().filter(|step| components.contains(&step.component())).collect();
        let cluster = self.cluster.connect()?;
        let mut removed = Vec::new();
        for step in &steps {
            removed.extend(step.objects(&cluster)?);
        }
        let kept = inventory::kept(&cluster, components, &removed)?;
        if self.dry_run {
            removed
                .iter()
                .try_for_each(|object| self.say(session, &format!("  {object} would be removed")))?;
        } else {
            self.confirm(&cluster, &removed, session)?;
            removed = self.remove(&cluster, &steps, session)?;
        }
        if let Some(format) = self.output {
            let lists = json!({ "removed": references(&removed), "kept": references(&kept) });
            return session.write_value(&lists, format == Format::Yaml);
        }
        kept.iter().try_for_each(|object| writeln!(session.stdout, "  {object} is kept"))?;
        if kept.iter().any(|object| object.kind.1 == "CodecoApp") {
            writeln!(
                session.stdout,
                "Without a hub, a CodecoApp can be deleted only after you remove its finalizer."
            )?;
        }
        let outcome = if self.dry_run { "would be removed from" } else { "are removed from" };
        Ok(writeln!(
            session.stdout,
            "{} objects {outcome} {}. Namespaces, claims, volumes and /var/lib/codeco on the nodes stay,\n\
             so a new installation resumes with the same fleet and data.",
            removed.len(),
            cluster.name()
        )?)
    }

    fn say(&self, session: &mut Session<'_>, line: &str) -> Result<(), Failure> {
        if self.output.is_none() {
            writeln!(session.stdout, "{line}")?;
        }
        Ok(())
    }

    fn confirm(
        &self,
        cluster: &Cluster,
        objects: &[Object],
        session: &mut Session<'_>,
    ) -> Result<(), Failure> {
        if self.yes || objects.is_empty() || !crate::setup::can_ask() {
            return Ok(());
        }
        let pods = objects.iter().filter(|object| object.kind.1 == "Pod").count();
        let question = format!(
            "Remove {} objects from {}, including {pods} application pods? [y/N]",
            objects.len(),
            cluster.name()
        );
        if ["y", "yes"].contains(&crate::setup::ask(&question, session)?.to_lowercase().as_str()) {
            return Ok(());
        }
        Err(Failure::usage("nothing was removed").next("--dry-run lists the objects"))
    }

    /// Each step looks anew, because the agents work until they are gone.
    fn remove(
        &self,
        cluster: &Cluster,
        steps: &[Step],
        session: &mut Session<'_>,
    ) -> Result<Vec<Object>, Failure> {
        let deadline = Instant::now() + Duration::from_secs(self.timeout);
        let mut removed = Vec::new();
        for step in steps {
            if *step == Step::ApplicationObjects {
                disown_claims(cluster)?;
            }
            // A hub or guard that stops keeps its permissions until then.
            let (workloads, others): (Vec<_>, Vec<_>) =
                step.objects(cluster)?.into_iter().partition(Object::runs_pods);
            for objects in [workloads, others] {
                for object in &objects {
                    self.say(session, &format!("  removing {object}"))?;
                    cluster.delete(object.kind, &object.metadata)?;
                }
                await_gone(cluster, &objects, deadline)?;
                removed.extend(objects);
            }
        }
        Ok(removed)
    }
}
