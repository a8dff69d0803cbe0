//! Decides which hub serves a `CodecoApp` object.
//!
//! One hub at a time holds a Kubernetes Lease, and only that hub claims objects. It writes its id into an
//! annotation and then applies the application, which makes it the home. No other hub can change the
//! application, so the claim stays when the Lease moves.
//!
//! If the claiming hub is unreachable, the Lease's holder only updates the status. It takes the claim over
//! only if it has adopted the application.

use std::collections::BTreeSet;

use codeco_protocol::api::AppView;
use codeco_protocol::ids::MemberId;
use kube::ResourceExt as _;
use kube::api::DynamicObject;

/// The claim annotation: the hub's id, then the object's uid. The uid ensures that a restored or re-applied
/// object is unclaimed.
pub(super) const ANNOTATION: &str = "codeco.he-codeco.eu/hub";

/// The action that a hub takes on an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ClaimAction {
    /// The object is this hub's: apply its spec and write its status.
    Serve,
    /// Claim the object for this hub.
    Claim,
    /// The object's hub is unreachable: only write its status.
    WriteStatus,
    /// Do nothing: the object belongs to another hub, or this hub may not claim it.
    Ignore,
}

/// The facts about this hub that decide its action on an object.
#[derive(Debug, Clone, Copy)]
pub(super) struct ClaimContext<'a> {
    pub(super) hub_id: MemberId,
    /// True if this hub holds the Lease.
    pub(super) holds_lease: bool,
    /// Members that are alive.
    pub(super) alive: &'a BTreeSet<MemberId>,
}

/// Returns the value of the claim annotation for the hub `hub_id`.
pub(super) fn claim_value(hub_id: MemberId, object: &DynamicObject) -> String {
    format!("{hub_id}/{}", object.uid().unwrap_or_default())
}

/// Returns the hub that has claimed an object, if any.
pub(super) fn claimed_by(object: &DynamicObject) -> Option<&str> {
    let (hub, uid) = object.annotations().get(ANNOTATION)?.split_once('/')?;
    (Some(uid) == object.metadata.uid.as_deref()).then_some(hub)
}

impl ClaimContext<'_> {
    /// Returns the action for an object whose application the fleet lists as `app`.
    pub(super) fn action(&self, object: &DynamicObject, app: Option<&AppView>) -> ClaimAction {
        let is_alive = |hub: &str| self.alive.iter().any(|member| member.to_string() == hub);
        match claimed_by(object) {
            Some(hub) if hub == self.hub_id.to_string() => ClaimAction::Serve,
            None if self.holds_lease => ClaimAction::Claim,
            Some(hub) if self.holds_lease && !is_alive(hub) => {
                // `app.home` is set only if another member is the home, so `None` means that this hub has
                // adopted the application.
                if app.is_some_and(|app| app.home.is_none()) {
                    ClaimAction::Claim
                } else {
                    ClaimAction::WriteStatus
                }
            }
            _ => ClaimAction::Ignore,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::objects::resource;

    #[test]
    fn claiming_hub_serves_an_object_and_the_lease_holder_handles_the_rest() {
        let (this_hub, other) = (MemberId::random(), MemberId::random());
        let mut object = DynamicObject::new("web", &resource());
        object.metadata.uid = Some("1".to_owned());
        let action = |object: &DynamicObject, holds_lease: bool, alive: &[MemberId]| {
            let alive = alive.iter().copied().collect();
            ClaimContext { hub_id: this_hub, holds_lease, alive: &alive }.action(object, None)
        };
        // The arguments after the object are `holds_lease` and the members that are alive.
        assert_eq!(action(&object, true, &[]), ClaimAction::Claim);
        assert_eq!(action(&object, false, &[]), ClaimAction::Ignore);

        let claimed_for = |hub: MemberId| {
            let mut object = object.clone();
            let claim = claim_value(hub, &object);
            object.annotations_mut().insert(ANNOTATION.to_owned(), claim);
            object
        };
        assert_eq!(action(&claimed_for(this_hub), false, &[]), ClaimAction::Serve, "even without the Lease");
        assert_eq!(action(&claimed_for(other), true, &[other]), ClaimAction::Ignore);
        assert_eq!(action(&claimed_for(other), true, &[]), ClaimAction::WriteStatus);
        assert_eq!(action(&claimed_for(other), false, &[]), ClaimAction::Ignore);

        // An object restored from a backup keeps its annotation, but gets a new uid.
        let mut restored = claimed_for(other);
        restored.metadata.uid = Some("2".to_owned());
        assert_eq!(action(&restored, true, &[]), ClaimAction::Claim, "a mark that was copied is nobody's");
    }
}
