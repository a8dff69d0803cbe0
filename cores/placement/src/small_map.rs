//! Ordered collections for a few entries.
//!
//! A `BTreeMap` allocates room for eleven entries with its first. A home has several maps with one or two entries
//! for each of its thousands of applications, so these keep a sorted vector with just the room that it needs. An
//! insertion moves the later entries, which costs little up to some thousands.

use std::fmt;
use std::ops::{Index, Range, RangeInclusive};

/// A map in the order of its keys, with the methods of `BTreeMap` that the cores need.
#[derive(Clone, PartialEq, Eq)]
pub struct SmallMap<K, V>(Vec<(K, V)>);

/// One `T` for each entry of a [`SmallMap`]. An opaque type would keep the map borrowed until it is dropped.
pub type Each<'a, K, V, T> = std::iter::Map<std::slice::Iter<'a, (K, V)>, fn(&'a (K, V)) -> T>;
/// The entries of a [`SmallMap`].
pub type Iter<'a, K, V> = Each<'a, K, V, (&'a K, &'a V)>;
/// The entries of a [`SmallMap`], with values that may be changed.
pub type IterMut<'a, K, V> =
    std::iter::Map<std::slice::IterMut<'a, (K, V)>, fn(&'a mut (K, V)) -> (&'a K, &'a mut V)>;

fn entries<K, V>(slice: &[(K, V)]) -> Iter<'_, K, V> {
    slice.iter().map(|(key, value)| (key, value))
}

fn entries_mut<K, V>(slice: &mut [(K, V)]) -> IterMut<'_, K, V> {
    slice.iter_mut().map(|(key, value)| (&*key, value))
}

impl<K, V> SmallMap<K, V> {
    /// Returns the number of entries.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns `true` if it has no entry.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the entries.
    pub fn iter(&self) -> Iter<'_, K, V> {
        entries(&self.0)
    }

    /// Returns the entries, with values that may be changed.
    pub fn iter_mut(&mut self) -> IterMut<'_, K, V> {
        entries_mut(&mut self.0)
    }

    /// Returns the keys.
    pub fn keys(&self) -> Each<'_, K, V, &K> {
        self.0.iter().map(|(key, _)| key)
    }

    /// Returns the values.
    pub fn values(&self) -> Each<'_, K, V, &V> {
        self.0.iter().map(|(_, value)| value)
    }

    /// Returns the values, which may be changed.
    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.0.iter_mut().map(|(_, value)| value)
    }

    /// Removes the entries for which `is_kept` is `false`.
    pub fn retain(&mut self, mut is_kept: impl FnMut(&K, &mut V) -> bool) {
        self.0.retain_mut(|(key, value)| is_kept(key, value));
    }

    /// Removes all entries.
    pub fn clear(&mut self) {
        self.0.clear();
    }
}

impl<K: Ord, V> SmallMap<K, V> {
    /// Returns the position of `key`, or as the error the one at which it belongs.
    fn find(&self, key: &K) -> Result<usize, usize> {
        self.0.binary_search_by(|(other, _)| other.cmp(key))
    }

    fn positions(&self, keys: &RangeInclusive<K>) -> Range<usize> {
        let first = self.0.partition_point(|(key, _)| key < keys.start());
        first..first + self.0[first..].partition_point(|(key, _)| key <= keys.end())
    }

    fn insert_at(&mut self, position: usize, key: K, value: V) {
        // A vector would begin with room for four.
        if self.0.len() == self.0.capacity() {
            self.0.reserve_exact(self.0.len().max(1));
        }
        self.0.insert(position, (key, value));
    }

    /// Returns the value of `key`.
    pub fn get(&self, key: &K) -> Option<&V> {
        Some(&self.0[self.find(key).ok()?].1)
    }

