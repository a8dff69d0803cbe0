//! Readiness of a process, and the reasons why it is not ready.

use std::collections::BTreeMap;
use std::sync::Arc;

use codeco_protocol::compat::sentences::GIVEN_UP;
use parking_lot::Mutex;

use crate::mailbox::Introspection;

/// The readiness conditions of a process. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Readiness {
    unmet_reasons: Arc<Mutex<BTreeMap<&'static str, String>>>,
    actors: Introspection,
}

impl Readiness {
    /// Creates a readiness from `conditions`, each a name with the reason why it is not met yet. The process
    /// is ready once all are met, for as long as no supervisor has given up restarting one of its `actors`.
    #[must_use]
    pub fn new(conditions: &[(&'static str, &str)], actors: Introspection) -> Self {
        let unmet = conditions.iter().map(|(name, why)| (*name, (*why).to_owned())).collect();
        Self { unmet_reasons: Arc::new(Mutex::new(unmet)), actors }
    }

    /// Marks a condition as met.
    pub fn met(&self, condition: &'static str) {
        self.unmet_reasons.lock().remove(condition);
    }

    /// Marks a condition as not met.
    pub fn unmet(&self, condition: &'static str, why: &str) {
        self.unmet_reasons.lock().insert(condition, why.to_owned());
    }

    /// Returns the reasons why the process is not ready; empty if it is ready.
    #[must_use]
    pub fn reasons(&self) -> Vec<String> {
        let unmet = self.unmet_reasons.lock();
        let conditions = unmet.iter().map(|(name, why)| format!("{name}: {why}"));
        let given_up = self.actors.given_up().into_iter().map(|actor| format!("actor {actor} {GIVEN_UP}"));
        conditions.chain(given_up).collect()
    }
}
