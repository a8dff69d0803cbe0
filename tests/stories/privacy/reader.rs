//! A reader of all that a site sends: the frames that its hub receives, and the answers to the reader's own requests.

use std::path::{Path, PathBuf};

use codeco_fabric::clock::wall_now;
use codeco_fabric::peers::{
    ActorRequest, ChoicesRequest, HomeOrder, InspectError, InspectReply, InspectRequest, ModelsRequest,
    inspect,
};
use codeco_placement::ledger::Maintenance;
use codeco_protocol::gossip::GossipMessage;
use codeco_protocol::ids::{DecisionId, MemberId, Role};
use codeco_protocol::messages::ControlBatch;
use codeco_protocol::usage::ProfileBatch;
use codeco_protocol::wire::{self, WireMessage};
use codeco_transport::identity::ExpectedPeer;
use codeco_transport::{PeerConnection, Transport};
use tokio::task::JoinSet;

use super::search::Message;
use crate::attacker;
use crate::stage::Stage;

/// The label of a frame that has profiles.
pub(super) const PROFILES: &str = "hub: profiles";
/// The number of seldom requests that are under way together.
const ASKED_AT_ONCE: usize = 6;

fn message(at_ms: u64, label: String, decoded: &str, bytes: Vec<u8>) -> Message {
    Message { at_ms, label, text: format!("{decoded} {}", String::from_utf8_lossy(&bytes)), bytes }
}

/// Returns the first word of a value's debug form: the name of its variant.
fn variant(decoded: &str) -> &str {
    decoded.split(|c: char| !c.is_alphanumeric()).next().unwrap_or_default()
}

/// Returns `true` for a call that brings profiles. The same call may also just ask for the fleet's.
fn has_profiles(frame: &[u8]) -> bool {
    let Ok(InspectRequest::ShareProfiles(batch)) = wire::decode(frame) else { return false };
    !ProfileBatch::from_bytes(&batch).unwrap().profiles.is_empty()
}

/// Returns the frames that a process has received since `since_ms`.
pub(super) fn received(tap: &Path, since_ms: u64) -> Vec<Message> {
    fn decoded<M: WireMessage + std::fmt::Debug>(frame: &[u8]) -> Option<String> {
        wire::decode::<M>(frame).ok().map(|message| format!("{message:?}"))
    }
    let file = std::fs::read(tap).unwrap();
    let number = |bytes: &[u8]| u64::from_le_bytes(bytes.try_into().unwrap());
    let (mut rest, mut messages) = (&file[..], Vec::new());
    // The last record may be under way.
    while let Some((head, tail)) = rest.split_at_checked(16)
        && let Some((frame, tail)) = tail.split_at_checked(usize::try_from(number(&head[8..])).unwrap())
    {
        rest = tail;
        let at_ms = number(&head[..8]);
        if at_ms < since_ms {
            continue;
        }
        let known = decoded::<GossipMessage>(frame)
            .or_else(|| decoded::<ControlBatch>(frame))
            .or_else(|| decoded::<InspectRequest>(frame));
        messages.push(match (known, wire::decode(frame)) {
            (Some(known), _) if has_profiles(frame) => {
                message(at_ms, PROFILES.to_owned(), &known, frame.to_vec())
            }
            (Some(known), _) => message(at_ms, format!("hub: {}", variant(&known)), &known, frame.to_vec()),
            (None, Ok(InspectReply(Ok(answer)))) => message(at_ms, "hub: answer".to_owned(), "", answer),
            (None, _) => message(at_ms, "hub: other".to_owned(), "", frame.to_vec()),
        });
    }
    messages
}

/// The requests whose answers may change from step to step.
fn frequent() -> Vec<InspectRequest> {
    use InspectRequest as R;
    let plotted = Some("web".parse().unwrap());
    let scalers = R::Scalers(codeco_fabric::peers::ScalersQuery { namespace: None, app: None, plotted });
    vec![scalers, R::Usage(None, None), R::Site(None), R::Channels, R::Links, R::Actor(ActorRequest::Digest)]
}

