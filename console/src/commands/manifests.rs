//! Loads manifests from files, directories and standard input. All are validated before any is used.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use clap::Args;
use codeco_protocol::api::{
    API_VERSION, CodecoApp, Documents, FILE_BYTES_MAX, FILE_DOCUMENTS_MAX, KIND, ManifestError, Submission,
    codes, has_no_document, load_objects,
};
use codeco_protocol::ids::Namespace;
use codeco_protocol::objects::{GivenObject, PARCELS_LEN_MAX, PinError};
use codeco_protocol::text;
use serde::Serialize;
use serde_json::Value;

use crate::convert::is_workload;
use crate::failure::{ExitClass, Failure};
use crate::session::Session;

/// Maximum number of applications, and therefore of files, in one command.
const APPS_MAX: usize = FILE_DOCUMENTS_MAX;

/// Maximum size of all files of one command.
const INPUT_BYTES_MAX: usize = 64 * FILE_BYTES_MAX;

/// The content of the files of a command.
pub(super) enum Input {
    /// `CodecoApp` and `SourceClass` documents, with their objects.
    Native(Submission),
    /// Kubernetes workloads and other objects, without any document of CODECO.
    Plain(Vec<Value>),
}

/// The options that name the manifests of a command.
#[derive(Debug, Args)]
pub(super) struct FileArgs {
    /// Manifest file, directory of .yaml, .yml and .json files, or - for standard input. Can be repeated.
    #[arg(short, long = "filename", value_name = "FILE|-|DIR", group = "manifests")]
    files: Vec<PathBuf>,
    /// Also read the subdirectories of a directory.
    #[arg(short = 'R', long, requires = "files")]
    recursive: bool,
    /// Build this kustomization directory with `kustomize` or `kubectl`, and use the result.
    #[arg(short, long, value_name = "DIR", group = "manifests")]
    kustomize: Option<PathBuf>,
}

/// Reads the manifests. Documents of CODECO that name no namespace get `namespace`.
pub(super) fn read_input(
    source: &FileArgs,
    namespace: Option<&Namespace>,
    session: &mut Session<'_>,
) -> Result<Input, Failure> {
    let files = read_files(source, session)?;
    let refusal = match submission_in(&files, namespace) {
        Ok(submission) => return Ok(Input::Native(submission)),
        Err(refusal) => refusal,
    };
    let is_native = |object: &Value| object["apiVersion"] == API_VERSION || object["kind"] == KIND;
    match objects_in(&files) {
        Ok(objects) if objects.iter().any(is_workload) && !objects.iter().any(is_native) => {
            Ok(Input::Plain(objects))
        }
        _ => Err(refusal),
    }
}

/// Returns the path and the text of every file.
fn read_files(source: &FileArgs, session: &mut Session<'_>) -> Result<Vec<(PathBuf, String)>, Failure> {
    if let Some(folder) = &source.kustomize {
        return Ok(vec![(folder.clone(), kustomize(folder)?)]);
    }
    let mut files = Vec::new();
    let mut bytes = 0;
    for file in source.files.iter().map(|path| source.files_of(path)).collect::<Result<Vec<_>, _>>()?.concat()
    {
        let text = read_text(&file, session)?;
        bytes += text.len();
        if bytes > INPUT_BYTES_MAX {
            return Err(Failure::usage(format!("more than {} MiB of manifests", INPUT_BYTES_MAX >> 20))
                .next("split them over several commands"));
        }
        files.push((file, text));
    }
    Ok(files)
}

/// Returns the manifests that a kustomization directory builds.
fn kustomize(folder: &Path) -> Result<String, Failure> {
    let name = folder.display().to_string();
    // A relative path must not be taken for an option or a repository.
    let folder = Path::new(".").join(folder);
    for (program, verb) in [("kustomize", "build"), ("kubectl", "kustomize")] {
        let output = match Command::new(program).arg(verb).arg(&folder).stdin(Stdio::null()).output() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            output => output.map_err(|error| unreadable(&name, &error))?,
        };
        if output.status.success() {
            return text::read(&mut output.stdout.as_slice(), FILE_BYTES_MAX)
                .map_err(|error| unreadable(&name, &error));
        }
        let message =
            format!("`{program} {verb} {name}` failed: {}", String::from_utf8_lossy(&output.stderr).trim());
        return Err(Failure::new(ExitClass::InvalidManifest, codes::INVALID_MANIFEST, message));
    }
    Err(Failure::usage("-k needs `kustomize` or `kubectl` on the PATH")
        .next("install one of them, or build the manifests elsewhere and use `codeco apply -f FILE`"))
}

