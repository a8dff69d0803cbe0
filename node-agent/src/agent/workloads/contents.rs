//! The wait of a copy for the contents of its travelling objects. The actor `parcels` fetches them; a runtime only
//! reads them.

use std::time::Duration;

use codeco_actors::acm::parcels::Deliveries;
use codeco_fabric::cores::shell::CoreMessage;
use codeco_fabric::parcels::ParcelStore;
use codeco_protocol::objects::{Carried, Need};
use codeco_protocol::workload::{Workload, WorkloadSpec};

use super::Workloads;

/// Interval at which a waiting start looks if its copy is still wanted. A stop does not wait for that.
const RECHECK: Duration = Duration::from_secs(5);

/// The reason why a content cannot be used.
#[derive(Debug, PartialEq, Eq)]
enum Lack {
    Missing,
    /// The digest is that of another object, or of another application's.
    Foreign,
    Unreadable(String),
}

/// Returns the first object of the pod whose content the store cannot give. Listed objects are left to the runtime:
/// after an in-place update, nobody fetches the contents that `spec` lists.
fn first_lack(store: &ParcelStore, spec: &WorkloadSpec) -> Option<(Carried, Lack)> {
    let owner = (spec.namespace.clone(), spec.app.clone());
    spec.carried_for(Need::NamedByPod).find_map(|carried| {
        let lack = match store.get(carried.digest) {
            Ok(Some(parcel)) if parcel.owner() == owner && *parcel.name() == carried.object => return None,
            Ok(Some(_)) => Lack::Foreign,
            Ok(None) => Lack::Missing,
            Err(error) => Lack::Unreadable(error.to_string()),
        };
        Some((carried, lack))
    })
}

impl Workloads {
    /// Waits until this node has all contents of a copy, or the copy is no longer wanted. It holds neither the copy's
    /// gate nor a permit meanwhile.
    pub(super) async fn await_contents(&self, workload: &Workload) {
        if workload.spec.carried().is_empty() {
            return;
        }
        let mut stored = self.member.parcels.subscribe();
        let mut failures = Deliveries::of(&self.member).subscribe_failures();
        let mut shown = None;
        while let Some(gate) = self.wanted.gate_of(&workload.replica, workload.token) {
            let store = self.member.parcels.clone();
            let spec = workload.spec.clone();
            // The thread ends early only with the process.
            let Ok(lack) = tokio::task::spawn_blocking(move || first_lack(&store, &spec)).await else {
                return;
            };
            let message = lack.map(|(carried, lack)| {
                let why = match lack {
                    Lack::Missing => failures.borrow().get(&carried.digest).cloned(),
                    Lack::Foreign => Some("its digest names the content of another object".to_owned()),
                    Lack::Unreadable(error) => Some(format!("this node cannot read it: {error}")),
                };
                format!("waits for {}: {}", carried.object, why.as_deref().unwrap_or("it is being fetched"))
            });
            if message != shown {
                // The gate keeps a stop from forgetting the copy's status in between.
                let _start_lock = gate.lock().await;
                self.show_wait(workload, message.clone());
                shown = message;
            }
            if shown.is_none() {
                return;
            }
            tokio::select! {
                _ = stored.changed() => {}
                _ = failures.changed() => {}
                () = tokio::time::sleep(RECHECK) => {}
            }
        }
    }

    pub(super) fn show_wait(&self, workload: &Workload, message: Option<String>) {
        if self.wanted.gate_of(&workload.replica, workload.token).is_none() {
            return;
        }
        self.update_run(&workload.replica, workload.token, |run| run.message = message);
        // The ledger publishes the status of its copies after any message, so a busy one needs none.
        if let Some(ledger) = self.ledger.get() {
            let _ = ledger.try_send(CoreMessage::Wake);
        }
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::api::load_manifests;
    use codeco_protocol::ids::AppName;
    use codeco_protocol::objects::{ObjectName, Parcel};

    use super::*;

    #[test]
    fn copy_starts_only_with_the_contents_of_its_own_application() {
        let text = "apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata: {name: shop}
spec:
  codecoapp-msspec: [{serviceName: web, podspec: {containers: [{name: c, image: i}]}}]
";
        let app = load_manifests("shop.yaml", text).unwrap().remove(0);
        let mut spec = app.resolve(1).unwrap().services.remove(0).workload;
        let state = tempfile::tempdir().unwrap();
        let store = ParcelStore::open(state.path());
        let secret = serde_json::json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "db"}});
        for (owner, expected) in [("shop", None), ("other", Some(Lack::Foreign))] {
            let parcel =
                Parcel::pack(&spec.namespace, &AppName::new(owner).unwrap(), &secret, [1; 32]).unwrap();
            let object = ObjectName::secret("db");
            spec.set_carried(&[Carried { object, digest: parcel.digest(), need: Need::NamedByPod }]).unwrap();
            assert_eq!(first_lack(&store, &spec).map(|(_, lack)| lack), Some(Lack::Missing));
            store.put(&parcel).unwrap();
            assert_eq!(first_lack(&store, &spec).map(|(_, lack)| lack), expected);
        }
    }
}
