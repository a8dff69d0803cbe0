//! The files with which a node authenticates itself and a source. They are read for each connection, so they may be
//! replaced. All calls block.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use codeco_fabric::http::trust::{self, ClientIdentity};
use codeco_protocol::text;
use rustls::ClientConfig;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

/// Maximum size of a file, in bytes.
const FILE_BYTES_MAX: usize = 1 << 20;

/// The contents of one folder of credentials. It has no `Debug`, so that no log can show it.
#[derive(Default)]
pub(super) struct Credentials {
    /// The user's name, and the password, which may be empty.
    pub(super) login: Option<(String, String)>,
    pub(super) token: Option<String>,
    /// The authorities in `ca.crt`.
    authorities: Vec<CertificateDer<'static>>,
    /// The client certificate in `tls.crt` and `tls.key`.
    identity: Option<ClientIdentity>,
}

impl Credentials {
    /// Reads the folder `name` in `root`; nothing, without a name. An error names no content.
    pub(super) fn read(root: &Path, name: Option<&str>) -> Result<Self, String> {
        let Some(name) = name else { return Ok(Self::default()) };
        if name.contains('/') || name.starts_with('.') {
            return Err(format!("{name:?} is no name of credentials"));
        }
        let folder = root.join(name);
        let read = |file: &str| match text::read_file(&folder.join(file), FILE_BYTES_MAX) {
            // Editors and `echo` end a file with a line break.
            Ok(text) => Ok(Some(text.trim_end().to_owned())),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(format!("{}: {error}", folder.join(file).display())),
        };
        let login = match (read("username")?, read("password")?) {
            (Some(user), password) => Some((user, password.unwrap_or_default())),
            (None, Some(_)) => return Err(format!("{} has a password and no username", folder.display())),
            (None, None) => None,
        };
        let token = read("token")?;
        let certificates = |file: &str| {
            let Some(pem) = read(file)? else { return Ok(None) };
            match CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<Vec<_>, _>>() {
                Ok(found) if !found.is_empty() => Ok(Some(found)),
                _ => Err(format!("{} is no certificate in PEM", folder.join(file).display())),
            }
        };
        let authorities = certificates("ca.crt")?.unwrap_or_default();
        let identity = match (certificates("tls.crt")?, read("tls.key")?) {
            (Some(chain), Some(pem)) => {
                let key = PrivateKeyDer::from_pem_slice(pem.as_bytes()).map_err(|_| {
                    format!("{} is no unencrypted key in PEM", folder.join("tls.key").display())
                })?;
                Some(ClientIdentity { chain, key })
            }
            (None, None) => None,
            _ => return Err(format!("{} has only one of tls.crt and tls.key", folder.display())),
        };
        if login.is_none() && token.is_none() && authorities.is_empty() && identity.is_none() {
            return Err(format!(
                "{} has none of the files username, token, ca.crt and tls.crt",
                folder.display()
            ));
        }
        Ok(Self { login, token, authorities, identity })
    }

    /// Returns the TLS settings, which trust the folder's authorities, or else the system's.
    pub(super) fn take_tls(&mut self) -> Result<Arc<ClientConfig>, String> {
        let mut roots = std::mem::take(&mut self.authorities);
        if roots.is_empty() {
            roots = trust::system_roots().to_vec();
        }
        if roots.is_empty() {
            return Err(
                "the node knows no authority: put a ca.crt among the class's `credentials`".to_owned()
            );
        }
        trust::tls_config(roots, self.identity.take())
            .map_err(|error| format!("tls.key cannot be used with tls.crt: {error}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(files: &[(&str, &str)]) -> Result<Credentials, String> {
        let root = tempfile::tempdir().unwrap();
        std::fs::create_dir(root.path().join("plant")).unwrap();
        for (name, text) in files {
            std::fs::write(root.path().join("plant").join(name), text).unwrap();
        }
        Credentials::read(root.path(), Some("plant"))
    }

    #[test]
    fn files_are_read_as_editors_save_them() {
        let credentials = read(&[("username", "\u{feff}me\r\n"), ("password", "hunter 2 \n")]).unwrap();
        assert_eq!(credentials.login, Some(("me".to_owned(), "hunter 2".to_owned())));
    }

    #[test]
    fn incomplete_folder_is_named_without_its_content() {
        for (files, expected) in [
            (&[][..], "has none of the files"),
            (&[("password", "hunter2")][..], "no username"),
            (&[("ca.crt", "hunter2")][..], "ca.crt is no certificate"),
        ] {
            let problem = read(files).err().unwrap();
            assert!(problem.contains(expected) && !problem.contains("hunter2"), "{problem}");
        }
        assert!(Credentials::read(Path::new("unused"), Some("../plant")).err().unwrap().contains("no name"));
    }
}
