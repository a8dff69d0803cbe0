//! Registries without TLS or with an authority of their own. containerd learns of them from a folder for each
//! (containerd/docs/hosts.md), and the hub, which pins tags, from its options.

use std::io;
use std::path::{Path, PathBuf};

use clap::Args;
use codeco_protocol::text;
use toml::{Table, Value};

use super::unit::restart_containerd;
use super::{failed, refused};
use crate::failure::Failure;
use crate::session::Session;

const CONTAINERD_FOLDER: &str = "/etc/containerd";
const CRI_PLUGIN: &str = "io.containerd.grpc.v1.cri";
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

    /// Returns the folder in which containerd looks for registries. containerd 1 has none until its file names one.
    fn hosts_folder(&mut self, folder: &Path) -> Result<PathBuf, Failure> {
        let (path, usual) = (folder.join("config.toml"), folder.join("certs.d"));
        let by_hand = |why: &str| {
            let remedy =
                format!("set `config_path = {:?}` for CRI's registries in it", usual.display().to_string());
            refused(format!("{} {why}", path.display()), &remedy)
        };
        let old =
            Some(read(&path)?).filter(|old| !old.is_empty()).unwrap_or_else(|| "version = 2\n".to_owned());
        let table = old.parse::<Table>().map_err(|_| by_hand("is no TOML"))?;
        let registry = [CRI_PLUGIN, "io.containerd.cri.v1.images"]
            .into_iter()
            .find_map(|plugin| table.get("plugins")?.get(plugin)?.get("registry"));
        let named = registry.and_then(|registry| registry.get("config_path")?.as_str()?.split(':').next());
        match (named.filter(|named| !named.is_empty()), table.get("version").and_then(Value::as_integer)) {
            (Some(named), _) => Ok(named.into()),
            (None, Some(3..)) => Ok(usual),
            (None, Some(2)) if registry.is_none() => {
                let value = Value::from(usual.display().to_string());
                let new = format!("{old}\n[plugins.\"{CRI_PLUGIN}\".registry]\n  config_path = {value}\n");
                new.parse::<Table>().map_err(|_| by_hand("cannot be extended"))?;
                self.files.push((path, new));
                self.restarts_containerd = true;
                Ok(usual)
            }
            (None, _) => {
                Err(by_hand("names no folder for registries, and has settings that may conflict with one"))
            }
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.files.is_empty()
    }

    pub(super) fn carry_out(&self, session: &mut Session<'_>) -> Result<(), Failure> {
        for (path, content) in &self.files {
            let outcome = if path.exists() { "is extended" } else { "is written" };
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

        fs::write(&config, format!("{debian}[plugins.\"{CRI_PLUGIN}\".registry.mirrors]\n")).unwrap();
        assert!(args.plan_in(folder.path()).unwrap_err().to_text().contains("config_path"));
        assert!(parse_host("../box").is_err());
    }

    #[test]
    fn registry_is_not_ignored_in_silence() {
        let mut args = RegistryArgs { plain_registry: Vec::new(), registry_ca: Vec::new() };
        assert_eq!(args.warning_without_images(), None);
        args.plain_registry.push("box:5000".to_owned());
        assert!(args.warning_without_images().is_some());
    }
}