/// The other requests. Orders are given in a form that changes nothing; those that have none return no data. The
/// requests about single replicas reach the site through the hub, by the commands of the story.
fn seldom() -> Vec<InspectRequest> {
    use InspectRequest as R;
    let nobody = MemberId(1);
    vec![
        R::Events,
        R::SelectEvents("{}".to_owned()),
        R::Decisions(None),
        R::Choices(ChoicesRequest::ById("default".parse().unwrap(), DecisionId(1))),
        R::Choices(ChoicesRequest::Kept("default".parse().unwrap(), "shop".parse().unwrap(), None)),
        R::Choices(ChoicesRequest::OfLead(Vec::new())),
        R::Choices(ChoicesRequest::OfHome(Vec::new())),
        R::Actors,
        R::Actor(ActorRequest::Tree),
        R::Actor(ActorRequest::Hubs),
        R::Actor(ActorRequest::Restart("nothing".to_owned())),
        R::Panic { actor: "nothing".to_owned(), times: 1 },
        R::Profiles { namespace: None, app: None, after: None },
        R::ShareProfiles(Vec::new().into()),
        R::Changes(r#"{"States":null}"#.to_owned()),
        R::Apps(None),
        R::Runs(None, None),
        R::Models(ModelsRequest::List),
        R::Models(ModelsRequest::Export(None)),
        R::Federate(Vec::new().into()),
        R::Scaling(codeco_protocol::scaling::ScalingRequest::Sample(Vec::new())),
        R::Doctor,
        R::Shadow,
        R::Rebalance { apply: false, moves: 1 },
        R::Audit("{}".to_owned()),
        R::LostNodes,
        R::ScheduledJobs,
        R::Trust,
        R::Life,
        R::Rules,
        R::Classes,
        R::StandingToken { held: None },
        R::Renew { signing_request: Vec::new() },
        R::KeepEvents("[]".to_owned()),
        R::Maintenance(Maintenance::Open),
        R::Leave,
        R::ReleaseBrake,
        R::Forget(nobody),
        R::Unenrol { node: nobody, forced: false },
        R::Delete("default".parse().unwrap(), "nothing".parse().unwrap()),
        R::Home(HomeOrder::Uncordon("nowhere".parse().unwrap())),
    ]
}

/// A further hub of the fleet, which is connected to each node of a site.
pub(super) struct Reader {
    nodes: Vec<(Transport, PeerConnection)>,
    pub(super) tap: PathBuf,
    pub(super) answers: Vec<Message>,
}

impl Reader {
    pub(super) async fn connect(stage: &Stage, tap: PathBuf, nodes: &[&str]) -> Self {
        let credentials = attacker::credentials(&attacker::authority(&stage.fleet.hub_state()), Role::Hub);
        let mut reader = Self { nodes: Vec::new(), tap, answers: Vec::new() };
        for node in nodes {
            reader.nodes.push(attacker::connected(&credentials, stage.udp(node)).await);
        }
        reader
    }

    /// Asks for all that may change from step to step.
    pub(super) async fn ask_round(&mut self) {
        self.ask(&frequent()).await;
    }

    /// Asks all other requests.
    pub(super) async fn ask_the_rest(&mut self) {
        for requests in seldom().chunks(ASKED_AT_ONCE) {
            self.ask(requests).await;
        }
    }

    /// Asks each node by itself, and has the first one pass the requests on to the last.
    async fn ask(&mut self, requests: &[InspectRequest]) {
        // The reader does not gossip, so the nodes take it for dead after a while.
        for (transport, connection) in &mut self.nodes {
            if connection.end().is_some()
                && let Ok(anew) = transport.connect(connection.remote_addr(), ExpectedPeer::Any).await
            {
                *connection = anew;
            }
        }
        let route = vec![self.nodes[self.nodes.len() - 1].1.identity().id];
        let mut asked = JoinSet::new();
        for request in requests {
            let (name, encoded) =
                (variant(&format!("{request:?}")).to_owned(), wire::encode(request).unwrap());
            for (node, (_, connection)) in self.nodes.iter().enumerate() {
                let copy = wire::decode(&encoded).unwrap();
                asked.spawn(answer(connection.clone(), format!("{name} of node {node}"), copy));
            }
            if request.crosses_clusters() {
                let passed = InspectRequest::PassOn { route: route.clone(), request: encoded };
                asked.spawn(answer(self.nodes[0].1.clone(), format!("{name} passed on"), passed));
            }
        }
        self.answers.extend(asked.join_all().await.into_iter().flatten());
    }

    /// Returns the number of answers with this label.
    pub(super) fn count(&self, label: &str) -> usize {
        self.answers.iter().filter(|answer| answer.label == label).count()
    }

    /// Returns the requests that a node has never answered, not even with a refusal.
    pub(super) fn unanswered(&self) -> Vec<String> {
        let names = frequent().into_iter().chain(seldom()).map(|it| variant(&format!("{it:?}")).to_owned());
        let labels =
            names.flat_map(|name| (0..self.nodes.len()).map(move |it| format!("{name} of node {it}")));
        labels.filter(|label| self.count(label) == 0).collect()
    }
}

async fn answer(connection: PeerConnection, label: String, request: InspectRequest) -> Option<Message> {
    let bytes = match inspect(&connection, &request).await {
        Ok(bytes) => bytes,
        Err(InspectError::Refused(why)) => why.into_bytes(),
        Err(InspectError::Unreachable(_)) => return None,
    };
    Some(message(wall_now().0, label, "", bytes))
}
