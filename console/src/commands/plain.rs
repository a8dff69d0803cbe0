//! The options and checks that `apply`, `plan`, `delete` and `convert` share for plain Kubernetes manifests.

use clap::Args;
use codeco_protocol::api::{CodecoApp, NAMESPACE_DEFAULT, Submission, codes, load_manifests};
use codeco_protocol::demands::CLUSTER_LABEL;
use codeco_protocol::ids::{AppName, ClusterName, Namespace};
use serde_json::Value;

use super::manifests::{FileArgs, Input, read_input};
use super::replacing;
use crate::convert::{Loss, Losses, Names, convert, is_workload};
use crate::failure::{ExitClass, Failure};
use crate::session::Session;

/// Options of the conversion.
#[derive(Debug, Default, PartialEq, Args)]
pub(super) struct ConversionArgs {
    /// Name of the application made from plain manifests. The default is that of the first workload.
    #[arg(long)]
    name: Option<AppName>,
    /// Namespace of the manifests that name none. The default is `default`.
    #[arg(short = 'n', long)]
    namespace: Option<Namespace>,
    /// Run the plain manifests, or one of their workloads, in this cluster. Can be repeated.
    #[arg(long, value_name = "[WORKLOAD=]CLUSTER", value_parser = parse_cluster)]
    cluster: Vec<ClusterChoice>,
    /// Run the plain manifests, or one of their workloads, in clusters with this label. Can be repeated.
    #[arg(long, value_name = "[WORKLOAD:]KEY=VALUE", value_parser = parse_selector)]
    cluster_selector: Vec<ClusterChoice>,
    /// Accept that the conversion changes behaviour in these ways, separated by commas.
    #[arg(long, value_name = "KIND", value_enum, value_delimiter = ',')]
    accept_loss: Vec<Loss>,
}

/// A cluster label that one workload requires, or all workloads without a choice of their own.
#[derive(Debug, Clone, PartialEq)]
struct ClusterChoice {
    workload: Option<String>,
    key: String,
    value: String,
}

fn parse_cluster(text: &str) -> Result<ClusterChoice, String> {
    let (workload, name) =
        text.split_once('=').map_or((None, text), |(workload, name)| (Some(workload), name));
    let value = ClusterName::new(name).map_err(|error| error.to_string())?.to_string();
    Ok(ClusterChoice { workload: workload.map(str::to_owned), key: CLUSTER_LABEL.to_owned(), value })
}

fn parse_selector(text: &str) -> Result<ClusterChoice, String> {
    let pair = text.split_once('=').filter(|(key, value)| !key.ends_with('!') && !value.contains('='));
    let (key, value) = pair.ok_or("expected one KEY=VALUE")?;
    let (workload, key) = key.split_once(':').map_or((None, key), |(workload, key)| (Some(workload), key));
    Ok(ClusterChoice { workload: workload.map(str::to_owned), key: key.to_owned(), value: value.to_owned() })
}

impl ClusterChoice {
    fn apply_to(&self, apps: &mut [CodecoApp]) -> Result<(), Failure> {
        let placements = apps.iter_mut().filter_map(|app| app.spec.placement.as_mut());
        let rules: Vec<_> = placements
            .filter_map(|placement| match &self.workload {
                Some(workload) => placement.services.get_mut(&workload.replace('.', "-")),
                None => Some(&mut placement.all),
            })
            .collect();
        if let Some(workload) = &self.workload
            && rules.is_empty()
        {
            return Err(Failure::usage(format!("the manifests have no workload {workload:?}")));
        }
        for rules in rules {
            let earlier =
                rules.cluster_selector.get_or_insert_default().insert(self.key.clone(), self.value.clone());
            if let Some(earlier) = earlier.filter(|earlier| *earlier != self.value) {
                return Err(Failure::usage(format!("no cluster matches both {earlier} and {}", self.value))
                    .next("use --cluster WORKLOAD=CLUSTER, or --cluster-selector with a label that the clusters share"));
            }
        }
        Ok(())
    }
}

impl ConversionArgs {
    pub(super) fn named(name: Option<AppName>, namespace: Namespace) -> Self {
        Self { name, namespace: Some(namespace), ..Self::default() }
    }

