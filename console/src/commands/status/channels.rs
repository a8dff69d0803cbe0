//! The channels that residency forbids. Only the agents of their senders know them, so those are asked.

use std::collections::BTreeSet;

use codeco_api::feed::{Attention, AttentionCause, Subject, SubjectKind, SummaryView};
use codeco_api::fleet::Filter;
use codeco_protocol::api::{List, TrafficView};

use crate::client::Client;
use crate::failure::Failure;
use crate::render::Row as _;

/// Maximum number of channels with an entry of their own. The others share one.
const SINGLE_MAX: usize = 5;
/// Maximum number of applications that one entry names.
const SUBJECTS_MAX: usize = 8;
const NEXT: &str = "no data flow on it: apply the apps at both ends again, which brings their regions up to date or \
                    names the conflict; or have an admin take the change of the class back, or release the channel";

/// Adds an entry for each forbidden channel, and one warning if some channels are not known.
pub(super) fn add_forbidden(client: &Client, summary: &mut SummaryView) {
    let list = match channels(client) {
        Ok(list) => list,
        Err(failure) => {
            summary.warnings.push(format!("the channels are not known: {}", failure.body.message));
            return;
        }
    };
    if let Some(first) = list.warnings.first() {
        let more = if list.warnings.len() > 1 { ", …" } else { "" };
        summary.warnings.push(format!("some channels are not known: {first}{more}"));
    }
    summary.attention.extend(attention(&list.items));
}

/// Returns the channels that the token may see. A confined one must name each of its namespaces.
fn channels(client: &Client) -> Result<List<TrafficView>, Failure> {
    let namespaces = client.who_am_i()?.namespaces;
    if namespaces.is_empty() {
        return client.list(TrafficView::PATH, &Filter::default());
    }
    let mut all = List::new("Channel", Vec::new());
    for namespace in namespaces {
        let filter = Filter { namespace: Some(namespace), ..Filter::default() };
        let list = client.list::<TrafficView>(TrafficView::PATH, &filter)?;
        all.items.extend(list.items);
        all.warnings.extend(list.warnings);
    }
    Ok(all)
}

fn attention(channels: &[TrafficView]) -> Vec<Attention> {
    // A channel has a row for each node of its sender.
    let mut seen = BTreeSet::new();
    let forbidden = channels.iter().filter(|it| it.forbidden.is_some());
    let forbidden: Vec<&TrafficView> =
        forbidden.filter(|it| seen.insert((&it.namespace, &it.app, &it.from, &it.name))).collect();
    let (single, others) = forbidden.split_at(forbidden.len().min(SINGLE_MAX));
    single.chunks(1).chain([others]).filter_map(entry).collect()
}

fn entry(channels: &[&TrafficView]) -> Option<Attention> {
    let TrafficView { namespace, app, name, node, forbidden, .. } = *channels.first()?;
    let message = match channels.len() {
        1 => {
            format!("channel {name} of app {namespace}/{app} is forbidden on {node}: {}", forbidden.as_ref()?)
        }
        count => format!("{count} more channels are forbidden"),
    };
    let apps: BTreeSet<_> = channels.iter().map(|it| (&it.namespace, &it.app)).collect();
    let subjects = apps.iter().take(SUBJECTS_MAX).map(|&(namespace, app)| Subject {
        namespace: Some(namespace.clone()),
        app: Some(app.clone()),
        ..Subject::of(SubjectKind::App)
    });
    Some(Attention {
        cause: AttentionCause::ChannelsForbidden,
        reason: None,
        message,
        since: None,
        count: u32::try_from(apps.len()).unwrap_or(u32::MAX),
        subjects: subjects.collect(),
        next: NEXT.to_owned(),
        command: Some(format!("codeco get channels -n {namespace} -o wide")),
    })
}