    /// Returns the value of `key`, which may be changed.
    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        let position = self.find(key).ok()?;
        Some(&mut self.0[position].1)
    }

    /// Returns the value of `key`, which it adds with the default value if necessary.
    pub fn get_or_default(&mut self, key: K) -> &mut V
    where
        V: Default,
    {
        let position = self.find(&key).unwrap_or_else(|position| {
            self.insert_at(position, key, V::default());
            position
        });
        &mut self.0[position].1
    }

    /// Returns `true` if it has `key`.
    pub fn contains_key(&self, key: &K) -> bool {
        self.find(key).is_ok()
    }

    /// Sets the value of `key`, and returns the earlier one.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        match self.find(&key) {
            Ok(position) => Some(std::mem::replace(&mut self.0[position].1, value)),
            Err(position) => {
                self.insert_at(position, key, value);
                None
            }
        }
    }

    /// Removes `key`, and returns its value.
    pub fn remove(&mut self, key: &K) -> Option<V> {
        Some(self.0.remove(self.find(key).ok()?).1)
    }

    /// Returns the entries with these keys.
    pub fn range(&self, keys: RangeInclusive<K>) -> Iter<'_, K, V> {
        entries(&self.0[self.positions(&keys)])
    }

    /// Returns the entries with these keys, with values that may be changed.
    pub fn range_mut(&mut self, keys: RangeInclusive<K>) -> IterMut<'_, K, V> {
        let positions = self.positions(&keys);
        entries_mut(&mut self.0[positions])
    }
}

impl<K, V> Default for SmallMap<K, V> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for SmallMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self).finish()
    }
}

impl<K: Ord, V> Index<&K> for SmallMap<K, V> {
    type Output = V;

    fn index(&self, key: &K) -> &V {
        // A missing key is out of bounds.
        &self.0[self.find(key).unwrap_or(self.0.len())].1
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for SmallMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = Self::default();
        for (key, value) in entries {
            map.insert(key, value);
        }
        map
    }
}

impl<'a, K, V> IntoIterator for &'a SmallMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = Iter<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<'a, K, V> IntoIterator for &'a mut SmallMap<K, V> {
    type Item = (&'a K, &'a mut V);
    type IntoIter = IterMut<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter_mut()
    }
}

/// A set in the order of its members.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct SmallSet<K>(SmallMap<K, ()>);

impl<K: Ord> SmallSet<K> {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn iter(&self) -> Each<'_, K, (), &K> {
        self.0.keys()
    }

    pub(crate) fn contains(&self, member: &K) -> bool {
        self.0.contains_key(member)
    }

    pub(crate) fn insert(&mut self, member: K) {
        self.0.insert(member, ());
    }
}

impl<K> Default for SmallSet<K> {
    fn default() -> Self {
        Self(SmallMap::default())
    }
}

impl<K: fmt::Debug> fmt::Debug for SmallSet<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use codeco_protocol::splitmix::draw;

    use super::*;

    #[test]
    fn any_sequence_of_changes_gives_what_a_btree_map_gives() {
        let mut seed = 7;
        let mut small = SmallMap::<u64, u64>::default();
        let mut tree = BTreeMap::new();
        for step in 0..5_000 {
            let key = draw(&mut seed) % 24;
            let keys = key..=key + draw(&mut seed) % 6;
            match draw(&mut seed) % 6 {
                0 | 1 => assert_eq!(small.insert(key, step), tree.insert(key, step)),
                2 => assert_eq!(small.remove(&key), tree.remove(&key)),
                3 => assert_eq!(small.get_or_default(key), tree.entry(key).or_default()),
                4 => {
                    small.range_mut(keys.clone()).for_each(|(_, value)| *value += 1);
                    tree.range_mut(keys.clone()).for_each(|(_, value)| *value += 1);
                }
                _ => {
                    small.retain(|_, value| *value % 24 != key);
                    tree.retain(|_, value| *value % 24 != key);
                }
            }
            assert_eq!(small.get(&key), tree.get(&key));
            assert!(small.range(keys.clone()).eq(tree.range(keys)));
            assert_eq!(format!("{small:?}"), format!("{tree:?}"));
        }
    }

    #[test]
    fn one_or_two_entries_take_no_spare_room() {
        let capacity = |count: u8| (0..count).map(|key| (key, ())).collect::<SmallMap<_, _>>().0.capacity();
        assert_eq!([0, 1, 2, 5].map(capacity), [0, 1, 2, 8]);
    }

    #[test]
    fn set_holds_each_member_once_and_in_order() {
        let mut set = SmallSet::default();
        [3, 1, 3].into_iter().for_each(|member| set.insert(member));
        assert_eq!((set.len(), set.contains(&1), set.contains(&2)), (2, true, false));
        assert_eq!(format!("{set:?}"), "{1, 3}");
    }
}
