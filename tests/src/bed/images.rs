//! The images of the bed's nodes, and a registry that asks for a password.

use std::fs;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

use serde_json::{Value, json};

use super::{Bed, HUB_NODE, deploy, run};
use crate::netlab::OwnNetwork;
use crate::real_node::{pack_image, spawn, write};
use crate::{IMAGE, TestError, program, until};

/// The tag of the images of hub and agent. `boot.sh` names it too.
pub(super) const TAG: &str = "bed";

const USER: &str = "team";
const PASSWORD: &str = "open-sesame";
/// [`PASSWORD`] by bcrypt, the only hash that the registry reads.
const PASSWORD_HASH: &str = "$2b$04$0o0aMv2Orsc8N1jmLPpRdeJSLuMU4dv/hLvwlnJpHBQ25D5jmuUQq";

/// A folder with the program under test and the archives of all images.
#[derive(Debug)]
pub(super) struct Images {
    folder: PathBuf,
    /// The archive of [`IMAGE`].
    shell: PathBuf,
}

impl Images {
    /// Hub and agents run `daemons`. The command is always today's.
    pub(super) fn pack(folder: &Path, daemons: &Path) -> Result<Self, TestError> {
        fs::create_dir_all(folder).map_err(TestError::file(folder))?;
        let this = Self { folder: folder.to_owned(), shell: pack_image(folder)? };
        // Symbols are half of a debug program, and each node hashes and unpacks its image.
        run(Command::new("strip").arg("-o").arg(this.command()).arg(program()), "")?;
        let daemons = if daemons == Path::new(&program()) { this.command() } else { daemons.to_owned() };
        for name in ["codeco-hub", "codeco-agent"] {
            this.pack_program(&daemons, name, TAG)?;
        }
        Ok(this)
    }

    /// Packs a program as the image `NAME:TAG` unless that exists, and returns its archive.
    pub(super) fn pack_program(&self, program: &Path, name: &str, tag: &str) -> Result<PathBuf, TestError> {
        let (folder, archive) = (self.folder.join(tag), self.archive(name, tag));
        if !archive.exists() {
            fs::create_dir_all(&folder).map_err(TestError::file(&folder))?;
            let link = folder.join(name);
            std::os::unix::fs::symlink(program, &link).map_err(TestError::file(&link))?;
            run(
                Command::new(deploy("images/pack")).arg(link).arg(format!("{name}:{tag}")).arg(&archive),
                "",
            )?;
        }
        Ok(archive)
    }

    fn archive(&self, name: &str, tag: &str) -> PathBuf {
        self.folder.join(tag).join(name).with_extension("tar")
    }

    /// The command `codeco`.
    pub(super) fn command(&self) -> PathBuf {
        self.folder.join("codeco")
    }

    /// The archives that a node imports.
    pub(super) fn archives(&self, runs_hub: bool) -> Vec<PathBuf> {
        vec![self.shell.clone(), self.archive(if runs_hub { "codeco-hub" } else { "codeco-agent" }, TAG)]
    }
}

/// Debian's `docker-registry` in the bed's network. It ends on drop.
#[derive(Debug)]
pub struct Registry(Child);

impl Registry {
    /// Host and port of the registry.
    #[must_use]
    pub fn address() -> String {
        format!("{}:5000", OwnNetwork::ADDRESS)
    }

    /// The name of the registry's only image, which has the content of [`IMAGE`].
    #[must_use]
    pub fn image() -> String {
        format!("{}/team/box:1", Self::address())
    }

    /// Starts the registry, and pushes its image.
    ///
    /// # Errors
    /// [`TestError`].
    pub fn start(bed: &Bed) -> Result<Self, TestError> {
        let folder = bed.folder().join("registry");
        fs::create_dir_all(&folder).map_err(TestError::file(&folder))?;
        let users = write(&folder, "users", &format!("{USER}:{PASSWORD_HASH}\n"))?;
        let settings = json!({
            "version": "0.1",
            "storage": {"filesystem": {"rootdirectory": folder}},
            "http": {"addr": Self::address()},
            "auth": {"htpasswd": {"realm": "bed", "path": users}},
        });
        let settings = write(&folder, "settings.yaml", &settings.to_string())?;
        let arguments = ["serve".to_owned(), settings.display().to_string()];
        let this = Self(spawn(Path::new("docker-registry"), &arguments, &folder)?);
        until("the registry listens", || {
            TcpStream::connect(Self::address()).map_err(|error| error.to_string())
        })?;
        let user = format!("--user={USER}:{PASSWORD}");
        let push = ["ctr", "-n", "k8s.io", "images", "push", "--plain-http", &user, &Self::image(), IMAGE];
        bed.node(HUB_NODE).run(&push)?;
        Ok(this)
    }

    /// Returns a Secret with which a pod may pull from the registry.
    #[must_use]
    pub fn pull_secret(name: &str) -> Value {
        let access = json!({"auths": {(Self::address()): {"username": USER, "password": PASSWORD}}});
        json!({
            "apiVersion": "v1", "kind": "Secret", "metadata": {"name": name},
            "type": "kubernetes.io/dockerconfigjson", "stringData": {".dockerconfigjson": access.to_string()},
        })
    }
}

impl Drop for Registry {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
