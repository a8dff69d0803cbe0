//! The applications of a command or a request, and the objects that are given with them.

use std::collections::BTreeSet;

use super::error::ManifestError;
use super::load::{FILE_ERRORS_MAX, OtherKinds, load};
use super::manifest::CodecoApp;
use super::source_class::ClassDocument;
use crate::objects::GivenObject;

/// An object and its place in a file.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Located {
    pub(super) object: GivenObject,
    /// The error that says that the document is no application.
    pub(super) no_app: ManifestError,
}

/// The documents of one or more files.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Documents {
    /// The applications, in the order of the files.
    pub apps: Vec<CodecoApp>,
    /// The classes of sources, in the order of the files.
    pub classes: Vec<ClassDocument>,
    pub(super) given: Vec<Located>,
}

/// Applications with the objects that they use.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Submission {
    /// The applications, in the order of the files.
    pub apps: Vec<CodecoApp>,
    /// The classes of sources, in the order of the files.
    pub classes: Vec<ClassDocument>,
    /// The objects that any of them names or lists.
    pub objects: Vec<GivenObject>,
    /// The objects that were left out, because no application uses them.
    pub warnings: Vec<String>,
}

impl Documents {
    /// Reads the applications and the other objects of a file. `file_name` appears in messages.
    ///
    /// # Errors
    /// As [`super::load_manifests`]. No error quotes a value of a Secret.
    pub fn load(file_name: &str, text: &str) -> Result<Self, Vec<ManifestError>> {
        Self::load_in(None, file_name, text)
    }

    /// Like [`Self::load`], but puts the documents that name no namespace into `namespace`.
    ///
    /// # Errors
    /// As [`Self::load`].
    pub fn load_in(namespace: Option<&str>, file_name: &str, text: &str) -> Result<Self, Vec<ManifestError>> {
        load(file_name, text, OtherKinds::Taken, namespace)
    }

    /// Returns all objects that are no applications.
    #[must_use]
    pub fn objects(&self) -> Vec<GivenObject> {
        self.given.iter().map(|given| given.object.clone()).collect()
    }

    /// Moves the objects of `other` here, and leaves it its applications.
    pub fn take_objects_of(&mut self, other: &mut Self) {
        self.given.append(&mut other.given);
    }

