//! The facade, a process's only remotely reachable actor, and the handling of requests to it. A request is a
//! call, or a cast, which gets no answer.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures::FutureExt as _;
use ractor::{Actor, ActorProcessingErr, ActorRef};

use super::cluster_wire::{self, Message};
use super::frame::{self, Refusal, Request};
use super::lane::NotSent;
use super::sessions::Shared;
use super::table::Session;

/// Variant name of calls on the wire.
pub(super) const CALL: &str = "Call";
/// The process number by which a session without handshake addresses its peer's facade.
pub(super) const ANY_FACADE: u64 = u64::MAX;
/// Variant name of casts on the wire.
pub(super) const CAST: &str = "Cast";

/// Marks the facade as remotely reachable for ractor_cluster. No message ever arrives: requests are taken out
/// of the stream earlier, and ractor drops messages that do not deserialize.
#[derive(Debug)]
pub(super) enum FacadeMessage {}

impl ractor::Message for FacadeMessage {
    fn serializable() -> bool {
        true
    }
}

/// An actor that serves only as an address: ractor_cluster announces it to peers, and its process number
/// identifies requests for this crate.
pub(super) struct Facade;

impl Actor for Facade {
    type Msg = FacadeMessage;
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Self::Msg>, (): ()) -> Result<(), ActorProcessingErr> {
        Ok(())
    }
}

/// The facade's process number and the call's tag, both repeated in the answer; `None` for casts.
pub(super) type ReplyTo = Option<(u64, u64)>;

/// Handles a request from this session's stream and arranges its answer. Never blocks and never panics.
pub(super) fn handle(shared: &Arc<Shared>, session: &Arc<Session>, bytes: Vec<u8>, reply_to: ReplyTo) {
    match admit(shared, session, bytes) {
        Ok(request) => serve(shared, session, request, reply_to),
        Err(refusal) => finish(shared, session, Err(refusal), reply_to),
    }
}

/// Checks a request's size, its deadline and its binding, the secret that both ends derive from their TLS
/// connection.
fn admit(shared: &Shared, session: &Session, bytes: Vec<u8>) -> Result<Request, Refusal> {
    let request = frame::decode_request(bytes, shared.limits.message_bytes_max)?;
    // The binding of another session, even a live one, is not valid on this one.
    if request.binding != session.binding || !session.accepts_requests() {
        return Err(Refusal::UnknownBinding);
    }
    if request.remaining_ms == 0 {
        return Err(Refusal::TooLate);
    }
    Ok(request)
}

/// Passes the request to the handler. If the handler completes at once, the answer is sent from here.
/// Otherwise it continues in its own task; the number of such tasks is limited per peer.
fn serve(shared: &Arc<Shared>, session: &Arc<Session>, request: Request, reply_to: ReplyTo) {
    shared.counters.handled_in.add_one();
    let Request { body, remaining_ms, .. } = request;
    let call_result =
        std::panic::catch_unwind(AssertUnwindSafe(|| (shared.handler)(session.identity.clone(), body)));
    let Ok(handler) = call_result else {
        finish(shared, session, Err(Refusal::HandlerFailed), reply_to);
        return;
    };
    let mut handling = AssertUnwindSafe(handler).catch_unwind();
    // Poll once without a waker. If the handler is not done, the task below polls again, with a waker of its
    // own.
    if let Poll::Ready(outcome) = handling.poll_unpin(&mut Context::from_waker(Waker::noop())) {
        finish(shared, session, outcome.map_err(|_| Refusal::HandlerFailed), reply_to);
        return;
    }
    let Ok(permit) = Arc::clone(&session.calls_in).try_acquire_owned() else {
        finish(shared, session, Err(Refusal::Busy), reply_to);
        return;
    };
    let remaining = Duration::from_millis(remaining_ms.into()).min(shared.limits.call_timeout_max);
    let (shared, session) = (Arc::clone(shared), Arc::clone(session));
    tokio::spawn(async move {
        let outcome = match tokio::time::timeout(remaining, handling).await {
            Ok(outcome) => outcome.map_err(|_| Refusal::HandlerFailed),
            Err(_) => Err(Refusal::TooLate),
        };
        finish(&shared, &session, outcome, reply_to);
        drop(permit);
    });
}

/// Counts a refusal, and sends the answer unless the request was a cast.
fn finish(shared: &Shared, session: &Session, outcome: Result<Vec<u8>, Refusal>, reply_to: ReplyTo) {
    let outcome = outcome.and_then(|body| {
        let too_large = body.len() > shared.limits.message_bytes_max && reply_to.is_some();
        if too_large { Err(Refusal::AnswerTooLarge) } else { Ok(body) }
    });
    if let Err(refusal) = outcome {
        shared.counters.record_refusal(refusal);
    }
    let Some((to, tag)) = reply_to else { return };
    let (status, body) = frame::answer_parts(&outcome);
    // The content is given in two parts, status and body; a reply has no variant name.
    let reply = cluster_wire::encode(Message::Reply { to, tag, content: &[] }, &[&[status], body], "");
    // A peer that sends requests but does not read gets no further answers, and a closed session needs none.
    if session.lane.send(&reply, shared.limits.backlog_bytes_max) == Err(NotSent::Full) {
        shared.counters.record_refusal(Refusal::Busy);
    }
}
