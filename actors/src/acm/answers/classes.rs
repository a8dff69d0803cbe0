//! Lists, applies and deletes classes of sources.

use std::collections::BTreeSet;

use codeco_api::fleet::{ApiError, Filter};
use codeco_api::{ClassesChanged, KnownClasses};
use codeco_fabric::classes::{self, ChangeError};
use codeco_placement::home::App;
use codeco_protocol::api::{ClassDocument, codes};
use codeco_protocol::sources::{ClassOutcome, ClassSet};

use super::fleet::{MemberFleet, error};
use super::naming::display_name;
use super::rules::cut;
use crate::acm::doctor::refused_classes;

/// Returns `true` if an application that is meant to run needs the class.
fn needs(app: &App, class: &str) -> bool {
    let mut all_needs = app.spec.services.iter().flat_map(|service| service.spec.needs());
    !app.deleting && !app.retired && all_needs.any(|need| need.class == class)
}

fn name_of(app: &App) -> String {
    format!("{}/{}", app.spec.context.namespace, app.spec.context.name)
}

impl MemberFleet {
    pub(super) fn classes_now(&self) -> KnownClasses {
        let mut known = KnownClasses::default();
        known.warnings.extend(refused_classes(&self.member).map(|why| format!("the hub {why}")));
        for (name, read) in self.member.classes().written().documents() {
            match read {
                Ok(document) => known.documents.push(document),
                Err(_) => {
                    known.warnings.push(format!("sourceclass/{name} is of a later version, and left out"));
                }
            }
        }
        let shared_state = &self.member.shared_state;
        let version = self.member.classes().version();
        let lagging: BTreeSet<String> = shared_state.with_views(|views| {
            let known =
                views.iter().filter(|view| view.member().is_some() && view.classes_version() < version);
            let trust = shared_state.transport.trust();
            known.filter(|view| !trust.is_member_revoked(view.identity.id)).map(display_name).collect()
        });
        if !lagging.is_empty() {
            let names = cut(lagging.into_iter().collect()).join(", ");
            known.warnings.push(format!("the last change to the classes has not reached {names}"));
        }
        known
    }

    pub(super) async fn sign_classes(
        &self,
        documents: Vec<ClassDocument>,
    ) -> Result<ClassesChanged, ApiError> {
        self.require_authority()?;
        let warnings = self.class_warnings(&documents).await?;
        let put_all = move |set: &mut ClassSet, version| -> Vec<ClassOutcome> {
            documents.iter().map(|document| set.put(document, version)).collect()
        };
        let outcomes = self.change_classes(put_all).await?;
        Ok(ClassesChanged { outcomes, warnings })
    }

    /// Returns the answer that applying these classes would have.
    pub(super) async fn preview_classes(
        &self,
        documents: &[ClassDocument],
    ) -> Result<ClassesChanged, ApiError> {
        let warnings = self.class_warnings(documents).await?;
        let mut set = self.member.classes().written();
        let version = self.member.classes().version();
        let outcomes = documents.iter().map(|document| set.put(document, version)).collect();
        Ok(ClassesChanged { outcomes, warnings })
    }

    /// Returns the warnings for applying these classes.
    async fn class_warnings(&self, documents: &[ClassDocument]) -> Result<Vec<String>, ApiError> {
        let mut classes = self.member.classes().get().as_ref().clone();
        for class in documents.iter().map(ClassDocument::class) {
            classes.insert(class.name.clone(), class.clone());
        }
        let rules = self.member.rules().get();
        let mut warnings = cut(self.unmatched_in_classes(documents));
        warnings.extend(self.excluded_apps(documents).await?);
        warnings.extend(self.finding_warnings(&classes));
        warnings.extend(self.residency_warnings(&classes, rules.as_deref()).await);
        Ok(warnings)
    }

    pub(super) async fn remove_class(&self, name: String) -> Result<ClassesChanged, ApiError> {
        self.require_authority()?;
        let object = format!("sourceclass/{name}");
        let not_found = || {
            let message = format!("{object} is not known");
            let next = "`codeco get sourceclasses` lists them";
            error(404, codes::SOURCE_CLASS_NOT_FOUND, Some(object.clone()), message, next)
        };
        if self.member.classes().written().documents().all(|(own, _)| own != name) {
            return Err(not_found());
        }
        let (apps, unlisted) = self.all_apps(&Filter::default()).await?;
        let users: Vec<String> =
            apps.iter().filter(|it| needs(&it.app, &name)).map(|it| name_of(&it.app)).collect();
        if !users.is_empty() {
            let message = format!("{object} is needed by app {}", cut(users).join(", "));
            let next =
                "delete those applications, or remove the class from their `needs`; nothing was changed";
            return Err(error(409, codes::SOURCE_CLASS_IN_USE, Some(object), message, next));
        }
        if !self.change_classes(move |set, version| set.delete(&name, version)).await? {
            return Err(not_found());
        }
        Ok(ClassesChanged { outcomes: Vec::new(), warnings: unlisted })
    }

    /// Returns a warning for each application that needs one of these classes, and whose namespace it leaves out.
    async fn excluded_apps(&self, documents: &[ClassDocument]) -> Result<Vec<String>, ApiError> {
        if documents.iter().all(|document| document.class().namespaces.is_empty()) {
            return Ok(Vec::new());
        }
        let (apps, unlisted) = self.all_apps(&Filter::default()).await?;
        let mut warnings = Vec::new();
        for class in documents.iter().map(ClassDocument::class) {
            let users = apps.iter().map(|found| &found.app).filter(|app| needs(app, &class.name));
            for app in users.filter(|app| !class.allows(&app.spec.context.namespace)) {
                let name = name_of(app);
                warnings.push(format!(
                    "app {name} needs sourceclass/{}, which is not for its namespace",
                    class.name
                ));
            }
        }
        Ok([cut(warnings), unlisted].concat())
    }

    /// Changes the classes on a thread that may wait for the disk.
    async fn change_classes<T: Send + 'static>(
        &self,
        edit: impl FnOnce(&mut ClassSet, u64) -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let member = std::sync::Arc::clone(&self.member);
        let changed = tokio::task::spawn_blocking(move || classes::change(&member, edit)).await;
        let changed = changed.map_err(|why| self.unavailable(why.to_string()))?;
        changed.map_err(|failure| match failure {
            ChangeError::Limit(limit) => {
                let next = "delete classes that no application needs; nothing was changed";
                error(422, codes::SOURCE_CLASSES_FULL, None, limit, next)
            }
            ChangeError::Failed(why) => self.unavailable(why),
        })
    }
}