    /// Converts and validates the documents.
    pub(super) fn convert(&self, documents: &[Value], losses: &mut Losses) -> Result<Submission, Failure> {
        let namespace = self.namespace.as_ref().map_or(NAMESPACE_DEFAULT, Namespace::as_str);
        let names = Names { app: self.name.as_ref().map(AppName::as_str), namespace };
        let mut submission = Submission::default();
        for converted in convert(documents, names, losses) {
            let loaded = load_manifests("the converted application", &converted.app.to_string());
            submission.apps.extend(loaded.map_err(|errors| Failure::manifests(converted.locate(errors)))?);
            submission.objects.extend(converted.objects);
        }
        if submission.apps.is_empty() {
            return Err(Failure::usage(
                "found no Deployment, StatefulSet, DaemonSet, Job, CronJob or Pod to install",
            )
            .next("render a chart or an overlay first: helm template CHART | codeco convert -f -"));
        }
        for choice in self.cluster.iter().chain(&self.cluster_selector) {
            choice.apply_to(&mut submission.apps)?;
        }
        Ok(submission)
    }

    /// Prints the losses. Returns the refusal for those that change behaviour and are not accepted.
    pub(super) fn report(
        &self,
        losses: &Losses,
        session: &mut Session<'_>,
    ) -> Result<Option<Failure>, Failure> {
        session.warn(&losses.warnings(&self.accept_loss))?;
        let blocking = losses.blocking(&self.accept_loss);
        for &loss in &blocking {
            let tagged = losses.messages_of(loss).map(|message| format!("{message} [loss: {}]", loss.name()));
            session.warn(&tagged.collect::<Vec<_>>())?;
        }
        if blocking.is_empty() {
            return Ok(None);
        }
        let kinds = blocking.into_iter().map(Loss::name).collect::<Vec<_>>().join(",");
        let message = "the losses marked above would change the application's behaviour";
        let refusal = Failure::new(ExitClass::InvalidManifest, codes::CONVERSION_LOSS, message);
        Ok(Some(refusal.next(format!("change the manifests, or add --accept-loss {kinds}"))))
    }

    /// Refuses a workload outside of `--namespace`, as kubectl does.
    fn check_namespace<'a>(&self, mut named: impl Iterator<Item = &'a str>) -> Result<(), Failure> {
        let Some(wanted) = &self.namespace else { return Ok(()) };
        match named.find(|name| !name.is_empty() && *name != wanted.as_str()) {
            Some(other) => {
                Err(Failure::usage(format!("the manifests name the namespace {other:.63}, not {wanted}"))
                    .next(format!(
                        "leave out --namespace, or render them with helm template --namespace {wanted}"
                    )))
            }
            None => Ok(()),
        }
    }
}

/// The input of `apply` and `plan`.
#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("manifests").required(true))]
pub(super) struct InputArgs {
    #[command(flatten)]
    files: FileArgs,
    #[command(flatten)]
    conversion: ConversionArgs,
    /// Let plain manifests remove the workloads, objects and settings that only the running application has.
    #[arg(long)]
    prune: bool,
}

impl InputArgs {
    /// Returns the applications, and the reason why they must not be applied, if there is one.
    pub(super) fn read(&self, session: &mut Session<'_>) -> Result<(Submission, Option<Failure>), Failure> {
        let namespace = self.conversion.namespace.as_ref();
        let only_namespace = ConversionArgs { namespace: namespace.cloned(), ..ConversionArgs::default() };
        let documents = match read_input(&self.files, namespace, session)? {
            Input::Plain(documents) => documents,
            Input::Native(submission) if self.conversion == only_namespace => {
                self.conversion
                    .check_namespace(submission.apps.iter().map(|app| app.metadata.namespace.as_str()))?;
                return Ok((submission, None));
            }
            Input::Native(_) => {
                let options = "--name, --cluster, --cluster-selector and --accept-loss";
                return Err(Failure::usage(format!("{options} are only for plain Kubernetes manifests"))
                    .next("set metadata and spec.placement in the CodecoApp"));
            }
        };
        let workloads = documents.iter().filter(|document| is_workload(document));
        self.conversion
            .check_namespace(workloads.filter_map(|document| document["metadata"]["namespace"].as_str()))?;
        let mut losses = Losses::default();
        let submission = self.conversion.convert(&documents, &mut losses)?;
        let refusal = self.conversion.report(&losses, session)?;
        let refusal =
            refusal.or_else(|| submission.apps.iter().find_map(|app| self.check_running(app, session).err()));
        Ok((submission, refusal))
    }

    fn check_running(&self, app: &CodecoApp, session: &mut Session<'_>) -> Result<(), Failure> {
        let running = replacing::Running::in_namespace_of(app, session)?;
        if self.conversion.name.is_none() {
            running.check_default_name(app)?;
        }
        if self.prune { Ok(()) } else { running.check_update(app) }
    }
}
