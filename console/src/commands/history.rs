//! `codeco history` and `codeco rollback`: the revisions of an application. Each revision is numbered by its
//! last generation: a restart or an ordered run makes a generation, but no revision.

use std::ops::RangeInclusive;

use clap::Args;
use codeco_protocol::api::{CodecoApp, ROLLED_BACK_ANNOTATION, RevisionView, differences, load_manifests};
use codeco_protocol::ids::{AppName, Namespace};
use serde_json::Value;

use super::AppArg;
use super::apply::apply_all;
use super::bypass::BypassArg;
use super::rollout::EmergencyArg;
use super::waiting::WaitArgs;
use crate::client::Client;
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
            writeln!(session.stdout, "{}{marker}", title(&generations_of(&list.items, index)))?;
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

/// Returns the generations that a revision stands for. The first generation of the oldest one is unknown.
fn generations_of(versions: &[RevisionView], index: usize) -> RangeInclusive<u64> {
    let last = versions[index].generation;
    let first = versions[..index].last().map_or(last, |previous| previous.generation.saturating_add(1));
    first.min(last)..=last
}

fn numbers(generations: &RangeInclusive<u64>) -> String {
    let first = generations.start();
    let last = generations.end();
    if first == last { last.to_string() } else { format!("{first}-{last}") }
}

fn title(generations: &RangeInclusive<u64>) -> String {
    let plural = if generations.start() == generations.end() { "" } else { "s" };
    format!("generation{plural} {}", numbers(generations))
}

/// Returns the revision that an application had in `generation`.
fn revision_in(versions: &[RevisionView], generation: u64) -> Option<&RevisionView> {
    let index = (0..versions.len()).find(|index| generations_of(versions, *index).contains(&generation))?;
    versions.get(index)
}

fn manifest_of(version: &RevisionView) -> Option<CodecoApp> {
    load_manifests("history", &version.manifest.to_string()).ok()?.pop()
}

/// Returns `true` if going back to `earlier` would at most remove the annotation of an automatic rollback.
fn restores_nothing(earlier: &CodecoApp, present: &CodecoApp) -> bool {
    let mut bare = present.clone();
    bare.metadata.annotations.remove(ROLLED_BACK_ANNOTATION);
    earlier.clone().restored_over(present).is_same_but_for_counts(&bare)
}

fn is_like(earlier: &CodecoApp, later: &CodecoApp) -> bool {
    earlier.is_same_but_for_counts(later) || restores_nothing(earlier, later)
}

/// Returns `true` if the later version differs at most in the numbers that `codeco scale` sets.
fn is_only_scaled(earlier: &CodecoApp, later: &CodecoApp) -> bool {
    is_like(earlier, later) && earlier.scales_like(later)
}

/// Returns the revision that a rollback without `--to` goes to.
fn previous_revision(versions: &[RevisionView]) -> Option<&RevisionView> {
    let (last, earlier) = versions.split_last()?;
    let present = manifest_of(last);
    let is_passed_over = |earlier: CodecoApp| {
        let mut rollbacks = versions.iter().filter_map(|version| version.rolled_back.as_ref());
        present.as_ref().is_some_and(|present| is_only_scaled(&earlier, present))
            || rollbacks.any(|rollback| rollback.has_withdrawn(&earlier))
    };
    earlier.iter().rfind(|version| !manifest_of(version).is_some_and(is_passed_over))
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
    /// than its replicas, min or max, and was not rolled back automatically].
    #[arg(long, visible_alias = "to-revision", value_name = "GENERATION")]
    to: Option<u64>,
    #[command(flatten)]
    wait: WaitArgs,
    #[command(flatten)]
    bypass: BypassArg,
    #[command(flatten)]
    emergency: EmergencyArg,
}

impl RollbackArgs {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let (namespace, name) = self.app.names()?;
        let client = self.bypass.client(session)?;
        let Restored { generation, replaces, mut apps, warning } =
            restored(&client, &namespace, &name, self.to)?;
        session.warn(warning.as_slice())?;
        apps.iter_mut().for_each(|app| self.emergency.declare_in(app));
        let heading = format!("app/{name} goes back to generation {generation}");
        apply_all(session, &client.expecting(replaces), Some(&heading), &apps, &[], &self.wait)
    }
}

/// The manifest that a rollback applies.
pub(crate) struct Restored {
    pub(crate) generation: u64,
    /// The present generation.
    replaces: u64,
    pub(crate) apps: Vec<CodecoApp>,
    /// The known trouble with that version.
    pub(crate) warning: Option<String>,
}

/// Returns the manifest of the generation `to`, or of the previous revision, with the present numbers of replicas.
pub(crate) fn restored(
    client: &Client,
    namespace: &Namespace,
    name: &AppName,
    to: Option<u64>,
) -> Result<Restored, Failure> {
    let versions: Vec<RevisionView> = client.history(namespace, name)?.items;
    restored_from(&versions, name, to)
}

