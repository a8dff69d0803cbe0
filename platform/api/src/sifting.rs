//! The filters `state` and `search` of lists.
//!
//! They are applied to the pages of the unfiltered list, so they need no support from the fleet, and `limit` and
//! `continue` keep their meaning.

use std::ops::ControlFlow;

use codeco_protocol::api::{AppView, ClusterView, EventView, List, NodeView, ReplicaView, SourceView};
use futures::future::BoxFuture;

use crate::feed::{AppStates, NodeStates, ReplicaStates, Search, state_named};
use crate::fleet::Filter;
use crate::reply::Reply;
use crate::scan::Scan;

/// Number of items that are read at once for a page of the filtered list.
const PAGE_ITEMS: u32 = 500;

type IsWanted<T> = Box<dyn Fn(&T) -> bool + Send + Sync>;

/// An item of a list that has the filters.
pub(crate) trait Siftable: Send + Sized + 'static {
    /// Returns the test for a state, or refuses a word that names none.
    fn with_state(word: &str) -> Reply<IsWanted<Self>>;
    /// Returns the text that is searched.
    fn text(&self) -> String;
}

fn with_labels(name: String, labels: &std::collections::BTreeMap<String, String>) -> String {
    labels.iter().fold(name, |text, (label, value)| format!("{text}\n{label}={value}"))
}

impl Siftable for AppView {
    fn with_state(word: &str) -> Reply<IsWanted<Self>> {
        let states = AppStates::named(word)?;
        Ok(Box::new(move |app| states.include(app)))
    }

    fn text(&self) -> String {
        format!("{}/{}", self.namespace, self.name)
    }
}

impl Siftable for ReplicaView {
    fn with_state(word: &str) -> Reply<IsWanted<Self>> {
        let states = ReplicaStates::named(word)?;
        Ok(Box::new(move |replica| states.include(replica)))
    }

    fn text(&self) -> String {
        format!("{}/{}/{}-{}\n{}", self.namespace, self.app, self.service, self.index, self.message)
    }
}

impl Siftable for NodeView {
    fn with_state(word: &str) -> Reply<IsWanted<Self>> {
        let states = NodeStates::named(word)?;
        Ok(Box::new(move |node| states.include(node.status)))
    }

    fn text(&self) -> String {
        with_labels(format!("{}/{}", self.cluster, self.name), &self.labels)
    }
}

impl Siftable for SourceView {
    fn with_state(word: &str) -> Reply<IsWanted<Self>> {
        let state: codeco_protocol::api::SourceStatus = state_named(word)?;
        Ok(Box::new(move |source| source.state == state))
    }

    fn text(&self) -> String {
        with_labels(self.name(), &self.attributes)
    }
}

impl Siftable for ClusterView {
    fn with_state(word: &str) -> Reply<IsWanted<Self>> {
        let status: codeco_protocol::api::ClusterStatus = state_named(word)?;
        Ok(Box::new(move |cluster| cluster.status == status))
    }

    fn text(&self) -> String {
        with_labels(self.name.to_string(), &self.labels)
    }
}

impl Siftable for EventView {
    fn with_state(word: &str) -> Reply<IsWanted<Self>> {
        let kind: codeco_protocol::api::EventType = state_named(word)?;
        Ok(Box::new(move |event| event.kind == kind))
    }

    fn text(&self) -> String {
        format!("{}\n{}\n{}", self.reason, self.object, self.message)
    }
}

/// Takes the filters out of `filter`. Returns their test, or `None` if neither is set.
fn take_test<T: Siftable>(filter: &mut Filter) -> Reply<Option<IsWanted<T>>> {
    if filter.state.is_none() && filter.search.is_none() {
        return Ok(None);
    }
    let has_state = filter.state.take().as_deref().map(T::with_state).transpose()?;
    let search = Search::new(filter.search.take().as_deref());
    Ok(Some(Box::new(move |item| {
        has_state.as_ref().is_none_or(|has_state| has_state(item)) && search.finds(|| item.text())
    })))
}

/// The filters, for a list that is scanned.
pub(crate) struct Sieve<T>(Option<IsWanted<T>>);

impl<T: Siftable> Sieve<T> {
    /// Takes the filters out of `filter`.
    pub(crate) fn take(filter: &mut Filter) -> Reply<Self> {
        take_test(filter).map(Self)
    }

