//! Resizes the pod of a run in place when its promise has changed. Whatever the pod holds beyond the promise counts
//! as foreign use, so a cluster that cannot resize gains no room and is never overbooked.

use codeco_protocol::ids::ReplicaId;
use codeco_protocol::token::Token;
use codeco_protocol::usage::Use;
use codeco_protocol::workload::Workload;
use kube::api::{Patch, PatchParams};

use super::{Shared, pods, requests};
use crate::kubernetes::call::CallError;
use crate::replica::{ReplicaPhase, ResizeError, Unavailable};

impl Shared {
    /// Makes one attempt. A pod's status never causes another, so this cannot fight with a party that resizes pods
    /// too.
    pub(super) async fn resize(
        &self,
        replica: &ReplicaId,
        token: Token,
        promise: Use,
    ) -> Result<(), ResizeError> {
        let Some(workload) = self.record_promise(replica, token, promise)? else { return Ok(()) };
        let pod = pods::name_of(&workload);
        let refused = |reason: &str| {
            ResizeError::Refused(format!(
                "its pod {pod} cannot be resized in place, so it keeps its requests although its reservation \
                 has changed; the node sets aside the larger of the two: {reason}"
            ))
        };
        let patch = Patch::Strategic(requests::resize_patch(&workload.spec).map_err(refused)?);
        let parameters = PatchParams::default();
        match self.write(self.pods(&workload).patch_subresource("resize", &pod, &parameters, &patch)).await {
            Ok(_) => Ok(()),
            // The pod is gone. Its successor is created with the present promise.
            Err(CallError::Refused(404, message)) if message.contains(&pod) => Ok(()),
            Err(CallError::Refused(404, _)) => Err(refused("that needs Kubernetes 1.33")),
            Err(error @ (CallError::Refused(409, _) | CallError::Inconclusive(_))) => {
                Err(Unavailable::new(error.to_string()).into())
            }
            Err(CallError::Refused(_, message)) => Err(refused(&message)),
        }
    }

    /// Gives the run its promise. Returns its workload if its pod is to be resized.
    fn record_promise(
        &self,
        replica: &ReplicaId,
        token: Token,
        promise: Use,
    ) -> Result<Option<Workload>, Unavailable> {
        let mut state = self.state();
        let run = state.runs.get_mut(&(replica.clone(), token));
        let Some(run) = run else { return Ok(None) };
        let spec = &mut run.replica.workload.spec;
        let earlier = Use::of(&spec.resources);
        spec.set_promise(promise);
        run.may_be_resized |= Use::of(&spec.resources) != earlier;
        let phase = &run.replica.phase;
        let is_over = run.stopping || *phase == ReplicaPhase::Stopping || phase.is_ended();
        let result = match (run.may_be_resized && !is_over, run.pod_confirmed) {
            (true, true) => Ok(Some(run.replica.workload.clone())),
            (true, false) => Err(Unavailable::new("its pod is not created yet")),
            (false, _) => Ok(None),
        };
        state.count_excess(&(replica.clone(), token));
        drop(state);
        self.publish_capacity();
        result
    }
}
