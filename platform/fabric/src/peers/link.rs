//! The tasks of one connection: sending and receiving gossip, probes, and incoming streams.
//!
//! An actor session is the stream that carries messages between the actors of two members. The facts of one
//! member, their owner, form a versioned map. `Sealed` facts carry their owner's signature, and hints are
//! addresses of other members.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use codeco_membership::StateError;
use codeco_membership::spread::sender::{GossipSender, Outgoing};
use codeco_protocol::gossip::{GossipMessage, LIST_MAX, MapVersion, Rumor, SealedDelta};
use codeco_protocol::ids::{Identity, MemberId};
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::wire;
use codeco_session::{AttachError, Binding};
use codeco_transport::{
    CloseReason, ConnectionEnd, PeerConnection, RecvStream, RefusalReason, SendStream, StreamKind,
};
use tokio::task::JoinSet;

use super::budget::Budget;
use super::inspect::{InspectReply, InspectRequest};
use super::links::LinksMessage;
use super::outbox::{Outbox, OutboxReceiver};
use super::probes::{self, ProbeLane};
use super::shared_state::{LearnError, SharedState};
use crate::clock::boot_now;
use crate::supervision::{ChildRef, TaskGroup};

/// A gossip stream is considered hung after this long. An idle peer publishes only each new certificate.
const SILENCE_MAX: Duration = Duration::from_secs(400 * 86_400);
/// Pause before hints are offered to a full mailbox again.
const MAILBOX_PAUSE: Duration = Duration::from_millis(100);
/// Timeout for reading or writing one frame.
const FRAME_DEADLINE: Duration = Duration::from_secs(10);
/// Gossip frames accepted from one peer per second.
const FRAMES_PER_SECOND: u64 = 500;
/// Rumors accepted from one peer per second. After a partition heals, each member has a rumor about every
/// other one.
const RUMORS_PER_SECOND: u64 = 2_000;
/// Streams that one peer may open per second.
const STREAMS_PER_SECOND: u64 = 50;
/// Minimum interval between requests for all facts of one owner.
const RESYNC_INTERVAL: Micros = Micros::from_secs(5);
/// Number of nodes up to which sessions with their lead begin with ractor_cluster's handshake. Its cost grows
/// with the square of the sessions, and a new lead gets them all at once.
const HANDSHAKES_MAX: u32 = 16;
/// Maximum number of streams of one peer that are served concurrently.
const STREAMS_MAX: usize = 64;

/// The side that opens the actor session of a connection: a node opens it to its lead, a lead to a hub.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SessionRole {
    /// This side opens the session.
    Open,
    /// The peer opens the session, if it needs one.
    Wait,
}

/// Runs a connection until it ends. `outbox` queues gossip for this peer; the receiving tasks put their
/// answers there.
pub(super) async fn run(
    shared_state: Arc<SharedState>,
    connection: Arc<PeerConnection>,
    role: SessionRole,
    links: ChildRef<LinksMessage>,
    outbox: Outbox,
    outbox_receiver: OutboxReceiver,
    lane: Arc<ProbeLane>,
) {
    let tasks = TaskGroup::default();
    tasks.spawn(send_gossip(Arc::clone(&shared_state), Arc::clone(&connection), outbox_receiver));
    tasks.spawn(probes::receive(Arc::clone(&shared_state), Arc::clone(&connection), lane, links.clone()));
    tasks.spawn(serve_streams(Arc::clone(&shared_state), Arc::clone(&connection), links.clone(), outbox));
    if role == SessionRole::Open {
        tasks.spawn(open_session(Arc::clone(&shared_state), Arc::clone(&connection)));
    }
    let end = tokio::select! {
        end = connection.closed() => end,
        // A connection without one of its tasks looks healthy and is not. Its peer dials again.
        panic = tasks.failure() => {
            tracing::error!(peer = %connection.identity(), panic, "a task of a connection failed; closing it");
            connection.close(CloseReason::Dropped);
            connection.closed().await
        }
    };
    drop(tasks);
    let (member, stable_id) = (connection.identity().id, connection.stable_id());
    send_to_links_actor(&links, LinksMessage::Ended { member, stable_id, end }).await;
}

/// Delivers a message that must not be lost, also while the actor is being restarted.
async fn send_to_links_actor(links: &ChildRef<LinksMessage>, message: LinksMessage) {
    if let Some(running) = links.running().await {
        // The send fails only if the supervisor has given up on the actor or the process is stopping.
        let _ = running.send(message);
    }
}

