//! `codeco apply`: creates or updates applications and classes of sources. A generation is the version number of an application.

use clap::{Args, ValueEnum};
use codeco_hub::api::note_partial_change;
use codeco_hub::fleet::Applied;
use codeco_protocol::api::{CodecoApp, Submission, codes};
use codeco_protocol::objects::GivenObject;

use super::bypass::BypassArg;
use super::manifests::{explain_refused_objects, request_body};
use super::plain::InputArgs;
use super::plan::PlanArgs;
use super::rollout::EmergencyArg;
use super::waiting::{WaitArgs, Waiter};
use crate::client::Client;
use crate::failure::Failure;
use crate::object::parse_arg;
use crate::session::Session;

/// Arguments of `apply`.
#[derive(Debug, Args)]
pub(crate) struct ApplyArgs {
    #[command(flatten)]
    input: InputArgs,
    #[command(flatten)]
    wait: WaitArgs,
    #[command(flatten)]
    bypass: BypassArg,
    #[command(flatten)]
    emergency: EmergencyArg,
    /// Change nothing.
    #[arg(long, value_enum, value_name = "MODE", num_args = 0..=1, require_equals = true)]
    #[arg(default_value = "none", default_missing_value = "server")]
    dry_run: DryRun,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum DryRun {
    /// Apply the manifests.
    None,
    /// Only validate them.
    Client,
    /// Show the plan, like `codeco plan`.
    Server,
}

impl ApplyArgs {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        if self.dry_run == DryRun::Server {
            return PlanArgs::of(self.input).run(session);
        }
        let (Submission { mut apps, classes, objects, warnings }, refusal) = self.input.read(session)?;
        if let Some(refusal) = refusal {
            return Err(refusal);
        }
        session.warn(&warnings)?;
        if self.dry_run == DryRun::Client {
            let classes = classes.iter().map(|class| format!("sourceclass/{}", class.name()));
            for name in classes.chain(apps.iter().map(|app| format!("app/{}", app.metadata.name))) {
                writeln!(session.stdout, "{name} is valid (dry run)")?;
            }
            return Ok(());
        }
        super::receivers::warn_of_missing(session, &apps)?;
        let printed = super::classes::apply(session, &classes)?;
        apps.iter_mut().for_each(|app| self.emergency.declare_in(app));
        let client = self.bypass.client(session)?;
        apply_all(session, &client, None, &apps, &objects, &self.wait).and(printed)
    }
}

/// Applies one application. If one of the same name is being deleted, waits for the deletion first.
fn apply_one(
    session: &mut Session<'_>,
    client: &Client,
    waiter: &Waiter<'_>,
    app: &CodecoApp,
    objects: &[GivenObject],
) -> Result<Vec<Applied>, Failure> {
    let name = &app.metadata.name;
    let text = request_body(app, objects)?;
    let apply = || client.apply(&format!("app/{name}"), &text);
    match apply() {
        Err(refusal) if refusal.body.code == codes::APP_DELETING.as_str() => {
            waiter.wait_deleted(session, &parse_arg(&app.metadata.namespace)?, &parse_arg(name)?)?;
            apply()
        }
        other => other.map_err(explain_refused_objects),
    }
}

/// Applies the applications in their order, up to the first that fails. Its error names those before it. `heading` is
/// printed before the first outcome, so that a refusal follows no promise.
pub(super) fn apply_all(
    session: &mut Session<'_>,
    client: &Client,
    mut heading: Option<&str>,
    apps: &[CodecoApp],
    objects: &[GivenObject],
    wait: &WaitArgs,
) -> Result<(), Failure> {
    let waiter = Waiter::new(client, wait);
    let names: Vec<String> = apps.iter().map(|app| format!("app/{}", app.metadata.name)).collect();
    let mut results = Vec::new();
    // A closed output must not leave the file half applied.
    let mut printed = Ok(());
    for (index, app) in apps.iter().enumerate() {
        let response = apply_one(session, client, &waiter, app, objects).map_err(|mut failure| {
            note_partial_change(&mut failure.body, "applied", &names, index);
            failure
        });
        for mut applied in response? {
            applied.warnings.extend(super::shared_objects::warnings(
                &mut applied.shared_objects,
                &applied.namespace,
                apps,
            ));
            if let Some(line) = heading.take() {
                printed = writeln!(session.stdout, "{line}").map_err(Failure::from);
            }
            printed = printed.and_then(|()| print(session, &applied));
            results.push(applied);
        }
    }
    printed?;
    // With `--wait`, waiting starts only after all applications have been applied.
    results.iter().filter(|_| wait.wait).try_for_each(|applied| waiter.wait_ready(session, applied))
}

/// Prints the outcome of one apply, and its warnings.
pub(super) fn print(session: &mut Session<'_>, applied: &Applied) -> Result<(), Failure> {
    let (name, action, generation) = (&applied.name, &applied.action, applied.generation);
    // `durable_on` counts the members that have stored this generation.
    let durability = match applied.durable_on {
        1 => "on 1 member".to_owned(),
        count => format!("on {count} members"),
    };
    writeln!(session.stdout, "app/{name} {action} (generation {generation}, {durability})")?;
    session.warn(&applied.warnings)
}
