//! A member's versions of the model. Only the current one is in memory. Calls that change the shelf write small files.

use std::collections::BTreeSet;
use std::sync::Arc;

use codeco_fabric::clock::wall_now;
use codeco_fabric::evidence::NewEvent;
use codeco_fabric::process::Member;
use codeco_learning::shipped;
use codeco_protocol::api::{EventType, ModelOrigin};
use codeco_protocol::extension::Extensions;
use codeco_protocol::gossip::{Fact, FactKey, ModelFact};
use parking_lot::Mutex;

use super::files::Files;
use super::version::{Lineage, Version, chain_of};
use crate::pdlc::store::{load_model, save_model};

/// The file with the newest model of a hub, in the form that all releases read.
const HUB_MODEL_FILE: &str = "model";
const LEARNING_IS_OFF: &str = "learning is off";

/// The versions of a member, as its actors and its API share them.
#[derive(Debug, Default)]
pub struct Shelf {
    /// `None` while learning is off. It is held while files are written, so that versions keep their order.
    state: Mutex<Option<State>>,
}

#[derive(Debug)]
struct State {
    files: Files,
    step_ms: u32,
    current: Option<Arc<Version>>,
    /// The highest version that has come from a hub, or that this hub has published.
    hub_version: u64,
}

impl State {
    fn shipped(&self) -> Option<Version> {
        let lineage = Lineage::of(ModelOrigin::Shipped);
        Version::new(shipped::model(self.step_ms)?, shipped::SOURCE.to_owned(), lineage, None).ok()
    }

    /// Returns all versions, newest first.
    fn versions(&self) -> Vec<Version> {
        let mut versions: Vec<Version> = self.files.versions().chain(self.shipped()).collect();
        // The current one has no file if the disk has refused it.
        if let Some(current) =
            self.current.as_deref().filter(|it| !versions.iter().any(|kept| kept.card == it.card))
        {
            versions.insert(0, current.clone());
        }
        versions
    }

    /// A hub's version must be above all that leads have seen, because older leads ignore any other.
    fn next_version(&self, member: &Member) -> u64 {
        let own = self.versions().iter().map(|it| it.card.version).max().unwrap_or(0).max(self.hub_version);
        if !member.shared_state.own.is_hub() {
            return own.saturating_add(1);
        }
        let in_fleet = member.shared_state.with_views(|views| {
            let gates = views.iter().filter_map(|view| view.gate());
            let at_leads = gates.map(|gate| gate.version.max(gate.trial.unwrap_or(0)));
            at_leads.chain(views.iter().filter_map(|view| Some(view.model()?.version))).max()
        });
        own.max(in_fleet.unwrap_or(0)).saturating_add(1)
    }

    /// Makes `version` the current one. Models are only advice, so it serves even if it cannot be saved.
    fn put(&mut self, version: Version) -> Arc<Version> {
        if let Err(error) = self.files.add(&version) {
            tracing::warn!(%error, "the model is not saved to disk");
        }
        Arc::clone(self.current.insert(Arc::new(version)))
    }

    fn put_of_hub(&mut self, member: &Member, version: Version) -> Arc<Version> {
        self.hub_version = version.fact.version;
        let version = self.put(version);
        if let Err(error) = save_model(&member.state.join(HUB_MODEL_FILE), &version.fact) {
            tracing::warn!(%error, "the model is not saved to disk");
        }
        version
    }

    /// Signs a version that this member has made, and publishes it if the member is a hub.
    fn put_own(&mut self, member: &Member, version: Version) -> Result<Arc<Version>, String> {
        let version = version.signed_with(&member.shared_state.transport.credentials())?;
        if !member.shared_state.own.is_hub() {
            return Ok(self.put(version));
        }
        let version = self.put_of_hub(member, version);
        publish(member, &version);
        Ok(version)
    }
}

/// The card goes first, so that no reader takes the model for one of an older hub.
fn publish(member: &Member, version: &Version) {
    member.shared_state.publish(|state| {
        state.set_fields(&FactKey::Model, Extensions::of(&version.signed));
        state.set(&FactKey::Model, Fact::Model(Box::new(version.fact.clone())));
    });
}

