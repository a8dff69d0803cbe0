//! A member's answers about its own actors.
//!
//! | file | concept |
//! |---|---|
//! | `mod` | the answers, and the tree with each actor's past |
//! | `facts` | a few lines of state of the important actors |
//! | `hubs` | the hubs whose actors a member can ask for |
//! | `ranking` | the digest of an actor, and the order of a fleet's from the worst |

mod facts;
mod hubs;
mod ranking;

use codeco_api::{ActorDetailView, ActorFact, ActorFailure, ActorTreeView, ActorWindow, MessageKindView};
use codeco_fabric::clock::wall_now;
use codeco_fabric::mailbox::{ActorHistory, WINDOW};
use codeco_fabric::peers::ActorRequest;
use codeco_fabric::process::Member;
use codeco_protocol::api::ActorView;
use futures::future::join_all;

pub(super) use hubs::routes_to_hubs;
pub(super) use ranking::{Digest, Ranking};

/// The length of a window in milliseconds.
const WINDOW_MS: u64 = WINDOW.0 / 1_000;

/// Answers a request whose sender may make it.
pub(super) async fn answer(member: &Member, request: ActorRequest) -> Result<Vec<u8>, String> {
    match request {
        ActorRequest::Digest => {
            let digests: Vec<Digest> = member.actor_views().into_iter().map(Digest::from).collect();
            serde_json::to_vec(&digests).map_err(|error| error.to_string())
        }
        // Sixty actors with all their windows and failures stay below the megabyte of a reply.
        ActorRequest::Tree => serde_json::to_vec(&tree(member).await).map_err(|error| error.to_string()),
        ActorRequest::Hubs => serde_json::to_vec(&hubs::known(member)).map_err(|error| error.to_string()),
        ActorRequest::Restart(actor) => member.restart_actor(&actor).map(|()| Vec::new()),
    }
}

async fn tree(member: &Member) -> ActorTreeView {
    let name = member.full_name();
    let at = wall_now();
    let details = member.actors.entries().into_iter().map(|entry| {
        // The figures are read first, because a question for facts is a message too.
        let actor = entry.report().into_view(name.clone());
        let history = entry.history();
        async move {
            let facts = facts::of(member, &actor).await;
            detail(actor, history, facts)
        }
    });
    let actors = join_all(details).await;
    ActorTreeView { member: name, at, window_ms: WINDOW_MS, actors, warnings: Vec::new() }
}

fn detail(actor: ActorView, history: ActorHistory, facts: Vec<ActorFact>) -> ActorDetailView {
    let windows = history.windows.into_iter().map(|window| ActorWindow {
        at: window.at,
        handled: window.handled,
        depth_max: window.depth_max,
        wait_max_us: window.wait_max.0,
        busy_us: window.busy.0,
    });
    let failures = history.failures.into_iter().map(|past| ActorFailure { at: past.at, cause: past.cause });
    let messages = history.kinds.into_iter().map(|total| MessageKindView {
        kind: total.kind.to_owned(),
        handled: total.handled,
        busy_us: total.busy.0,
    });
    ActorDetailView {
        actor,
        windows: windows.collect(),
        past_failures: failures.collect(),
        messages: messages.collect(),
        facts,
    }
}
