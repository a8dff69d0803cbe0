//! Fuzzing entry points for the messages between agent and guard, for the answers of probes and of
//! nftables, and for the accounts of images. Only `codeco-fuzz` uses them.

use bincode::{Decode, Encode};
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::token::Token;
use codeco_protocol::units::BootTime;
use codeco_protocol::workload::Workload;
use serde_json::Value;

use super::codec::{decode, encode};
use super::image::identity::{self, Accounts};
use super::messages::{Answer, FromGuard, Request, RequestBody, VERSION};
use super::probes::location::{Location, Scheme};
use crate::replica::{ReplicaPhase, RunningReplica, RuntimeEvent, RuntimeEventKind};

/// Decodes `bytes` as a stream from an agent and as a stream from a guard, until it ends or is malformed.
///
/// # Panics
/// If a message changes when it is encoded and decoded again.
pub fn guard_stream(bytes: &[u8]) {
    read::<Request>(bytes);
    read::<FromGuard>(bytes);
}

/// Follows each line of `text` as the header `Location` of an answer to a probe.
///
/// # Panics
/// If a redirect leads to another host.
pub fn probe_redirects(text: &str) {
    let mut location = Location::new(Scheme::Http, "own".to_owned(), 80, "/a/b?c");
    // A probe follows no more.
    for header in text.lines().take(10) {
        let Ok(Some(next)) = location.follow(header) else { continue };
        location = next;
        // A URL may be too long to be sent.
        if let Ok(url) = location.to_string().parse::<ureq::http::Uri>() {
            assert_eq!(url.host(), Some("own"));
        }
    }
}

/// Takes the first line of `text` for the user of an image, and the others for both of its files of accounts.
///
/// # Panics
/// If an id is so large that the kernel could take it for «no change».
pub fn image_accounts(text: &str) {
    let (user, lines) = text.split_once('\n').unwrap_or((text, ""));
    let accounts = Accounts { passwd: lines.to_owned(), group: lines.to_owned() };
    if let Ok(found) = identity::resolve(&Value::Null, &Value::Null, user, &accounts) {
        assert!(found.groups.contains(&found.gid));
        assert!(found.groups.iter().chain([&found.uid]).all(|id| i32::try_from(*id).is_ok()));
    }
}

fn read<T: Decode<()> + Encode + PartialEq + std::fmt::Debug>(bytes: &[u8]) {
    let mut buffer = bytes.to_vec();
    while let Ok(Some(message)) = decode::<T>(&mut buffer) {
        let Ok(mut encoded) = encode(&message) else { continue };
        assert_eq!(decode::<T>(&mut encoded), Ok(Some(message)), "a message is written as it was read");
    }
}

/// Returns valid sample streams from an agent and from a guard.
#[must_use]
pub fn guard_samples(workload: &Workload) -> [Vec<u8>; 2] {
    let (replica, token): (ReplicaId, Token) = (workload.replica.clone(), workload.token);
    let requests = [
        RequestBody::Hello { version: VERSION },
        RequestBody::Start(Box::new(workload.clone())),
        RequestBody::Stop { replica: replica.clone(), token },
        RequestBody::List { after: Some(replica.clone()) },
        RequestBody::ExtendLease { until: BootTime(7) },
        RequestBody::Shutdown { stop_all: true },
    ];
    let requests = (1..).zip(requests).map(|(id, body)| encode(&Request { id, body }));
    // The numbers in these samples are arbitrary.
    let running = RunningReplica {
        workload: workload.clone(),
        phase: ReplicaPhase::Failed { message: "x".to_owned() },
        pid: Some(7),
        started_at: BootTime(3),
        restarts: 2,
    };
    let event = RuntimeEvent { replica, token, kind: RuntimeEventKind::Ready };
    let answers = [
        FromGuard::Answer { id: 1, body: Answer::Welcome { version: VERSION, instance: 9, pid: 4 } },
        FromGuard::Answer { id: 2, body: Answer::Started(Ok(())) },
        FromGuard::Listed { id: 4, replica: Box::new(running) },
        FromGuard::Answer { id: 4, body: Answer::ListEnd { more: false } },
        FromGuard::Event(event),
        FromGuard::Answer { id: 5, body: Answer::Refused("no".to_owned()) },
        FromGuard::TakenOver,
    ];
    let answers = answers.iter().map(encode);
    // The first `flatten` drops encoding errors, and the second joins the frames' bytes.
    [requests.flatten().flatten().collect(), answers.flatten().flatten().collect()]
}

/// Looks for a nested attribute in an answer of nftables.
///
/// # Panics
/// If a value is not shorter than what holds it.
pub fn nftables_answer(answer: &[u8]) {
    let mut outer = answer;
    for kind in [3, 1, 5] {
        let Some(inner) = crate::runtime::process::call_log::netlink::value_among(outer, kind) else {
            return;
        };
        assert!(inner.len() < outer.len());
        outer = inner;
    }
}