impl Shelf {
    /// Returns the shelf of `member`.
    #[must_use]
    pub fn of(member: &Member) -> Arc<Self> {
        member.components.get()
    }

    /// Reads the shelf from disk. A hub publishes its model again.
    pub fn open(&self, member: &Member, step_ms: u32) {
        let mut guard = self.state.lock();
        let files = Files(member.state.join("models"));
        let newest = files.versions().next();
        let state = guard.insert(State { files, step_ms, current: None, hub_version: 0 });
        state.current = newest.or_else(|| state.shipped()).map(Arc::new);
        let of_hub = load_model(&member.state.join(HUB_MODEL_FILE)).unwrap_or_else(|why| {
            tracing::warn!(%why, "the model kept on disk is not used");
            None
        });
        if let Some(fact) = of_hub {
            state.hub_version = fact.version;
            let parent = state.current.as_ref().map(|it| it.card.version).filter(|it| *it < fact.version);
            // An earlier release has written it.
            if state.files.versions().all(|kept| kept.card.version < fact.version)
                && let Ok(version) =
                    Version::new(fact, "a hub".to_owned(), Lineage::of(ModelOrigin::Hub), parent)
            {
                state.put(version);
            }
        }
        if member.shared_state.own.is_hub() {
            Self::sign_anew(state, member);
        }
    }

    /// Signs a hub's model with its present certificate, if that is new. The authority behind the last may be retired.
    pub fn renew_signature(&self, member: &Member) {
        let chain = chain_of(&member.shared_state.transport.credentials());
        if let Some(state) = self.state.lock().as_mut()
            && state
                .current
                .as_ref()
                .is_some_and(|current| !current.is_shipped() && current.signed.chain != chain)
        {
            Self::sign_anew(state, member);
        }
    }

    fn sign_anew(state: &mut State, member: &Member) {
        let made = state.current.as_deref().filter(|it| !it.is_shipped());
        let credentials = member.shared_state.transport.credentials();
        if let Some(Ok(version)) = made.map(|made| made.clone().signed_with(&credentials)) {
            publish(member, &version);
            state.current = Some(Arc::new(version));
        }
    }

    /// Returns the version that goes before the gate.
    #[must_use]
    pub fn current(&self) -> Option<Arc<Version>> {
        self.state.lock().as_ref()?.current.clone()
    }

    /// Returns the versions that an operator can name, the current one first.
    pub(super) fn versions(&self) -> Result<Vec<Version>, String> {
        Ok(last_of_each_number(self.state.lock().as_ref().ok_or(LEARNING_IS_OFF)?.versions()))
    }

    /// Takes the newest model that a hub has published, if it is new.
    ///
    /// # Errors
    /// The version that is refused, and the reason. The shelf is as it was.
    pub fn take_from_hubs(&self, member: &Member) -> Result<(), (u64, String)> {
        let Some(known) = self.state.lock().as_ref().map(|state| state.hub_version) else { return Ok(()) };
        let newer = member.shared_state.with_views(|views| {
            let hubs = views.iter().filter(|view| view.identity.is_hub());
            let (hub, fact) =
                hubs.filter_map(|hub| Some((hub, hub.model()?))).max_by_key(|(_, it)| it.version)?;
            (fact.version > known).then(|| (hub.identity.id, fact.clone(), hub.model_card()))
        });
        let Some((hub, fact, signed)) = newer else { return Ok(()) };
        let number = fact.version;
        let refused = |why: String| (number, why);
        let version = match signed {
            // The fact and its card may arrive apart.
            Some(signed) if signed.card().is_ok_and(|card| card.version != number) => return Ok(()),
            Some(signed) => {
                let version = Version::join(fact, signed).map_err(refused)?;
                if !version.signer(member.shared_state.transport.trust()).map_err(refused)?.is_hub() {
                    return Err(refused("its signer is no hub".to_owned()));
                }
                version
            }
            // An older hub makes no card. Its gossip vouches for the model, as it always has.
            None => {
                let parent = self.current().map(|current| current.card.version).filter(|it| *it != number);
                let maker = member.shared_state.name_of(hub);
                Version::new(fact, maker, Lineage::of(ModelOrigin::Hub), parent).map_err(refused)?
            }
        };
        if let Some(state) = self.state.lock().as_mut() {
            state.put_of_hub(member, version);
        }
        Ok(())
    }

