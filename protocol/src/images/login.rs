//! The logins of a pull secret, matched with an image as the kubelet does
//! (kubernetes/pkg/credentialprovider/keyring.go).

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use serde_json::Value;

use super::{DOCKER_HUB, Reference};
use crate::objects::Parcel;

/// The keys under which Secrets of the two types for registries hold their file.
const KEYS: [&str; 2] = [".dockerconfigjson", ".dockercfg"];

/// An account at a registry. `Debug` omits the password.
#[derive(Clone, PartialEq, Eq)]
pub struct Login {
    /// The account's name.
    pub username: String,
    /// Its password or access token.
    pub password: String,
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Login").field("username", &self.username).finish_non_exhaustive()
    }
}

impl Login {
    /// Returns the logins that a travelling Secret has for `image`.
    #[must_use]
    pub fn all_for(image: &Reference, secret: &Parcel) -> Vec<Self> {
        let files = secret.files();
        KEYS.iter().filter_map(|key| files.get(*key)).flat_map(|json| Self::all_in(image, json)).collect()
    }

    /// Returns the logins for `image` in one of Docker's files, that with the most specific key first.
    #[must_use]
    pub fn all_in(image: &Reference, json: &[u8]) -> Vec<Self> {
        let file: Value = serde_json::from_slice(json).unwrap_or_default();
        let entries = file.get("auths").unwrap_or(&file).as_object().into_iter().flatten();
        let mut matching: Vec<_> = entries.filter(|(key, _)| is_meant_for(key, image)).collect();
        matching.sort_by_key(|(key, _)| std::cmp::Reverse(without_scheme(key).to_owned()));
        matching.into_iter().filter_map(|(_, entry)| Self::read(entry)).collect()
    }

    /// Returns the value of the header `Authorization` (RFC 7617).
    #[must_use]
    pub fn basic(&self) -> String {
        format!("Basic {}", STANDARD.encode(format!("{}:{}", self.username, self.password)))
    }

    fn read(entry: &Value) -> Option<Self> {
        let Some(auth) = entry["auth"].as_str().filter(|auth| !auth.is_empty()) else {
            let username = entry["username"].as_str()?.to_owned();
            return Some(Self { username, password: entry["password"].as_str()?.to_owned() });
        };
        let text = String::from_utf8(STANDARD_NO_PAD.decode(auth.trim().trim_end_matches('=')).ok()?).ok()?;
        let (username, password) = text.split_once(':')?;
        Some(Self { username: username.to_owned(), password: password.to_owned() })
    }
}

fn without_scheme(key: &str) -> &str {
    key.strip_prefix("https://").or_else(|| key.strip_prefix("http://")).unwrap_or(key)
}

fn is_meant_for(key: &str, image: &Reference) -> bool {
    let key = without_scheme(key);
    let (host, path) = key.split_once('/').unwrap_or((key, ""));
    // `docker login` writes the version of the API into the key.
    let path = path.strip_prefix("v1/").or_else(|| path.strip_prefix("v2/")).unwrap_or(path);
    let host = if host == "index.docker.io" { DOCKER_HUB } else { host };
    let (patterns, port) = labels_and_port(host);
    let (labels, image_port) = labels_and_port(&image.registry);
    port == image_port
        && patterns.len() == labels.len()
        && patterns.iter().zip(labels).all(|(pattern, label)| matches_label(pattern, label))
        && image.repository.starts_with(path)
}

fn labels_and_port(name: &str) -> (Vec<&str>, &str) {
    let (host, port) = name.rsplit_once(':').unwrap_or((name, ""));
    (host.split('.').collect(), port)
}

/// A pattern may have one `*`, which stands for any part of one label.
fn matches_label(pattern: &str, label: &str) -> bool {
    match pattern.split_once('*') {
        Some((start, end)) => label.strip_prefix(start).is_some_and(|rest| rest.ends_with(end)),
        None => pattern == label,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn login_goes_only_to_the_registry_and_path_of_its_key() {
        let entry = |name: &str| json!({"username": name, "password": "p"});
        let file = json!({"auths": {
            "https://index.docker.io/v1/": {"auth": STANDARD.encode("hub:p:q")},
            "*.corp.example": entry("any"),
            "r.corp.example/team": entry("team"),
            "r.example:5000": entry("port"),
        }});
        for (image, expected) in [
            ("nginx", &["hub"][..]),
            ("r.corp.example/team/web", &["team", "any"]),
            ("r.corp.example/other", &["any"]),
            ("a.b.corp.example/web", &[]),
            ("r.example:5000/web", &["port"]),
            ("r.example/web", &[]),
        ] {
            for file in [&file, &file["auths"]] {
                let logins = Login::all_in(&Reference::parse(image).unwrap(), file.to_string().as_bytes());
                assert_eq!(logins.iter().map(|it| &*it.username).collect::<Vec<_>>(), expected, "{image}");
            }
        }
    }
}
