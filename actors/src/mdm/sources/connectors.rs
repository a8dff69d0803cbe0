//! The connector of each kind of class, and the actors that run them.

use std::sync::Arc;

use codeco_fabric::process::Member;
use codeco_fabric::supervision::{self, ChildSpec, loop_child};
use codeco_protocol::sources::Connector;
use futures::FutureExt as _;

use super::job::Job;
use super::running::{self, Connect};
use super::{OwnSources, SourceFolders, publisher};

/// The connectors that one actor runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Sysfs,
    Folder,
    Properties,
    Mqtt,
    Probe,
}

/// The names of the actors.
const ACTORS: [(&str, Kind); 5] = [
    ("sysfs", Kind::Sysfs),
    ("folder", Kind::Folder),
    ("properties", Kind::Properties),
    ("mqtt", Kind::Mqtt),
    ("probes", Kind::Probe),
];

impl Kind {
    pub(super) fn of(connector: &Connector) -> Self {
        match connector {
            Connector::Sysfs(_) => Self::Sysfs,
            Connector::Folder => Self::Folder,
            Connector::Resource(_) | Connector::Labels(_) => Self::Properties,
            Connector::Mqtt(_) => Self::Mqtt,
            Connector::Probe(_) => Self::Probe,
        }
    }
}

/// Returns the subtree `sources`: the actor `fact`, and one for each kind of connector.
pub(in crate::mdm) fn subtree(member: &Arc<Member>, folders: Arc<SourceFolders>) -> ChildSpec {
    let publishing = Arc::clone(member);
    let mut children = vec![loop_child("fact", move || publisher::run(Arc::clone(&publishing)))];
    let own = OwnSources::of(member);
    let member = Arc::clone(member);
    let connect: Connect = Arc::new(move |class, reporter| {
        run(Job { class, member: Arc::clone(&member), folders: Arc::clone(&folders), reporter }).boxed()
    });
    for (name, kind) in ACTORS {
        let own = Arc::clone(&own);
        let connect = Arc::clone(&connect);
        children.push(loop_child(name, move || running::run(Arc::clone(&own), kind, Arc::clone(&connect))));
    }
    supervision::subtree("sources", children)
}

/// Watches the job's class until the future is dropped.
///
/// # Errors
/// The reason why the connector cannot go on, for users.
async fn run(job: Job) -> Result<(), String> {
    match job.class.connector.clone() {
        Connector::Sysfs(rule) => {
            super::sysfs::watch(rule, job.member.full_name(), &job.folders, &job.reporter).await
        }
        Connector::Folder => super::folder::watch(&job).await,
        Connector::Resource(name) => super::properties::watch_resource(&job, &name).await,
        Connector::Labels(selector) => super::properties::watch_labels(&job, &selector).await,
        Connector::Mqtt(mqtt) => super::mqtt::run(job, mqtt).await,
        Connector::Probe(probe) => super::probe::run(job, probe).await,
    }
}