    /// Matches the objects with the applications, once all files are read.
    ///
    /// # Errors
    /// An object is given twice with different contents. Or nothing uses one, and it is probably meant as an
    /// application: there is none, or the object is of a kind such as Deployment.
    pub fn into_submission(self) -> Result<Submission, Vec<ManifestError>> {
        let all = self.objects();
        let key = |object: &GivenObject| (object.namespace().to_owned(), object.name().clone());
        let used: BTreeSet<_> = self.apps.iter().flat_map(|app| app.objects_among(&all)).map(key).collect();
        let mut submission = Submission { apps: self.apps, classes: self.classes, ..Submission::default() };
        let mut errors = Vec::new();
        for Located { object, no_app } in self.given {
            let name = object.name();
            let namespace = object.namespace();
            if used.contains(&key(&object)) {
                let mut taken = submission.objects.iter();
                match taken.find(|other| other.name() == name && other.namespace() == namespace) {
                    None => submission.objects.push(object),
                    // A file may be given both directly and through its directory.
                    Some(first) if *first == object => {}
                    Some(_) => errors.push(ManifestError {
                        found: format!("{name} a second time, with another content"),
                        expected: "one document for each object".to_owned(),
                        hint: None,
                        ..no_app
                    }),
                }
            } else if name.is_of_default_kind() && !submission.apps.is_empty() {
                submission.warnings.push(format!(
                    "{name} is left out: no application in namespace {namespace:.63} names it in a pod spec or lists \
                     it in spec.objects"
                ));
            } else {
                errors.push(no_app);
            }
        }
        errors.truncate(FILE_ERRORS_MAX);
        if errors.is_empty() { Ok(submission) } else { Err(errors) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const APP: &str = "{apiVersion: codeco.he-codeco.eu/v1alpha1, kind: CodecoApp, metadata: {name: a}, spec: \
                       {codecoapp-msspec: [{serviceName: s, podspec: {containers: \
                       [{name: c, image: i, envFrom: [{secretRef: {name: db}}]}]}}]}}";

    fn secret(name: &str, rest: &str) -> String {
        format!("{{apiVersion: v1, kind: Secret, metadata: {{name: {name}}}, {rest}}}")
    }

    fn submit(documents: &[&str]) -> Result<Submission, String> {
        let loaded = Documents::load("a.yaml", &documents.join("\n---\n"));
        let text = |errors: Vec<ManifestError>| errors.iter().map(ToString::to_string).collect::<Vec<_>>();
        loaded.and_then(Documents::into_submission).map_err(|errors| text(errors).join("\n"))
    }

    #[test]
    fn objects_are_taken_in_any_order_and_from_lists() {
        let db = secret("db", "stringData: {a: b}");
        let expected = submit(&[APP, &db]).unwrap();
        assert_eq!(expected.objects.len(), 1);
        assert_eq!(submit(&[&db, APP, &db]).unwrap(), expected);
        assert_eq!(submit(&[&format!("{{kind: List, items: [{db}, {APP}]}}")]).unwrap(), expected);
    }

    #[test]
    fn unused_object_is_reported_and_one_that_runs_pods_is_refused() {
        let submission = submit(&[APP, &secret("db, namespace: other", "data: {}")]).unwrap();
        assert!(submission.objects.is_empty());
        assert!(
            submission.warnings[0].starts_with("Secret/db is left out: no application in namespace other")
        );
        let refusal =
            submit(&[APP, "{apiVersion: apps/v1, kind: Deployment, metadata: {name: d}}"]).unwrap_err();
        assert!(refusal.starts_with("a.yaml: document 2: kind: found \"Deployment\""), "{refusal}");
        let refusal = submit(&[&secret("db", "data: {}")]).unwrap_err();
        assert!(refusal.contains("together with an application"), "{refusal}");
    }

    #[test]
    fn only_the_value_true_lets_an_annotated_secret_travel() {
        for (value, stays) in
            [("'false'", true), ("false", true), ("'False'", true), ("'no'", true), ("'true'", false)]
        {
            let name = format!("db, annotations: {{codeco.he-codeco.eu/travels: {value}}}");
            let submission = submit(&[APP, &secret(&name, "data: {}")]).unwrap();
            assert_eq!(submission.objects[0].stays().is_some(), stays, "{value}");
        }
    }

    #[test]
    fn no_error_quotes_a_value_of_a_secret() {
        let good = secret("db", "stringData: {a: b}");
        for (rest, expected) in [
            ("data: {a: hunter2!}", "its data.a is not Base64"),
            ("stringData: {a: [hunter2]}", "its stringData.a must be a text"),
            ("stringdata: {a: hunter2}", "stringdata: found an unknown field of Secret/db"),
            ("stringData: {a: hunter2}, sops: {}", "decrypt the file first"),
            ("stringData: {a: *hunter2}", "not YAML"),
            ("stringData: {a: !hunter2 x}", "not YAML"),
            ("stringData: {a: !!int hunter2}", "not YAML"),
            ("stringData: {a: hunter2}", "Secret/db a second time"),
        ] {
            let refusal = submit(&[APP, &good, &secret("db", rest)]).unwrap_err();
            assert!(refusal.contains(expected) && !refusal.contains("hunter2"), "{refusal}");
        }
    }

    #[test]
    fn mistakes_in_the_lists_of_a_manifest_are_named() {
        let service = "{apiVersion: v1, kind: Service, name: a}";
        for (field, expected) in [
            ("objects: [{kind: Ingress, name: a}]".to_owned(), "spec.objects[0].apiVersion: found nothing"),
            ("objects: [{apiVersion: v1, kind: Namespace, name: a}]".to_owned(), "an object in a namespace"),
            ("objects: [{apiVersion: v1, kind: Secret, name: ../a}]".to_owned(), "as Kubernetes has them"),
            (
                "objects: [{apiVersion: v1, kind: ServiceAccount, name: default}]".to_owned(),
                "not make itself",
            ),
            (format!("objects: [{service}, {service}]"), "Service/a a second time"),
            ("contents: [{apiVersion: v1, kind: Secret, name: a, digest: x}]".to_owned(), "64 hexadecimal"),
        ] {
            let refusal =
                submit(&[&APP.replace("{codecoapp-", &format!("{{{field}, codecoapp-"))]).unwrap_err();
            assert!(refusal.contains(expected), "{refusal}");
        }
    }

    #[test]
    fn example_uses_all_its_objects() {
        let text = include_str!("../../../deploy/examples/objects/notice-board.yaml");
        let submission = submit(&[text]).unwrap();
        assert_eq!(submission.objects.len(), 3);
        assert_eq!([submission.warnings, submission.apps[0].warnings()].concat(), [""; 0]);
    }
}
