//! `codeco history` and `codeco rollback`: the revisions of an application. Each revision is numbered by its
//! generation.

use clap::Args;
use codeco_protocol::api::{RevisionView, differences, load_manifests};

use super::AppArg;
use super::apply::apply_all;
use super::rollout::{EmergencyArg, prepare_rollback};
use super::waiting::WaitArgs;
use crate::failure::Failure;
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
            // The changes since the previous revision. The oldest revision has none.
            let changes = list.items[..index]
                .last()
                .map(|previous| lines(&differences(&previous.manifest, &version.manifest)));
            write!(
                session.stdout,
                "generation {}{marker}\n{}",
                version.generation,
                changes.unwrap_or_default()
            )?;
        }
        Ok(())
    }
}

/// Arguments of `rollback`.
#[derive(Debug, Args)]
pub(crate) struct RollbackArgs {
    #[command(flatten)]
    app: AppArg,
    /// Generation to roll back to, as listed by `codeco history` [default: the previous generation].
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
        let wanted = match self.to {
            Some(generation) => versions.iter().find(|version| version.generation == generation),
            // The last entry is the present revision, so this is the one before it.
            None => versions.iter().nth_back(1),
        };
        let wanted = wanted.ok_or_else(|| {
            let kept: Vec<String> = versions.iter().map(|version| version.generation.to_string()).collect();
            let missing = self.to.map_or_else(
                || "an earlier version".to_owned(),
                |generation| format!("generation {generation}"),
            );
            Failure::not_found(format!("{missing} of app/{name}"))
                .next(format!("its home keeps these generations: {}", kept.join(", ")))
        })?;
        let load =
            |version: &RevisionView| load_manifests(&format!("app/{name}"), &version.manifest.to_string());
        let mut apps = load(wanted).map_err(Failure::manifests)?;
        let present = versions.last().and_then(|version| load(version).ok()?.pop());
        for app in &mut apps {
            present.iter().for_each(|present| prepare_rollback(app, present));
            self.emergency.declare_in(app);
        }
        writeln!(session.stdout, "app/{name} goes back to generation {}", wanted.generation)?;
        apply_all(session, &apps, &self.wait)
    }
}
