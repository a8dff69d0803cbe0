//! Reads `spec.images`, and the `programs` of a service.

use std::collections::BTreeSet;

use super::fields::UniqueNames;
use super::{Fields, Node};
use crate::api::programs::is_program_name;
use crate::api::{DOCUMENT_VALUES_MAX, FetchedProgram, PROGRAMS_MAX, PinnedImage};
use crate::images::{Reference, is_host_and_port, is_image_digest};
use crate::objects::Digest;

/// The architectures of Linux as nodes label themselves (go.dev/doc/install/source).
const ARCHITECTURES: [&str; 8] = ["amd64", "arm64", "arm", "386", "riscv64", "ppc64le", "s390x", "loong64"];
const URL_LEN_MAX: usize = 2048;

/// Reads a text, and reports it unless it `is_valid`.
fn text_if(node: &Node<'_>, expected: &str, is_valid: impl Fn(&str) -> bool) -> Option<String> {
    let text = node.text()?;
    if !is_valid(&text) {
        node.report_expected(expected);
    }
    Some(text)
}

pub(super) fn read_images(spec: &Fields<'_>) -> Option<Vec<PinnedImage>> {
    let mut names = UniqueNames::default();
    let read = |node: &Node<'_>| {
        let fields = node.object()?;
        fields.reject_unknown(&["name", "digest"], &[], &[]);
        let expected = "an image without a digest, as the pod spec writes it";
        let is_tag = |text: &str| Reference::parse(text).is_some_and(|image| image.digest.is_none());
        let name = text_if(&fields.require("name", expected)?, expected, is_tag)?;
        names.check(&fields, "name", &name, "entry of spec.images");
        let expected = "sha256: and 64 hexadecimal digits in lower case";
        let digest = fields.get("digest").and_then(|node| text_if(&node, expected, is_image_digest));
        Some(PinnedImage { name, digest })
    };
    Some(spec.get("images")?.list(DOCUMENT_VALUES_MAX).iter().filter_map(read).collect())
}

pub(super) fn read_programs(service: &Fields<'_>) -> Vec<FetchedProgram> {
    let mut seen = BTreeSet::new();
    let read = |node: &Node<'_>| {
        let program = read_program(&node.object()?)?;
        if !seen.insert((program.name.clone(), program.architecture.clone())) {
            let found = format!("{} a second time", super::quoted(&program.name));
            node.report.add(&node.path, found, "one entry for each name and architecture", None);
        }
        Some(program)
    };
    service.get("programs").map_or_default(|list| list.list(PROGRAMS_MAX)).iter().filter_map(read).collect()
}

fn read_program(fields: &Fields<'_>) -> Option<FetchedProgram> {
    let misplaced = [("checksum", "did you mean \"sha256\"?"), ("arch", "did you mean \"architecture\"?")];
    fields.reject_unknown(&["name", "architecture", "url", "sha256"], &[], &misplaced);
    let required = |key: &str, expected: &str, is_valid: fn(&str) -> bool| {
        text_if(&fields.require(key, expected)?, expected, is_valid)
    };
    let expected = "the name by which commands call it: at most 64 letters, digits, '-', '_' or '.'";
    let name = required("name", expected, is_program_name);
    let architecture = fields.get("architecture").and_then(|node| node.one_of(&ARCHITECTURES));
    let url = fields.require("url", "the URL of the file").and_then(|node| read_url(&node));
    let expected = "the 64 hexadecimal digits that sha256sum prints for the file";
    let sha256 = required("sha256", expected, |text| text.parse::<Digest>().is_ok());
    Some(FetchedProgram {
        name: name?,
        architecture: architecture.map(str::to_owned),
        url: url?,
        sha256: sha256?,
    })
}

/// The URL is never quoted, because it may have a password.
fn read_url(node: &Node<'_>) -> Option<String> {
    let url = node.text()?;
    let rest = url.strip_prefix("https://").or_else(|| url.strip_prefix("http://"));
    let (found, expected) = match rest.and_then(|rest| rest.split(['/', '?', '#']).next()) {
        None => ("another kind of text", "a URL that begins with https:// or http://"),
        Some(host) if host.contains('@') => {
            ("a URL with a user", "none, because every viewer reads the manifest")
        }
        Some(host) if !is_host_and_port(host) => ("a URL without a valid host", "a host name or an address"),
        Some(_) if url.len() > URL_LEN_MAX || !url.bytes().all(|byte| byte.is_ascii_graphic()) => {
            ("another URL", "at most 2048 ASCII characters without blanks")
        }
        Some(_) => return Some(url),
    };
    node.report.add(&node.path, found, expected, None);
    None
}
