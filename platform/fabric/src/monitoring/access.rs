//! The files with which a member authenticates a server and itself, and the headers that follow from them.

use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use codeco_protocol::text;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use ureq::http::header::AUTHORIZATION;
use ureq::http::{HeaderName, HeaderValue};

use crate::http::headers;

/// Maximum size of a file with authorities, a token or a password, in bytes.
const FILE_BYTES_MAX: usize = 1 << 20;
/// Maximum length of a server's complaint in an error, in characters.
const COMPLAINT_MAX: usize = 200;
/// Length below which a value is not hidden in complaints, because it would occur in ordinary words.
const SECRET_LEN_MIN: usize = 4;
/// The headers that frame a request, and those that no user may change
/// (prometheus.io/docs/specs/prw/remote_write_spec, «Protocol»).
const RESERVED: [&str; 6] = [
    "content-encoding",
    "content-length",
    "content-type",
    "transfer-encoding",
    "user-agent",
    "x-prometheus-remote-write-version",
];

/// The files with which a member authenticates its servers and itself. They are read for each call, so they may
/// be replaced.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Access {
    /// Authorities as PEM, in place of the system's.
    pub ca: Option<PathBuf>,
    /// A bearer token.
    pub token: Option<PathBuf>,
    /// `USER:PASSWORD`, for the scheme Basic (RFC 7617).
    pub basic: Option<PathBuf>,
    /// Further headers, as one `NAME: VALUE` a line.
    pub headers: Option<PathBuf>,
}

/// The content of those files at one call. It has no `Debug`, so that it cannot reach a log.
#[derive(Default)]
pub(super) struct Credentials {
    pub(super) headers: Vec<(HeaderName, HeaderValue)>,
    /// The texts that a server's complaint must not pass on.
    secrets: Vec<String>,
}

fn read(path: &Path) -> Result<String, String> {
    text::read_file(path, FILE_BYTES_MAX).map_err(|error| format!("{}: {error}", path.display()))
}

/// Reads the certificates of a PEM file.
pub(crate) fn authorities(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    Ok(CertificateDer::pem_slice_iter(read(path)?.as_bytes()).filter_map(Result::ok).collect())
}

impl Access {
    /// Reads the files. An error quotes nothing of them.
    pub(super) fn credentials(&self) -> Result<Credentials, String> {
        let mut credentials = Credentials::default();
        if let Some(path) = &self.headers {
            for (name, value) in headers::read(path)? {
                if RESERVED.contains(&name.as_str()) {
                    return Err(format!(
                        "{}: the protocol sets the header {name}; remove it",
                        path.display()
                    ));
                }
                credentials.add(name, value);
            }
        }
        if let Some(path) = &self.token {
            credentials.authorize(path, &format!("Bearer {}", read(path)?.trim()))?;
        }
        if let Some(path) = &self.basic {
            let text = read(path)?;
            // A password may begin or end with a space.
            let pair = text.trim_end_matches(['\r', '\n']);
            let Some((_, password)) = pair.split_once(':').filter(|_| !pair.contains(char::is_control))
            else {
                return Err(format!("{}: expected one line, USER:PASSWORD", path.display()));
            };
            credentials.secrets.push(password.to_owned());
            credentials.authorize(path, &format!("Basic {}", STANDARD.encode(pair)))?;
        }
        // A secret that contains another is hidden first.
        credentials.secrets.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
        Ok(credentials)
    }
}

impl Credentials {
    fn add(&mut self, name: HeaderName, value: HeaderValue) {
        let text = String::from_utf8_lossy(value.as_bytes());
        // The first of several words is a scheme, such as `Bearer`.
        let secret = text.split_once(' ').map_or(&*text, |(_, rest)| rest).to_owned();
        self.secrets.push(secret);
        self.headers.push((name, value));
    }

    /// Adds the header `Authorization`, whose `value` comes from the file `path`.
    fn authorize(&mut self, path: &Path, value: &str) -> Result<(), String> {
        if self.headers.iter().any(|(name, _)| *name == AUTHORIZATION) {
            return Err(format!("{}: the file of headers has Authorization too; keep one", path.display()));
        }
        let mut value =
            HeaderValue::from_str(value).map_err(|_| format!("{}: expected one line", path.display()))?;
        value.set_sensitive(true);
        self.add(AUTHORIZATION, value);
        Ok(())
    }

    /// Returns the start of a server's complaint as one line. Some servers repeat the credentials that they refuse.
    pub(super) fn quote(&self, complaint: &str) -> String {
        let secrets = self.secrets.iter().filter(|secret| secret.len() >= SECRET_LEN_MIN);
        let hidden = secrets.fold(complaint.to_owned(), |text, secret| text.replace(secret.as_str(), "***"));
        hidden.trim().chars().map(|c| if c.is_control() { ' ' } else { c }).take(COMPLAINT_MAX).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrong_file_is_named_and_not_quoted() {
        let folder = tempfile::tempdir().unwrap();
        let file = |name: &str, text: &str| {
            let path = folder.path().join(name);
            std::fs::write(&path, text).unwrap();
            Some(path)
        };
        let twice = Access {
            headers: file("e", "Authorization: Key hunter2"),
            basic: file("f", "me:hunter2"),
            ..Access::default()
        };
        for (access, expected) in [
            (Access { basic: file("a", "hunter2\n"), ..Access::default() }, "a: expected one line, USER:"),
            (Access { basic: file("b", "me:x\nyou:hunter2"), ..Access::default() }, "b: expected one line"),
            (Access { token: file("c", "hunter2\nmore"), ..Access::default() }, "c: expected one line"),
            (
                Access { headers: file("d", "Content-Type: hunter2"), ..Access::default() },
                "content-type; remove",
            ),
            (twice, "f: the file of headers has Authorization too"),
        ] {
            let error = access.credentials().err().unwrap();
            assert!(error.contains(expected) && !error.contains("hunter2"), "{error}");
        }
    }
}
