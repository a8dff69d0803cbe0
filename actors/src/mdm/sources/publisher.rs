//! The actor `fact`: it chooses the classes that the node looks for, and publishes the book.

use std::sync::Arc;
use std::time::Duration;

use codeco_fabric::clock::{GridTimer, boot_now};
use codeco_fabric::process::Member;
use codeco_placement::facts::gossiped_leader;
use codeco_protocol::extension::Extensions;
use codeco_protocol::gossip::{Fact, FactKey};
use codeco_protocol::sources::{NodeSources, SourceClasses};

use super::OwnSources;
use super::choice::{choose, reads_labels};
use super::moment::Moment;
use crate::mdm::Labels;
use crate::mdm::labels::OwnLabels;

/// Time for which reports are collected. Connectors that start together then make one fact.
const GATHER: Duration = Duration::from_millis(20);

/// All that the choice of classes depends on.
#[derive(Debug, PartialEq, Eq)]
struct Grounds {
    classes: Arc<SourceClasses>,
    node: Arc<Labels>,
    cluster: Option<Labels>,
}

pub(super) async fn run(member: Arc<Member>) {
    let own = OwnSources::of(&member);
    let mut fleet = member.shared_state.subscribe_fleet_changes();
    let mut own_facts = member.shared_state.subscribe_own_facts();
    let mut node_labels = OwnLabels::of(&member).subscribe();
    let timer = GridTimer::default();
    let mut known: Option<Grounds> = None;
    // The labels that a lead gave last. They hold while the cluster has none.
    let mut declared = None;
    loop {
        let classes = member.classes().get();
        let needs_cluster = reads_labels(&classes);
        if needs_cluster {
            declared = declared_labels(&member).or(declared);
        }
        let cluster = declared.clone().map(|labels| under_rules(&member, labels));
        let node = Arc::clone(&node_labels.borrow_and_update());
        let grounds = Grounds { classes, node, cluster };
        if known.as_ref() != Some(&grounds) {
            assign(&own, &grounds);
            known = Some(grounds);
        }
        publish_news(&member, &own);
        let due = own.book.lock().next_due(boot_now());
        tokio::select! {
            () = own.news.notified() => tokio::time::sleep(GATHER).await,
            () = timer.until(due) => {}
            _ = fleet.changed() => {}
            _ = node_labels.changed() => {}
            // This node may have become the lead.
            _ = own_facts.changed(), if needs_cluster => {}
        }
    }
}

fn assign(own: &OwnSources, grounds: &Grounds) {
    let mut book = own.book.lock();
    book.choose(Moment::now(), choose(&grounds.classes, &grounds.node, grounds.cluster.as_ref()));
    let assignments = book.assignments();
    own.assignments.send_if_modified(|present| {
        let is_changed = *present != assignments;
        *present = assignments;
        is_changed
    });
}

/// Returns the labels that the lead gives this node's cluster, if one is known.
fn declared_labels(member: &Member) -> Option<Labels> {
    let state = &member.shared_state;
    if let Some(Fact::Cluster(fact)) = state.own_fact(&FactKey::Cluster) {
        return Some(fact.labels.iter().cloned().collect());
    }
    let cluster = state.own.cluster()?;
    state.with_views(|views| {
        let lead = views.get(gossiped_leader(views, cluster)?.term.owner)?;
        Some(lead.cluster()?.labels.iter().cloned().collect())
    })
}

fn under_rules(member: &Member, mut labels: Labels) -> Labels {
    if let (Some(rules), Some(cluster)) = (member.rules().get(), member.shared_state.own.cluster()) {
        rules.correct_labels(cluster, &mut labels);
    }
    labels
}

fn publish_news(member: &Member, own: &OwnSources) {
    let mut book = own.book.lock();
    let fact = book.poll_fact(boot_now());
    let notes = book.take_notes();
    drop(book);
    if let Some(fact) = fact {
        publish(member, own, fact);
    }
    for note in notes {
        member.events.record(note);
    }
}

fn publish(member: &Member, own: &OwnSources, fact: NodeSources) {
    let state = &member.shared_state;
    let encoded = (!fact.classes.is_empty()).then(|| Fact::Extensions(Extensions::of(&fact)));
    // The agent must know a source before its lead can bind a copy to it.
    own.set(fact);
    state.publish(|facts| {
        match encoded {
            Some(encoded) => facts.set(&FactKey::Sources, encoded),
            None => facts.remove(&FactKey::Sources),
        };
    });
    state.flush_facts_soon();
    // A lead or a home in this process hears no gossip of its own node.
    state.notify_fleet_change();
}