    /// Returns a scan of the items that pass.
    pub(crate) fn wrap(self, scan: Scan<T>) -> Scan<T> {
        let Some(is_wanted) = self.0 else { return scan };
        Box::new(move |visit| {
            scan(&mut |mut outline| {
                outline.complete();
                if is_wanted(outline.item()) { visit(outline) } else { ControlFlow::Continue(()) }
            })
        })
    }
}

/// Reads a part of an unfiltered list.
pub(crate) type Fetch<'a, T> = &'a (dyn Fn(Filter) -> BoxFuture<'a, Reply<List<T>>> + Sync);

/// Returns one page of a list that has pages.
pub(crate) async fn page<T: Siftable>(mut filter: Filter, fetch: Fetch<'_, T>) -> Reply<List<T>> {
    let Some(is_wanted) = take_test::<T>(&mut filter)? else { return fetch(filter).await };
    let limit = filter.limit.map_or(usize::MAX, |limit| limit as usize);
    filter.limit = filter.limit.map(|_| PAGE_ITEMS);
    let mut found = Vec::new();
    let mut warnings: Vec<String> = Vec::new();
    loop {
        let mut page = fetch(filter.clone()).await?;
        let room = limit - found.len();
        let first_surplus = page.items.iter().enumerate().filter(|(_, item)| is_wanted(item)).nth(room);
        let position = first_surplus.map(|(position, _)| position);
        if let Some(position) = position {
            // Only the fleet can make the token that points at the first item for which there is no room.
            page = fetch(Filter { limit: u32::try_from(position).ok(), ..filter.clone() }).await?;
        }
        found.extend(std::mem::take(&mut page.items).into_iter().filter(|item| is_wanted(item)).take(room));
        page.warnings.retain(|warning| !warnings.contains(warning));
        warnings.append(&mut page.warnings);
        if position.is_some() || page.continue_from.is_none() || found.len() == limit {
            return Ok(List { items: found, warnings, ..page });
        }
        filter.continue_from = page.continue_from;
    }
}

/// Returns the newest items of a list that has the oldest first.
pub(crate) async fn newest<T: Siftable>(mut filter: Filter, fetch: Fetch<'_, T>) -> Reply<List<T>> {
    let Some(is_wanted) = take_test::<T>(&mut filter)? else { return fetch(filter).await };
    let limit = filter.limit.take().map_or(usize::MAX, |limit| limit as usize);
    let mut list = fetch(filter).await?;
    list.items.retain(|item| is_wanted(item));
    list.items.drain(..list.items.len().saturating_sub(limit));
    Ok(list)
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    impl Siftable for u32 {
        fn with_state(word: &str) -> Reply<IsWanted<Self>> {
            let divisor: u32 = word.parse().unwrap();
            Ok(Box::new(move |number| number.is_multiple_of(divisor)))
        }

        fn text(&self) -> String {
            self.to_string()
        }
    }

    /// Lists the numbers below 2,000.
    fn numbers(filter: Filter) -> BoxFuture<'static, Reply<List<u32>>> {
        let first = filter.continue_from.map_or(0, |token| token.parse().unwrap());
        let end = filter.limit.map_or(2_000, |limit| (first + limit).min(2_000));
        let continue_from = (end < 2_000).then(|| end.to_string());
        std::future::ready(Ok(List { continue_from, ..List::new("Number", (first..end).collect()) })).boxed()
    }

    #[test]
    fn filtered_pages_are_full_and_list_each_match_once() {
        for (divisor, limit) in [(7, 50), (700, 1), (1, 500), (250, 2)] {
            let mut filter =
                Filter { state: Some(divisor.to_string()), limit: Some(limit), ..Filter::default() };
            let mut listed: Vec<u32> = Vec::new();
            loop {
                let list = page(filter.clone(), &numbers).now_or_never().unwrap().unwrap();
                listed.extend(&list.items);
                if list.continue_from.is_none() {
                    break;
                }
                assert_eq!(list.items.len(), limit as usize);
                filter.continue_from = list.continue_from;
            }
            assert_eq!(listed, (0..2_000).step_by(divisor).collect::<Vec<u32>>());
        }
    }

    #[test]
    fn limit_counts_the_newest_matches() {
        let filter = Filter { search: Some("99".to_owned()), limit: Some(2), ..Filter::default() };
        assert_eq!(newest(filter, &numbers).now_or_never().unwrap().unwrap().items, [1_998, 1_999]);
    }
}
