//! The inspection calls between learners.

use std::sync::Arc;

use codeco_fabric::clock::wall_now;
use codeco_fabric::peers::{InspectError, InspectRequest, inspect};
use codeco_fabric::process::Member;
use codeco_learning::usage::Book;
use codeco_protocol::ids::{AppName, Identity, Namespace};
use codeco_protocol::usage::{ProfileBatch, ServiceKey, UsageProfile, Wanted};
use codeco_transport::PeerConnection;

use super::learner::{LEARNING_IS_OFF, Learner};

fn unreadable(error: &dyn std::fmt::Display) -> InspectError {
    InspectError::Refused(format!("its answer cannot be read ({error})"))
}

/// Asks a member for the profiles that it knows, of one namespace and one application or of all.
///
/// # Errors
/// [`InspectError`].
pub async fn ask_profiles(
    link: &PeerConnection,
    namespace: Option<&Namespace>,
    app: Option<&AppName>,
) -> Result<Vec<(ServiceKey, Arc<UsageProfile>)>, InspectError> {
    let mut profiles: Vec<(ServiceKey, Arc<UsageProfile>)> = Vec::new();
    for _ in 0..Book::HUB_PROFILES_MAX.div_ceil(ProfileBatch::PAGE_MAX) {
        let after = profiles.last().map(|(key, _)| key.clone());
        let request = InspectRequest::Profiles { namespace: namespace.cloned(), app: app.cloned(), after };
        let page =
            ProfileBatch::from_bytes(&inspect(link, &request).await?).map_err(|error| unreadable(&error))?;
        profiles.extend(page.profiles);
        if !page.has_more {
            break;
        }
    }
    Ok(profiles)
}

/// Gives a peer's learner a batch, and returns the profiles that grant its wishes.
///
/// # Errors
/// [`InspectError`]. The peer may have joined the batch nevertheless.
pub async fn share(link: &PeerConnection, batch: &ProfileBatch) -> Result<ProfileBatch, InspectError> {
    let answer = inspect(link, &InspectRequest::ShareProfiles(batch.to_bytes().into())).await?;
    let mut answer = ProfileBatch::from_bytes(&answer).map_err(|error| unreadable(&error))?;
    answer.profiles.retain(|(key, _)| batch.wanted.iter().any(|wanted| wanted.key == *key));
    Ok(answer)
}

/// A hub learns from leads, a lead from its nodes, and a node from its lead.
fn may_share(member: &Member, from: &Identity) -> bool {
    let shared_state = &member.shared_state;
    match shared_state.own.cluster() {
        None => {
            let leads = |views: &codeco_membership::Views| {
                views.get(from.id).is_some_and(|it| it.cluster().is_some())
            };
            !from.is_hub() && shared_state.with_views(leads)
        }
        Some(own) => from.cluster() == Some(own) && (member.is_lead() || member.fact().lead == Some(from.id)),
    }
}

/// Joins the batch that `from` has sent, and returns the encoded answer.
///
/// # Errors
/// The reason why nothing was joined.
pub fn receive_profiles(member: &Member, from: &Identity, bytes: &[u8]) -> Result<Vec<u8>, String> {
    let learner = Learner::of(member);
    if !learner.is_learning() {
        return Err(LEARNING_IS_OFF.to_owned());
    }
    if !may_share(member, from) {
        return Err("profiles go only between a leader and its nodes, and from a leader to a hub".to_owned());
    }
    let batch = ProfileBatch::from_bytes(bytes).map_err(|error| error.to_string())?;
    learner.join(member, &member.shared_state.name_of(from.id), &batch.profiles);
    let lacks_one = |book: &Book| batch.wanted.iter().any(|wanted| book.get(&wanted.key).is_none());
    if member.is_lead() && learner.read(lacks_one) == Some(true) {
        learner.note_arrival();
    }
    let now = wall_now();
    let granted = learner.read(|book| {
        let grant = |wanted: &Wanted| Some((wanted.key.clone(), Arc::clone(book.grant(wanted, now)?)));
        let granted = batch.wanted.iter().take(ProfileBatch::REQUEST_MAX).filter_map(grant);
        granted.filter(|answer| !batch.profiles.contains(answer)).collect()
    });
    Ok(ProfileBatch { profiles: granted.unwrap_or_default(), ..ProfileBatch::default() }.to_bytes())
}