/// Sends gossip to this peer: the own facts, and all other messages that [`GossipSender`] produces.
async fn send_gossip(
    shared_state: Arc<SharedState>,
    connection: Arc<PeerConnection>,
    mut outbox_receiver: OutboxReceiver,
) {
    let peer = connection.identity().clone();
    let same_cluster = peer.cluster().is_some() && peer.cluster() == shared_state.own.cluster();
    let mut own_fact_changes = shared_state.subscribe_own_facts();
    let mut view_changes = shared_state.subscribe_cluster_view_changes();
    let mut address_changes = shared_state.subscribe_address_changes();
    let mut point_changes = shared_state.subscribe_own_point();
    let Ok((mut send, _recv)) = connection.open_bi(StreamKind::Gossip).await else { return };
    let mut sender = GossipSender::new(peer.clone(), same_cluster, boot_now());
    loop {
        // Any change from here on wakes the loop again.
        own_fact_changes.mark_unchanged();
        view_changes.mark_unchanged();
        address_changes.mark_unchanged();
        point_changes.mark_unchanged();
        let messages = match sender.poll_messages(boot_now(), &mut &*shared_state) {
            Ok(polled) => polled,
            Err(error) => {
                tracing::error!(%peer, %error, "cannot produce gossip for this peer");
                return;
            }
        };
        for message in messages {
            if write(&shared_state, &mut send, &message).await.is_err() {
                return;
            }
        }
        let wait = sender.next_deadline().map(|at| Duration::from_micros(at.since(boot_now()).0));
        // The watch senders live as long as the shared state, so `changed` never fails.
        let outgoing = tokio::select! {
            _ = own_fact_changes.changed() => None,
            _ = view_changes.changed(), if sender.wakes_on_view_change() => None,
            _ = address_changes.changed(), if sender.wakes_on_address_change() => None,
            _ = point_changes.changed() => None,
            () = tokio::time::sleep(wait.unwrap_or_default()), if wait.is_some() => None,
            outgoing = outbox_receiver.recv() => match outgoing {
                None => return,
                some => some,
            },
        };
        // Drain the outbox before sending again.
        let mut next = outgoing;
        while let Some(outgoing) = next {
            if let Outgoing::PeerAsks(versions) = &*outgoing {
                shared_state.check_wanted_maps(versions).await;
            }
            sender.handle(boot_now(), *outgoing, &&*shared_state);
            next = outbox_receiver.try_recv().ok();
        }
    }
}

/// Writes one gossip message. The error is dropped: the stream has ended, and the connection reports the
/// reason.
async fn write(shared_state: &SharedState, send: &mut SendStream, message: &GossipMessage) -> Result<(), ()> {
    codeco_transport::write_frame(send, message, FRAME_DEADLINE).await.map_err(drop)?;
    shared_state.sent.count_message(message);
    Ok(())
}

/// Serves the streams this peer opens.
async fn serve_streams(
    shared_state: Arc<SharedState>,
    connection: Arc<PeerConnection>,
    links: ChildRef<LinksMessage>,
    outbox: Outbox,
) {
    let mut served = JoinSet::new();
    let mut budget = Budget::new(STREAMS_PER_SECOND, 8 * STREAMS_PER_SECOND);
    loop {
        let (kind, send, recv) = match connection.accept_bi().await {
            Ok(stream) => stream,
            Err(ConnectionEnd::ByUs) => return,
            Err(error) => {
                tracing::debug!(peer = %connection.identity(), %error, "no more streams");
                return;
            }
        };
        // Reap finished tasks, so that the length counts only open streams.
        while served.try_join_next().is_some() {}
        if served.len() >= STREAMS_MAX {
            tracing::warn!(peer = %connection.identity(), "stream refused: {STREAMS_MAX} are open already");
            continue;
        }
        if let Some(wait) = budget.consume_or_delay(boot_now(), 1) {
            if budget.should_report() {
                let problem = "too many streams: the peer is throttled";
                connection.record_refusal(RefusalReason::Flood, problem);
            }
            tokio::time::sleep(Duration::from_micros(wait.0)).await;
        }
        let (shared_state, connection, links) =
            (Arc::clone(&shared_state), Arc::clone(&connection), links.clone());
        let outbox = outbox.clone();
        served.spawn(async move {
            match kind {
                StreamKind::Gossip => receive_gossip(shared_state, connection, recv, links, outbox).await,
                // `true`: the side that accepts the stream is the session's server.
                StreamKind::ActorSession | StreamKind::BareSession => {
                    join_session(&shared_state, &connection, kind, (send, recv), true).await;
                }
                StreamKind::Introspection => answer_inspection(&shared_state, &connection, send, recv).await,
                StreamKind::Copies => {
                    if let Some(serve) = shared_state.copies_server.get() {
                        serve(&shared_state, &connection, send, recv).await;
                    }
                }
                StreamKind::Control | StreamKind::Join | StreamKind::Renew => {
                    let problem = format!("a stream of kind {kind:?} is not served here");
                    connection.refuse_stream(send, recv, RefusalReason::UnknownStreamKind, &problem);
                }
            }
        });
    }
}

