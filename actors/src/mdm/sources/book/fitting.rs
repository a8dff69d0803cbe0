//! The sources that fit into the fact.
//!
//! Those in use come first, and gone ones last. Between them the classes take turns, so a class loses sources only
//! while it has more than an even share. Within a class, those that were published keep their place.

use std::collections::BTreeMap;

use codeco_protocol::sources::{NODE_SOURCES_MAX, NodeSources, Source, SourceState};

use super::InUse;
use super::entry::Entry;

/// Maximum size of all sources in the fact. Each change sends the whole fact to the cluster and the hubs.
pub(super) const SOURCES_BYTES_MAX: usize = 64 << 10;
/// Upper bound of the bytes that the codec adds to a source's texts: tags, lengths, state and time.
const SOURCE_OVERHEAD: usize = 26;
/// The same for an attribute.
const ATTRIBUTE_OVERHEAD: usize = 9;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Tier {
    InUse,
    Present,
    Gone,
}

struct Candidate<'a> {
    tier: Tier,
    /// The part of the fact that its class takes up to and with this source.
    share: usize,
    class: &'a str,
    source: &'a Source,
}

pub(super) fn fact_of(
    entries: &BTreeMap<String, Entry>,
    in_use: &InUse,
    published: &NodeSources,
) -> NodeSources {
    let classes = entries.iter().map(|(name, entry)| (name.clone(), entry.head.clone())).collect();
    let mut fact = NodeSources { classes };
    let mut candidates: Vec<Candidate<'_>> =
        entries.iter().flat_map(|(name, entry)| candidates_of(name, entry, in_use, published)).collect();
    candidates.sort_by_key(|candidate| (candidate.tier, candidate.share));
    let mut count_left = NODE_SOURCES_MAX;
    let mut bytes_left = SOURCES_BYTES_MAX;
    for Candidate { class, source, .. } in candidates {
        let Some(report) = fact.classes.get_mut(class) else { continue };
        let bytes = bytes_of(source);
        if count_left > 0 && bytes <= bytes_left {
            count_left -= 1;
            bytes_left -= bytes;
            report.sources.push(source.clone());
        } else if source.state() != SourceState::Gone {
            report.left_out = report.left_out.saturating_add(1);
        }
    }
    for report in fact.classes.values_mut() {
        report.sources.sort_by(|one, other| one.id.cmp(&other.id));
    }
    fact
}

fn candidates_of<'a>(
    class: &'a str,
    entry: &'a Entry,
    in_use: &InUse,
    published: &NodeSources,
) -> Vec<Candidate<'a>> {
    let tier = |source: &Source| match source.state() {
        _ if in_use.get(class).is_some_and(|ids| ids.contains(&source.id)) => Tier::InUse,
        SourceState::Gone => Tier::Gone,
        _ => Tier::Present,
    };
    let listed = published.classes.get(class).map_or(&[][..], |report| &report.sources[..]);
    let is_listed = |source: &Source| listed.binary_search_by(|other| other.id.cmp(&source.id)).is_ok();
    let mut sources: Vec<&Source> = entry.sources.values().map(|known| &known.source).collect();
    sources.sort_by_cached_key(|source| (tier(source), !is_listed(source)));
    let mut share = 0;
    let mut candidates = Vec::new();
    for source in sources {
        share += bytes_of(source).max(SOURCES_BYTES_MAX / NODE_SOURCES_MAX);
        candidates.push(Candidate { tier: tier(source), share, class, source });
    }
    candidates
}

fn bytes_of(source: &Source) -> usize {
    let attributes =
        source.attributes.iter().map(|(name, value)| ATTRIBUTE_OVERHEAD + name.len() + value.len());
    SOURCE_OVERHEAD + source.id.len() + source.address.len() + source.device.len() + attributes.sum::<usize>()
}
