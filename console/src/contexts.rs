//! Contexts: the hub to connect to, the certificate authority to trust, and the token to use.
//!
//! All contexts are in one file, `$CODECO_CONFIG` or `~/.config/codeco/contexts.yaml`. The file holds tokens,
//! so only its owner may read it. It is replaced atomically.

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use codeco_protocol::api::{codes, load_single};
use codeco_protocol::text;
use codeco_transport::identity::{FileError, read_private, write_private};
use serde::{Deserialize, Serialize};

use crate::failure::{ExitClass, Failure};

/// Maximum size of the file, in bytes. Enough for hundreds of contexts.
const FILE_LEN_MAX: u64 = 1 << 20;

/// Address and credentials of one hub.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Context {
    /// Name of the context.
    pub(crate) name: String,
    /// URL of the hub: `https://host:port`.
    pub(crate) server: String,
    /// Certificate of the fleet's authority, in PEM. No other authority is trusted.
    pub(crate) ca: String,
    /// API token.
    pub(crate) token: String,
    /// URLs of other members of the fleet, tried in turn when the hub is unreachable.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) members: Vec<String>,
}

impl Context {
    /// Returns the role named in the token (`codeco-api.ROLE.…`). For display only; the hub decides the
    /// actual role.
    pub(crate) fn role(&self) -> &str {
        self.token.split('.').nth(1).unwrap_or("unknown")
    }
}

/// All contexts of a file.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Contexts {
    /// Name of the current context.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) current: Option<String>,
    /// All saved contexts.
    #[serde(default)]
    pub(crate) contexts: Vec<Context>,
}

/// Returns the default path of the contexts file.
pub(crate) fn default_path() -> PathBuf {
    let env_path = |name| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let config = env_path("XDG_CONFIG_HOME").or_else(|| env_path("HOME").map(|home| home.join(".config")));
    config.unwrap_or_else(|| PathBuf::from(".config")).join("codeco").join("contexts.yaml")
}

/// Saves `context`, replacing any of the same name, and makes it current. Atomic and durable.
///
/// # Errors
/// The file cannot be read or replaced. It is unchanged in that case.
pub(crate) fn save_and_use(path: &Path, context: Context) -> Result<(), Failure> {
    let mut contexts = Contexts::load(path)?;
    contexts.current = Some(context.name.clone());
    match contexts.contexts.iter_mut().find(|saved| saved.name == context.name) {
        Some(saved) => *saved = context,
        None => contexts.contexts.push(context),
    }
    contexts.save(path)
}

impl Contexts {
    /// Reads the file. A missing file yields no contexts.
    pub(crate) fn load(path: &Path) -> Result<Self, Failure> {
        let content = match read_private(path, FILE_LEN_MAX) {
            Ok(content) => content,
            Err(error) if error.is_not_found() => return Ok(Self::default()),
            Err(error) => return Err(file_failure(&error)),
        };
        Self::parse(&content).map_err(|error| {
            let message = format!("{} is not a valid contexts file: {error}", path.display());
            Failure::new(ExitClass::Error, codes::CONTEXTS, message)
                .next("correct it, or move it away and start `codeco dev`, which writes a new one")
        })
    }

    pub(crate) fn parse(content: &[u8]) -> Result<Self, String> {
        let text = text::decode(content).map_err(|error| error.to_string())?;
        Ok(load_single(&text)?.unwrap_or_default())
    }

    /// Replaces the file.
    pub(crate) fn save(&self, path: &Path) -> Result<(), Failure> {
        let text = crate::yaml::to_string(self)
            .map_err(|error| Failure::new(ExitClass::Error, codes::CONTEXTS, error.to_string()))?;
        if let Some(folder) = path.parent().filter(|folder| !folder.as_os_str().is_empty()) {
            DirBuilder::new().recursive(true).mode(0o700).create(folder).map_err(|error| {
                let message = format!("cannot make the folder {}: {error}", folder.display());
                Failure::new(ExitClass::Error, codes::CONTEXTS, message)
            })?;
        }
        write_private(path, text.as_bytes()).map_err(|error| file_failure(&error))
    }

