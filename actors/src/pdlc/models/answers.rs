//! The answers of a hub or a lead about its versions, in JSON.

use std::sync::Arc;

use base64::Engine as _;
use codeco_fabric::peers::ModelsRequest;
use codeco_fabric::process::Member;
use codeco_learning::forecaster::Forecaster;
use codeco_protocol::api::{ModelExport, ModelOrigin, ModelTensor, ModelVersionView};
use codeco_protocol::ids::Identity;
use codeco_transport::identity::certificate_pem;
use serde::Serialize;

use super::shelf::find;
use super::{Shelf, Version};

/// Answers a request of `from`, whose right to give orders has been checked.
///
/// # Errors
/// The reason for a refusal. Nothing has changed.
pub async fn answer_models(
    member: &Arc<Member>,
    from: &Identity,
    request: ModelsRequest,
) -> Result<Vec<u8>, String> {
    let is_inside = from.cluster() == member.shared_state.own.cluster();
    if !is_inside && !from.is_hub() {
        return Err("only hubs and members of the same cluster are told of its models".to_owned());
    }
    let asker = if is_inside { Asker::Inside } else { Asker::Hub };
    let member = Arc::clone(member);
    tokio::task::spawn_blocking(move || answer(&member, asker, request))
        .await
        .map_err(|error| error.to_string())?
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Asker {
    /// The member itself, or a node of its cluster.
    Inside,
    /// A hub that asks a lead. It learns nothing that stems from this site's load alone.
    Hub,
}

impl Asker {
    /// Returns `true` if the losses on the card were measured at this site, and the asker is outside it.
    fn is_denied_losses(self, version: &Version) -> bool {
        self == Self::Hub && !matches!(version.card.origin, ModelOrigin::Shipped | ModelOrigin::Hub)
    }
}

fn json(value: &impl Serialize) -> Result<Vec<u8>, String> {
    serde_json::to_vec(value).map_err(|error| error.to_string())
}

fn answer(member: &Member, asker: Asker, request: ModelsRequest) -> Result<Vec<u8>, String> {
    let shelf = Shelf::of(member);
    let view = |version: &Version| {
        let mut card = version.card.clone();
        if asker.is_denied_losses(version) {
            card.losses.clear();
        }
        let signer = version.signer(member.shared_state.transport.trust()).ok();
        let current = shelf.current().is_some_and(|current| current.card == version.card);
        ModelVersionView { card, current, signed_by: signer.map(|signer| signer.to_string()) }
    };
    match request {
        ModelsRequest::List => json(&shelf.versions()?.iter().map(view).collect::<Vec<_>>()),
        ModelsRequest::Promote(version) => json(&view(&*shelf.restore(member, Some(version))?)),
        ModelsRequest::RollBack => json(&view(&*shelf.restore(member, None)?)),
        ModelsRequest::Export(version) => json(&export(member, asker, find(shelf.versions()?, version)?)?),
    }
}

fn export(member: &Member, asker: Asker, mut version: Version) -> Result<ModelExport, String> {
    if asker.is_denied_losses(&version) {
        if version.card.origin != ModelOrigin::Federated {
            let number = version.card.version;
            return Err(format!(
                "version {number} stems from this site's data alone, so only its own nodes export it"
            ));
        }
        version.card.losses.clear();
        version.signed = codeco_protocol::gossip::SignedCard::unsigned(&version.card);
        version = version.signed_with(&member.shared_state.transport.credentials())?;
    }
    let model = Forecaster::decode(&version.fact).map_err(|error| error.to_string())?;
    let tensor = |(name, columns, values): (&str, usize, &[f32])| ModelTensor {
        name: name.to_owned(),
        columns,
        values: values.to_vec(),
    };
    Ok(ModelExport {
        tensors: model.tensors().map(tensor).into(),
        signed_text: version.signed.text(),
        signature: base64::engine::general_purpose::STANDARD.encode(&version.signed.signature),
        certificates: version.signed.chain.iter().map(|der| certificate_pem(der)).collect(),
        card: version.card,
    })
}