fn restored_from(versions: &[RevisionView], name: &AppName, to: Option<u64>) -> Result<Restored, Failure> {
    let wanted = match to {
        Some(generation) => revision_in(versions, generation),
        None => previous_revision(versions),
    };
    let wanted = wanted.ok_or_else(|| nothing_found(name, versions, to))?;
    let generation = to.unwrap_or(wanted.generation);
    let warning = trouble_with(versions, wanted).map(|trouble| format!("generation {generation} {trouble}"));
    // A user who thinks of the last generation as the change to take back does not expect that version.
    let passes_over = versions.iter().filter(|later| later.generation > generation).count() > 1;
    if let Some(warning) = warning.as_ref().filter(|_| to.is_none() && passes_over) {
        let message = format!("app/{name} does not go back to its last other version unasked: {warning}");
        return Err(Failure::usage(message)
            .next(format!("choose a generation from `codeco history app/{name}`, and name it with --to")));
    }
    let present = versions.last().and_then(manifest_of);
    let mut apps =
        load_manifests(&format!("app/{name}"), &wanted.manifest.to_string()).map_err(Failure::manifests)?;
    for app in &mut apps {
        match &present {
            // The annotation stays, because it keeps a withdrawn manifest out.
            Some(present) if restores_nothing(app, present) && app.scales_like(present) => {
                app.clone_from(present);
            }
            Some(present) => *app = app.clone().restored_by_hand_over(present),
            None => {}
        }
        // Without the field, the home would continue the present contents.
        if present.as_ref().is_some_and(|present| present.spec.contents.is_some()) {
            app.spec.contents.get_or_insert_default();
        }
        // The home would pin a tag that has run without a pin. A home that has never pinned one may not know the field.
        if versions.iter().any(|version| version.manifest["spec"]["images"].is_array()) {
            app.settle_pins();
        }
    }
    let replaces = versions.last().map_or(0, |version| version.generation);
    Ok(Restored { generation, replaces, apps, warning })
}

/// Returns a clause about `wanted`, if the application has gone back from that version before.
fn trouble_with(versions: &[RevisionView], wanted: &RevisionView) -> Option<String> {
    let manifest = manifest_of(wanted)?;
    let mut rollbacks = versions.iter().filter_map(|version| version.rolled_back.as_ref());
    if let Some(rollback) = rollbacks.find(|rollback| rollback.has_withdrawn(&manifest)) {
        return Some(format!("has failed, and was rolled back automatically: {}", clean(&rollback.reason)));
    }
    // A rollback by hand leaves no note, and looks like an apply of an earlier manifest.
    let (earlier, later) =
        versions.split_at(versions.iter().position(|it| it.generation == wanted.generation)?);
    let mut later = later.iter().filter_map(|version| Some((version.generation, manifest_of(version)?)));
    let (generation, next) = later.find(|(_, next)| !is_like(&manifest, next))?;
    let repeated = earlier.iter().rfind(|it| manifest_of(it).is_some_and(|it| is_like(&it, &next)))?;
    Some(format!(
        "was undone before: generation {generation} replaced it with the manifest of generation {}",
        repeated.generation
    ))
}

