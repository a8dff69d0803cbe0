//! Registries without TLS or with an authority of their own. containerd learns of them from a folder for each
//! (containerd/docs/hosts.md), and the hub, which pins tags, from its options.

use std::io;
use std::path::{Path, PathBuf};

use clap::Args;
use codeco_protocol::text;
use toml::Value;
use toml_edit::{DocumentMut, Item, TableLike};

use super::unit::restart_containerd;
use super::{failed, refused};
use crate::failure::Failure;
use crate::session::Session;

const CONTAINERD_FOLDER: &str = "/etc/containerd";
const CRI_PLUGIN: &str = "io.containerd.grpc.v1.cri";
/// The plugin that has the registries from version 3 of the file on.
const IMAGES_PLUGIN: &str = "io.containerd.cri.v1.images";
/// The authorities of all registries, for the hub.
const HUB_AUTHORITIES: &str = "/etc/codeco/registry-ca.pem";
const FILE_LEN_MAX: usize = 1 << 20;

/// Options that name registries.
#[derive(Debug, Args)]
pub(super) struct RegistryArgs {
    /// Reach this registry over plain HTTP. Can be repeated.
    #[arg(long, value_name = "HOST:PORT", value_parser = parse_host)]
    plain_registry: Vec<String>,
    /// Trust the CA certificate in this PEM file for a registry. Can be repeated.
    #[arg(long, value_name = "HOST:PORT=FILE", value_parser = parse_authority)]
    registry_ca: Vec<Authority>,
}

#[derive(Debug, Clone)]
struct Authority {
    host: String,
    pem: String,
}

fn parse_host(text: &str) -> Result<String, String> {
    let is_host = text.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '[')
        && text.chars().all(|c| c.is_ascii_alphanumeric() || ".-:[]".contains(c));
    is_host
        .then(|| text.to_owned())
        .ok_or_else(|| "expected a host, as it stands in an image's name".to_owned())
}

fn parse_authority(argument: &str) -> Result<Authority, String> {
    let (host, file) = argument.split_once('=').ok_or("expected HOST:PORT=FILE")?;
    let pem = text::read_file(Path::new(file), FILE_LEN_MAX).map_err(|error| format!("{file}: {error}"))?;
    if !pem.contains("-----BEGIN CERTIFICATE-----") || pem.contains("PRIVATE KEY-----") {
        return Err(format!("{file} must hold certificates in PEM, and no key"));
    }
    Ok(Authority { host: parse_host(host)?, pem: format!("{}\n", pem.trim_end()) })
}

/// Files that are to be written or extended.
#[derive(Debug, Default)]
pub(super) struct RegistryPlan {
    files: Vec<(PathBuf, String)>,
    restarts_containerd: bool,
}

/// Reads a file. A missing one is empty.
fn read(path: &Path) -> Result<String, Failure> {
    match text::read_file(path, FILE_LEN_MAX) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(String::new()),
        read => read.map_err(|error| refused(format!("{}: {error}", path.display()), "correct the file")),
    }
}

impl RegistryArgs {
    /// Returns the keys for the hub's file, as `KEY=VALUE`.
    pub(super) fn hub_settings(&self) -> Vec<String> {
        let urls: Vec<String> = self.plain_registry.iter().map(|host| format!("http://{host}")).collect();
        let plain = (!urls.is_empty()).then(|| format!("registries={}", Value::from(urls)));
        let authorities = (!self.registry_ca.is_empty()).then(|| format!("registry-ca={HUB_AUTHORITIES}"));
        plain.into_iter().chain(authorities).collect()
    }

    fn is_empty(&self) -> bool {
        self.plain_registry.is_empty() && self.registry_ca.is_empty()
    }

    /// Returns the warning for a node that runs no images, if a registry is named.
    pub(super) fn warning_without_images(&self) -> Option<String> {
        let warning = "this node pulls no images, so it is told of no registry; name them again with --runtime containers";
        (!self.is_empty()).then(|| warning.to_owned())
    }

