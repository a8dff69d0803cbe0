//! The output of a pod's containers: their logs and their termination messages. A program may write any bytes.

use codeco_protocol::checkpoint::{Reference, ReferenceError};
use futures::AsyncReadExt as _;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{Api, LogParams};

use crate::kubernetes::call::{CallError, call};
use crate::runtime::LOG_TAIL_BYTES_MAX;

/// Maximum size of the lines that are fetched for one tail.
const FETCHED_BYTES_MAX: u32 = 4 << 20;
/// Bytes for each line in the first request. The API can only tail by lines, not by bytes.
const LINE_BYTES_GUESS: usize = 80;
/// Maximum number of requests for one tail.
const FETCHES_MAX: usize = 6;

/// Returns the last `tail_bytes` of a container's log, as it has written them.
pub(super) async fn log_tail(
    pods: &Api<Pod>,
    pod: &str,
    container: &str,
    tail_bytes: usize,
) -> Result<Vec<u8>, CallError> {
    let limit = tail_bytes.min(LOG_TAIL_BYTES_MAX);
    let mut lines = limit / LINE_BYTES_GUESS + 1;
    let mut log = last_lines(pods, pod, container, lines).await?;
    for _ in 1..FETCHES_MAX {
        let Some(better) = better_count(lines, &log, limit) else { break };
        lines = better;
        log = last_lines(pods, pod, container, lines).await?;
    }
    Ok(log[log.len().saturating_sub(limit)..].to_vec())
}

/// Returns the number of lines to ask for next, unless the answer for `asked` lines has the last `limit` bytes.
fn better_count(asked: usize, log: &[u8], limit: usize) -> Option<usize> {
    let got = log.split_inclusive(|byte| *byte == b'\n').count();
    // The cap cuts off the newest lines.
    let is_capped = log.len() >= FETCHED_BYTES_MAX as usize;
    let is_short = got >= asked && log.len() < limit;
    // Twice what lines of this mean length would need.
    let better = (got.saturating_mul(2 * limit) / log.len().max(1)).max(1);
    ((is_capped || is_short) && better != asked).then_some(better)
}

async fn last_lines(pods: &Api<Pod>, pod: &str, container: &str, lines: usize) -> Result<Vec<u8>, CallError> {
    let parameters = LogParams {
        container: Some(container.to_owned()),
        tail_lines: Some(i64::try_from(lines).unwrap_or(1)),
        limit_bytes: Some(FETCHED_BYTES_MAX.into()),
        ..LogParams::default()
    };
    let read = async {
        // `Api::logs` fails on a single byte that is not UTF-8.
        let stream = pods.log_stream(pod, &parameters).await?;
        let mut stream = std::pin::pin!(stream.take(FETCHED_BYTES_MAX.into()));
        let mut log = Vec::new();
        stream.read_to_end(&mut log).await.map_err(|error| kube::Error::Service(error.into()))?;
        Ok(log)
    };
    call(read).await
}

/// Returns the message of a refusal to give the log of a container that has yet to start
/// (`validateContainerLogStatus` in pkg/kubelet/kubelet_pods.go).
pub(super) fn wait_in(error: &CallError) -> Option<&str> {
    match error {
        CallError::Refused(400, message) if message.contains("is waiting to start") => Some(message),
        _ => None,
    }
}

/// Returns `true` for the same function's refusal to give the previous log of a container that has had one run.
pub(super) fn lacks_previous(error: &CallError) -> bool {
    matches!(error, CallError::Refused(400, message) if message.contains("previous terminated container"))
}

/// Reads a termination message as the reference to a checkpoint.
pub(super) fn reference_in(message: &str) -> Result<Reference, ReferenceError> {
    // Go's JSON has U+FFFD for each byte that is not UTF-8 (`Marshal` in encoding/json). The next copy would get
    // another reference than its predecessor has written.
    match message.find(char::REPLACEMENT_CHARACTER) {
        Some(offset) => Err(ReferenceError::NotUtf8(offset)),
        None => Reference::read(message.as_bytes()),
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Write as _};
    use std::net::TcpListener;

    use super::*;

    /// Reads a tail from an API server that gives this answer.
    async fn tail_of(status: &str, body: &[u8], tail_bytes: usize) -> Result<Vec<u8>, CallError> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let head = format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\n\r\n", body.len());
        let answer = [head.as_bytes(), body].concat();
        std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            BufReader::new(&stream).lines().find(|line| line.as_ref().unwrap().is_empty());
            stream.write_all(&answer).unwrap();
        });
        let client = kube::Client::try_from(kube::Config::new(url.parse().unwrap())).unwrap();
        log_tail(&Api::namespaced(client, "plant"), "reader-0", "main", tail_bytes).await
    }

    #[tokio::test]
    async fn log_keeps_bytes_that_are_not_utf8() {
        let log = b"Gr\xfcn\n\x00\xff\n";
        assert_eq!(tail_of("200 OK", log, 1_000).await.unwrap(), log);
        assert_eq!(tail_of("200 OK", log, 2).await.unwrap(), b"\xff\n");
    }

    #[test]
    fn tail_is_whole_whatever_the_length_of_the_lines() {
        let limit = 64 << 10;
        for (line_len, count) in [(1, 200_000), (6, 20_000), (6, 900), (80, 5_000), (20_000, 1_000)] {
            let line = |number: usize| {
                [vec![b'a' + u8::try_from(number % 26).unwrap(); line_len - 1], vec![b'\n']].concat()
            };
            let whole: Vec<u8> = (0..count).flat_map(line).collect();
            let answer = |lines: usize| {
                let last = &whole[count.saturating_sub(lines) * line_len..];
                &last[..last.len().min(FETCHED_BYTES_MAX as usize)]
            };
            let first = Some(limit / LINE_BYTES_GUESS + 1);
            let asked: Vec<_> =
                std::iter::successors(first, |lines| better_count(*lines, answer(*lines), limit))
                    .take(9)
                    .collect();
            assert!(asked.len() <= 2, "{line_len}: {asked:?}");
            assert!(
                answer(asked[asked.len() - 1]).ends_with(&whole[whole.len().saturating_sub(limit)..]),
                "{line_len}"
            );
        }
    }

    #[tokio::test]
    async fn api_server_that_answers_with_an_error_is_not_called_unreachable() {
        let status = br#"{"kind": "Status", "status": "Failure", "message": "no kubelet", "code": 500}"#;
        let error = tail_of("500 Internal Server Error", status, 100).await.unwrap_err();
        assert_eq!(error.to_string(), "a request to the API server has failed: no kubelet");
    }

    #[tokio::test]
    async fn container_that_has_yet_to_start_is_told_from_a_wrong_name() {
        for (message, is_waiting) in
            [("main is waiting to start: ContainerCreating", true), ("mian is not valid", false)]
        {
            let status =
                serde_json::json!({"kind": "Status", "status": "Failure", "message": message, "code": 400});
            let error = tail_of("400 Bad Request", status.to_string().as_bytes(), 100).await.unwrap_err();
            assert_eq!(wait_in(&error).is_some(), is_waiting, "{error}");
        }
    }

    #[test]
    fn reference_that_the_api_server_has_altered_is_refused() {
        assert_eq!(reference_in("Grün\n").unwrap().as_str(), "Grün");
        assert_eq!(reference_in("Gr\u{fffd}n").unwrap_err(), ReferenceError::NotUtf8(2));
    }
}
