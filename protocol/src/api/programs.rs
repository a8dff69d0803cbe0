//! The field `programs` of a service: the files that a node with the runtime `process` fetches in place of an image.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::Serialize;

use crate::extension::{Content, ExtensionError, numbers};
use crate::objects::Digest;
use crate::workload::WorkloadSpec;

/// Maximum number of entries in the `programs` of a service.
pub const PROGRAMS_MAX: usize = 32;
const NAME_LEN_MAX: usize = 64;

/// An executable file on a web server. The containers of the service find it in their `PATH`.
#[derive(Clone, PartialEq, Eq, Serialize, JsonSchema, prost::Message)]
#[serde(rename_all = "camelCase")]
pub struct FetchedProgram {
    /// Name of the executable on the `PATH`.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Node architecture that this file is for, such as `arm64`. Defaults to all that have no entry of their
    /// own. Placement ignores it, so use a `nodeSelector` if an architecture is missing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[prost(string, optional, tag = "2")]
    pub architecture: Option<String>,
    /// An `https` or `http` URL, which every viewer can read. The agent trusts the system's certificate
    /// authorities, uses its HTTPS proxy, follows up to five redirects and sends no credentials. In a
    /// `baseline` namespace, the URL and all redirects must use `https`.
    #[prost(string, tag = "3")]
    pub url: String,
    /// SHA-256 of the file, as 64 hexadecimal digits.
    #[prost(string, tag = "4")]
    pub sha256: String,
}

/// The file that one node takes for a program.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProgramFile {
    /// The program's name, which is safe as that of a file and does not begin with a dot.
    pub name: String,
    /// Its URL.
    pub url: String,
    /// Its SHA-256.
    pub checksum: Digest,
}

#[derive(Clone, PartialEq, prost::Message)]
struct ProgramsField {
    #[prost(message, repeated, tag = "1")]
    entries: Vec<FetchedProgram>,
}

impl Content for ProgramsField {
    const NUMBER: u16 = numbers::PROGRAMS;
}

pub(super) fn is_program_name(text: &str) -> bool {
    text.len() <= NAME_LEN_MAX
        && text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-'))
}

impl ProgramFile {
    /// Returns the file of each of `programs` for a node of `architecture`.
    ///
    /// # Errors
    /// The name of a program that has no valid entry for it.
    pub fn choose(programs: &[FetchedProgram], architecture: &str) -> Result<Vec<Self>, String> {
        let programs = &programs[..programs.len().min(PROGRAMS_MAX)];
        let names: BTreeSet<&str> = programs.iter().map(|program| program.name.as_str()).collect();
        let choose = |name: &str| {
            let with = |wanted: Option<&str>| {
                programs.iter().find(|it| it.name == name && it.architecture.as_deref() == wanted)
            };
            let entry = with(Some(architecture)).or_else(|| with(None)).filter(|_| is_program_name(name))?;
            Some(Self { name: name.to_owned(), url: entry.url.clone(), checksum: entry.sha256.parse().ok()? })
        };
        names.into_iter().map(|name| choose(name).ok_or_else(|| name.to_owned())).collect()
    }
}

impl WorkloadSpec {
    /// Returns the entries of the service's `programs`.
    #[must_use]
    pub fn programs(&self) -> Vec<FetchedProgram> {
        self.extensions.get::<ProgramsField>().ok().flatten().unwrap_or_default().entries
    }

    /// An empty list leaves no trace in the specification.
    pub(super) fn set_programs(&mut self, programs: &[FetchedProgram]) -> Result<(), ExtensionError> {
        if programs.is_empty() {
            return Ok(());
        }
        self.extensions.set(&ProgramsField { entries: programs.to_vec() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::{ManifestError, load_manifests};

    fn workload(programs: &str) -> Result<WorkloadSpec, Vec<ManifestError>> {
        let text = format!(
            "{{apiVersion: codeco.he-codeco.eu/v1alpha1, kind: CodecoApp, metadata: {{name: a}}, spec: \
             {{codecoapp-msspec: [{{serviceName: s, programs: [{}], \
             podspec: {{containers: [{{name: c, command: [web]}}]}}}}]}}}}",
            programs.replace("SUM", &"a".repeat(64))
        );
        Ok(load_manifests("a.yaml", &text)?.remove(0).resolve(1)?.services.remove(0).workload)
    }

    #[test]
    fn node_takes_the_file_of_its_architecture_and_the_pod_spec_stays_as_it_is() {
        let own = "{name: web, architecture: arm64, url: 'https://f.example/arm', sha256: SUM}";
        let both =
            workload(&format!("{{name: web, url: 'https://f.example/any', sha256: SUM}}, {own}")).unwrap();
        let url = |architecture| ProgramFile::choose(&both.programs(), architecture).unwrap().remove(0).url;
        assert_eq!([url("arm64"), url("amd64")], ["https://f.example/arm", "https://f.example/any"]);
        assert_eq!(ProgramFile::choose(&workload(own).unwrap().programs(), "amd64"), Err("web".to_owned()));
        let without = workload("").unwrap();
        assert_eq!(both.pod_spec_json, without.pod_spec_json);
        assert!(without.extensions.is_empty());
        assert_ne!(both.program(), without.program());
    }

    #[test]
    fn mistake_in_an_entry_names_its_field_and_no_password() {
        let entry = "{name: web, url: 'https://f.example/a', sha256: SUM}";
        for (programs, field) in [
            (entry.replace(", sha256: SUM", ""), "sha256"),
            (entry.replace("SUM", "abc"), "sha256"),
            (entry.replace("web", "../web"), "name"),
            (entry.replace("https", "file"), "url"),
            (entry.replace("//", "//me:hunter2@"), "url"),
            (entry.replace("url", "architecture: x86_64, url"), "architecture"),
            (format!("{entry}, {entry}"), "programs[1]"),
        ] {
            let errors = workload(&programs).unwrap_err();
            assert!(
                errors[0].field.ends_with(field) && !format!("{errors:?}").contains("hunter2"),
                "{errors:?}"
            );
        }
    }
}
