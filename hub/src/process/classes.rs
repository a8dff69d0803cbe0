//! The classes of sources at a hub: their signature, and the file of `--source-classes`.

use std::path::Path;
use std::sync::Arc;

use codeco_actors::acm::doctor::note_refused_classes;
use codeco_fabric::classes;
use codeco_fabric::evidence::NewEvent;
use codeco_fabric::process::Member;
use codeco_protocol::api::{
    ClassDocument, Documents, EventType, FILE_BYTES_MAX, ManifestError, load_objects,
};
use codeco_protocol::text;
use codeco_transport::identity::{DocumentKind, SignedDocument};

use super::authority::Authority;

/// Lets the hub sign classes, and applies those of `file`. A mistake in the file is an event and leaves the classes
/// as they are, because a fleet needs its hub for more than classes.
pub(super) fn start(member: &Member, authority: &Arc<Authority>, file: Option<&Path>) {
    let authority = Arc::clone(authority);
    member.classes().set_signer(move |version, text| {
        SignedDocument::sign(DocumentKind::Classes, version, text, &authority.ca()).map_err(|e| e.to_string())
    });
    if let Some(Err(why)) = file.map(|file| apply(member, file)) {
        let message = format!("applies no class of --source-classes: {why}");
        note_refused_classes(member, message.clone());
        member.events.record(NewEvent {
            kind: EventType::Warning,
            reason: "SourceClassesRefused",
            object_kind: "Member",
            object: member.name.clone(),
            message,
        });
    }
}

fn apply(member: &Member, file: &Path) -> Result<(), String> {
    let documents = read(file)?;
    let changed = classes::change_at_start(member, |set, version| {
        for document in &documents {
            set.put(document, version);
        }
    });
    changed.map_err(|error| error.to_string())
}

fn read(file: &Path) -> Result<Vec<ClassDocument>, String> {
    let name = file.display().to_string();
    let text = text::read_file(file, FILE_BYTES_MAX).map_err(|error| format!("{name}: {error}"))?;
    let submission = Documents::load(&name, &text).and_then(Documents::into_submission);
    let submission =
        submission.map_err(|errors| errors.first().map_or_default(|error| with_class(error, &text)))?;
    match submission.apps.first() {
        Some(app) => Err(format!("{name}: found app/{}, expected only classes", app.metadata.name)),
        None => Ok(submission.classes),
    }
}

/// Returns an error with the name of its class. The chart generates the file, so its user knows no line of it.
fn with_class(error: &ManifestError, text: &str) -> String {
    let objects = load_objects(&error.file, text).unwrap_or_default();
    let object = error.document.checked_sub(1).and_then(|index| objects.get(index as usize));
    match object.and_then(|object| object["metadata"]["name"].as_str()) {
        Some(name) => format!("class {name:?}: {error}"),
        None => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::api::API_VERSION;

    use super::*;

    #[test]
    fn mistake_in_the_file_names_its_class() {
        let class = |name: &str, stale_after: &str| {
            format!(
                "---\napiVersion: {API_VERSION}\nkind: SourceClass\nmetadata: {{name: {name}}}\n\
                 spec: {{folder: {{}}, period: 10s, staleAfter: {stale_after}}}\n"
            )
        };
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, class("good", "30s") + &class("bad", "2s")).unwrap();
        let why = read(file.path()).unwrap_err();
        assert!(why.starts_with("class \"bad\": ") && why.contains("staleAfter"), "{why}");
    }
}
