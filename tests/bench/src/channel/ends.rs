//! The client and the server of `channel`. They run as replicas, and do the same over each kind of stream.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use serde::{Deserialize, Serialize};
use tokio::io::{
    AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader,
};
use tokio::net::{TcpSocket, TcpStream};

use crate::testbed::Error;

/// Bytes in each write of a transfer.
const WRITE_LEN: usize = 250_000;
/// Bytes of an echo.
const ECHO_LEN: usize = 64;
/// The first byte of a stream says what the server does with the others.
const ECHO: u8 = 0;
const COUNT: u8 = 1;

/// Options of an end.
#[derive(Debug, clap::Args)]
pub(crate) struct EndOptions {
    /// The server's address, for TCP and QUIC.
    #[arg(long)]
    server: SocketAddr,
    /// Folder with the server's certificate.
    #[arg(long)]
    folder: PathBuf,
    /// The address that gives the client its jobs. Without it, this is the server.
    #[arg(long)]
    control: Option<SocketAddr>,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) enum Way {
    Tcp,
    Quinn,
    Channel,
    /// The TLS tunnel with this entrance.
    Tunnel(SocketAddr),
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) enum Job {
    /// Sends this many megabytes. Yields the seconds.
    Transfer(u32),
    /// Makes this many round trips. Yields their median and P99 in microseconds.
    Echoes(usize),
    /// Opens this many connections at once, in place of those held before. Yields the seconds.
    Hold(u32),
}

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

pub(super) fn write_certificate(folder: &Path) -> Result<(), Error> {
    let made = rcgen::generate_simple_self_signed(["server".to_owned()])?;
    std::fs::write(folder.join("certificate"), made.cert.der())?;
    Ok(std::fs::write(folder.join("key"), made.signing_key.serialize_der())?)
}

/// Runs an end until it is killed.
pub(crate) fn run_end(options: &EndOptions) -> Result<(), Error> {
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?;
    let certificate = CertificateDer::from(std::fs::read(options.folder.join("certificate"))?);
    // One thread each is the fastest for quinn on two cores.
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        match options.control {
            Some(control) => client(options.server, certificate, control).await,
            None => server(options, certificate).await,
        }
    })
}

async fn server(options: &EndOptions, certificate: CertificateDer<'static>) -> Result<(), Error> {
    let key = PrivatePkcs8KeyDer::from(std::fs::read(options.folder.join("key"))?);
    let config = quinn::ServerConfig::with_single_cert(vec![certificate], key.into())?;
    let endpoint = quinn::Endpoint::server(config, options.server)?;
    tokio::spawn(async move {
        let connection = endpoint.accept().await?.await.ok()?;
        while let Ok((send, receive)) = connection.accept_bi().await {
            tokio::spawn(serve(tokio::io::join(receive, send)));
        }
        Some(())
    });
    let socket = TcpSocket::new_v4()?;
    socket.bind(options.server)?;
    let listener = socket.listen(4_096)?;
    loop {
        let connection = listener.accept().await?.0;
        connection.set_nodelay(true)?;
        tokio::spawn(serve(connection));
    }
}

async fn serve(mut stream: impl Stream) -> std::io::Result<()> {
    if stream.read_u8().await? == ECHO {
        let mut message = [0; ECHO_LEN];
        loop {
            stream.read_exact(&mut message).await?;
            stream.write_all(&message).await?;
        }
    }
    let mut reader = BufReader::with_capacity(WRITE_LEN, &mut stream);
    let count = tokio::io::copy_buf(&mut reader, &mut tokio::io::sink()).await?;
    stream.write_u64(count).await?;
    stream.shutdown().await
}

async fn client(
    server: SocketAddr,
    certificate: CertificateDer<'static>,
    control: SocketAddr,
) -> Result<(), Error> {
    let mut control = BufReader::new(TcpStream::connect(control).await?);
    let mut roots = rustls::RootCertStore::empty();
    roots.add(certificate)?;
    let config = quinn::ClientConfig::with_root_certificates(Arc::new(roots))?;
    let (endpoint, quic) =
        (quinn::Endpoint::client(([127, 0, 0, 1], 0).into())?, tokio::sync::OnceCell::new());
    let entrance =
        format!("{}:{}", std::env::var("SERVER_CHANNEL_HOST")?, std::env::var("SERVER_CHANNEL_PORT")?)
            .parse()?;
    let open = async |way: Way, mode: u8| -> Result<Box<dyn Stream>, Error> {
        let mut stream: Box<dyn Stream> = if let Way::Quinn = way {
            let connect =
                async || Ok::<_, Error>(endpoint.connect_with(config.clone(), server, "server")?.await?);
            let (send, receive) = quic.get_or_try_init(connect).await?.open_bi().await?;
            Box::new(tokio::io::join(receive, send))
        } else {
            let address = match way {
                Way::Channel => entrance,
                Way::Tunnel(address) => address,
                Way::Tcp | Way::Quinn => server,
            };
            let connection = TcpStream::connect(address).await?;
            connection.set_nodelay(true)?;
            Box::new(connection)
        };
        stream.write_u8(mode).await?;
        Ok(stream)
    };
    let (mut held, mut line) = (Vec::new(), String::new());
    while control.read_line(&mut line).await? > 0 {
        let (way, job) = serde_json::from_str(&std::mem::take(&mut line))?;
        let result =
            work(job, async |mode| open(way, mode).await, &mut held).await.map_err(|error| error.to_string());
        control.write_all(format!("{}\n", serde_json::to_string(&result)?).as_bytes()).await?;
    }
    Ok(())
}

/// Returns the microseconds of one round trip.
async fn echo(stream: &mut Box<dyn Stream>) -> Result<f64, Error> {
    let (began, mut message) = (Instant::now(), [7; ECHO_LEN]);
    stream.write_all(&message).await?;
    stream.read_exact(&mut message).await?;
    Ok(began.elapsed().as_secs_f64() * 1e6)
}

async fn work(
    job: Job,
    open: impl AsyncFn(u8) -> Result<Box<dyn Stream>, Error>,
    held: &mut Vec<Box<dyn Stream>>,
) -> Result<Vec<f64>, Error> {
    let began = Instant::now();
    match job {
        Job::Transfer(megabytes) => {
            let (mut stream, block, bytes) =
                (open(COUNT).await?, vec![7; WRITE_LEN], u64::from(megabytes) * 1_000_000);
            for _ in 0..bytes / WRITE_LEN as u64 {
                stream.write_all(&block).await?;
            }
            stream.shutdown().await?;
            if stream.read_u64().await? != bytes {
                return Err("not all bytes have arrived".into());
            }
        }
        Job::Echoes(count) => {
            let (mut stream, mut spans) = (open(ECHO).await?, Vec::new());
            for _ in 0..count {
                spans.push(echo(&mut stream).await?);
            }
            spans.sort_by(f64::total_cmp);
            return Ok(vec![spans[count / 2], spans[count * 99 / 100]]);
        }
        Job::Hold(count) => {
            let connect = async |_| {
                let mut stream = open(ECHO).await?;
                echo(&mut stream).await.map(|_| stream)
            };
            *held = futures::future::try_join_all((0..count).map(connect)).await?;
        }
    }
    Ok(vec![began.elapsed().as_secs_f64()])
}
