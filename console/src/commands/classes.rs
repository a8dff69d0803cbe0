//! The part of `apply`, `plan`, `get` and `delete` that concerns classes of sources.

use codeco_protocol::api::{ClassDocument, codes, nearest};
use codeco_protocol::sources::ClassOutcome;

use crate::client::Client;
use crate::failure::Failure;
use crate::session::Session;

/// Returns the effect that applying each class would have.
pub(super) fn plan(client: &Client, classes: &[ClassDocument]) -> Result<Vec<ClassOutcome>, Failure> {
    if classes.is_empty() {
        return Ok(Vec::new());
    }
    let present = client.source_classes()?.items;
    let outcome = |class: &ClassDocument| match present
        .iter()
        .find(|other| other["metadata"]["name"] == class.name())
    {
        Some(other) if serde_json::to_value(class).is_ok_and(|own| own == *other) => ClassOutcome::Unchanged,
        Some(_) => ClassOutcome::Configured,
        None => ClassOutcome::Created,
    };
    Ok(classes.iter().map(outcome).collect())
}

/// Returns the warnings that applying the classes would give.
pub(super) fn planned_warnings(client: &Client, classes: &[ClassDocument]) -> Result<Vec<String>, Failure> {
    match client.plan_classes(classes) {
        Ok(planned) => Ok(planned.warnings),
        Err(refusal) if refusal.body.code == codes::FORBIDDEN.as_str() => {
            Ok(vec!["only an admin can apply a class, or see what that would do to applications".to_owned()])
        }
        Err(failure) => Err(failure),
    }
}

/// Applies the classes. Only a change needs an admin and a hub, so a team can apply a file that repeats its classes.
/// Returns the result of printing apart, because a closed output must not leave a file half applied.
pub(super) fn apply(session: &mut Session<'_>, classes: &[ClassDocument]) -> Result<Printed, Failure> {
    if classes.is_empty() {
        return Ok(Ok(()));
    }
    let client = session.client()?;
    let mut outcomes = plan(&client, classes)?;
    let mut warnings = Vec::new();
    if let Some((first, _)) = classes.iter().zip(&outcomes).find(|(_, it)| **it != ClassOutcome::Unchanged) {
        let changed = client.apply_classes(classes).map_err(|refusal| {
            if refusal.body.code != codes::FORBIDDEN.as_str() {
                return refusal;
            }
            refusal.next(format!(
                "have an admin apply sourceclass/{}, or leave it out; nothing was changed",
                first.name()
            ))
        })?;
        outcomes = changed.outcomes;
        warnings = changed.warnings;
    }
    let line = |(class, outcome): (&ClassDocument, &ClassOutcome)| {
        format!("sourceclass/{} {}\n", class.name(), word(*outcome))
    };
    let lines: String = classes.iter().zip(&outcomes).map(line).collect();
    let printed = session.stdout.write_all(lines.as_bytes()).map_err(Failure::from);
    Ok(printed.and_then(|()| session.warn(&warnings)))
}

/// The result of writing to the output.
pub(super) type Printed = Result<(), Failure>;

/// Deletes classes, up to the first that fails.
pub(super) fn delete(session: &mut Session<'_>, client: &Client, names: &[String]) -> Result<(), Failure> {
    let mut printed = Ok(());
    for name in names {
        let changed = client.delete_class(name)?;
        printed = printed
            .and_then(|()| writeln!(session.stdout, "sourceclass/{name} deleted").map_err(Failure::from))
            .and_then(|()| session.warn(&changed.warnings));
    }
    printed
}

/// Fails if the token sees no class of this name.
pub(super) fn ensure_exists(session: &mut Session<'_>, client: &Client, name: &str) -> Result<(), Failure> {
    let classes = client.source_classes()?;
    let names: Vec<&str> =
        classes.items.iter().filter_map(|class| class["metadata"]["name"].as_str()).collect();
    if names.contains(&name) {
        return Ok(());
    }
    // The warnings name the classes that the member cannot read.
    session.warn(&classes.warnings)?;
    let mut failure = Failure::not_found(format!("sourceclass/{name}")).next("codeco get sourceclasses");
    failure.body.message.extend(nearest(name, &names).map(|meant| format!("; did you mean {meant:?}?")));
    Err(failure)
}

/// Returns the word for an outcome, as `kubectl apply` has it.
fn word(outcome: ClassOutcome) -> &'static str {
    match outcome {
        ClassOutcome::Created => "created",
        ClassOutcome::Configured => "configured",
        ClassOutcome::Unchanged => "unchanged",
    }
}