    /// Adds a model that this member's learner has made or chosen, under the next version. Returns `None` if the shelf
    /// has these weights already: an operator may have rolled them back.
    ///
    /// # Errors
    /// The reason why the shelf is as it was.
    pub fn add(
        &self,
        member: &Member,
        fact: ModelFact,
        lineage: Lineage,
    ) -> Result<Option<Arc<Version>>, String> {
        let mut guard = self.state.lock();
        let state = guard.as_mut().ok_or(LEARNING_IS_OFF)?;
        if state.versions().iter().any(|kept| kept.fact.artefact == fact.artefact) {
            return Ok(None);
        }
        let fact = ModelFact { version: state.next_version(member), ..fact };
        let parent = state.current.as_ref().map(|current| current.card.version);
        state.put_own(member, Version::new(fact, member.full_name(), lineage, parent)?).map(Some)
    }

    /// Obeys an operator: the weights of `wanted`, or else of the current version's parent, become the next version.
    pub(super) fn restore(&self, member: &Member, wanted: Option<u64>) -> Result<Arc<Version>, String> {
        let mut guard = self.state.lock();
        let state = guard.as_mut().ok_or(LEARNING_IS_OFF)?;
        let current = state.current.as_ref().map(|current| &current.card);
        let replaced = wanted.and(current.map(|card| card.version));
        let wanted = wanted.or(current.and_then(|card| card.parent));
        let wanted = wanted.ok_or("no earlier version of the model is known")?;
        let earlier = find(state.versions(), Some(wanted))?;
        if earlier.card.step_ms != state.step_ms {
            return Err(format!(
                "version {wanted} has steps of {} ms, not {} ms",
                earlier.card.step_ms, state.step_ms
            ));
        }
        // A rollback undoes a promotion, and a second rollback goes further back.
        let parent = replaced.or(earlier.card.parent);
        let restored =
            earlier.restored_as(state.next_version(member), parent, member.full_name(), wall_now());
        let restored = state.put_own(member, restored)?;
        member.events.record(NewEvent {
            kind: EventType::Normal,
            reason: "ModelOrdered",
            object_kind: "Model",
            object: format!("load-forecast/{}", restored.card.version),
            message: format!("has the weights of version {wanted}, by an operator's order"),
        });
        Ok(restored)
    }
}

/// Leaves out each version whose number a later arrival has taken. Hubs and leads count apart, and earlier releases
/// begin at the number of the shipped model.
fn last_of_each_number(mut versions: Vec<Version>) -> Vec<Version> {
    let mut seen = BTreeSet::new();
    versions.retain(|it| seen.insert(it.card.version));
    versions
}

/// Returns the version with this number that has arrived last, or the current one.
pub(super) fn find(versions: Vec<Version>, wanted: Option<u64>) -> Result<Version, String> {
    let found = versions.into_iter().find(|it| wanted.is_none_or(|wanted| it.card.version == wanted));
    found.ok_or_else(|| {
        wanted.map_or_else(|| "there is no model yet".into(), |it| format!("version {it} is not kept"))
    })
}

#[cfg(test)]
mod tests {
    use super::super::version::tests::version;
    use super::*;

    #[test]
    fn number_is_listed_once_with_the_weights_that_an_order_would_take() {
        let arrived = vec![version(1, 0.5), version(2, 0.25), version(1, 0.75)];
        let listed = last_of_each_number(arrived.clone());
        assert_eq!(listed, [find(arrived, Some(1)).unwrap(), version(2, 0.25)]);
    }
}
