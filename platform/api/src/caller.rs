//! The client of a request in progress, and the request's entry in the audit trail.

use std::net::IpAddr;
use std::sync::Arc;

use axum::http::StatusCode;
use codeco_fabric::evidence::AuditEntry;
use codeco_protocol::api::codes;
use parking_lot::{Mutex, MutexGuard};

use super::refusals::{RefusalReason, RefusalReport};
use super::route::Effect;
use super::server::Shared;
use super::tokens::Bearer;
use crate::fleet::ApiError;

/// Maximum number of characters of an object's name in the trail.
const OBJECT_LEN_MAX: usize = 200;

#[derive(Debug)]
struct Notes {
    effect: Effect,
    objects: Vec<String>,
    status: Option<StatusCode>,
}

/// A client with a known token. Its entry is written on drop, so also if the client leaves early.
pub(super) struct Caller {
    shared: Arc<Shared>,
    pub(super) bearer: Bearer,
    peer: IpAddr,
    route: String,
    notes: Mutex<Notes>,
}

impl Caller {
    pub(super) fn new(
        shared: Arc<Shared>,
        bearer: Bearer,
        peer: IpAddr,
        route: String,
        effect: Effect,
    ) -> Self {
        Self {
            shared,
            bearer,
            peer,
            route,
            notes: Mutex::new(Notes { effect, objects: Vec::new(), status: None }),
        }
    }

    fn notes(&self) -> MutexGuard<'_, Notes> {
        self.notes.lock()
    }

    /// Adds an object that the request's body names.
    pub(super) fn concerns(&self, object: &str) {
        self.notes().objects.push(object.chars().take(OBJECT_LEN_MAX).collect());
    }

    pub(super) fn set_effect(&self, effect: Effect) {
        self.notes().effect = effect;
    }

    pub(super) fn set_status(&self, status: StatusCode) {
        self.notes().status = Some(status);
    }

    /// Records the refusal of this request, and returns its error. `problem` continues «token NAME».
    pub(super) fn refuse(&self, reason: RefusalReason, problem: &str, next: &str) -> ApiError {
        // A refusal is recorded, and has changed nothing.
        self.set_effect(Effect::Reveals);
        self.shared.refusals.record(RefusalReport {
            peer: self.peer,
            reason,
            role: Some(self.bearer.role),
            name: Some(self.bearer.name.clone()),
            route: self.route.clone(),
            unreported: 0,
        });
        let (status, code) = match reason {
            RefusalReason::BadToken => (StatusCode::UNAUTHORIZED, codes::UNAUTHENTICATED),
            _ => (StatusCode::FORBIDDEN, codes::FORBIDDEN),
        };
        ApiError::new(status, code, format!("token {:?} {problem}", self.bearer.name))
            .about(&self.route)
            .next(next)
    }

    /// Refuses a request that exceeds the token's scope.
    pub(super) fn refuse_scope(&self, problem: &str) -> ApiError {
        let next =
            "stay within its limits, such as with --namespace, or use another context; nothing was changed";
        self.refuse(RefusalReason::OutOfScope, problem, next)
    }
}

impl Drop for Caller {
    fn drop(&mut self) {
        let notes = self.notes.get_mut();
        if notes.effect == Effect::Reads {
            return;
        }
        let entry = AuditEntry {
            at: self.shared.access.clock.now(),
            member: self.shared.member.clone(),
            name: Some(self.bearer.name.clone()),
            role: Some(self.bearer.role),
            via: None,
            from: Some(self.peer),
            request: std::mem::take(&mut self.route),
            objects: std::mem::take(&mut notes.objects),
            allowed: !matches!(notes.status, Some(StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN)),
            status: notes.status.map(|status| status.as_u16()),
        };
        self.shared.access.audit.record(&entry, notes.effect == Effect::Changes);
    }
}
