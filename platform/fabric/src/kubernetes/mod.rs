//! Kubernetes clients, and leader election among the processes that act in one cluster.

mod diagnosis;
pub mod lease;
pub mod websocket;

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use axum::http::{HeaderValue, header};
use codeco_protocol::backoff::{Backoff, Retries};
use codeco_protocol::units::Micros;
use hyper_rustls::{FixedServerNameResolver, HttpsConnectorBuilder};
use hyper_timeout::TimeoutConnector;
use hyper_util::client::legacy::Client as HttpClient;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use kube::client::retry::RetryPolicy;
use kube::client::{Body, ConfigExt as _};
use kube::config::{AuthInfo, KubeConfigOptions, Kubeconfig};
use kube::{Client, Config};
use tower::ServiceBuilder;
use tower::retry::RetryLayer;

use crate::monitoring::authorities;
pub use diagnosis::{check_api_server, with_causes};

/// Used instead of a kubeconfig path to select the cluster of this process's own pod.
pub const IN_CLUSTER: &str = "in-cluster";

/// The name of this program in the API server's log.
const USER_AGENT: &str = concat!("codeco/", env!("CARGO_PKG_VERSION"));

/// Interval between HTTP/2 keep-alive pings, as in client-go. Without pings, a watch would not notice that
/// its API server has silently disappeared.
const PING_EVERY: Duration = Duration::from_secs(30);
/// Timeout of a keep-alive ping, as in client-go.
const PING_MAX: Duration = Duration::from_secs(15);

/// Returns a client for the cluster in a kubeconfig file, or for that of this process's own pod
/// (`in-cluster`). Sends no request yet.
///
/// # Errors
/// A description of the problem with the file or with the pod's service account.
pub async fn client(source: &str) -> Result<Client, String> {
    client_as(USER_AGENT, source).await
}

/// Like `client`, but with `program` as the user agent.
///
/// # Errors
/// As [`client`].
pub async fn client_as(program: &'static str, source: &str) -> Result<Client, String> {
    new_client(program, source, None).await
}

/// Like `client`. If the way leads through a proxy, the authorities in the file `proxy_ca` are trusted too.
///
/// # Errors
/// As [`client`].
pub async fn client_behind_proxy(source: &str, proxy_ca: Option<&Path>) -> Result<Client, String> {
    new_client(USER_AGENT, source, proxy_ca).await
}

/// The way in which a kubelet is trusted. Only a verified one sees the process's own token.
#[derive(Debug)]
pub enum KubeletTrust<'a> {
    /// Its certificate must be from an authority in this file.
    Authorities(&'a Path),
    /// Its certificate must be from the cluster's authority.
    ClusterAuthority,
    /// Any certificate is accepted, and the kubelet gets only this token.
    Unverified(String),
}

/// Returns a client for the kubelet at `address`, in the cluster of `source`.
///
/// # Errors
/// As [`client`].
pub async fn kubelet_client(
    source: &str,
    address: SocketAddr,
    trust: KubeletTrust<'_>,
) -> Result<Client, String> {
    let mut config = load_config(USER_AGENT, source).await?;
    config.cluster_url =
        format!("https://{address}").parse().map_err(|error| format!("{address}: {error}"))?;
    config.accept_invalid_certs = false;
    match trust {
        KubeletTrust::Authorities(file) => {
            config.root_cert = Some(authorities(file)?.iter().map(|der| der.to_vec()).collect());
            config.root_cert_file = None;
        }
        // TLS discloses nothing of a client certificate that a false kubelet could use.
        KubeletTrust::ClusterAuthority => config.accept_invalid_certs = !has_bearer_secret(&config.auth_info),
        KubeletTrust::Unverified(token) => {
            config.auth_info = AuthInfo { token: Some(token.into()), ..AuthInfo::default() };
            config.accept_invalid_certs = true;
        }
    }
    if config.accept_invalid_certs {
        // Without a list, kube loads the system's authorities, and fails in an image, which has none.
        config.root_cert = Some(Vec::new());
        config.root_cert_file = None;
    }
    config.tls_server_name = None;
    config.default_retry = false;
    connect(config)
}

fn has_bearer_secret(user: &AuthInfo) -> bool {
    user.token.is_some()
        || user.token_file.is_some()
        || user.password.is_some()
        || user.exec.is_some()
        || user.auth_provider.is_some()
}

