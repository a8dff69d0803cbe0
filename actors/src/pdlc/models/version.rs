//! A model with its card. The card names the digest of the weights, so its signature covers them.

use codeco_learning::forecaster::Forecaster;
use codeco_learning::job::model_to_bytes;
use codeco_protocol::api::{ModelCard, ModelOrigin, ModelRounds};
use codeco_protocol::gossip::{ModelFact, SignedCard};
use codeco_protocol::ids::Identity;
use codeco_protocol::objects::Digest;
use codeco_protocol::units::WallTime;
use codeco_transport::identity::{Credentials, Trust, is_signed_by};

use crate::pdlc::views::losses;

/// All that a card says beyond the figures of a [`ModelFact`].
#[derive(Debug, Clone)]
pub struct Lineage {
    /// The way in which the model was trained.
    pub origin: ModelOrigin,
    /// The rounds behind a federated model.
    pub federation: Option<ModelRounds>,
    /// The times of the first and the last load in the maker's examples.
    pub data: Option<(WallTime, WallTime)>,
}

impl Lineage {
    pub(super) fn of(origin: ModelOrigin) -> Self {
        Self { origin, federation: None, data: None }
    }
}

/// One version of the model, with valid weights that fit its card.
#[derive(Debug, Clone, PartialEq)]
pub struct Version {
    /// The model as all releases read it.
    pub fact: ModelFact,
    /// Its card.
    pub card: ModelCard,
    pub(super) signed: SignedCard,
}

fn digest_of(fact: &ModelFact) -> Result<String, String> {
    let model = Forecaster::decode(fact).map_err(|error| error.to_string())?;
    Ok(Digest::of(&model_to_bytes(&model)).to_string())
}

impl Version {
    /// Makes a card for `fact`, without a signature.
    pub(super) fn new(
        fact: ModelFact,
        maker: String,
        lineage: Lineage,
        parent: Option<u64>,
    ) -> Result<Self, String> {
        let card = ModelCard {
            version: fact.version,
            origin: lineage.origin,
            maker,
            digest: digest_of(&fact)?,
            at: fact.at,
            parent,
            restores: None,
            federation: lineage.federation,
            data_from: lineage.data.map(|(from, _)| from),
            data_to: lineage.data.map(|(_, to)| to),
            windows: fact.windows,
            nodes: fact.nodes,
            step_ms: fact.step_ms,
            losses: losses(&fact.losses),
        };
        Ok(Self { signed: SignedCard::unsigned(&card), fact, card })
    }

    /// Joins a model and the card that has come with it. It does not look at the signature.
    pub(super) fn join(fact: ModelFact, signed: SignedCard) -> Result<Self, String> {
        let card = signed.card()?;
        if (card.version, card.step_ms) != (fact.version, fact.step_ms) || card.digest != digest_of(&fact)? {
            return Err("its card is that of other weights".to_owned());
        }
        Ok(Self { fact, card, signed })
    }

    /// Returns these weights as a later version. A rollback from that one returns to `parent`.
    pub(super) fn restored_as(&self, version: u64, parent: Option<u64>, maker: String, at: WallTime) -> Self {
        let card =
            ModelCard { version, parent, maker, at, restores: Some(self.card.version), ..self.card.clone() };
        Self {
            fact: ModelFact { version, at, ..self.fact.clone() },
            signed: SignedCard::unsigned(&card),
            card,
        }
    }

    /// Returns `true` for the model that every member has in its program, under its own version.
    #[must_use]
    pub fn is_shipped(&self) -> bool {
        self.card.origin == ModelOrigin::Shipped && self.card.restores.is_none()
    }

    pub(super) fn signed_with(mut self, credentials: &Credentials) -> Result<Self, String> {
        self.signed.signature =
            credentials.sign(self.signed.text().as_bytes()).ok_or("the member's key does not sign")?;
        self.signed.chain = chain_of(credentials);
        Ok(self)
    }

    /// Returns the member that has signed the card, if the fleet trusts it.
    pub(super) fn signer(&self, trust: &Trust) -> Result<Identity, String> {
        let (chain, key) =
            trust.key_of(&self.signed.chain).map_err(|why| format!("its signer is not trusted: {why}"))?;
        if !is_signed_by(&key, self.signed.text().as_bytes(), &self.signed.signature) {
            return Err("its signature is wrong".to_owned());
        }
        Ok(chain.id.identity)
    }
}

pub(crate) fn chain_of(credentials: &Credentials) -> Vec<Vec<u8>> {
    credentials.chain().iter().map(|certificate| certificate.to_vec()).collect()
}

#[cfg(test)]
pub(super) mod tests {
    use codeco_learning::forecaster::WEIGHTS;
    use codeco_protocol::ids::{MemberId, Role};
    use codeco_transport::identity::{CERTIFICATE_LIFETIME, Ca, MemberKey, TrustDomain, Validity};

    use super::*;

    pub(in crate::pdlc::models) fn version(number: u64, weight: f32) -> Version {
        let (artefact, checksum) = Forecaster::new(vec![weight; WEIGHTS]).unwrap().encode().unwrap();
        let fact = ModelFact { version: number, artefact, checksum, step_ms: 600, ..ModelFact::NONE };
        Version::new(fact, "hub".into(), Lineage::of(ModelOrigin::Hub), None).unwrap()
    }

    fn hub_of_a_new_fleet() -> Credentials {
        let now = codeco_fabric::clock::wall_now();
        let ca = Ca::create(&TrustDomain::new("fleet.example").unwrap(), now).unwrap();
        let key = MemberKey::generate().unwrap();
        let identity = Identity { role: Role::Hub, id: MemberId(7) };
        let validity = Validity::starting(now, CERTIFICATE_LIFETIME);
        let issued = ca.issue(&key.signing_request().unwrap(), &identity, validity).unwrap();
        Credentials::new(&key, &issued.der, ca.certificate()).unwrap()
    }

    #[test]
    fn card_passes_only_with_its_own_weights_its_own_text_and_a_signer_of_the_fleet() {
        let hub = hub_of_a_new_fleet();
        let trust = Trust::of(&hub).unwrap();
        let check = |fact: &ModelFact, signed: &SignedCard| {
            Version::join(fact.clone(), signed.clone())?.signer(&trust)
        };
        let Version { fact, signed, .. } = version(3, 0.5).signed_with(&hub).unwrap();
        assert_eq!(check(&fact, &signed).as_ref(), Ok(hub.identity()));

        assert_eq!(check(&version(3, 0.25).fact, &signed).unwrap_err(), "its card is that of other weights");
        let edited = SignedCard { json: signed.json.replace("\"hub\"", "\"other\""), ..signed };
        assert_eq!(check(&fact, &edited).unwrap_err(), "its signature is wrong");
        let foreign = version(3, 0.5).signed_with(&hub_of_a_new_fleet()).unwrap();
        assert!(check(&fact, &foreign.signed).unwrap_err().starts_with("its signer is not trusted"));
        assert!(check(&fact, &version(3, 0.5).signed).is_err(), "a card without a signature");
    }
}
