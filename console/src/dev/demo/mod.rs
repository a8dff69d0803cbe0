//! The demo application: three HTTP services in two clusters, and a load balancer that shows who answered.

mod balancer;
mod replica;

use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use axum::response::{IntoResponse as _, Response};
use serde::{Deserialize, Serialize};

use crate::local::free_tcp;
pub(super) use balancer::Balancer;
pub(super) use replica::ReplicaArgs;

const TEMPLATE: &str = include_str!("media-streaming.yaml");
const PORTS_FILE: &str = "demo-ports.json";
/// A link to this binary. The stored application names the link, so it survives a move of the binary.
const BINARY_LINK: &str = "codeco";
const HANDLERS_MAX: usize = 16;
/// The service that clients call.
pub(crate) const FRONT_SERVICE: &str = "edge-cache";
/// The port of every service on Kubernetes.
pub(crate) const POD_PORT: u16 = 8080;

/// The demo's ports. They differ between fleets, so that several can run on one machine.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
struct Ports {
    page: u16,
    cache: u16,
    transcoder: u16,
    origin: u16,
}

/// Fills in the template for a fleet of this shape. `command` is a JSON list.
fn manifest(ports: Ports, command: &str, clusters: u32, nodes: u32) -> String {
    TEMPLATE
        .replace("{{origin}}", &ports.origin.to_string())
        .replace("{{transcoder}}", &ports.transcoder.to_string())
        .replace("{{cache}}", &ports.cache.to_string())
        // Each replica of a service needs a node for its port, and a drain needs a spare one.
        .replace("{{replicas}}", if nodes > 2 { "2" } else { "1" })
        .replace("{{cache-site}}", if clusters > 1 { "edge-2" } else { "edge-1" })
        .replace("{{command}}", command)
}

/// Returns the demo as a `CodecoApp` for one Kubernetes cluster. `image` has the `codeco` binary.
pub(crate) fn manifest_for_pods(image: &str) -> io::Result<serde_json::Value> {
    let ports = Ports { page: POD_PORT, cache: POD_PORT, transcoder: POD_PORT, origin: POD_PORT };
    // `kubectl port-forward` connects to a pod's loopback.
    let text = manifest(ports, r#"["/codeco", "dev", "demo-server"]"#, 1, 1).replace("$(POD_IP)", "0.0.0.0");
    let mut app: serde_json::Value = serde_yaml_ng::from_str(&text).map_err(io::Error::other)?;
    app["metadata"]["namespace"] = "default".into();
    for service in app["spec"]["codecoapp-msspec"].as_array_mut().into_iter().flatten() {
        service["podspec"]["containers"][0]["image"] = image.into();
    }
    Ok(app)
}

/// Calls the demo, and returns the replicas that have answered.
pub(crate) fn describe_call(address: SocketAddr) -> io::Result<String> {
    let replicas: Vec<String> =
        replica::call(&address.to_string())?.into_iter().map(|hop| hop.replica).collect();
    Ok(replicas.join(" → "))
}

/// The demo's files in a fleet's state folder.
pub(super) struct Demo {
    folder: PathBuf,
}

impl Demo {
    /// Links this binary into the state folder. Call it before the agents start their stored replicas.
    pub(super) fn prepare(state: &Path) -> io::Result<Self> {
        let folder = state.join("demo");
        fs::create_dir_all(&folder)?;
        let link = folder.join(BINARY_LINK);
        if link.is_symlink() {
            fs::remove_file(&link)?;
        }
        std::os::unix::fs::symlink(std::env::current_exe()?, link)?;
        Ok(Self { folder })
    }

    /// Chooses ports, and saves the manifest for a fleet of this shape. Returns its path and its text.
    pub(super) fn write_manifest(&self, clusters: u32, nodes: u32) -> io::Result<(String, String)> {
        let free = || free_tcp().map_err(io::Error::other);
        let ports = Ports { page: free()?, cache: free()?, transcoder: free()?, origin: free()? };
        let mut command = crate::own_command()?;
        command[0] = self.folder.join(BINARY_LINK).into();
        command.extend(["dev".into(), "demo-server".into()]);
        let command: Vec<_> = command.iter().map(|word| word.to_string_lossy()).collect();
        let text = manifest(ports, &serde_json::to_string(&command)?, clusters, nodes);
        let path = self.folder.join("media-streaming.yaml");
        fs::write(&path, &text)?;
        fs::write(self.folder.join(PORTS_FILE), serde_json::to_vec(&ports)?)?;
        Ok((path.display().to_string(), text))
    }

    /// Starts the load balancer. Returns `None` if the demo was never applied to this fleet.
    pub(super) fn start_balancer(&self) -> io::Result<Option<Arc<Balancer>>> {
        let path = self.folder.join(PORTS_FILE);
        if !path.exists() {
            return Ok(None);
        }
        Balancer::start(serde_json::from_slice(&fs::read(path)?)?).map(Some)
    }
}

/// Answers `GET /` with a blocking handler, until the process exits.
fn serve(
    listener: TcpListener,
    handler: impl Fn() -> Response + Clone + Send + Sync + 'static,
) -> io::Result<()> {
    let answer = move || async move {
        let response = tokio::task::spawn_blocking(handler).await;
        response.unwrap_or_else(|_| axum::http::StatusCode::INTERNAL_SERVER_ERROR.into_response())
    };
    let router = axum::Router::new().route("/", axum::routing::get(answer));
    listener.set_nonblocking(true)?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .max_blocking_threads(HANDLERS_MAX)
        .enable_all()
        .build()?;
    runtime.block_on(async { axum::serve(tokio::net::TcpListener::from_std(listener)?, router).await })
}
