//! A lead's answers to a summer.

use std::sync::Arc;

use codeco_fabric::process::Member;
use codeco_federation::{Call, SiteConfig};
use codeco_protocol::ids::MemberId;

use super::peers::{FleetNotary, Peers};
use super::state::{Federation, Seat};
use super::step_now;

/// A site follows its hub if it has one, and else the leads of its group.
fn may_sum(member: &Member, config: &SiteConfig, from: MemberId) -> bool {
    let peers = Peers::of(member, config.step_ms);
    match peers.hub {
        Some(hub) => hub == from,
        None => peers.neighbourhood(member, &config.group).values().any(|lead| *lead == from),
    }
}

/// Answers the encoded call of `from`.
///
/// # Errors
/// The reason why the site has not seen the call.
pub async fn answer_summer(member: &Arc<Member>, from: MemberId, bytes: &[u8]) -> Result<Vec<u8>, String> {
    let call = Call::from_bytes(bytes).map_err(|error| error.to_string())?;
    let federation = Federation::of(member);
    let own = Arc::clone(member);
    let answer = federation.with_seat(move |Seat { site, config }| {
        // The site takes the steps of a round only from the summer that has invited it.
        let is_allowed = matches!(call, Call::Step(..)) || may_sum(&own, config, from);
        is_allowed.then(|| site.handle_call(step_now(config.step_ms), from, call, &FleetNotary::of(&own)))
    });
    let answer =
        answer.await.ok_or("this member does not federate")?.ok_or("another member sums for this site")?;
    federation.may_have_job.notify_one();
    let answer = answer.to_bytes();
    if from != member.shared_state.own.id {
        federation.count_bytes(answer.len(), bytes.len());
    }
    Ok(answer)
}
