//! A list that hands out its items one by one.
//!
//! A query reads a whole list and keeps little of it. An item that is dropped before the next is built reuses its
//! memory, and one that is not wanted is never built whole.

use std::ops::ControlFlow;

use codeco_protocol::api::List;

use crate::fleet::ApiError;

/// Takes the next item, or hands it back to end the scan before it.
pub type Visit<'a, T> = &'a mut dyn FnMut(Outline<'_, T>) -> ControlFlow<T>;

/// The details of an item: those fields that cost most to build.
pub struct Details<'a, T> {
    /// Their names in JSON.
    pub fields: &'static [&'static str],
    /// Sets them.
    pub fill: &'a dyn Fn(&mut T),
}

/// An item whose details are built on demand.
pub struct Outline<'a, T> {
    item: T,
    lacking: Option<Details<'a, T>>,
}

impl<'a, T> Outline<'a, T> {
    /// Returns the outline of an item that has all but the `lacking` details.
    pub fn new(item: T, lacking: Option<Details<'a, T>>) -> Self {
        Self { item, lacking }
    }

    /// Returns the item as far as it is built.
    pub fn item(&self) -> &T {
        &self.item
    }

    /// Returns the names of the fields that are not built yet.
    pub fn lacking(&self) -> &'static [&'static str] {
        self.lacking.as_ref().map_or(&[], |details| details.fields)
    }

    /// Builds the details.
    pub fn complete(&mut self) {
        if let Some(details) = self.lacking.take() {
            (details.fill)(&mut self.item);
        }
    }

    /// Returns the whole item.
    pub fn into_whole(mut self) -> T {
        self.complete();
        self.item
    }
}

/// Shows each item to a visitor, in the order of the list, and waits for nothing meanwhile. The result has no items:
/// only the kind, the warnings, and the token of the item that was handed back.
pub type Scan<T> = Box<dyn FnOnce(Visit<'_, T>) -> Result<List<T>, ApiError> + Send>;

/// Returns the first `limit` items of a scan.
///
/// # Errors
/// Those of the scan.
pub fn first_page<T>(
    scan: impl FnOnce(Visit<'_, T>) -> Result<List<T>, ApiError>,
    limit: u32,
) -> Result<List<T>, ApiError> {
    let mut items = Vec::new();
    let rest = scan(&mut |outline| {
        let item = outline.into_whole();
        if items.len() >= limit as usize {
            return ControlFlow::Break(item);
        }
        items.push(item);
        ControlFlow::Continue(())
    })?;
    Ok(List { items, ..rest })
}
