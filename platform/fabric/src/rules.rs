//! The fleet's rules on one member, as a [signed document](crate::documents).

use std::sync::Arc;

use codeco_membership::View;
use codeco_protocol::api::FleetRules;
use codeco_protocol::gossip::{Fact, FactKey};
use codeco_transport::identity::DocumentKind;

use crate::documents::{Document, Store};
use crate::peers::InspectRequest;
use crate::process::Member;

/// The rules of one version; none once they are removed.
#[derive(Debug, Clone, Default)]
pub struct Rules(Option<Arc<FleetRules>>);

/// The rules that a member enforces.
pub type RulesStore = Store<Rules>;

impl Store<Rules> {
    /// Returns the rules, if the fleet has any.
    #[must_use]
    pub fn get(&self) -> Option<Arc<FleetRules>> {
        self.content().0
    }
}

impl Document for Rules {
    const KIND: DocumentKind = DocumentKind::Rules;
    const FILE: &'static str = "rules.bin";
    const NOUN: &'static str = "rules";
    const CHANGED: &'static str = "RulesChanged";
    const REFUSED: &'static str = "RulesRefused";

    fn read(text: &str) -> Result<Self, String> {
        let rules = (!text.is_empty()).then(|| FleetRules::parse_signed(text)).transpose()?;
        Ok(Self(rules.map(Arc::new)))
    }

    fn request() -> InspectRequest {
        InspectRequest::Rules
    }

    fn version_fact(version: u64) -> (FactKey, Fact) {
        (FactKey::Rules, Fact::RulesVersion(version))
    }

    fn version_in(view: &View) -> u64 {
        view.rules_version()
    }

    fn store(member: &Member) -> &Store<Self> {
        member.rules()
    }
}
