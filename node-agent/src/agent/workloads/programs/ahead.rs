//! The programs that a lead has this node fetch before it stops the copy that they replace.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use codeco_protocol::ids::{Namespace, ReplicaId};
use codeco_protocol::image_pulls::ImageNeeds;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use super::store::Needs;
use super::{Waiter, Workloads, needs_of};

/// Time after the lead's last request at which a fetch ends. A lead asks once a second.
const ASKED_WITHIN: Duration = Duration::from_secs(15);
/// Time after that request for which no sweep takes the files. The old copy's grace period lies within it.
const KEPT_FOR: Duration = Duration::from_secs(3_600);

/// The request for the programs of one replica's next copy.
pub(super) struct Request {
    needs: Needs,
    asked_at: Mutex<Instant>,
    /// The progress or the failure; `None` once the node has all programs.
    pub(super) lack: watch::Sender<Option<String>>,
}

impl Request {
    pub(super) fn is_open(&self) -> bool {
        self.asked_at.lock().elapsed() < ASKED_WITHIN
    }

    /// Notes that the lead has asked again. Returns `false` if the fetch may have ended meanwhile.
    fn renew(&self) -> bool {
        let mut asked_at = self.asked_at.lock();
        let is_open = asked_at.elapsed() < ASKED_WITHIN;
        if is_open {
            *asked_at = Instant::now();
        }
        is_open
    }
}

#[derive(Default)]
pub(super) struct Requests(Mutex<BTreeMap<ReplicaId, Arc<Request>>>);

impl Requests {
    /// Returns the programs of recent requests, and forgets the others.
    pub(super) fn recent(&self) -> Vec<Needs> {
        let mut all = self.0.lock();
        all.retain(|_, request| request.asked_at.lock().elapsed() < KEPT_FOR);
        all.values().map(|request| request.needs.clone()).collect()
    }
}

impl Workloads {
    /// Begins to fetch the programs of a replica's next copy. Returns what they lack after `wait` at most.
    pub(in crate::agent::workloads) async fn fetch_programs_ahead(
        self: &Arc<Self>,
        replica: &ReplicaId,
        asked: &ImageNeeds,
        wait: Duration,
    ) -> Option<String> {
        if !self.runtime.runs_programs() || asked.programs.is_empty() {
            return None;
        }
        let namespace = Namespace::new(asked.namespace.as_str()).ok()?;
        let needs = match needs_of(namespace, &asked.app, replica, &asked.programs) {
            Ok(needs) => needs,
            Err(message) => return Some(message),
        };
        let request = self.request_for(replica, needs);
        let mut lack = request.lack.subscribe();
        let _ = tokio::time::timeout(wait, lack.wait_for(Option::is_none)).await;
        lack.borrow().clone()
    }

    fn request_for(self: &Arc<Self>, replica: &ReplicaId, needs: Needs) -> Arc<Request> {
        let mut all = self.programs.ahead.0.lock();
        if let Some(request) = all.get(replica).filter(|request| request.needs == needs && request.renew()) {
            return Arc::clone(request);
        }
        let lack = watch::Sender::new(Some("fetches the programs of the next copy".to_owned()));
        let request = Arc::new(Request { needs, asked_at: Mutex::new(Instant::now()), lack });
        all.insert(replica.clone(), Arc::clone(&request));
        let shared = Arc::clone(self);
        let own = Arc::clone(&request);
        self.tasks.spawn(async move { shared.await_files(Waiter::Lead(&own), Ok(&own.needs)).await });
        request
    }
}