/// Returns a client whose connections can become a [`websocket`]. Kube's default one speaks only HTTP/1.1.
///
/// # Errors
/// As [`client`].
pub async fn upgrading_client(source: &str) -> Result<Client, String> {
    let mut config = load_config(USER_AGENT, source).await?;
    // A shell may be idle for hours, and a command may leave its input unread.
    config.read_timeout = None;
    config.write_timeout = None;
    config.default_retry = false;
    Client::try_from(config).map_err(|error| error.to_string())
}

async fn load_config(program: &'static str, source: &str) -> Result<Config, String> {
    let mut config = if source == IN_CLUSTER {
        Config::incluster().map_err(|error| error.to_string())?
    } else {
        let file = Kubeconfig::read_from(source).map_err(|error| error.to_string())?;
        let options = KubeConfigOptions::default();
        Config::from_custom_kubeconfig(file, &options).await.map_err(|error| error.to_string())?
    };
    config.headers.push((header::USER_AGENT, HeaderValue::from_static(program)));
    Ok(config)
}

async fn new_client(program: &'static str, source: &str, proxy_ca: Option<&Path>) -> Result<Client, String> {
    let mut config = load_config(program, source).await?;
    // Only kube's default client supports proxies, so use it if one is configured.
    if config.proxy_url.is_some() {
        if let Some(path) = proxy_ca {
            config
                .root_cert
                .get_or_insert_default()
                .extend(authorities(path)?.iter().map(|der| der.to_vec()));
        }
        return Client::try_from(config).map_err(|error| error.to_string());
    }
    connect(config)
}

/// Returns a client whose requests and watches share one HTTP/2 connection, as in Kubernetes' own programs.
/// With one connection per request in flight, the API server would hold five or more for every node, and a
/// burst of requests would start with as many handshakes.
fn connect(config: Config) -> Result<Client, String> {
    let tls = config.rustls_client_config().map_err(|error| error.to_string())?;
    let mut connector = HttpsConnectorBuilder::new().with_tls_config(tls).https_or_http();
    if let Some(name) = config.tls_server_name.clone() {
        let name = name.try_into().map_err(|error| format!("tls-server-name: {error}"))?;
        connector = connector.with_server_name_resolver(FixedServerNameResolver::new(name));
    }
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    tcp.set_nodelay(true);
    let mut connector = TimeoutConnector::new(connector.enable_all_versions().wrap_connector(tcp));
    connector.set_connect_timeout(config.connect_timeout);
    connector.set_read_timeout(config.read_timeout);
    connector.set_write_timeout(config.write_timeout);
    let http: HttpClient<_, Body> = HttpClient::builder(TokioExecutor::new())
        .pool_timer(TokioTimer::new())
        .timer(TokioTimer::new())
        .http2_keep_alive_interval(PING_EVERY)
        .http2_keep_alive_timeout(PING_MAX)
        .build(connector);
    let service = ServiceBuilder::new()
        .layer(config.base_uri_layer())
        .option_layer(config.default_retry.then(|| RetryLayer::new(RetryPolicy::server_retry())))
        .option_layer(config.auth_layer().map_err(|error| error.to_string())?)
        .layer(config.extra_headers_layer().map_err(|error| error.to_string())?)
        .map_err(tower::BoxError::from)
        .service(http);
    Ok(Client::new(service, config.default_namespace))
}

/// Back-off for restarting a watch on an unreachable API server. Kube's default grows to a minute, during
/// which a recovered cluster would still be considered unreachable.
#[derive(Debug)]
pub struct WatchBackoff(Retries);

impl WatchBackoff {
    const FIRST: Micros = Micros::from_millis(500);

    /// Creates a back-off that doubles up to `longest`. Choose a longer limit if many processes watch.
    #[must_use]
    pub fn within(longest: Duration) -> Self {
        Self(Retries::new(Backoff { first: Self::FIRST, max: longest.into() }))
    }
}

impl Iterator for WatchBackoff {
    type Item = Duration;

    fn next(&mut self) -> Option<Duration> {
        // Jitter, so that processes do not all retry at once.
        Some(self.0.next_wait().mul_f64(0.5 + fastrand::f64() / 2.0))
    }
}

impl kube::runtime::utils::Backoff for WatchBackoff {
    fn reset(&mut self) {
        self.0.reset();
    }
}