/// Receives gossip from this peer: its own facts, and those that it forwards.
async fn receive_gossip(
    shared_state: Arc<SharedState>,
    connection: Arc<PeerConnection>,
    mut recv: RecvStream,
    links: ChildRef<LinksMessage>,
    outbox: Outbox,
) {
    let peer = connection.identity();
    let in_own_cluster =
        |other: &Identity| other.cluster().is_some() && other.cluster() == shared_state.own.cluster();
    let mut frame_budget = Budget::new(FRAMES_PER_SECOND, 8 * FRAMES_PER_SECOND);
    let mut rumor_budget = Budget::new(RUMORS_PER_SECOND, 8 * RUMORS_PER_SECOND);
    // The time of the last request for all facts of each owner.
    let mut last_resync: BTreeMap<MemberId, BootTime> = BTreeMap::new();
    loop {
        // Throttle a peer that sends too much: flow control makes its messages queue on its own side.
        if let Some(wait) = frame_budget.consume_or_delay(boot_now(), 1) {
            if frame_budget.should_report() {
                let problem = "more gossip than a member has to tell: it is held back";
                connection.record_refusal(RefusalReason::Flood, problem);
            }
            tokio::time::sleep(Duration::from_micros(wait.0)).await;
        }
        let message = match codeco_transport::read_frame::<GossipMessage>(&mut recv, SILENCE_MAX).await {
            Ok(message) => message,
            Err(error) => {
                // A connection is useless without its gossip stream. The peer may dial again and start
                // afresh.
                match RefusalReason::of_message(&error) {
                    Some(reason) => connection.refuse(reason, &format!("gossip: {error}")),
                    None => tracing::debug!(%peer, %error, "gossip stream ended"),
                }
                return;
            }
        };
        match message {
            // `State` and `Relay` are the unsigned forms of facts, and are never applied.
            GossipMessage::State(_) => {
                let problem = format!("gossip: facts of {peer} without its signatures");
                connection.record_refusal(RefusalReason::Forged, &problem);
            }
            GossipMessage::Sealed(sealed) if sealed.owner == *peer => {
                // `true`: the facts come from their owner itself.
                match shared_state.learn_sealed(boot_now(), sealed, true) {
                    Ok(()) | Err(LearnError::State(StateError::Old { .. })) => {}
                    Err(LearnError::State(error)) => {
                        connection.refuse(RefusalReason::Malformed, &format!("gossip: {error}"));
                        return;
                    }
                    Err(LearnError::NoKey) => {
                        connection.refuse(RefusalReason::Malformed, "gossip: facts without certificates");
                        return;
                    }
                    Err(LearnError::Forged(why)) => {
                        connection.refuse(RefusalReason::Forged, &format!("gossip: {why}"));
                        return;
                    }
                }
            }
            GossipMessage::Sealed(sealed) if in_own_cluster(peer) && in_own_cluster(&sealed.owner) => {
                if sealed.owner != shared_state.own
                    && let Some(answer) =
                        handle_forwarded_facts(&shared_state, &connection, &mut last_resync, sealed)
                {
                    // If the outbox is full, the request is repeated when the owner's facts next change.
                    drop(outbox.try_send(answer));
                }
            }
            GossipMessage::Relay { owner, .. } if in_own_cluster(peer) && in_own_cluster(&owner) => {
                let problem = format!("gossip: facts of {owner} without its signatures");
                connection.record_refusal(RefusalReason::Forged, &problem);
            }
            GossipMessage::Have(versions) if in_own_cluster(peer) => {
                if outbox.try_send(Outgoing::PeerAsks(versions)).is_err() {
                    return;
                }
            }
            GossipMessage::Offer(versions) if in_own_cluster(peer) => {
                if outbox.try_send(Outgoing::PeerOffers(versions)).is_err() {
                    return;
                }
            }
            GossipMessage::Rumors(rumors) if in_own_cluster(peer) => {
                let (from, now) = (peer.id, boot_now());
                let mut admitted = rumors;
                admitted.retain(|_| {
                    let fits = rumor_budget.try_consume(now, 1);
                    if !fits && rumor_budget.should_report() {
                        let problem = "more rumors than a member has to tell are dropped";
                        connection.record_refusal(RefusalReason::Flood, problem);
                    }
                    fits
                });
                // Rumors dropped on a full mailbox are recovered when differing membership views are
                // exchanged.
                drop(links.try_send(LinksMessage::Rumors { from, rumors: admitted }));
            }
            GossipMessage::Point(point) => shared_state.record_point(peer.id, point),
            GossipMessage::Hints(hints) => {
                // Hints are sent once, so they wait for room in the mailbox.
                while links
                    .try_send(LinksMessage::Hints { from: peer.clone(), hints: hints.clone() })
                    .is_err()
                {
                    tokio::time::sleep(MAILBOX_PAUSE).await;
                }
            }
            GossipMessage::Direct(delta) => {
                if let Err(error) = shared_state.learn_direct(peer.id, delta) {
                    connection.refuse(RefusalReason::Malformed, &format!("gossip: {error}"));
                    return;
                }
            }
            GossipMessage::WantSites(count) => {
                if outbox.try_send(Outgoing::PeerWantsSites(count as usize)).is_err() {
                    return;
                }
            }
            GossipMessage::Sealed(_)
            | GossipMessage::Relay { .. }
            | GossipMessage::Have(_)
            | GossipMessage::Offer(_)
            | GossipMessage::Rumors(_) => {
                let problem = "gossip: what only members of one cluster tell each other";
                connection.refuse(RefusalReason::Malformed, problem);
                return;
            }
        }
    }
}

