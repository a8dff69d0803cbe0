//! `codeco delete`: deletes applications and classes of sources.

use clap::Args;
use codeco_hub::api::note_partial_change;
use codeco_hub::fleet::Filter;
use codeco_protocol::api::{AppView, Submission};
use codeco_protocol::ids::{AppName, Namespace, ServiceName};

use super::NamespaceArg;
use super::bypass::BypassArg;
use super::manifests::{FileArgs, Input, read_input};
use super::plain::ConversionArgs;
use super::replacing::Running;
use super::waiting::{WaitArgs, Waiter};
use crate::client::Client;
use crate::convert::Losses;
use crate::failure::Failure;
use crate::object::{self, Kind, parse_arg};
use crate::session::Session;

/// Arguments of `delete`.
#[derive(Debug, Args)]
pub(crate) struct DeleteArgs {
    /// Applications to delete: app/A app/B, or app A B. A source class is sourceclass/NAME. With -f, the
    /// applications and source classes in those files are deleted.
    #[arg(num_args = 0.., required_unless_present = "manifests", conflicts_with = "manifests", value_name = "app/NAME")]
    object: Vec<String>,
    #[command(flatten)]
    files: FileArgs,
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
        let namespace: Namespace = parse_arg(&self.namespace.namespace)?;
        let documents = match read_input(&self.files, Some(&namespace), session)? {
            Input::Plain(documents) => documents,
            Input::Native(submission) if self.name.is_none() => return Ok(submission),
            Input::Native(_) => return Err(Failure::usage("--name is only for plain Kubernetes manifests")),
        };
        let conversion = ConversionArgs::named(self.name.clone(), namespace);
        let submission = conversion.convert(&documents, &mut Losses::default())?;
        for app in &submission.apps {
            Running::in_namespace_of(app, session)?.check_deletion(app)?;
        }
        Ok(submission)
    }

    /// Returns the kinds of Kubernetes that the objects have, as in `deployment/web`.
    fn workload_kinds(&self) -> Vec<&str> {
        let prefixes = self.object.iter().filter_map(|word| Some(word.split_once('/')?.0));
        let kinds = self.object.first().map(String::as_str).into_iter().chain(prefixes);
        kinds.filter(|word| Kind::is_of_kubernetes(word)).collect()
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
                Kind::Replica => {
                    return Err(Failure::usage("a replica cannot be deleted by itself").next(
                        "replace it with `codeco restart app/NAME --service SERVICE`, or remove it with `codeco scale`",
                    ));
                }
                other => {
                    return Err(Failure::usage(format!("{other} was found where app/NAME was expected")));
                }
            }
        }
        for app in submission.apps {
            targets.push((parse_arg(&app.metadata.namespace)?, parse_arg(&app.metadata.name)?));
        }
        let client = self.bypass.client(session)?;
        let kinds = self.workload_kinds();
        if !kinds.is_empty() {
            for (namespace, name) in &targets {
                ensure_is_workload(&client, namespace, name, &kinds)?;
            }
        }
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

/// Refuses to delete an application for a user who has named only one of its workloads, or one of another kind.
fn ensure_is_workload(
    client: &Client,
    namespace: &Namespace,
    name: &AppName,
    kinds: &[&str],
) -> Result<(), Failure> {
    let filter = Filter { namespace: Some(namespace.clone()), app: Some(name.clone()), ..Filter::default() };
    let Some(app) = client.list::<AppView>("apps", &filter)?.items.pop() else { return Ok(()) };
    let mismatch = match app.services.as_slice() {
        [only] => match kinds.iter().find(|kind| Kind::is_of_jobs(kind) != only.job.is_some()) {
            Some(kind) => format!("is not a {kind}"),
            None => return Ok(()),
        },
        services => format!("has {} services, not one workload", services.len()),
    };
    Err(Failure::usage(format!("app/{name} {mismatch}; nothing was deleted")).next(format!(
        "delete all of it with `codeco delete app/{name}`, or remove a service with `codeco edit app/{name}`"
    )))
}