    pub(super) fn plan_for_hub(&self) -> Result<RegistryPlan, Failure> {
        let mut plan = RegistryPlan::default();
        plan.trust(Path::new(HUB_AUTHORITIES), &self.registry_ca)?;
        Ok(plan)
    }

    pub(super) fn plan_for_containerd(&self) -> Result<RegistryPlan, Failure> {
        self.plan_in(Path::new(CONTAINERD_FOLDER))
    }

    fn plan_in(&self, folder: &Path) -> Result<RegistryPlan, Failure> {
        let mut plan = RegistryPlan::default();
        if self.is_empty() {
            return Ok(plan);
        }
        let hosts = plan.hosts_folder(folder)?;
        for host in &self.plain_registry {
            // containerd 1.6 ignores a file without the table (github.com/containerd/containerd/issues/10027).
            let (path, server) =
                (hosts.join(host).join("hosts.toml"), format!("server = \"http://{host}\"\n[host]\n"));
            match read(&path)? {
                old if old.is_empty() => plan.files.push((path, server)),
                old if old.contains(&format!("\"http://{host}\"")) => {}
                _ => {
                    return Err(refused(
                        format!("{} has other settings", path.display()),
                        "edit or remove it",
                    ));
                }
            }
        }
        for Authority { host, .. } in &self.registry_ca {
            let of_host = self.registry_ca.iter().filter(|other| other.host == *host);
            plan.trust(&hosts.join(host).join("ca.crt"), of_host)?;
        }
        Ok(plan)
    }
}

