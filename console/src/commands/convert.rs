//! `codeco convert`: prints an application for the workloads of Kubernetes manifests.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use codeco_protocol::api::{CodecoApp, NAMESPACE_DEFAULT, load_manifests};
use serde_json::{Value, json};

use super::manifests::{read_objects, to_yaml};
use crate::convert::{Converted, Losses, Names, convert};
use crate::failure::Failure;
use crate::session::Session;

/// Arguments of `convert`.
#[derive(Debug, Args)]
pub(crate) struct ConvertArgs {
    /// Manifest file or directory; `-` is standard input. Can be repeated.
    #[arg(short = 'f', long = "filename", required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Name of the application. The default is that of the first workload.
    #[arg(long)]
    name: Option<String>,
    /// Namespace of the documents that name none.
    #[arg(short = 'n', long, default_value = NAMESPACE_DEFAULT)]
    namespace: String,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t)]
    output: Format,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
enum Format {
    /// One document for each object.
    #[default]
    Yaml,
    /// One `List` of all objects.
    Json,
}

impl ConvertArgs {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let documents = read_objects(&self.files, session)?;
        let mut losses = Losses::default();
        let names = Names { app: self.name.as_deref(), namespace: &self.namespace };
        let converted = convert(&documents, names, &mut losses);
        if converted.is_empty() {
            return Err(Failure::usage("found no Deployment, StatefulSet, DaemonSet, Job, CronJob or Pod")
                .next("render a chart or an overlay first: helm template CHART | codeco convert -f -"));
        }
        session.warn(&losses.0)?;
        let mut results: Vec<(CodecoApp, Vec<Value>)> = Vec::new();
        for Converted { app, objects } in converted {
            let app = load_manifests("the converted application", &app.to_string())
                .map_err(Failure::manifests)?
                .remove(0);
            session.warn(&app.warnings())?;
            results.push((app, objects));
        }
        if self.output == Format::Json {
            let all =
                results.into_iter().flat_map(|(app, objects)| std::iter::once(json!(app)).chain(objects));
            let list = json!({ "apiVersion": "v1", "kind": "List", "items": all.collect::<Vec<_>>() });
            return session.write_value(&list, false);
        }
        let mut texts = Vec::new();
        for (app, objects) in &results {
            texts.push(to_yaml(app)?);
            texts.extend(objects.iter().map(to_yaml).collect::<Result<Vec<_>, _>>()?);
        }
        Ok(session.stdout.write_all(texts.join("---\n").as_bytes())?)
    }
}