/// Validates every file. An application may use the objects of any of them.
fn submission_in(files: &[(PathBuf, String)], namespace: Option<&Namespace>) -> Result<Submission, Failure> {
    let mut all = Documents::default();
    let mut errors = Vec::new();
    let mut empty_files = Vec::new();
    let mut file_by_app: BTreeMap<(String, String), &Path> = BTreeMap::new();
    let mut file_by_class: BTreeMap<String, &Path> = BTreeMap::new();
    for (file, text) in files {
        if files.len().max(all.apps.len()) > APPS_MAX {
            return Err(Failure::usage(format!("more than {APPS_MAX} files or applications"))
                .next("split them over several commands"));
        }
        let name = file.display().to_string();
        // A template may render to nothing. If all files are such, the last one fails below.
        if has_no_document(text) && empty_files.len() + 1 < files.len() {
            empty_files.push(format!("{name} holds no document"));
            continue;
        }
        let loaded = Documents::load_in(namespace.map(Namespace::as_str), &name, text);
        // Collect the errors of an invalid file and continue, so that all errors are reported at once.
        let mut documents = loaded.map_err(|file_errors| errors.extend(file_errors)).unwrap_or_default();
        all.take_objects_of(&mut documents);
        for class in documents.classes {
            match file_by_class.insert(class.name().to_owned(), file) {
                None => all.classes.push(class),
                Some(_) if all.classes.contains(&class) => {}
                Some(first) => errors.push(duplicate_error(&name, class.name(), "class", first)),
            }
        }
        for app in documents.apps {
            // `insert` returns the file that has already defined an application of this name, if any.
            match file_by_app.insert((app.metadata.namespace.clone(), app.metadata.name.clone()), file) {
                None => all.apps.push(app),
                // The same file may be given both directly and through its directory.
                Some(_) if all.apps.contains(&app) => {}
                Some(first) => errors.push(duplicate_error(&name, &app.metadata.name, "application", first)),
            }
        }
    }
    if !errors.is_empty() {
        return Err(Failure::manifests(errors));
    }
    let mut submission = all.into_submission().map_err(Failure::manifests)?;
    submission.warnings.append(&mut empty_files);
    Ok(submission)
}

/// Reads the objects of Kubernetes in every file, whatever their kind.
pub(super) fn read_objects(source: &FileArgs, session: &mut Session<'_>) -> Result<Vec<Value>, Failure> {
    objects_in(&read_files(source, session)?)
}

fn objects_in(files: &[(PathBuf, String)]) -> Result<Vec<Value>, Failure> {
    let mut objects = Vec::new();
    for (file, text) in files {
        objects.extend(load_objects(&file.display().to_string(), text).map_err(Failure::manifests)?);
        if objects.len() > FILE_DOCUMENTS_MAX {
            return Err(Failure::usage(format!("more than {FILE_DOCUMENTS_MAX} objects"))
                .next("split them over several commands"));
        }
    }
    Ok(objects)
}

pub(super) fn read_text(file: &Path, session: &mut Session<'_>) -> Result<String, Failure> {
    let name = file.display().to_string();
    let text = if name == "-" {
        text::read(&mut *session.stdin, FILE_BYTES_MAX)
    } else {
        text::read_file(file, FILE_BYTES_MAX)
    };
    text.map_err(|error| unreadable(&name, &error))
}

/// Returns the body of the request for one application, with those of `objects` that it uses. A member before 0.3.0
/// refuses a body with objects, so none is dropped in silence.
pub(super) fn request_body(app: &CodecoApp, objects: &[GivenObject]) -> Result<String, Failure> {
    let own = app.objects_among(objects);
    if own.is_empty() {
        return to_yaml(app);
    }
    // The member would refuse a much larger body before it reads it, and could not name the reason.
    let len: usize = own.iter().map(|object| object.json_len()).sum();
    if len > PARCELS_LEN_MAX {
        let why = PinError::TooLarge(len);
        let failure = Failure::new(ExitClass::InvalidManifest, codes::OBJECT_REFUSED, why.to_string());
        return Err(failure.about(format!("app/{}", app.metadata.name)).next(why.advice()));
    }
    // JSON, because that is the form in which the objects were measured.
    let manifest = serde_json::to_string(app)
        .map_err(|error| Failure::new(ExitClass::Error, codes::OUTPUT, error.to_string()))?;
    let documents = own.iter().map(|object| object.to_document().to_string());
    Ok(std::iter::once(manifest).chain(documents).collect::<Vec<_>>().join("\n"))
}