impl RegistryPlan {
    /// Adds the authorities that a file lacks.
    fn trust<'a>(
        &mut self,
        path: &Path,
        all: impl IntoIterator<Item = &'a Authority>,
    ) -> Result<(), Failure> {
        let old = read(path)?;
        let new: String =
            all.into_iter().map(|it| it.pem.as_str()).filter(|pem| !old.contains(pem)).collect();
        if !new.is_empty() {
            self.files.push((path.to_owned(), format!("{old}\n{new}")));
        }
        Ok(())
    }

    /// Returns the folder in which containerd looks for registries, and has its file name exactly that one. Up to 2.1
    /// there is no default. From 2.2 on it is a list, which pulls take for one path (containerd's issue 12808).
    fn hosts_folder(&mut self, folder: &Path) -> Result<PathBuf, Failure> {
        let (path, usual) = (folder.join("config.toml"), folder.join("certs.d").display().to_string());
        let by_hand = |why: &str| {
            let remedy = format!("set `config_path = {usual:?}` for CRI's registries in it");
            refused(format!("{} {why}", path.display()), &remedy)
        };
        let old =
            Some(read(&path)?).filter(|old| !old.is_empty()).unwrap_or_else(|| "version = 2\n".to_owned());
        let mut file = old.parse::<DocumentMut>().map_err(|_| by_hand("is no TOML"))?;
        let plugin = match file.get("version").and_then(Item::as_integer) {
            Some(2) => CRI_PLUGIN,
            Some(3..) => IMAGES_PLUGIN,
            _ => "cri",
        };
        let mut registry: &mut dyn TableLike = file.as_table_mut();
        for key in ["plugins", plugin, "registry"] {
            let mut implicit = toml_edit::Table::new();
            implicit.set_implicit(true);
            let inner = registry.entry(key).or_insert(implicit.into()).as_table_like_mut();
            registry = inner.ok_or_else(|| by_hand("cannot be extended"))?;
        }
        let named = registry.get("config_path").and_then(Item::as_str).unwrap_or_default();
        if !named.is_empty() && !named.contains(':') {
            return Ok(named.into());
        }
        if !named.is_empty() && named != format!("{usual}:/etc/docker/certs.d") {
            return Err(by_hand("names several folders for registries"));
        }
        // containerd does not start with one of these beside a folder.
        let is_set =
            |key: &str| registry.get(key).and_then(Item::as_table_like).is_some_and(|it| !it.is_empty());
        if is_set("mirrors") || is_set("configs") {
            return Err(by_hand(
                "names no folder for registries, and has settings that may conflict with one",
            ));
        }
        registry.insert("config_path", toml_edit::value(&usual));
        self.files.push((path, file.to_string()));
        self.restarts_containerd = true;
        Ok(usual.into())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.files.is_empty()
    }

    pub(super) fn carry_out(&self, session: &mut Session<'_>) -> Result<(), Failure> {
        for (path, content) in &self.files {
            let outcome = if path.exists() { "is updated" } else { "is written" };
            super::config_file::replace(path, content)
                .map_err(|error| failed(format!("{}: {error}", path.display())))?;
            writeln!(session.stderr, "{} {outcome}", path.display())?;
        }
        if self.restarts_containerd {
            restart_containerd()?;
            writeln!(session.stderr, "containerd is restarted")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn containerd_gets_a_folder_for_registries_once_and_keeps_its_own_settings() {
        let folder = tempfile::tempdir().unwrap();
        let config = folder.path().join("config.toml");
        let args = RegistryArgs { plain_registry: vec!["box:5000".to_owned()], registry_ca: Vec::new() };
        let debian = format!("version = 2\n[plugins.\"{CRI_PLUGIN}\".cni]\nbin_dir = \"/usr/lib/cni\"\n");
        fs::write(&config, &debian).unwrap();

        let plan = args.plan_in(folder.path()).unwrap();
        assert!(plan.restarts_containerd);
        for (path, content) in &plan.files {
            crate::setup::config_file::replace(path, content).unwrap();
        }
        assert!(read(&config).unwrap().starts_with(&debian));
        let hosts = read(&folder.path().join("certs.d/box:5000/hosts.toml")).unwrap();
        assert_eq!(hosts, "server = \"http://box:5000\"\n[host]\n");
        assert!(args.plan_in(folder.path()).unwrap().is_empty());

        fs::write(&config, format!("{debian}[plugins.\"{CRI_PLUGIN}\".registry.mirrors.a]\n")).unwrap();
        assert!(args.plan_in(folder.path()).unwrap_err().to_text().contains("config_path"));
        assert!(parse_host("../box").is_err());
    }

    #[test]
    fn default_files_of_containerd_2_get_exactly_one_folder() {
        let folder = tempfile::tempdir().unwrap();
        let (config, usual) = (folder.path().join("config.toml"), folder.path().join("certs.d"));
        let args = RegistryArgs { plain_registry: vec!["box:5000".to_owned()], registry_ca: Vec::new() };
        let plan_with = |value: &str| {
            let text = format!(
                "# mine\nversion = 3\n[plugins.'{IMAGES_PLUGIN}'.registry]\nconfig_path = '{value}'\n"
            );
            fs::write(&config, text).unwrap();
            args.plan_in(folder.path())
        };

        for default in [String::new(), format!("{}:/etc/docker/certs.d", usual.display())] {
            let (path, text) = plan_with(&default).unwrap().files.remove(0);
            let file: toml::Table = text.parse().unwrap();
            assert_eq!(file["plugins"][IMAGES_PLUGIN]["registry"]["config_path"].as_str(), usual.to_str());
            assert!(path == config && text.starts_with("# mine"), "{text}");
        }
        assert!(plan_with("/one:/other").unwrap_err().to_text().contains("several folders"));
        assert!(!plan_with("/one").unwrap().restarts_containerd);
    }

    #[test]
    fn registry_is_not_ignored_in_silence() {
        let mut args = RegistryArgs { plain_registry: Vec::new(), registry_ca: Vec::new() };
        assert_eq!(args.warning_without_images(), None);
        args.plain_registry.push("box:5000".to_owned());
        assert!(args.warning_without_images().is_some());
    }
}
