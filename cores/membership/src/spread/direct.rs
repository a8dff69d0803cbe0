//! Direct facts: those that their owner sends only to the peers that read them.
//!
//! A signed map reaches every member of a cluster and every connected peer whole, so it must stay small and
//! change rarely. A hub's applications and a node's samples of load and energy do neither. A *full reader* gets
//! all direct facts. Any other reader gets the applications whose names it publishes itself, as their keeper
//! or as the home of a namesake.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use codeco_protocol::gossip::{AppFact, Fact};
use codeco_protocol::ids::MemberId;
use codeco_protocol::splitmix::mix;

/// Maximum number of direct facts of one member.
pub const DIRECT_FACTS_MAX: usize = 65_536;

/// Facts by key. It is shared, because views of it are taken often.
pub type FactMap = Arc<BTreeMap<String, Arc<Fact>>>;

/// A hash of an application's namespace and name. A collision only sends a reader one fact more.
type Name = u64;

/// Changes for one reader.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct DirectUpdate {
    /// True if all facts that were sent before are withdrawn.
    pub replaces: bool,
    /// The changes; `None` removes a fact.
    pub facts: Vec<(String, Option<Arc<Fact>>)>,
}

/// This member's direct facts and their readers.
#[derive(Debug, Default)]
pub struct DirectFacts {
    facts: FactMap,
    keys_by_name: BTreeMap<Name, Vec<String>>,
    full_readers: BTreeSet<MemberId>,
    /// The other readers, each with the names that it reads.
    names_by_reader: BTreeMap<MemberId, BTreeSet<Name>>,
    readers_by_name: BTreeMap<Name, Vec<MemberId>>,
}

fn name_of(fact: &Fact) -> Option<Name> {
    match fact {
        Fact::App(app) => Some(name_of_app(app)),
        _ => None,
    }
}

fn name_of_app(app: &AppFact) -> Name {
    let bytes = [app.namespace.as_str(), "/", app.name.as_str()].into_iter().flat_map(str::bytes);
    bytes.fold(0, |hash, byte| mix(hash ^ u64::from(byte)))
}

/// Removes `item` from the list of `name`, and the list if it is then empty.
fn unlist<T: PartialEq>(lists: &mut BTreeMap<Name, Vec<T>>, name: Name, item: &T) {
    let Some(list) = lists.get_mut(&name) else { return };
    list.retain(|other| other != item);
    if list.is_empty() {
        lists.remove(&name);
    }
}

impl DirectFacts {
    /// Returns all facts.
    #[must_use]
    pub fn facts(&self) -> &FactMap {
        &self.facts
    }

    /// Sets or removes a fact. Returns the readers that must be sent the change.
    pub fn set(&mut self, key: &str, fact: Option<&Arc<Fact>>) -> Vec<MemberId> {
        let before = self.facts.get(key);
        if before == fact || (before.is_none() && self.facts.len() >= DIRECT_FACTS_MAX) {
            return Vec::new();
        }
        // An application keeps its name, so either version of the fact tells it.
        let name = fact.or(before).and_then(|fact| name_of(fact));
        let facts = Arc::make_mut(&mut self.facts);
        match (fact, &name) {
            (Some(fact), _) => {
                if let (None, Some(name)) = (facts.insert(key.to_owned(), Arc::clone(fact)), &name) {
                    // Few names have a second application.
                    self.keys_by_name
                        .entry(*name)
                        .or_insert_with(|| Vec::with_capacity(1))
                        .push(key.to_owned());
                }
            }
            (None, name) => {
                facts.remove(key);
                name.iter().for_each(|name| unlist(&mut self.keys_by_name, *name, &key.to_owned()));
            }
        }
        let by_name = name.and_then(|name| self.readers_by_name.get(&name)).into_iter().flatten();
        self.full_readers.iter().chain(by_name).copied().collect()
    }

    /// Returns `true` for a full reader, `false` for another reader, and `None` for a peer that is neither yet.
    #[must_use]
    pub fn is_full_reader(&self, peer: MemberId) -> Option<bool> {
        let is_full = self.full_readers.contains(&peer);
        (is_full || self.names_by_reader.contains_key(&peer)).then_some(is_full)
    }

