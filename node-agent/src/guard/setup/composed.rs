//! Volumes that no folder of the node has as they are: those with travelling content, with `items`, or `projected`
//! ones. Their files are written to memory that only the container has mounted. The rules are those of Kubernetes'
//! core/v1 `SecretVolumeSource`, `ProjectedVolumeSource` and `KeyToPath`.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Component, Path, PathBuf};

use serde_json::Value;

use super::user::User;
use super::walk::open_trusted;
use super::{CONFIG_MAPS, NodeFiles, SECRETS, items, key_files};

/// Modes without `defaultMode`. A secret is closed to other users, unlike in Kubernetes, because processes have no
/// container around them.
const SECRET_MODE: u32 = 0o400;
const CONFIG_MAP_MODE: u32 = 0o644;

struct KeyFile {
    content: Vec<u8>,
    mode: u32,
}

/// The files of a volume, by their path in it. `Debug` hides them.
#[derive(Default)]
pub(super) struct Composed(BTreeMap<PathBuf, KeyFile>);

impl std::fmt::Debug for Composed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.0.keys()).finish()
    }
}

/// A secret or config map in a volume.
struct Source<'a> {
    kind: &'static str,
    name: &'a Value,
    spec: &'a Value,
}

impl<'a> Source<'a> {
    /// Reads a volume or a projection. They differ in the field that names a secret.
    fn of(parent: &'a Value, secret_field: &str) -> Option<Self> {
        let (secret, config_map) = (&parent["secret"], &parent["configMap"]);
        if secret.is_object() {
            Some(Self { kind: SECRETS, name: &secret[secret_field], spec: secret })
        } else {
            config_map.is_object().then(|| Self {
                kind: CONFIG_MAPS,
                name: &config_map["name"],
                spec: config_map,
            })
        }
    }

    fn is_optional(&self) -> bool {
        self.spec["optional"] == true
    }

    fn keys(&self, files: &NodeFiles<'_>) -> Result<BTreeMap<String, Vec<u8>>, String> {
        if let Some(keys) = files.travelled(self.kind, self.name)? {
            return Ok(keys);
        }
        let folder = files.folder_of(self.kind, self.name)?;
        match key_files::read_keys(&folder) {
            Ok(keys) => Ok(keys),
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(format!("{}: {error}", folder.display()))
            }
            Err(_) if self.is_optional() => Ok(BTreeMap::new()),
            Err(_) => Err(key_files::missing(self.kind, self.spec, &folder)),
        }
    }
}

fn mode_of(value: &Value) -> Option<u32> {
    value.as_u64().and_then(|mode| u32::try_from(mode & 0o777).ok())
}

impl Composed {
    /// Returns the files of `volume`, or `None` if it is of another kind or a folder of the node can be mounted.
    pub(super) fn of(volume: &Value, files: &NodeFiles<'_>) -> Result<Option<Self>, String> {
        let mut composed = Self::default();
        if let Some(source) = Source::of(volume, "secretName") {
            if items(source.spec, "items").next().is_none()
                && files.travelled(source.kind, source.name)?.is_none()
            {
                return Ok(None);
            }
            composed.add(&source, mode_of(&source.spec["defaultMode"]), files)?;
        } else if volume["projected"].is_object() {
            for (_, projection) in items(&volume["projected"], "sources") {
                let source =
                    Source::of(projection, "name").ok_or("only secrets and config maps are projected")?;
                composed.add(&source, mode_of(&volume["projected"]["defaultMode"]), files)?;
            }
        } else {
            return Ok(None);
        }
        Ok(Some(composed))
    }

    fn add(
        &mut self,
        source: &Source<'_>,
        default_mode: Option<u32>,
        files: &NodeFiles<'_>,
    ) -> Result<(), String> {
        let keys = source.keys(files)?;
        let mode = default_mode.unwrap_or(if source.kind == SECRETS { SECRET_MODE } else { CONFIG_MAP_MODE });
        if items(source.spec, "items").next().is_none() {
            self.0.extend(
                keys.into_iter().map(|(key, content)| (PathBuf::from(key), KeyFile { content, mode })),
            );
            return key_files::check_size(self.0.len(), self.bytes()).map_err(|error| error.to_string());
        }
        for (_, item) in items(source.spec, "items") {
            let path = Path::new(item["path"].as_str().unwrap_or_default());
            let steps = || path.components().filter(|step| *step != Component::CurDir);
            if steps().next().is_none() || !steps().all(|step| matches!(step, Component::Normal(_))) {
                return Err(format!("the path {} of an item is not inside its volume", item["path"]));
            }
            let content = match item["key"].as_str().and_then(|key| keys.get(key)) {
                Some(content) => content.clone(),
                None if source.is_optional() => continue,
                None => return Err(format!("{} has no key {}", source.name, item["key"])),
            };
            self.0
                .insert(steps().collect(), KeyFile { content, mode: mode_of(&item["mode"]).unwrap_or(mode) });
            key_files::check_size(self.0.len(), self.bytes()).map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    fn bytes(&self) -> u64 {
        self.0.values().map(|file| file.content.len() as u64).sum()
    }

    /// Writes the files for `user`, and opens their folder. This process must have its own mount namespace.
    pub(super) fn write(&self, user: Option<User>, node_folder: &Path) -> io::Result<OwnedFd> {
        let volume = key_files::stage(node_folder)?;
        let hand_over = |path: &Path, mode| {
            fs::set_permissions(path, Permissions::from_mode(mode))?;
            user.map_or(Ok(()), |user| user.take(open_trusted(path)?))
        };
        fs::create_dir(&volume)?;
        hand_over(&volume, 0o755)?;
        for (path, file) in &self.0 {
            let mut target = volume.clone();
            for step in path.components() {
                if !target.exists() {
                    fs::create_dir(&target)?;
                    hand_over(&target, 0o755)?;
                }
                target.push(step);
            }
            fs::write(&target, &file.content)?;
            hand_over(&target, file.mode)?;
        }
        open_trusted(&volume)
    }
}
