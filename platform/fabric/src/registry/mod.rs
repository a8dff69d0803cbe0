//! Asks a registry for the digest of a tag (OCI distribution specification 1.1, «Pulling manifests» and «Checking if
//! content exists in the registry»).

mod challenge;
mod lookup;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::path::PathBuf;

use codeco_protocol::images::{DOCKER_HUB, is_host_and_port};
use codeco_protocol::passwords::without_passwords;
use serde::{Deserialize, Serialize};

pub use challenge::Challenge;
pub use lookup::LookupError;

use crate::http::proxy;
use crate::process::ConfigError;

/// The fleets in which a home pins tags.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, clap::ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PinImages {
    /// If a node has the runtime `containers`.
    #[default]
    Auto,
    /// In any fleet.
    Always,
    /// Ask no registry.
    Never,
}

/// A member's settings for registries.
#[derive(Debug, Clone, Default)]
pub struct Registries {
    /// The fleets in which it pins tags.
    pub pin_images: PinImages,
    /// The URL for each registry that is not asked at `https://NAME`.
    urls: BTreeMap<String, String>,
    /// PEM file with authorities besides the system's.
    ca: Option<PathBuf>,
}

impl Registries {
    /// Reads the values of `--registry`, each `URL` or `NAME=URL`.
    ///
    /// # Errors
    /// [`ConfigError`].
    pub fn new(pin_images: PinImages, entries: &[String], ca: Option<PathBuf>) -> Result<Self, ConfigError> {
        let mut urls = BTreeMap::new();
        for entry in entries {
            let invalid = |expected: &str| ConfigError::Value {
                field: "registry",
                found: format!("{:?}", without_passwords(entry)),
                expected: expected.to_owned(),
            };
            let (name, url) = read_entry(entry)
                .ok_or_else(|| invalid("URL or NAME=URL, such as docker.io=https://mirror.example:5000"))?;
            if urls.insert(name.to_owned(), url).is_some() {
                return Err(invalid("one entry for each registry"));
            }
        }
        Ok(Self { pin_images, urls, ca })
    }

    /// Returns the URL in front of a repository's name; `None` for a registry on the loopback address, which is another one on
    /// each node.
    fn url_of(&self, registry: &str) -> Option<String> {
        match self.urls.get(registry) {
            Some(url) => Some(url.clone()),
            None if registry == DOCKER_HUB => Some("https://registry-1.docker.io/v2".to_owned()),
            None => Some(format!("https://{registry}/v2")).filter(|url| !proxy::is_loopback(url)),
        }
    }
}

/// Returns the registry's name, and the URL in front of its repositories. A mirror may keep them below a path, as
/// Harbor's proxy caches do; it may be written with or without `/v2`.
fn read_entry(entry: &str) -> Option<(&str, String)> {
    let (name, url) = entry.split_once('=').map_or((None, entry), |(name, url)| (Some(name), url));
    let (scheme, rest) = url.split_once("://").filter(|(scheme, _)| ["http", "https"].contains(scheme))?;
    let mut parts = rest.split('/').filter(|part| !part.is_empty()).peekable();
    let host = parts.next()?;
    parts.next_if_eq(&"v2");
    let path: String = parts.flat_map(|part| ["/", part]).collect();
    let is_plain_path = path.chars().all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c));
    if !is_plain_path || (name.is_none() && !path.is_empty()) {
        return None;
    }
    let name = name.unwrap_or(host);
    (is_host_and_port(host) && is_host_and_port(name)).then(|| (name, format!("{scheme}://{host}/v2{path}")))
}