    /// Makes `peer` a full reader. Returns what it must be sent.
    pub fn add_full_reader(&mut self, peer: MemberId) -> DirectUpdate {
        self.remove_reader(peer);
        self.full_readers.insert(peer);
        let facts = self.facts.iter().map(|(key, fact)| (key.clone(), Some(Arc::clone(fact)))).collect();
        DirectUpdate { replaces: true, facts }
    }

    /// Makes `peer` a reader of the namesakes of `apps`, in place of what it read before. Returns what it must
    /// be sent.
    pub fn read_namesakes<'a>(
        &mut self,
        peer: MemberId,
        apps: impl Iterator<Item = &'a AppFact>,
    ) -> DirectUpdate {
        self.full_readers.remove(&peer);
        let names: BTreeSet<Name> = apps.map(name_of_app).collect();
        let before = self.names_by_reader.remove(&peer);
        let mut update = DirectUpdate { replaces: before.is_none(), facts: Vec::new() };
        let before = before.unwrap_or_default();
        for name in before.symmetric_difference(&names) {
            let is_read = names.contains(name);
            if is_read {
                self.readers_by_name.entry(*name).or_default().push(peer);
            } else {
                unlist(&mut self.readers_by_name, *name, &peer);
            }
            let keys = self.keys_by_name.get(name).into_iter().flatten();
            update
                .facts
                .extend(keys.map(|key| (key.clone(), self.facts.get(key).filter(|_| is_read).cloned())));
        }
        self.names_by_reader.insert(peer, names);
        update
    }

    /// Forgets a reader whose connection has ended.
    pub fn remove_reader(&mut self, peer: MemberId) {
        self.full_readers.remove(&peer);
        for name in self.names_by_reader.remove(&peer).unwrap_or_default() {
            unlist(&mut self.readers_by_name, name, &peer);
        }
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::ids::AppUid;
    use codeco_protocol::token::Epoch;

    use super::*;

    const HUB: MemberId = MemberId(1);
    const KEEPER: MemberId = MemberId(2);

    fn app(number: u128) -> AppFact {
        AppFact {
            uid: AppUid(number),
            namespace: "default".parse().unwrap(),
            name: format!("app-{number}").parse().unwrap(),
            epoch: Epoch::default(),
            generation: 1,
            deleting: false,
        }
    }

    fn publish(direct: &mut DirectFacts, app: AppFact) -> Vec<MemberId> {
        direct.set(&app.uid.0.to_string(), Some(&Arc::new(Fact::App(Box::new(app)))))
    }

    fn changes(update: &DirectUpdate) -> Vec<(&str, bool)> {
        update.facts.iter().map(|(key, fact)| (key.as_str(), fact.is_some())).collect()
    }

    #[test]
    fn keeper_gets_only_its_own_applications_and_a_hub_gets_all() {
        let mut direct = DirectFacts::default();
        (0..1_000).for_each(|number| drop(publish(&mut direct, app(number))));
        assert_eq!(direct.add_full_reader(HUB).facts.len(), 1_000);
        let first = direct.read_namesakes(KEEPER, [app(7), app(2_000)].iter());
        assert!(first.replaces);
        assert_eq!(changes(&first), [("7", true)]);
        assert_eq!(publish(&mut direct, app(7)), [], "nothing has changed");
        assert_eq!(publish(&mut direct, app(1_500)), [HUB]);
        assert_eq!(publish(&mut direct, app(2_000)), [HUB, KEEPER]);
        assert_eq!(direct.set("7", None), [HUB, KEEPER]);
    }

    #[test]
    fn reader_loses_the_facts_that_it_stops_reading() {
        let mut direct = DirectFacts::default();
        (0..3).for_each(|number| drop(publish(&mut direct, app(number))));
        direct.read_namesakes(KEEPER, [app(0), app(1)].iter());
        let update = direct.read_namesakes(KEEPER, [app(1), app(2)].iter());
        assert_eq!((update.replaces, changes(&update)), (false, vec![("0", false), ("2", true)]));
        assert_eq!(direct.set("0", None), []);
        direct.add_full_reader(KEEPER);
        assert!(direct.read_namesakes(KEEPER, [].iter()).replaces, "a former full reader drops the rest");
        direct.remove_reader(KEEPER);
        assert_eq!((direct.is_full_reader(KEEPER), direct.readers_by_name.len()), (None, 0));
    }
}
