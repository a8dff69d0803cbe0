//! `codeco plan`: previews the effect of applying manifests.

use clap::Args;
use codeco_protocol::api::{
    ClassDocument, CodecoApp, PlanView, PlannedAction, PlannedReplica, Submission, codes,
};
use codeco_protocol::sources::ClassOutcome;

use super::manifests::{explain_refused_objects, request_body, to_yaml};
use super::plain::InputArgs;
use crate::client::Client;
use crate::failure::{ExitClass, Failure};
use crate::render::{clean, differences, weeks};
use crate::session::{Output, Session};

/// Arguments of `plan`.
#[derive(Debug, Args)]
pub(crate) struct PlanArgs {
    #[command(flatten)]
    input: InputArgs,
    /// Output format. `wide` adds a breakdown of the scores.
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,
    /// Exit with code 2 if there are changes to apply, and 0 if there are none.
    #[arg(long)]
    detailed_exitcode: bool,
}

/// Arguments of `diff`.
#[derive(Debug, Args)]
pub(crate) struct DiffArgs {
    #[command(flatten)]
    input: InputArgs,
}

impl DiffArgs {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let plan = PlanArgs { detailed_exitcode: true, ..PlanArgs::of(self.input) };
        plan.run_with(session, print_differences).map_err(|failure| {
            // kubectl's exit codes: 1 means differences, so no error may have it.
            let class = match failure.class {
                ExitClass::Changes => ExitClass::Status(1),
                ExitClass::Error => ExitClass::Usage,
                class => class,
            };
            Failure { class, ..failure }
        })
    }
}

fn print_differences(session: &mut Session<'_>, plan: &PlanView) -> Result<(), Failure> {
    if plan.changes {
        let effect = if plan.generation == 1 { "created" } else { "changed" };
        write!(
            session.stdout,
            "app/{} would be {effect}\n{}",
            plan.app,
            differences::lines(&plan.differences)
        )?;
    }
    Ok(())
}

impl PlanArgs {
    pub(super) fn of(input: InputArgs) -> Self {
        Self { input, output: Output::Table, detailed_exitcode: false }
    }

    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let is_wide = self.output == Output::Wide;
        self.run_with(session, |session, plan| print(session, plan, is_wide))
    }

    fn run_with(
        self,
        session: &mut Session<'_>,
        print: impl Fn(&mut Session<'_>, &PlanView) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let (Submission { apps, classes, objects, mut warnings }, refusal) = self.input.read(session)?;
        if let Some(Failure { body, .. }) = refusal {
            warnings.push(format!("apply would refuse: {}; {}", body.message, body.next.unwrap_or_default()));
        }
        session.warn(&warnings)?;
        super::receivers::warn_of_missing(session, &apps)?;
        let client = session.client()?;
        let outcomes = super::classes::plan(&client, &classes)?;
        self.print_classes(session, &classes, &outcomes)?;
        let changes_classes = outcomes.iter().any(|outcome| *outcome != ClassOutcome::Unchanged);
        if changes_classes {
            session.warn(&super::classes::planned_warnings(&client, &classes)?)?;
        }
        let created = classes.iter().zip(&outcomes).filter(|(_, outcome)| **outcome == ClassOutcome::Created);
        let created: Vec<&str> = created.map(|(class, _)| class.name()).collect();
        let mut plans = Vec::new();
        let mut planned_apps = Vec::new();
        for app in &apps {
            if let Some(class) = needed_among(app, &created) {
                let name = &app.metadata.name;
                self.note(session, &format!("app/{name} can be planned once sourceclass/{class} exists"))?;
                continue;
            }
            let planned = client.plan(&format!("app/{}", app.metadata.name), &request_body(app, &objects)?);
            plans.extend(planned.map_err(explain_refused_objects)?);
            planned_apps.push(app);
        }
        for plan in &mut plans {
            plan.warnings.extend(super::shared_objects::warnings(
                &mut plan.shared_objects,
                &plan.namespace,
                &apps,
            ));
        }
        check_together(session, &client, &planned_apps)?;
        match self.output.yaml() {
            Some(as_yaml) => session.write_value(&plans, as_yaml)?,
            None => {
                for plan in &plans {
                    print(session, plan)?;
                }
            }
        }
        if self.detailed_exitcode && (changes_classes || plans.iter().any(|plan| plan.changes)) {
            return Err(Failure::new(ExitClass::Changes, codes::CLOSED, "there are changes to apply"));
        }
        Ok(())
    }

    fn print_classes(
        &self,
        session: &mut Session<'_>,
        classes: &[ClassDocument],
        outcomes: &[ClassOutcome],
    ) -> Result<(), Failure> {
        for (class, outcome) in classes.iter().zip(outcomes) {
            let effect = match outcome {
                ClassOutcome::Created => "would be created",
                ClassOutcome::Configured => "would be changed; applications are planned with the present one",
                ClassOutcome::Unchanged => "exists already",
            };
            self.note(session, &format!("sourceclass/{} {effect}", class.name()))?;
        }
        Ok(())
    }

    /// Prints a line that is no plan of an application. JSON and YAML stay a list of those.
    fn note(&self, session: &mut Session<'_>, line: &str) -> Result<(), Failure> {
        match self.output.yaml() {
            Some(_) => writeln!(session.stderr, "{line}")?,
            None => writeln!(session.stdout, "{line}")?,
        }
        Ok(())
    }
}

