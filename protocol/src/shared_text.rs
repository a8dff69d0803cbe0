//! One allocation for a name that many facts and messages repeat, such as that of a namespace.

use std::cell::RefCell;
use std::cmp::Ordering;
use std::hash::{Hash, Hasher};
use std::ops::Deref;
use std::sync::Arc;

use crate::splitmix::mix;

/// Number of names that a thread remembers. Each has one slot, which a later name may take.
const SLOTS: usize = 64;

thread_local! {
    static RECENT: RefCell<[Option<Arc<str>>; SLOTS]> = const { RefCell::new([const { None }; SLOTS]) };
}

/// A text that compares like a `str`. Maps of replicas mostly compare a name with itself, which needs no look at it.
#[derive(Clone, Eq, bincode::Encode)]
pub(crate) struct SharedText(Arc<str>);

impl SharedText {
    pub(crate) fn new(text: &str) -> Self {
        Self(shared(text))
    }
}

impl Deref for SharedText {
    type Target = str;

    #[inline]
    fn deref(&self) -> &str {
        &self.0
    }
}

impl PartialEq for SharedText {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.0 == other.0
    }
}

impl Ord for SharedText {
    // Inlined, it would be compiled into every search and sort of every map of names.
    #[inline(never)]
    fn cmp(&self, other: &Self) -> Ordering {
        if Arc::ptr_eq(&self.0, &other.0) { Ordering::Equal } else { self.0.cmp(&other.0) }
    }
}

impl PartialOrd for SharedText {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Hash for SharedText {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.hash(state);
    }
}

/// Returns `text`, in the allocation of an earlier call if this thread still remembers that.
fn shared(text: &str) -> Arc<str> {
    let hash = mix(text.bytes().fold(0_u64, |hash, byte| hash.wrapping_mul(31).wrapping_add(byte.into())));
    let slot = usize::from(hash.to_le_bytes()[0]) % SLOTS;
    let remembered = RECENT.try_with(|recent| {
        let slot = &mut recent.borrow_mut()[slot];
        slot.take_if(|known| **known != *text);
        Arc::clone(slot.get_or_insert_with(|| text.into()))
    });
    // A thread that is ending has dropped its slots.
    remembered.unwrap_or_else(|_| text.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_name_is_shared_and_names_of_one_slot_stay_apart() {
        assert!(Arc::ptr_eq(&shared("default"), &shared("default")));
        for name in (0..4 * SLOTS).map(|number| format!("app-{number}")) {
            assert_eq!(*shared(&name), *name);
        }
    }

    #[test]
    fn texts_compare_by_content_whether_or_not_they_share_it() {
        let texts =
            [SharedText::new("a"), SharedText("a".into()), SharedText::new("ab"), SharedText::new("b")];
        for one in &texts {
            for other in &texts {
                assert_eq!(one.cmp(other), (**one).cmp(other));
                assert_eq!(one == other, **one == **other);
            }
        }
    }
}