/// Applies facts that the peer forwards, and returns the input for the gossip sender, if any: `PeerHas`
/// records the peer's version of the owner's map, and `Ask` requests the map from a version on. Facts without
/// a valid signature of their owner are counted and reported, and change nothing.
fn handle_forwarded_facts(
    shared_state: &SharedState,
    connection: &PeerConnection,
    last_resync: &mut BTreeMap<MemberId, BootTime>,
    sealed: SealedDelta,
) -> Option<Outgoing> {
    let (owner, delta) = (sealed.owner.clone(), &sealed.delta);
    let peer_version = MapVersion { life: delta.life, version: delta.to };
    if shared_state.is_forgotten(owner.id) {
        // Record the version as if the facts were stored, so that they are not forwarded again.
        return Some(Outgoing::PeerHas(vec![(owner.id, peer_version)]));
    }
    // `false`: the facts do not come from their owner itself.
    match shared_state.learn_sealed(boot_now(), sealed, false) {
        Ok(()) => {
            shared_state.on_map_delivered(owner.id);
            Some(Outgoing::PeerHas(vec![(owner.id, peer_version)]))
        }
        Err(LearnError::Forged(why)) => {
            connection.record_refusal(RefusalReason::Forged, &format!("gossip: {why}"));
            None
        }
        Err(LearnError::State(StateError::Gap { .. } | StateError::Old { .. })) => {
            let local_version = shared_state.map_version(owner.id).unwrap_or_default();
            Some(Outgoing::Ask(owner.id, local_version))
        }
        Err(error) => {
            // Request the map from the beginning, but not too often.
            let now = boot_now();
            let asked_recently =
                last_resync.get(&owner.id).is_some_and(|at| now.since(*at) < RESYNC_INTERVAL);
            if asked_recently || last_resync.len() >= LIST_MAX {
                return None;
            }
            tracing::debug!(peer = %connection.identity(), %owner, ?error, "asked for facts from the beginning");
            last_resync.insert(owner.id, now);
            Some(Outgoing::Ask(owner.id, MapVersion { life: peer_version.life, version: 0 }))
        }
    }
}