/// Refuses applications whose channels would take data out of its regions once all are applied. The plan of one knows
/// only the others that exist.
fn check_together(session: &mut Session<'_>, client: &Client, apps: &[&CodecoApp]) -> Result<(), Failure> {
    let services = apps.iter().flat_map(|app| &app.spec.services);
    let mut channels = services.flat_map(|service| &service.service_channels);
    if apps.len() < 2 || channels.all(|channel| channel.other_service.app_name.is_none()) {
        return Ok(());
    }
    let classes = client.source_classes().map_or_default(|list| list.items);
    if classes.iter().all(|class| class["spec"]["residency"].is_null()) {
        return Ok(());
    }
    let documents: Vec<String> = apps.iter().map(to_yaml).collect::<Result<_, _>>()?;
    match client.plan("the applications", &documents.join("\n---\n")) {
        Ok(_) => Ok(()),
        Err(refusal) if refusal.body.code == codes::RESIDENCY_CONFLICT.as_str() => Err(refusal),
        Err(failure) => {
            let why = failure.body.message;
            session.warn(&[format!("the residency of the applications together is not checked: {why}")])
        }
    }
}

/// Returns the first of these classes that an application needs.
fn needed_among(app: &CodecoApp, classes: &[&str]) -> Option<String> {
    let services = app.resolve(1).ok()?.services;
    let needs = services.iter().flat_map(|service| service.workload.needs());
    needs.map(|need| need.class).find(|class| classes.contains(&class.as_str()))
}

fn print(session: &mut Session<'_>, plan: &PlanView, wide: bool) -> Result<(), Failure> {
    let PlanView { app, generation, .. } = plan;
    let status = if plan.changes { "would be created" } else { "exists already" };
    writeln!(session.stdout, "app/{app}: generation {generation} {status}")?;
    session.stdout.write_all(differences::lines(&plan.differences).as_bytes())?;
    // The number of replicas per action: create, change, remove, keep and wait.
    let mut counts = [0_u32; 5];
    for replica in &plan.replicas {
        let (count_index, sign) = action_style(replica.action);
        counts[count_index] += 1;
        let reason =
            if replica.reason.is_empty() { String::new() } else { format!("  ({})", replica.reason) };
        let line = format!("{sign} {}-{} {}{reason}", replica.service, replica.index, action(replica));
        writeln!(session.stdout, "{}", clean(line.trim_end()))?;
        if wide {
            print_scores(session, replica)?;
        }
    }
    for (service, week) in &plan.weeks {
        writeln!(session.stdout, "learned of {service}: {}", weeks::summary(week))?;
    }
    let [create, change, remove, keep, wait] = counts;
    writeln!(
        session.stdout,
        "{create} to create, {change} to change, {remove} to remove, {keep} unchanged, {wait} that no node can take now"
    )?;
    session.warn(&plan.warnings)
}

/// Returns the action's index in the summary counts, and its diff sign.
fn action_style(action: PlannedAction) -> (usize, char) {
    match action {
        PlannedAction::Create => (0, '+'),
        PlannedAction::Change => (1, '~'),
        PlannedAction::Remove => (2, '-'),
        PlannedAction::Keep => (3, ' '),
        PlannedAction::Wait => (4, '!'),
    }
}

/// Words the action with its place. A job that has finished has none.
fn action(replica: &PlannedReplica) -> String {
    let (verb, preposition) = match replica.action {
        PlannedAction::Create => ("create", " on"),
        PlannedAction::Change => ("change", ""),
        PlannedAction::Remove => ("remove", " from"),
        PlannedAction::Keep => ("keep", " on"),
        PlannedAction::Wait => ("wait", ""),
    };
    match place(replica).as_str() {
        "" => verb.to_owned(),
        place => format!("{verb}{preposition} {place}"),
    }
}

/// Formats the replica's planned location, its present one for a removal, or both for a change.
fn place(replica: &PlannedReplica) -> String {
    let location = |cluster: Option<String>, node: Option<String>| match (cluster, node) {
        (Some(cluster), Some(node)) => format!("{cluster}/{node}"),
        (Some(cluster), None) => cluster,
        _ => String::new(),
    };
    let name = |n: &codeco_protocol::ids::NodeName| n.to_string();
    let to = location(replica.cluster.as_ref().map(ToString::to_string), replica.node.as_ref().map(name));
    let from = location(
        replica.from_cluster.as_ref().map(ToString::to_string),
        replica.from_node.as_ref().map(name),
    );
    match replica.action {
        PlannedAction::Change => format!("{from} -> {to}"),
        PlannedAction::Remove => from,
        _ => to,
    }
}

/// Prints one line per candidate for the replica: the filters that rejected it, or its score as a sum of
/// parts.
fn print_scores(session: &mut Session<'_>, replica: &PlannedReplica) -> Result<(), Failure> {
    for candidate in &replica.candidates {
        let detail = match (&candidate.filtered_by, candidate.total) {
            (Some(_), _) if !candidate.failed_filters.is_empty() => candidate.failed_filters.join("; "),
            (Some(filter_reason), _) => filter_reason.clone(),
            (None, total) => {
                let parts = candidate.parts.iter().map(|p| format!("{} {:.3}", p.name, p.contribution));
                let parts: Vec<String> = parts.collect();
                format!("{:.3} = {}", total.unwrap_or_default(), parts.join(" + "))
            }
        };
        writeln!(session.stdout, "    {}", clean(&format!("{}: {detail}", candidate.name)))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn action_without_a_place_has_no_preposition() {
        let mut kept: PlannedReplica = serde_json::from_value(
            serde_json::json!({"service": "job", "index": 0, "action": PlannedAction::Keep}),
        )
        .unwrap();
        assert_eq!(action(&kept), "keep");
        kept.cluster = Some("edge-1".parse().unwrap());
        assert_eq!(action(&kept), "keep on edge-1");
    }
}
