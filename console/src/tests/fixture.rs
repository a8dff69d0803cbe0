//! A server on loopback with a context for each role.

use std::ffi::OsString;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use codeco_hub::api::{
    ApiRole, ApiServer, ApiTokens, Limits, RefusalReason, RefusalReport, Refusals, tls_config,
};
use codeco_protocol::ids::{Identity, MemberId, Role};
use codeco_transport::identity::{
    CERTIFICATE_LIFETIME, Ca, Credentials, CredentialsSlot, MemberKey, TrustClock, TrustDomain, Validity,
    certificate_pem,
};
use rustls::pki_types::ServerName;
use rustls::{ClientConnection, StreamOwned};
use tokio::runtime::Runtime;
use tokio::sync::{mpsc, oneshot};

use super::fake_fleet::FakeFleet;
use crate::client::tls::client_config;
use crate::contexts::{Context, save_and_use};
use crate::failure::ExitClass;
use crate::run;
use crate::session::Session;

/// Timeout for an event that must happen. Only a failing test waits this long.
const TEST_TIMEOUT: Duration = Duration::from_secs(30);

/// An API server in front of a fake fleet, and a contexts file that points to it.
pub(super) struct Fixture {
    runtime: Option<Runtime>,
    // Dropping this sender makes the server shut down.
    stop: Option<oneshot::Sender<()>>,
    // Completes once the server has stopped.
    pub(super) ended: Option<oneshot::Receiver<()>>,
    pub(super) address: SocketAddr,
    pub(super) fleet: Arc<FakeFleet>,
    pub(super) tokens: Arc<ApiTokens>,
    // Counts the requests and connections that the server has refused.
    pub(super) refusals: Arc<Refusals>,
    // Receives the reports of those refusals.
    pub(super) reports: mpsc::Receiver<RefusalReport>,
    pub(super) ca_pem: String,
    pub(super) folder: tempfile::TempDir,
    // Milliseconds by which the server's clock is ahead.
    pub(super) ahead_ms: Arc<std::sync::atomic::AtomicU64>,
}

/// The exit class and output of one invocation.
pub(super) struct CommandOutput {
    pub(super) class: ExitClass,
    pub(super) stdout: String,
    pub(super) stderr: String,
}

impl Fixture {
    pub(super) fn new() -> Self {
        Self::with(Limits::default(), Role::Hub)
    }

    /// Starts a server whose certificate has the given `role`.
    pub(super) fn with(limits: Limits, role: Role) -> Self {
        let now = TrustClock::system().now();
        let ca = Ca::create(&TrustDomain::new("fleet.example").unwrap(), now).unwrap();
        let key = MemberKey::generate().unwrap();
        let identity = Identity { role, id: MemberId(1) };
        let validity = Validity::starting(now, CERTIFICATE_LIFETIME);
        let issued = ca.issue(&key.signing_request().unwrap(), &identity, validity).unwrap();
        let credentials = Credentials::new(&key, &issued.der, ca.certificate()).unwrap();
        let tls = tls_config(CredentialsSlot::new(credentials), None).unwrap();

        let folder = tempfile::tempdir().unwrap();
        let tokens = Arc::new(ApiTokens::open(&folder.path().join("api-tokens.json")).unwrap());
        let (refusals, reports) = Refusals::new();
        let (fleet, refusals) = (Arc::new(FakeFleet::default()), Arc::new(refusals));
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
        let listener = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
        let address = listener.local_addr().unwrap();
        let ahead_ms = Arc::new(std::sync::atomic::AtomicU64::new(0));
        let offset = Arc::clone(&ahead_ms);
        let clock = TrustClock::with_source(move || {
            let ahead = offset.load(std::sync::atomic::Ordering::Relaxed);
            codeco_protocol::units::WallTime(TrustClock::system().now().0 + ahead)
        });
        let audit = Arc::new(codeco_fabric::evidence::AuditTrail::new(&folder.path().join("audit")));
        let access = codeco_hub::api::Access {
            tokens: tokens.clone(),
            own: identity.id,
            clock,
            audit,
            provider: None,
            api_authority: None,
        };
        let server = ApiServer::new(tls, fleet.clone(), access, refusals.clone(), limits, "hub".into());
        let ((stop, stopped), (ended_sender, ended)) = (oneshot::channel::<()>(), oneshot::channel());
        runtime.spawn(async move {
            server.serve(listener, Box::pin(async { drop(stopped.await) })).await;
            let _ = ended_sender.send(());
        });
        let ca_pem = certificate_pem(ca.certificate());
        let (stop, ended, runtime) = (Some(stop), Some(ended), Some(runtime));
        let fixture = Self {
            runtime,
            stop,
            ended,
            address,
            fleet,
            tokens,
            refusals,
            reports,
            ca_pem,
            folder,
            ahead_ms,
        };
        for role in ApiRole::ALL {
            let token = fixture.tokens.create(role.as_str(), role).unwrap();
            fixture.add_context(role.as_str(), &token);
        }
        fixture
    }

