//! Keycloak, a real identity provider, which Maven fetches beside the other build products.

use std::path::{Path, PathBuf};
use std::process::Command;

use codeco_console::local::{self, free_address};
use serde_json::Value;

use crate::{Daemon, until};

const VERSION: &str = "26.4.0";
const SHA_256: &str = "9fe5f9213ecf83f24b53b27409f3e0f20e10edce36aaa0828778a57c80f07a87";
/// Number of a story's usual waits that the start may take. Keycloak first builds itself.
const START_WAITS_MAX: usize = 5;

fn folder() -> PathBuf {
    crate::outside::profile_folder().join("keycloak")
}

fn archive() -> PathBuf {
    folder().join(format!("keycloak-quarkus-dist-{VERSION}.tar.gz"))
}

fn output_of(command: &mut Command) -> Result<String, String> {
    let output = command.output().map_err(|error| format!("{command:?}: {error}"))?;
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    if output.status.success() { Ok(text) } else { Err(text) }
}

pub(crate) fn missing_maven() -> Option<String> {
    let are_present =
        ["java", "mvn"].map(|program| output_of(Command::new(program).arg("--version")).is_ok());
    are_present.contains(&false).then(|| "Maven and Java 17 or newer: apt-get install maven".to_owned())
}

fn is_intact() -> bool {
    output_of(Command::new("sha256sum").arg(archive())).is_ok_and(|line| line.starts_with(SHA_256))
}

/// Fetches the archive, unless it is there.
pub(crate) fn fetch_keycloak() -> Result<(), String> {
    if is_intact() {
        return Ok(());
    }
    println!("fetching Keycloak (160 MB)");
    std::fs::create_dir_all(folder()).map_err(|error| error.to_string())?;
    // The file need not exist.
    let _ = std::fs::remove_file(archive());
    let mut maven = Command::new("mvn");
    maven.args(["--batch-mode", "--quiet", "org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy"]);
    maven.arg(format!("-Dartifact=org.keycloak:keycloak-quarkus-dist:{VERSION}:tar.gz"));
    maven.arg(format!("-DoutputDirectory={}", folder().display()));
    output_of(maven.current_dir(folder()))?;
    if is_intact() { Ok(()) } else { Err(format!("{}: expected the SHA-256 {SHA_256}", archive().display())) }
}

/// A Keycloak on loopback with one realm, which is killed on drop.
#[derive(Debug)]
pub struct Keycloak {
    /// The URL of the realm.
    pub issuer: String,
    _process: Daemon,
}

impl Keycloak {
    /// Unpacks it into `folder`, starts it with `realm`, and waits until that is served.
    ///
    /// # Panics
    /// If it does not start.
    #[must_use]
    pub fn start(folder: &Path, realm: &Value) -> Self {
        output_of(Command::new("tar").arg("-xf").arg(archive()).arg("-C").arg(folder)).expect("an archive");
        let home = folder.join(format!("keycloak-{VERSION}"));
        let name = realm["realm"].as_str().expect("the realm's name");
        let imports = home.join("data/import");
        std::fs::create_dir_all(&imports).expect("a folder");
        std::fs::write(imports.join(format!("{name}-realm.json")), realm.to_string()).expect("a file");
        let address = free_address().expect("a port");
        let arguments = format!(
            "JAVA_OPTS_KC_HEAP=-Xmx512m JAVA_OPTS_APPEND=-XX:TieredStopAtLevel=1 {}/bin/kc.sh start-dev \
             --import-realm --db=dev-mem --cache=local --http-host={} --http-port={}",
            home.display(),
            address.ip(),
            address.port()
        );
        let process = Daemon::start("env", &arguments, &folder.join("keycloak.log"));
        let is_served = || match local::get(address, &format!("/realms/{name}")) {
            Ok((200, _)) => Ok(()),
            other => Err(format!("{other:?}")),
        };
        assert!((0..START_WAITS_MAX).any(|_| until("Keycloak to serve its realm", is_served).is_ok()));
        Self { issuer: format!("http://{address}/realms/{name}"), _process: process }
    }
}