/// Corrects the advice of a member that takes an object for a faulty application. Only earlier versions do.
pub(super) fn explain_refused_objects(refusal: Failure) -> Failure {
    if refusal.body.details.iter().any(|error| error.document > 1 && error.field == "kind") {
        return refusal.next(
            "objects are propagated only since 0.3.0: upgrade the member that was asked, or leave them out",
        );
    }
    refusal
}

/// Serializes one application. Each is sent in its own request, so the request size limit does not apply to a
/// whole file.
pub(crate) fn to_yaml(manifest: &impl Serialize) -> Result<String, Failure> {
    crate::yaml::to_string(manifest)
        .map_err(|error| Failure::new(ExitClass::Error, codes::OUTPUT, error.to_string()))
}

fn duplicate_error(file: &str, name: &str, kind: &str, first: &Path) -> ManifestError {
    ManifestError {
        file: file.to_owned(),
        document: 0,
        line: None,
        field: "metadata.name".to_owned(),
        found: format!("{name:?} a second time"),
        expected: format!("one document for each {kind}"),
        hint: Some(format!("the other one is in {}", first.display())),
    }
}

impl FileArgs {
    /// Returns the file itself or, for a directory, its manifest files sorted by name.
    fn files_of(&self, path: &Path) -> Result<Vec<PathBuf>, Failure> {
        let name = path.display().to_string();
        if !path.is_dir() {
            return Ok(vec![path.to_owned()]);
        }
        let is_manifest = |path: &PathBuf| {
            let extension = path.extension().and_then(|end| end.to_str()).map(str::to_ascii_lowercase);
            // macOS writes a `._NAME` file beside each file on non-Apple file systems.
            let is_resource_fork =
                path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"._"));
            path.is_file()
                && !is_resource_fork
                && matches!(extension.as_deref(), Some("yaml" | "yml" | "json"))
        };
        let mut files = Vec::new();
        let mut folders = vec![path.to_owned()];
        while let Some(folder) = folders.pop() {
            let unreadable = |error| unreadable(&folder.display().to_string(), &error);
            for entry in std::fs::read_dir(&folder).map_err(unreadable)? {
                let entry = entry.map_err(unreadable)?;
                // Links are not followed, so there is no cycle. Hidden directories such as `.git` hold no manifests.
                let is_folder = entry.file_type().map_err(unreadable)?.is_dir();
                if is_folder && self.recursive && !entry.file_name().as_encoded_bytes().starts_with(b".") {
                    folders.push(entry.path());
                } else if is_manifest(&entry.path()) {
                    files.push(entry.path());
                }
            }
        }
        files.sort();
        if files.is_empty() {
            let message = format!("{name} holds no .yaml, .yml or .json file");
            return Err(Failure::new(ExitClass::NotFound, codes::NOT_FOUND, message)
                .about(name)
                .next("subdirectories are read only with -R"));
        }
        Ok(files)
    }
}

fn unreadable(name: &str, error: &io::Error) -> Failure {
    let failure = |class, code| Failure::new(class, code, format!("cannot read {name}: {error}")).about(name);
    match error.kind() {
        io::ErrorKind::NotFound if name.contains("://") => {
            let message = format!("{name} is an address, but only files can be read");
            Failure::new(ExitClass::NotFound, codes::UNREADABLE_FILE, message)
                .next("fetch it first: curl -fsSL ADDRESS | codeco apply -f -")
        }
        io::ErrorKind::NotFound => failure(ExitClass::NotFound, codes::UNREADABLE_FILE),
        io::ErrorKind::InvalidData => failure(ExitClass::InvalidManifest, codes::INVALID_MANIFEST),
        io::ErrorKind::FileTooLarge => failure(ExitClass::InvalidManifest, codes::INVALID_MANIFEST)
            .next("put fewer applications into one file"),
        _ => failure(ExitClass::Error, codes::UNREADABLE_FILE),
    }
}