    /// Returns the path of the contexts file.
    pub(super) fn contexts(&self) -> PathBuf {
        self.folder.path().join("contexts.yaml")
    }

    /// Adds a context, which becomes the current one.
    pub(super) fn add_context(&self, name: &str, token: &str) {
        save_and_use(&self.contexts(), self.context(name, token)).unwrap();
    }

    pub(super) fn context(&self, name: &str, token: &str) -> Context {
        let (server, ca) = (format!("https://{}", self.address), self.ca_pem.clone());
        Context { name: name.to_owned(), server, ca, token: token.to_owned(), members: Vec::new() }
    }

    pub(super) fn token_of(&self, role: ApiRole) -> String {
        let contexts = crate::contexts::Contexts::load(&self.contexts()).unwrap();
        contexts.pick(Some(role.as_str()), &self.contexts()).unwrap().token.clone()
    }

    /// Runs `codeco` with the current context, which is admin unless the test has added another.
    pub(super) fn run(&self, arguments: &[&str]) -> CommandOutput {
        self.run_with(arguments, "")
    }

    /// Runs `codeco` with `stdin` as its standard input.
    pub(super) fn run_with(&self, arguments: &[&str], stdin: impl AsRef<str>) -> CommandOutput {
        let mut stdout = Vec::new();
        let (class, stderr) = self.run_into(arguments, stdin.as_ref(), &mut stdout);
        CommandOutput { class, stdout: String::from_utf8_lossy(&stdout).into_owned(), stderr }
    }

    /// Runs `codeco` with its output going to `stdout`. Returns the exit class and standard error.
    pub(super) fn run_into(
        &self,
        arguments: &[&str],
        stdin: &str,
        stdout: &mut dyn Write,
    ) -> (ExitClass, String) {
        let (mut stdin, mut stderr) = (stdin.as_bytes(), Vec::new());
        let contexts = self.contexts();
        let (stdin, stderr_writer): (_, &mut dyn Write) = (&mut stdin, &mut stderr);
        let session = Session {
            contexts,
            context: None,
            agent: None,
            gateway: None,
            stdin,
            stdout,
            stderr: stderr_writer,
            paint: false,
            is_terminal: false,
        };
        // Empty options override the variables of the shell that runs the tests.
        let unset =
            ["--contexts", "--context", "--agent"].into_iter().filter(|option| !arguments.contains(option));
        let unset = unset.flat_map(|option| [option, ""]);
        let arguments = ["codeco"].into_iter().chain(unset).chain(arguments.iter().copied());
        let arguments = arguments.map(OsString::from);
        let class = run(arguments, session);
        (class, String::from_utf8_lossy(&stderr).into_owned())
    }

    /// Opens a TCP connection without sending anything.
    pub(super) fn tcp(&self) -> TcpStream {
        let stream = TcpStream::connect(self.address).unwrap();
        stream.set_read_timeout(Some(TEST_TIMEOUT)).unwrap();
        stream
    }

    /// Opens a TLS connection. The handshake happens at its first use.
    pub(super) fn tls(&self) -> StreamOwned<ClientConnection, TcpStream> {
        let name = ServerName::try_from("hub").unwrap();
        let connection = ClientConnection::new(
            client_config(&self.ca_pem, codeco_transport::identity::ExpectedPeer::Hub).unwrap(),
            name,
        )
        .unwrap();
        StreamOwned::new(connection, self.tcp())
    }

    /// Sends `request` verbatim over TLS, and reads until the server closes the connection.
    pub(super) fn raw(&self, request: &[u8]) -> String {
        let mut stream = self.tls();
        stream.write_all(request).unwrap();
        let mut answer = Vec::new();
        // rustls reports an abrupt close as an error, but the data read before it is still valid.
        let _ = stream.read_to_end(&mut answer);
        String::from_utf8_lossy(&answer).into_owned()
    }

    /// Returns the number of refusals with the given reason.
    pub(super) fn refusal_count(&self, reason: RefusalReason) -> u64 {
        self.refusals.counts().into_iter().find(|(found, _)| *found == reason).unwrap().1
    }

    /// Waits for the next report of a refusal.
    pub(super) fn next_report(&mut self) -> RefusalReport {
        let next = async { tokio::time::timeout(TEST_TIMEOUT, self.reports.recv()).await };
        self.runtime.as_ref().unwrap().block_on(next).unwrap().unwrap()
    }

    /// Tells the server to shut down. Does not wait.
    pub(super) fn stop(&mut self) {
        drop(self.stop.take());
    }

    /// Waits until the server has stopped.
    pub(super) fn wait_stopped(&mut self) {
        let ended = self.ended.take().unwrap();
        let ended = async { tokio::time::timeout(TEST_TIMEOUT, ended).await };
        self.runtime.as_ref().unwrap().block_on(ended).unwrap().unwrap();
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}
