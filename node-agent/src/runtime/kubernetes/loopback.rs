//! A connection to a port on a pod's loopback, through the API server's `pods/portforward`.
//!
//! Each message of that WebSocket begins with the number of its stream, and the first of each stream holds only the port
//! (pkg/cri/streaming/portforward/websocket.go in k8s.io/kubelet). The protocol cannot end one direction alone.

use std::convert::Infallible;
use std::io;
use std::time::Duration;

use codeco_fabric::kubernetes::websocket::{self, Incoming, Messages};
use codeco_protocol::tunnel::{CHUNK_LEN, Record};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::{mpsc, watch};

use super::command::{KEEP_ALIVE, open_stream};
use crate::runtime::TunnelEnds;

const PROTOCOL: &str = "v4.channel.k8s.io";
const DATA: u8 = 0;
const ERROR: u8 = 1;

/// Silence after the end of the client's input at which the connection is closed. The program cannot learn of that end,
/// and would keep the connection for ever.
const ANSWER_WAIT: Duration = Duration::from_secs(5);

/// Carries one connection. `kubeconfig` names the agent's credentials.
pub(super) async fn carry(
    kubeconfig: &str,
    namespace: &str,
    pod: &str,
    port: u16,
    ends: TunnelEnds,
) -> Result<(), String> {
    let path = format!("/api/v1/namespaces/{namespace}/pods/{pod}/portforward?ports={port}");
    let socket = open_stream(kubeconfig, &path, PROTOCOL, "reach the loopback of pods").await?;
    ends.opened().await?;
    let TunnelEnds { inbound, outbound } = ends;
    let (reader, writer) = tokio::io::split(socket);
    let (pings, pinged) = mpsc::channel(1);
    let (input_ended, has_input_ended) = watch::channel(false);
    // An answer may arrive after the server has stopped to take input, so a failure to send ends nothing.
    tokio::select! {
        ended = receive(reader, &outbound, pings, has_input_ended) => ended,
        Ok(never) = send(writer, inbound, pinged, &input_ended) => match never {},
    }
}

async fn send(
    mut writer: impl AsyncWrite + Unpin,
    mut inbound: mpsc::Receiver<Record>,
    mut pinged: mpsc::Receiver<Vec<u8>>,
    input_ended: &watch::Sender<bool>,
) -> io::Result<Infallible> {
    loop {
        let frame = tokio::select! {
            Some(record) = inbound.recv() => {
                let Record::Data(bytes) = record else {
                    input_ended.send_replace(true);
                    continue;
                };
                websocket::message(&[&[DATA], bytes.as_slice()].concat())
            }
            Some(payload) = pinged.recv() => websocket::pong(&payload),
            () = tokio::time::sleep(KEEP_ALIVE) => websocket::pong(&[]),
        };
        writer.write_all(&frame).await?;
        writer.flush().await?;
    }
}

/// Passes the program's bytes on until the connection has ended.
async fn receive(
    mut reader: impl AsyncRead + Unpin,
    outbound: &mpsc::Sender<Record>,
    pings: mpsc::Sender<Vec<u8>>,
    mut has_input_ended: watch::Receiver<bool>,
) -> Result<(), String> {
    let gone = |_| "the client is gone".to_owned();
    let mut messages = Messages::default();
    let mut begun_streams = Vec::new();
    loop {
        let silence = async {
            drop(has_input_ended.wait_for(|has_ended| *has_ended).await);
            tokio::time::sleep(ANSWER_WAIT).await;
        };
        let incoming = tokio::select! {
            biased;
            incoming = messages.next(&mut reader) => incoming,
            () = silence => Ok(Incoming::Close),
        };
        let message =
            match incoming.map_err(|error| format!("the stream from the API server has ended: {error}"))? {
                Incoming::Message(message) => message,
                Incoming::Ping(payload) => {
                    // One pong may answer several pings.
                    let _ = pings.try_send(payload);
                    continue;
                }
                Incoming::Close => return outbound.send(Record::End).await.map_err(gone),
            };
        match message.split_first() {
            Some((stream, _)) if !begun_streams.contains(stream) => begun_streams.push(*stream),
            Some((&DATA, bytes)) => {
                for chunk in bytes.chunks(CHUNK_LEN) {
                    outbound.send(Record::Data(chunk.to_vec())).await.map_err(gone)?;
                }
            }
            Some((&ERROR, why)) => return Err(format!("{:.1000}", String::from_utf8_lossy(why))),
            _ => {}
        }
    }
}
