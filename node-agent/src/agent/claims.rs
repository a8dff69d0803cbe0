//! The claims of a node with the runtime `process`: it publishes its own, and a lead passes those of its cluster
//! to its core.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use codeco_actors::swm::{AgentWatcher, ElectorRef};
use codeco_fabric::cores::shell::CoreMessage;
use codeco_fabric::peers::LinksObserver as _;
use codeco_fabric::process::{IntervalBounds, Member, change_driven_child};
use codeco_fabric::supervision::{ChildSpec, Policy};
use codeco_placement::election::elector::ElectorInput;
use codeco_protocol::claims::{Claims, NODE_CLAIMS_MAX};
use codeco_protocol::extension::Extensions;
use codeco_protocol::gossip::{Fact, FactKey};
use futures::FutureExt as _;

/// The folder in the agent's state folder, with a folder for each namespace.
const FOLDER: &str = "claims";
const INTERVALS: IntervalBounds =
    IntervalBounds { min: Duration::from_millis(500), max: Duration::from_secs(2) };

/// Builds the actor that keeps the fact, and the lead's knowledge, up to date.
pub(super) fn child(
    state: &Path,
    member: &Arc<Member>,
    watcher: &Arc<AgentWatcher>,
    elector: &ElectorRef,
) -> ChildSpec {
    let reporter = Arc::new(Reporter {
        folder: state.join(FOLDER),
        member: Arc::clone(member),
        watcher: Arc::clone(watcher),
        elector: elector.clone(),
    });
    let triggers = vec![member.shared_state.subscribe_fleet_changes()];
    change_driven_child("claims", Policy::default(), INTERVALS, triggers, move || {
        let reporter = Arc::clone(&reporter);
        async move { reporter.report().await }.boxed()
    })
}

struct Reporter {
    folder: PathBuf,
    member: Arc<Member>,
    watcher: Arc<AgentWatcher>,
    elector: ElectorRef,
}

impl Reporter {
    async fn report(&self) -> Result<(), String> {
        let folder = self.folder.clone();
        let listing = tokio::task::spawn_blocking(move || list(&folder));
        let own = listing.await.map_err(|error| error.to_string())?;
        let own = own.inspect_err(|error| tracing::debug!(%error, "the node's claims are unknown")).ok();
        let state = &self.member.shared_state;
        state.publish(|facts| match &own {
            Some(names) => {
                let claims = Claims { names: names.iter().cloned().collect() };
                facts.set(&FactKey::Claims, Fact::Extensions(Extensions::of(&claims)));
            }
            None => {
                facts.remove(&FactKey::Claims);
            }
        });
        if self.watcher.lead() == Some(state.own.id) {
            let mut by_node: BTreeMap<_, _> = state.with_views(|views| {
                let of_cluster = views.iter().filter(|view| view.identity.cluster() == state.own.cluster());
                of_cluster.filter_map(|view| Some((view.identity.id, view.claims()?))).collect()
            });
            by_node.extend(own.map(|own| (state.own.id, own)));
            // A restarting elector gets the next one.
            let _ = self.elector.try_send(CoreMessage::Input(ElectorInput::Claims(Arc::new(by_node))));
        }
        Ok(())
    }
}

/// Returns all claims in `folder`, each as `NAMESPACE/NAME`. A partial list would rule the node out wrongly, so any
/// failure is one of the whole.
fn list(folder: &Path) -> io::Result<BTreeSet<String>> {
    let mut claims = BTreeSet::new();
    for namespace in entries(folder)? {
        claims.extend(entries(&folder.join(&namespace))?.iter().map(|name| format!("{namespace}/{name}")));
        if claims.len() > NODE_CLAIMS_MAX {
            return Err(too_many());
        }
    }
    Ok(claims)
}

/// Returns the names in a folder. It does not follow the links among them, whose targets may be mounts that hang.
fn entries(folder: &Path) -> io::Result<Vec<String>> {
    let listed = match std::fs::read_dir(folder) {
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
            return Ok(Vec::new());
        }
        listed => listed?,
    };
    let names =
        listed.take(NODE_CLAIMS_MAX + 1).map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
    let names: Vec<String> = names.collect::<io::Result<_>>()?;
    if names.len() > NODE_CLAIMS_MAX { Err(too_many()) } else { Ok(names) }
}

fn too_many() -> io::Error {
    io::Error::other(format!("there are more than {NODE_CLAIMS_MAX}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn list_is_complete_or_fails() {
        let state = tempfile::tempdir().unwrap();
        let folder = state.path().join(FOLDER);
        assert!(list(&folder).unwrap().is_empty());
        std::fs::create_dir_all(folder.join("shop/books")).unwrap();
        std::fs::write(folder.join("README"), "").unwrap();
        assert_eq!(list(&folder).unwrap(), BTreeSet::from(["shop/books".to_owned()]));
        for number in 0..NODE_CLAIMS_MAX {
            std::fs::create_dir_all(folder.join(format!("other/{number}"))).unwrap();
        }
        assert!(list(&folder).is_err());
    }
}
