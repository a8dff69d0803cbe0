//! `codeco history` and `codeco rollback`: the revisions of an application. Each revision is numbered by its
//! generation.

use clap::Args;
use codeco_protocol::api::{CodecoApp, ROLLED_BACK_ANNOTATION, RevisionView, differences, load_manifests};
use serde_json::Value;

use super::AppArg;
use super::apply::apply_all;
use super::rollout::EmergencyArg;
use super::waiting::WaitArgs;
use crate::failure::Failure;
use crate::render::clean;
use crate::render::differences::lines;
use crate::session::{Output, Session};

/// Arguments of `history`.
#[derive(Debug, Args)]
pub(crate) struct HistoryArgs {
    #[command(flatten)]
    app: AppArg,
    /// Output format. json and yaml include the full manifests.
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,
}

impl HistoryArgs {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let (namespace, name) = self.app.names()?;
        let list = session.client()?.history(&namespace, &name)?;
        if let Some(as_yaml) = self.output.yaml() {
            return session.write_value(&list, as_yaml);
        }
        for (index, version) in list.items.iter().enumerate() {
            let marker = if index + 1 == list.items.len() { " (present)" } else { "" };
            writeln!(session.stdout, "generation {}{marker}", version.generation)?;
            let previous = list.items[..index].last();
            // A scaling keeps the note of the rollback before it.
            let is_new = previous.is_none_or(|previous| previous.rolled_back != version.rolled_back);
            if let Some(rollback) = version.rolled_back.as_ref().filter(|_| is_new) {
                writeln!(session.stdout, "  automatic: {}", clean(&rollback.to_string()))?;
            }
            if let Some(previous) = previous {
                let changes = differences(&without_note(previous), &without_note(version));
                write!(session.stdout, "{}", lines(&changes))?;
            }
        }
        Ok(())
    }
}

/// Returns a revision's manifest without the annotation of an automatic rollback, which is printed in words.
fn without_note(version: &RevisionView) -> Value {
    let mut manifest = version.manifest.clone();
    if let Some(Value::Object(metadata)) = manifest.get_mut("metadata")
        && let Some(Value::Object(annotations)) = metadata.get_mut("annotations")
    {
        annotations.remove(ROLLED_BACK_ANNOTATION);
        if annotations.is_empty() {
            metadata.remove("annotations");
        }
    }
    manifest
}

/// Arguments of `rollback`.
#[derive(Debug, Args)]
pub(crate) struct RollbackArgs {
    #[command(flatten)]
    app: AppArg,
    /// Generation to roll back to, as listed by `codeco history` [default: the last one that differs in more
    /// than its number of replicas, and was not rolled back automatically].
    #[arg(long, value_name = "GENERATION")]
    to: Option<u64>,
    #[command(flatten)]
    wait: WaitArgs,
    #[command(flatten)]
    emergency: EmergencyArg,
}

impl RollbackArgs {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let (namespace, name) = self.app.names()?;
        let versions: Vec<RevisionView> = session.client()?.history(&namespace, &name)?.items;
        let load =
            |version: &RevisionView| load_manifests(&format!("app/{name}"), &version.manifest.to_string());
        let present = versions.last().and_then(|version| load(version).ok()?.pop());
        let is_passed_over = |earlier: &CodecoApp| {
            let mut rollbacks = versions.iter().filter_map(|version| version.rolled_back.as_ref());
            present.as_ref().is_some_and(|present| earlier.is_same_but_for_counts(present))
                || rollbacks.any(|rollback| rollback.has_withdrawn(earlier))
        };
        let is_candidate =
            |version: &&RevisionView| !load(version).is_ok_and(|apps| apps.iter().any(is_passed_over));
        let wanted = match self.to {
            Some(generation) => versions.iter().find(|version| version.generation == generation),
            // The last entry is the present revision.
            None => versions.iter().rev().skip(1).find(is_candidate),
        };
        let wanted = wanted.ok_or_else(|| {
            let kept: Vec<String> = versions.iter().map(|version| version.generation.to_string()).collect();
            let missing = self.to.map_or_else(
                || "an earlier version".to_owned(),
                |generation| format!("generation {generation}"),
            );
            Failure::not_found(format!("{missing} of app/{name}")).next(format!(
                "a rollback leaves the number of replicas alone; its home keeps these generations: {}",
                kept.join(", ")
            ))
        })?;
        let mut apps = load(wanted).map_err(Failure::manifests)?;
        for app in &mut apps {
            if let Some(present) = &present {
                *app = app.clone().restored_over(present);
            }
            self.emergency.declare_in(app);
        }
        writeln!(session.stdout, "app/{name} goes back to generation {}", wanted.generation)?;
        apply_all(session, &apps, &self.wait)
    }
}
