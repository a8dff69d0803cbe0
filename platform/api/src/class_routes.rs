//! The handlers of the routes for classes of sources.

use codeco_protocol::api::{ApiRole, CLASS_KIND, ClassDocument, List};
use codeco_protocol::ids::ServiceName;
use codeco_protocol::sources::ClassOutcome;
use serde::{Deserialize, Serialize};

use crate::call::Call;
use crate::fleet::ApiError;
use crate::refusals::RefusalReason;
use crate::reply::Reply;

/// A request to create or replace classes of sources. All are applied, or none.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ClassesRequest {
    /// The classes. Those of other names stay.
    pub classes: Vec<ClassDocument>,
    /// True to get the outcomes and the warnings, and change nothing.
    #[serde(default)]
    pub dry_run: bool,
}

/// The result of a change to the classes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct ClassesChanged {
    /// The effect on each class of the request, in its order; empty after a deletion.
    #[serde(default)]
    pub outcomes: Vec<ClassOutcome>,
    /// The applications and members that the change leaves behind.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// The classes that one member has.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KnownClasses {
    /// Those that it can read, by ascending name.
    pub documents: Vec<ClassDocument>,
    /// Those that it cannot read, and the members that lack the latest version.
    pub warnings: Vec<String>,
}

/// Lists the classes. A token that is confined to namespaces gets those that its namespaces may need.
pub(crate) async fn list(call: &Call) -> Reply<List<ClassDocument>> {
    let confined_to = &call.caller()?.bearer.scope.namespaces;
    let KnownClasses { mut documents, mut warnings } = call.fleet().source_classes();
    if !confined_to.is_empty() {
        documents.retain(|document| confined_to.iter().any(|namespace| document.class().allows(namespace)));
        warnings.clear();
    }
    Ok(List { warnings, ..List::new(CLASS_KIND, documents) })
}

pub(crate) async fn apply(call: &Call, request: ClassesRequest) -> Reply<ClassesChanged> {
    let ClassesRequest { classes, dry_run } = request;
    for (index, class) in classes.iter().enumerate() {
        if classes[..index].iter().any(|earlier| earlier.name() == class.name()) {
            return Err(ApiError::invalid(format!("sourceclass/{} is given twice", class.name())));
        }
    }
    note(call, &classes);
    if dry_run {
        call.concerns("dry run");
        return call.fleet().plan_classes(classes).await;
    }
    call.fleet().apply_classes(classes).await
}

pub(crate) async fn delete(call: &Call, name: String) -> Reply<ClassesChanged> {
    // Classes are named as services are.
    if ServiceName::new(name.as_str()).is_err() {
        return Err(ApiError::invalid(format!("{name:.80?} is not the name of a class")));
    }
    call.concerns(&format!("sourceclass/{name}"));
    call.fleet().delete_class(name).await
}

fn note(call: &Call, classes: &[ClassDocument]) {
    for class in classes.iter().take(codeco_protocol::sources::CLASSES_MAX) {
        call.concerns(&format!("sourceclass/{}", class.name()));
    }
}

/// Returns those of `classes` that the caller does not find in the fleet as they are.
async fn differing(call: &Call, mut classes: Vec<ClassDocument>) -> Reply<Vec<ClassDocument>> {
    if !classes.is_empty() {
        let present = list(call).await?.items;
        classes.retain(|class| !present.contains(class));
    }
    Ok(classes)
}

/// Applies the classes that came in one body with applications, and returns the warnings. Only a change needs an
/// admin, so a team can apply a file that repeats its classes.
pub(crate) async fn apply_with_apps(call: &Call, classes: Vec<ClassDocument>) -> Reply<Vec<String>> {
    let classes = differing(call, classes).await?;
    let Some(first) = classes.first() else { return Ok(Vec::new()) };
    note(call, &classes);
    let caller = call.caller()?;
    let role = caller.bearer.role;
    if role < ApiRole::Admin {
        let problem = format!("is of role {role}, a change to sourceclass/{} needs admin", first.name());
        let next = "have an admin apply the class, or leave it out; nothing was changed";
        return Err(caller.refuse(RefusalReason::WrongRole, &problem, next));
    }
    Ok(call.fleet().apply_classes(classes).await?.warnings)
}

/// Returns the warnings for the classes that came in one body with applications to plan. Those of an apply name
/// applications of all namespaces, so only an admin gets them.
pub(crate) async fn plan_with_apps(call: &Call, classes: Vec<ClassDocument>) -> Reply<Vec<String>> {
    let classes = differing(call, classes).await?;
    let notice = |class: &ClassDocument| {
        format!("sourceclass/{} would be applied first; this plan is made without that", class.name())
    };
    let mut warnings: Vec<String> = classes.iter().map(notice).collect();
    let bearer = &call.caller()?.bearer;
    let sees_all = bearer.role >= ApiRole::Admin && bearer.scope.namespaces.is_empty();
    if sees_all && !classes.is_empty() {
        warnings.extend(call.fleet().plan_classes(classes).await?.warnings);
    }
    Ok(warnings)
}