fn nothing_found(name: &AppName, versions: &[RevisionView], to: Option<u64>) -> Failure {
    let kept: Vec<String> =
        (0..versions.len()).map(|index| numbers(&generations_of(versions, index))).collect();
    let kept = format!("the history has generation {}", kept.join(", "));
    match to {
        Some(generation) => Failure::not_found(format!("generation {generation} of app/{name}"))
            .next(format!("choose another one: {kept}")),
        None => {
            let skipped = if versions.len() > 1 {
                format!(
                    "; {kept}, and --to N also accepts one that has failed or differs only in its number of replicas"
                )
            } else {
                "; the present version is the only one".to_owned()
            };
            Failure::not_found(format!("an earlier version of app/{name}"))
                .next(format!("nothing was changed; apply a corrected manifest instead{skipped}"))
        }
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::api::RolledBack;

    use super::*;

    fn manifest(image: &str, replicas: u32) -> CodecoApp {
        let text = format!(
            "apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata: {{name: shop}}
spec:
  codecoapp-msspec:
    - serviceName: web
      podspec: {{containers: [{{name: c, image: {image}}}]}}
  placement: {{replicas: {replicas}, rollout: {{waves: [1], autoRollback: true}}}}
"
        );
        load_manifests("shop.yaml", &text).unwrap().remove(0)
    }

    fn revision(generation: u64, app: &CodecoApp) -> RevisionView {
        let manifest = serde_json::to_value(app).unwrap();
        RevisionView { generation, rolled_back: RolledBack::noted_in(&manifest.to_string()), manifest }
    }

    #[test]
    fn rollback_passes_over_what_an_automatic_one_has_restored_or_withdrawn() {
        let good = manifest("good", 1);
        let bad = manifest("bad", 1);
        let mut restored = good.clone().restored_over(&bad);
        restored.note_rollback(&RolledBack {
            failed_generation: 3,
            restored_generation: 2,
            reason: String::new(),
            failed_manifest: bad.version_hash(),
        });
        let scaled = restored.clone().with_counts_of(&manifest("good", 3));
        let apps = [manifest("old", 1), good, bad, restored, scaled];
        let versions: Vec<RevisionView> =
            (1..).zip(&apps).map(|(number, app)| revision(number, app)).collect();
        assert_eq!(previous_revision(&versions).map(|it| it.generation), Some(1));
        assert_eq!(previous_revision(&versions[1..]), None);
        assert_eq!(previous_revision(&versions[1..4]), None);
        assert!(trouble_with(&versions, &versions[2]).unwrap().starts_with("has failed"));
    }

    #[test]
    fn version_that_a_rollback_has_left_gets_a_warning() {
        let apps = [manifest("good", 1), manifest("bad", 1), manifest("bad", 2), manifest("good", 2)];
        let versions: Vec<RevisionView> =
            (1..).zip(&apps).map(|(number, app)| revision(number, app)).collect();
        for left in &versions[1..3] {
            let trouble = trouble_with(&versions, left).unwrap();
            assert!(
                trouble.ends_with("generation 4 replaced it with the manifest of generation 1"),
                "{trouble}"
            );
        }
        assert_eq!(trouble_with(&versions, &versions[0]), None);
        assert_eq!(trouble_with(&versions[..3], &versions[1]), None);
    }

    /// Returns the generation and the manifest to which a rollback goes after these images and placements.
    fn rollback_after(history: &[(&str, &str)], to: Option<u64>) -> Result<(u64, CodecoApp), Failure> {
        let versions: Vec<RevisionView> = (1..)
            .zip(history)
            .map(|(number, (image, rules))| revision(number, &placed(image, rules)))
            .collect();
        restored_from(&versions, &"shop".parse().unwrap(), to)
            .map(|mut it| (it.generation, it.apps.remove(0)))
    }

    fn placed(image: &str, rules: &str) -> CodecoApp {
        let text = format!(
            "{{apiVersion: codeco.he-codeco.eu/v1alpha1, kind: CodecoApp, metadata: {{name: shop}}, \
             spec: {{placement: {{services: {{web: {{{rules}}}}}}}, codecoapp-msspec: \
             [{{serviceName: web, podspec: {{containers: [{{name: c, image: {image}}}]}}}}]}}}}"
        );
        load_manifests("shop.yaml", &text).unwrap().remove(0)
    }

    #[test]
    fn rollback_takes_back_any_change_of_autoscale_but_that_of_its_limits() {
        let scaled = "autoscale: {max: 8}";
        for (before, after) in [
            (scaled, "replicas: 2"),
            ("replicas: 2", scaled),
            (scaled, "autoscale: {max: 8, target: 10}"),
            ("each: cluster, autoscale: {max: 8}", "each: cluster"),
        ] {
            let history = [("good", before), ("bad", before), ("good", before), ("good", after)];
            assert_eq!(rollback_after(&history, None).unwrap(), (3, placed("good", before)), "{after}");
        }
        let wider = "autoscale: {max: 9}";
        let history = [("old", scaled), ("new", scaled), ("new", wider)];
        assert_eq!(rollback_after(&history, None).unwrap(), (1, placed("old", wider)));
    }

    #[test]
    fn rollback_passes_over_no_generation_to_a_version_that_was_given_up() {
        let [one, two] = ["replicas: 1", "replicas: 2"];
        let history = [("good", one), ("bad", one), ("good", one), ("good", two)];
        let refusal = rollback_after(&history, None).unwrap_err().to_text();
        assert!(refusal.contains("generation 2 was undone before"), "{refusal}");
        assert_eq!(rollback_after(&history, Some(2)).unwrap(), (2, placed("bad", two)));
        assert_eq!(
            rollback_after(&history[..3], None).unwrap().0,
            2,
            "a second rollback takes back the first"
        );
    }

    #[test]
    fn revision_stands_for_the_generations_since_the_one_before() {
        let versions = [2, 4].map(|generation| revision(generation, &manifest("i", 1)));
        let found =
            [1, 2, 3, 4, 5].map(|generation| revision_in(&versions, generation).map(|it| it.generation));
        assert_eq!(found, [None, Some(2), Some(4), Some(4), None]);
        assert_eq!(
            [0, 1].map(|index| title(&generations_of(&versions, index))),
            ["generation 2", "generations 3-4"]
        );
    }
}
