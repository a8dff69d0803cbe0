//! An operator's command in a pod, through the API server's `pods/exec`.
//!
//! Each message of that WebSocket begins with the number of its stream (pkg/util/remotecommand/constants.go in
//! k8s.io/apimachinery). Version 5 of the protocol is the first that can end the input, and API servers have it from
//! Kubernetes 1.30 on.

use std::fmt::Write as _;
use std::io;
use std::time::Duration;

use codeco_fabric::kubernetes::upgrading_client;
use codeco_fabric::kubernetes::websocket::{self, ConnectError, Incoming, Messages};
use codeco_protocol::tunnel::{CHUNK_LEN, Record, StreamedCommand, TerminalSize};
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::runtime::TunnelEnds;

const PROTOCOL: &str = "v5.channel.k8s.io";
const STDIN: u8 = 0;
const STDOUT: u8 = 1;
const STDERR: u8 = 2;
const STATUS: u8 = 3;
const RESIZE: u8 = 4;
const CLOSE: u8 = 255;

const CONNECT_DEADLINE: Duration = Duration::from_secs(10);
/// Silence after which an unasked pong keeps the proxies in front of an API server from closing (RFC 6455 §5.5.3).
pub(super) const KEEP_ALIVE: Duration = Duration::from_secs(20);

/// The container in which a command runs.
pub(super) struct Place<'a> {
    pub(super) namespace: &'a str,
    pub(super) pod: &'a str,
    pub(super) container: &'a str,
}

/// Runs a command, and returns its exit code. `kubeconfig` names the agent's credentials.
pub(super) async fn run(
    kubeconfig: &str,
    place: &Place<'_>,
    command: &StreamedCommand,
    ends: TunnelEnds,
) -> Result<u8, String> {
    let socket = open_stream(kubeconfig, &path(place, command), PROTOCOL, "run commands in pods").await?;
    ends.opened().await?;
    let TunnelEnds { inbound, outbound } = ends;
    let (reader, writer) = tokio::io::split(socket);
    let (pings, pinged) = mpsc::channel(1);
    // The status may arrive after the server has stopped to take input, so a failure to send ends nothing.
    let ended = tokio::select! {
        ended = receive(reader, &outbound, pings) => ended,
        Ok(()) = send(writer, command.terminal, inbound, pinged) => Ok(None),
    };
    let status = ended.map_err(|error| format!("the stream from the API server has ended: {error}"))?;
    exit_code(&status.ok_or("the API server has ended the stream without the command's status")?)
}

/// Opens a WebSocket to a pod. `deed` says in words for what the agents need a right.
pub(super) async fn open_stream(
    kubeconfig: &str,
    path: &str,
    protocol: &str,
    deed: &str,
) -> Result<impl AsyncRead + AsyncWrite + Send + use<>, String> {
    let client = upgrading_client(kubeconfig).await?;
    let connected = timeout(CONNECT_DEADLINE, websocket::connect(&client, path, protocol)).await;
    connected.map_err(|_| "the API server has not answered in time")?.map_err(|error| match error {
        ConnectError::Refused(403, why) => format!(
            "the agents of its cluster may not {deed}; their chart allows it with pods.exec=true, and `codeco join` \
             with --allow-exec ({why})"
        ),
        other => format!("the API server opens no stream to the pod: {other}"),
    })
}

fn path(Place { namespace, pod, container }: &Place<'_>, command: &StreamedCommand) -> String {
    let (stdin, tty) = (command.stdin, command.terminal.is_some());
    let mut path = format!(
        "/api/v1/namespaces/{namespace}/pods/{pod}/exec?stdin={stdin}&stdout=true&stderr={}&tty={tty}",
        !tty
    );
    let words = command.command.iter().map(|word| ("command", word.as_str()));
    for (name, value) in words.chain([("container", *container)]) {
        // Writing to a string cannot fail.
        let _ = write!(path, "&{name}=");
        for byte in value.bytes() {
            let _ = if byte.is_ascii_alphanumeric() {
                path.write_char(byte.into())
            } else {
                write!(path, "%{byte:02X}")
            };
        }
    }
    path
}

async fn send(
    mut writer: impl AsyncWrite + Unpin,
    terminal: Option<TerminalSize>,
    mut inbound: mpsc::Receiver<Record>,
    mut pinged: mpsc::Receiver<Vec<u8>>,
) -> io::Result<()> {
    let message = |stream: u8, bytes: &[u8]| websocket::message(&[&[stream], bytes].concat());
    let resize = |size: TerminalSize| {
        message(RESIZE, json!({"Width": size.columns, "Height": size.rows}).to_string().as_bytes())
    };
    let mut frame = terminal.map_or_default(resize);
    loop {
        writer.write_all(&frame).await?;
        writer.flush().await?;
        frame = tokio::select! {
            record = inbound.recv() => match record {
                Some(Record::Data(bytes)) => message(STDIN, &bytes),
                // Closing a terminal's input would hang it up. Ctrl-D lets the command read all before it.
                Some(Record::End) if terminal.is_some() => message(STDIN, &[4]),
                Some(Record::End) => message(CLOSE, &[STDIN]),
                Some(Record::Resize(size)) if terminal.is_some() => resize(size),
                Some(_) => Vec::new(),
                None => return Ok(()),
            },
            Some(payload) = pinged.recv() => websocket::pong(&payload),
            () = tokio::time::sleep(KEEP_ALIVE) => websocket::pong(&[]),
        };
    }
}

/// Passes the output on until the server closes. Returns the command's `Status`, which may overtake its last output.
async fn receive(
    mut reader: impl AsyncRead + Unpin,
    outbound: &mpsc::Sender<Record>,
    pings: mpsc::Sender<Vec<u8>>,
) -> io::Result<Option<Value>> {
    let mut messages = Messages::default();
    let mut status = None;
    loop {
        let message = match messages.next(&mut reader).await {
            Ok(Incoming::Message(message)) => message,
            Ok(Incoming::Ping(payload)) => {
                // One pong may answer several pings.
                let _ = pings.try_send(payload);
                continue;
            }
            Err(error) if status.is_none() => return Err(error),
            Ok(Incoming::Close) | Err(_) => return Ok(status),
        };
        let (record, bytes): (fn(Vec<u8>) -> Record, _) = match message.split_first() {
            Some((&STDOUT, bytes)) => (Record::Data, bytes),
            Some((&STDERR, bytes)) => (Record::Errors, bytes),
            Some((&STATUS, json)) if !json.is_empty() => {
                status = Some(serde_json::from_slice(json)?);
                continue;
            }
            _ => continue,
        };
        for chunk in bytes.chunks(CHUNK_LEN) {
            outbound.send(record(chunk.to_vec())).await.map_err(|_| io::ErrorKind::BrokenPipe)?;
        }
    }
}

fn exit_code(status: &Value) -> Result<u8, String> {
    if status["status"] == "Success" {
        return Ok(0);
    }
    let mut causes = status["details"]["causes"].as_array().into_iter().flatten();
    let code = causes
        .find(|cause| cause["reason"] == "ExitCode")
        .and_then(|cause| cause["message"].as_str()?.parse().ok());
    code.ok_or_else(|| {
        match status["message"].as_str().unwrap_or("no reason is given") {
            // The kubelet knows only containers that run (`GetExec` in pkg/kubelet/kubelet_pods.go).
            message if message.contains("container not found") => {
                "the container does not run now: it has yet to start, or has ended".to_owned()
            }
            message => format!("the command has failed: {message:.1000}"),
        }
    })
}
