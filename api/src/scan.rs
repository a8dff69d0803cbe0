//! A list that hands out its items one by one.
//!
//! A query reads a whole list and keeps little of it. An item that is dropped before the next is built reuses its
//! memory, which is much faster than building pages.

use std::ops::ControlFlow;

use codeco_protocol::api::List;

use crate::fleet::ApiError;

/// Takes the next item, or hands it back to end the scan before it.
pub type Visit<'a, T> = &'a mut dyn FnMut(T) -> ControlFlow<T>;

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
    let rest = scan(&mut |item| {
        if items.len() >= limit as usize {
            return ControlFlow::Break(item);
        }
        items.push(item);
        ControlFlow::Continue(())
    })?;
    Ok(List { items, ..rest })
}
