//! `codeco delete`: deletes applications and classes of sources.

use std::path::PathBuf;

use clap::Args;
use codeco_hub::api::note_partial_change;
use codeco_protocol::api::Submission;
use codeco_protocol::ids::{AppName, Namespace, ServiceName};

use super::NamespaceArg;
use super::bypass::BypassArg;
use super::manifests::{Input, read_input};
use super::plain::ConversionArgs;
use super::replacing::Running;
use super::waiting::{WaitArgs, Waiter};
use crate::convert::Losses;
use crate::failure::Failure;
use crate::object::{self, Kind, parse_arg};
use crate::session::Session;

/// Arguments of `delete`.
#[derive(Debug, Args)]
pub(crate) struct DeleteArgs {
    /// Applications to delete: app/A app/B, or app A B. A class of sources is sourceclass/NAME.
    #[arg(num_args = 0.., required_unless_present = "files", conflicts_with = "files", value_name = "app/NAME")]
    object: Vec<String>,
    /// Delete the applications defined in these files instead, and then their classes of sources.
    #[arg(short, long = "filename", value_name = "FILE|-|DIR")]
    files: Vec<PathBuf>,
    /// Name that the application of these plain Kubernetes manifests was applied with.
    #[arg(long, conflicts_with = "object")]
    name: Option<AppName>,
    #[command(flatten)]
    namespace: NamespaceArg,
    #[command(flatten)]
    wait: WaitArgs,
    #[command(flatten)]
    bypass: BypassArg,
}

impl DeleteArgs {
    fn read_files(&self, session: &mut Session<'_>) -> Result<Submission, Failure> {
        let documents = match read_input(&self.files, session)? {
            Input::Plain(documents) => documents,
            Input::Native(submission) if self.name.is_none() => return Ok(submission),
            Input::Native(_) => return Err(Failure::usage("--name is only for plain Kubernetes manifests")),
        };
        let conversion = ConversionArgs::named(self.name.clone(), parse_arg(&self.namespace.namespace)?);
        let submission = conversion.convert(&documents, &mut Losses::default())?;
        for app in &submission.apps {
            Running::in_namespace_of(app, session)?.check_deletion(app)?;
        }
        Ok(submission)
    }

    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let mut targets: Vec<(Namespace, AppName)> = Vec::new();
        // Exactly one of the names and `--filename` is given.
        let submission = self.read_files(session)?;
        let mut classes: Vec<String> =
            submission.classes.iter().map(|class| class.name().to_owned()).collect();
        for (kind, name) in object::parse_several(&self.object)? {
            match kind {
                Kind::App => targets.push((parse_arg(&self.namespace.namespace)?, parse_arg(&name)?)),
                // Classes are named as services are.
                Kind::SourceClass => classes.push(parse_arg::<ServiceName>(&name)?.to_string()),
                other => {
                    return Err(Failure::usage(format!("{other} was found where app/NAME was expected")));
                }
            }
        }
        for app in submission.apps {
            targets.push((parse_arg(&app.metadata.namespace)?, parse_arg(&app.metadata.name)?));
        }
        let client = self.bypass.client(session)?;
        let names: Vec<String> = targets.iter().map(|(_, name)| format!("app/{name}")).collect();
        // A closed output must not leave the file half deleted.
        let mut printed = Ok(());
        for (index, (namespace, name)) in targets.iter().enumerate() {
            client.delete(namespace, name).map_err(|mut failure| {
                note_partial_change(&mut failure.body, "deleted", &names, index);
                failure
            })?;
            printed = printed.and_then(|()| writeln!(session.stdout, "app/{name} deleting"));
        }
        super::classes::delete(session, &client, &classes)?;
        printed?;
        let waiter = Waiter::new(&client, &self.wait);
        for (namespace, name) in targets.iter().filter(|_| self.wait.wait) {
            waiter.wait_deleted(session, namespace, name)?;
            writeln!(session.stdout, "app/{name} deleted")?;
        }
        Ok(())
    }
}
