//! `codeco models`: the versions of the load model, and an operator's orders about them.

use clap::{Args, Subcommand};
use codeco_api::{ModelVersionQuery, ModelsQuery};
use codeco_fabric::clock::wall_now;
use codeco_protocol::api::ModelVersionView;
use codeco_protocol::ids::ClusterName;

use crate::failure::Failure;
use crate::object::parse_arg;
use crate::render::model_versions::details;
use crate::render::{TableOptions, table};
use crate::session::{Output, Session};

/// The member whose models are meant.
#[derive(Debug, Args)]
pub(crate) struct PlaceArg {
    /// Use the models of this cluster's leader [default: the hub, or the cluster of the node that answers].
    #[arg(long)]
    cluster: Option<String>,
}

impl PlaceArg {
    fn cluster(&self) -> Result<Option<ClusterName>, Failure> {
        self.cluster
            .as_deref()
            .map(|name| parse_arg(name.strip_prefix("cluster/").unwrap_or(name)))
            .transpose()
    }
}

/// Subcommands of `models`.
#[derive(Debug, Subcommand)]
pub(crate) enum ModelsCommand {
    /// List the versions that are kept, or show the lineage, the data and the figures of one.
    Show {
        /// The version [default: all].
        version: Option<u64>,
        #[command(flatten)]
        place: PlaceArg,
        /// Output format.
        #[arg(short, long, value_enum, default_value_t)]
        output: Output,
    },
    /// Make the weights of a version active at once, under a new version.
    ///
    /// The trial is skipped. The ensemble still weights the model by its errors, and rolls it back if it fails.
    Promote {
        /// The version, as `codeco models show` lists it.
        version: u64,
        #[command(flatten)]
        place: PlaceArg,
        /// Output format.
        #[arg(short, long, value_enum, default_value_t)]
        output: Output,
    },
    /// Promote the version that the current one has replaced.
    Rollback {
        #[command(flatten)]
        place: PlaceArg,
        /// Output format.
        #[arg(short, long, value_enum, default_value_t)]
        output: Output,
    },
    /// Print a version's weights, card and signature as JSON.
    Export {
        /// The version [default: the current one].
        version: Option<u64>,
        #[command(flatten)]
        place: PlaceArg,
    },
}

impl ModelsCommand {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        match self {
            Self::Show { version, place, output } => show(session, place.cluster()?, version, output),
            Self::Promote { version, place, output } => {
                let query = ModelVersionQuery { cluster: place.cluster()?, version: Some(version) };
                let made = session.client()?.promote_model(&query)?;
                report(session, &made, output)
            }
            Self::Rollback { place, output } => {
                let query = ModelsQuery { cluster: place.cluster()? };
                let made = session.client()?.roll_back_model(&query)?;
                report(session, &made, output)
            }
            Self::Export { version, place } => {
                let query = ModelVersionQuery { cluster: place.cluster()?, version };
                let export = session.client()?.export_model(&query)?;
                session.write_value(&export, false)
            }
        }
    }
}

fn show(
    session: &mut Session<'_>,
    cluster: Option<ClusterName>,
    version: Option<u64>,
    output: Output,
) -> Result<(), Failure> {
    let list = session.client()?.model_versions(&ModelsQuery { cluster })?;
    let Some(version) = version else {
        if let Some(as_yaml) = output.yaml() {
            return session.write_value(&list, as_yaml);
        }
        if list.items.is_empty() {
            return Ok(writeln!(
                session.stderr,
                "no model yet; `codeco get models` shows what the learners do"
            )?);
        }
        let options =
            TableOptions { wide: output == Output::Wide, paint: session.paint, ..TableOptions::default() };
        return Ok(write!(session.stdout, "{}", table(&list.items, wall_now()).render(options))?);
    };
    let found = list.items.iter().find(|it| it.card.version == version).ok_or_else(|| {
        Failure::not_found(format!("version {version} of the model"))
            .next("`codeco models show` lists the versions that are kept".to_owned())
    })?;
    match output.yaml() {
        Some(as_yaml) => session.write_value(found, as_yaml),
        None => Ok(write!(session.stdout, "{}", details(found, wall_now()))?),
    }
}

fn report(session: &mut Session<'_>, made: &ModelVersionView, output: Output) -> Result<(), Failure> {
    if let Some(as_yaml) = output.yaml() {
        return session.write_value(made, as_yaml);
    }
    let version = made.card.version;
    let restored = made.card.restores.unwrap_or(version);
    let next = "`codeco get models` shows where it is active";
    Ok(writeln!(session.stdout, "load-forecast/{version} has the weights of version {restored}; {next}")?)
}
