//! `codeco convert`: prints an application for the workloads of Kubernetes manifests.

use clap::{Args, ValueEnum};
use codeco_protocol::api::{CodecoApp, Submission};
use serde_json::{Value, json};

use super::manifests::{FileArgs, read_objects, to_yaml};
use super::plain::ConversionArgs;
use crate::convert::Losses;
use crate::failure::Failure;
use crate::session::Session;

/// Arguments of `convert`.
#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("manifests").required(true))]
pub(crate) struct ConvertArgs {
    #[command(flatten)]
    files: FileArgs,
    #[command(flatten)]
    conversion: ConversionArgs,
    /// Fail, as `apply` does, if the conversion changes behaviour in a way that is not accepted.
    #[arg(long)]
    strict: bool,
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
        let Submission { apps, objects, .. } = self.conversion.convert(&documents, &mut losses)?;
        if let Some(refusal) = self.conversion.report(&losses, session)?
            && self.strict
        {
            return Err(refusal);
        }
        let mut results: Vec<(CodecoApp, Vec<Value>)> = Vec::new();
        for app in apps {
            session.warn(&app.warnings())?;
            let own = app.objects_among(&objects).iter().map(|object| object.to_document()).collect();
            results.push((app, own));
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
