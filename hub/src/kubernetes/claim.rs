//! Decides which hub serves an object.
//!
//! The first hub annotates the object before it applies the application, and so becomes its home; no other
//! hub can change the application then. The annotation therefore stays when the Lease moves to another hub.
//! That hub claims the object only if it has adopted the application; otherwise it only updates the status
//! until the first hub is back.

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
    pub(super) own: MemberId,
    /// True if this hub holds the Lease.
    pub(super) holds_lease: bool,
    /// Members that are alive.
    pub(super) alive: &'a BTreeSet<MemberId>,
}

/// Returns the value of the claim annotation for hub `own`.
pub(super) fn claim_value(own: MemberId, object: &DynamicObject) -> String {
    format!("{own}/{}", object.uid().unwrap_or_default())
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
            Some(hub) if hub == self.own.to_string() => ClaimAction::Serve,
            None if self.holds_lease => ClaimAction::Claim,
            Some(hub) if self.holds_lease && !is_alive(hub) => {
                // No other member is named as the home, so this hub has adopted the application.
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
    fn object_is_served_by_who_marked_it_and_only_the_holder_of_the_lease_looks_after_the_others() {
        let (own, other) = (MemberId::random(), MemberId::random());
        let mut object = DynamicObject::new("web", &resource());
        object.metadata.uid = Some("1".to_owned());
        let part = |object: &DynamicObject, leads: bool, heard: &[MemberId]| {
            let heard = heard.iter().copied().collect();
            ClaimContext { own, holds_lease: leads, alive: &heard }.action(object, None)
        };
        assert_eq!(part(&object, true, &[]), ClaimAction::Claim);
        assert_eq!(part(&object, false, &[]), ClaimAction::Ignore);

        let by = |hub: MemberId| {
            let mut object = object.clone();
            let mark = claim_value(hub, &object);
            object.annotations_mut().insert(ANNOTATION.to_owned(), mark);
            object
        };
        assert_eq!(part(&by(own), false, &[]), ClaimAction::Serve, "whoever holds the Lease");
        assert_eq!(part(&by(other), true, &[other]), ClaimAction::Ignore);
        assert_eq!(part(&by(other), true, &[]), ClaimAction::WriteStatus);
        assert_eq!(part(&by(other), false, &[]), ClaimAction::Ignore);

        let mut copy = by(other);
        copy.metadata.uid = Some("2".to_owned());
        assert_eq!(part(&copy, true, &[]), ClaimAction::Claim, "a mark that was copied is nobody's");
    }
}