    /// Returns the context called `name`, or the current context.
    pub(crate) fn pick(&self, name: Option<&str>, path: &Path) -> Result<&Context, Failure> {
        let wanted = name.or(self.current.as_deref()).ok_or_else(|| {
            let message = format!("no context is in use: {} names none", path.display());
            let is_node = self.contexts.is_empty() && Path::new(crate::setup::node::FILE).exists();
            Failure::new(ExitClass::Usage, codes::NO_CONTEXT, message).next(if is_node {
                "a node has none of its own: give the output of `codeco hub --config /etc/codeco/hub.toml \
                 --print-access` on the hub to `codeco context import -`"
            } else {
                "start a fleet with `codeco dev`, or pick a context with `codeco context use NAME`"
            })
        })?;
        self.contexts.iter().find(|context| context.name == wanted).ok_or_else(|| {
            let names: Vec<&str> = self.contexts.iter().map(|context| context.name.as_str()).collect();
            let available = if names.is_empty() { "there are none".into() } else { names.join(", ") };
            Failure::not_found(format!("context/{wanted}"))
                .next(format!("contexts in {}: {available}", path.display()))
        })
    }
}

fn file_failure(error: &FileError) -> Failure {
    Failure::new(ExitClass::Error, codes::CONTEXTS, error.to_string())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn context(name: &str, token: &str) -> Context {
        let (server, ca) = ("https://127.0.0.1:1".to_owned(), "PEM".to_owned());
        Context { name: name.to_owned(), server, ca, token: token.to_owned(), members: Vec::new() }
    }

    #[test]
    fn context_is_replaced_by_name_and_saved_privately() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("deep").join("contexts.yaml");
        save_and_use(&path, context("dev", "codeco-api.admin.1")).unwrap();
        save_and_use(&path, context("prod", "codeco-api.viewer.2")).unwrap();
        save_and_use(&path, context("dev", "codeco-api.operator.3")).unwrap();
        let contexts = Contexts::load(&path).unwrap();
        assert_eq!(contexts.current.as_deref(), Some("dev"));
        assert_eq!(contexts.contexts.len(), 2);
        assert_eq!(contexts.pick(None, &path).unwrap().role(), "operator");
        assert_eq!(contexts.pick(Some("prod"), &path).unwrap().role(), "viewer");
        let mode = |path: &Path| std::fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!((mode(&path), mode(path.parent().unwrap())), (0o600, 0o700));
    }

    #[test]
    fn context_file_readable_by_others_is_refused_with_a_chmod_hint() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("contexts.yaml");
        save_and_use(&path, context("dev", "t")).unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o644)).unwrap();
        let failure = Contexts::load(&path).unwrap_err();
        assert!(failure.body.message.contains("chmod 600"), "{failure:?}");
    }

    #[test]
    fn context_lookup_failure_lists_the_available_contexts() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("contexts.yaml");
        let empty = Contexts::load(&path).unwrap();
        assert_eq!(empty.pick(None, &path).unwrap_err().class, ExitClass::Usage);
        save_and_use(&path, context("dev", "t")).unwrap();
        let failure = Contexts::load(&path).unwrap().pick(Some("deb"), &path).unwrap_err();
        assert_eq!(failure.class, ExitClass::NotFound);
        assert!(failure.to_text().contains("dev"), "{}", failure.to_text());
    }

    #[test]
    fn file_is_read_like_a_manifest_and_joined_files_lose_no_context() {
        let file = "contexts:\n- &a {name: a, server: s, ca: c, token: t}\n- {<<: *a, name: b}\n";
        let read = Contexts::parse(format!("\u{feff}# mine\n---\n{file}---\n").as_bytes()).unwrap();
        assert_eq!(read.pick(Some("b"), Path::new("")).unwrap().server, "s");
        assert_eq!(Contexts::parse(b"# none yet\n"), Ok(Contexts::default()));
        assert!(Contexts::parse(file.repeat(2).as_bytes()).unwrap_err().contains("given twice"));
        assert!(
            Contexts::parse([file, file].join("---\n").as_bytes()).unwrap_err().contains("second document")
        );
    }
}