async fn open_session(shared_state: Arc<SharedState>, connection: Arc<PeerConnection>) {
    let peer = connection.identity();
    let nodes = shared_state.with_views(|views| Some(views.get(peer.id)?.cluster()?.nodes));
    let has_many_sessions = peer.is_hub()
        || shared_state.own.is_hub()
        || shared_state.is_crowded()
        || (peer.cluster() == shared_state.own.cluster() && nodes > Some(HANDSHAKES_MAX));
    let kind = if has_many_sessions { StreamKind::BareSession } else { StreamKind::ActorSession };
    let Ok(stream) = connection.open_bi(kind).await else { return };
    // `false`: the side that opens the stream is the session's client.
    join_session(&shared_state, &connection, kind, stream, false).await;
}

async fn join_session(
    shared_state: &SharedState,
    connection: &PeerConnection,
    kind: StreamKind,
    (send, recv): (SendStream, RecvStream),
    is_server: bool,
) {
    let peer: Identity = connection.identity().clone();
    let binding = Binding(connection.binding());
    let sessions = &shared_state.sessions;
    let attached = if kind == StreamKind::BareSession {
        sessions.attach_without_handshake(peer.clone(), binding, send, recv).await
    } else {
        sessions.attach(peer.clone(), binding, send, recv, is_server).await
    };
    match attached {
        Ok(()) => {}
        // The actor `sessions` hears of this too, and warns if it means trouble.
        Err(error @ AttachError::Ended { .. }) => {
            tracing::debug!(%peer, %error, "actor session did not open");
        }
        // Both ends have opened one at the same moment.
        Err(error) if sessions.is_up(&peer) || sessions.is_opening(&peer) => {
            tracing::debug!(%peer, %error, "second actor session refused");
        }
        Err(error @ AttachError::TooMany { .. }) => tracing::warn!(%peer, %error, "actor session refused"),
    }
}

/// Answers one inspection request.
async fn answer_inspection(
    shared_state: &SharedState,
    connection: &PeerConnection,
    mut send: SendStream,
    mut recv: RecvStream,
) {
    let from = connection.identity();
    let request = match codeco_transport::read_frame::<InspectRequest>(&mut recv, FRAME_DEADLINE).await {
        Ok(request) => request,
        Err(error) => {
            match RefusalReason::of_message(&error) {
                Some(reason) => {
                    connection.refuse_stream(send, recv, reason, &format!("introspection: {error}"));
                }
                None => tracing::debug!(peer = %from, %error, "no request arrived"),
            }
            return;
        }
    };
    let answer = match shared_state.inspector.get() {
        // Any member may ask these two, even while this one is still starting.
        _ if request == InspectRequest::Trust => trust_list(shared_state),
        _ if request == InspectRequest::Life => Ok(shared_state.life().to_le_bytes().to_vec()),
        Some(inspector) => inspector.answer(from, request).await,
        None => Err("this member is still starting".to_owned()),
    };
    if let Err(error) = codeco_transport::write_frame(&mut send, &InspectReply(answer), FRAME_DEADLINE).await
    {
        tracing::debug!(peer = %from, %error, "answer not sent");
        return;
    }
    // The caller only waits for the stream to finish. Errors mean that the caller is gone, and are ignored.
    let _ = send.finish();
    let _ = send.stopped().await;
}

/// Returns the signed list of authorities and revocations. It is not secret, and its signature authenticates
/// it.
fn trust_list(shared_state: &SharedState) -> Result<Vec<u8>, String> {
    let signed = shared_state.transport.trust().signed();
    let signed = signed.ok_or_else(|| "no list of authorities and revocations is known here".to_owned())?;
    wire::encode(&signed).map_err(|e| e.to_string())
}

/// Queues a rumor for a member's gossip stream. A rumor dropped on a full queue is recovered when views are
/// exchanged.
pub(super) fn send_rumor(shared_state: &SharedState, to: MemberId, rumor: Rumor) {
    if let Some(linked) = shared_state.links().get(&to)
        && linked.outbox.try_send(Outgoing::Rumor(rumor)).is_err()
    {
        tracing::debug!(?to, "rumor not sent");
    }
}

/// Opens a session on a connection that had none.
pub(super) async fn run_session(shared_state: Arc<SharedState>, connection: Arc<PeerConnection>) {
    open_session(shared_state, connection).await;
}
