//! The logins for a pull, from the Secrets of `imagePullSecrets`.

use std::path::Path;
use std::sync::Arc;
use std::{fs, io};

use codeco_actors::acm::parcels::fetch_from_lead;
use codeco_fabric::process::Member;
use codeco_protocol::image_pulls::PullSecret;
use codeco_protocol::images::{Login, Reference};
use codeco_protocol::objects::{Digest, ObjectName, Parcel};

use super::Order;

/// The keys of the two types of Secret that hold logins.
const KEYS: [&str; 2] = [".dockerconfigjson", ".dockercfg"];
/// Maximum number of logins that a pull tries.
const LOGINS_MAX: usize = 8;

#[derive(Default)]
pub(super) struct Logins {
    pub(super) matching: Vec<Login>,
    /// Clauses about the Secrets that gave none. As for the kubelet, they do not prevent a pull.
    pub(super) problems: Vec<String>,
}

/// Collects the logins that match the order's image. A Secret in the node's folder `secrets` takes precedence over
/// one that travels.
///
/// # Errors
/// A clause about a Secret that is still on its way.
pub(super) async fn collect(
    member: &Arc<Member>,
    state: &Path,
    order: &Order,
    reference: &Reference,
) -> Result<Logins, String> {
    let mut logins = Logins::default();
    for secret in &order.secrets {
        let name = &secret.name;
        let folder = state.join("secrets").join(&order.namespace).join(name);
        let found = if !ObjectName::secret(name).is_well_formed() {
            Err("is no name of a Secret".to_owned())
        } else if folder.exists() {
            in_folder(&folder, reference).map_err(|error| format!("cannot be read: {error}"))
        } else {
            let parcel = travelled(member, order, secret).await;
            let parcel = parcel.map_err(|why| format!("waits for Secret/{name:.64}: {why}"))?;
            parcel.map(|it| Login::all_for(reference, &it)).ok_or_else(|| "is not on this node".to_owned())
        };
        match found {
            Ok(found) if found.is_empty() => logins.problems.push(format!("{name:.64} has no login for it")),
            Ok(found) => logins.matching.extend(found),
            Err(why) => logins.problems.push(format!("{name:.64} {why}")),
        }
    }
    logins.matching.truncate(LOGINS_MAX);
    Ok(logins)
}

fn in_folder(folder: &Path, reference: &Reference) -> io::Result<Vec<Login>> {
    let file = KEYS.map(|key| folder.join(key)).into_iter().find(|file| file.is_file());
    file.map_or(Ok(Vec::new()), |file| Ok(Login::all_in(reference, &fs::read(file)?)))
}

/// Returns the parcel of a Secret that travels. The node has it already if it has a copy that names it.
async fn travelled(
    member: &Arc<Member>,
    order: &Order,
    secret: &PullSecret,
) -> Result<Option<Parcel>, String> {
    let Some(digest) = secret.digest.as_ref().and_then(|text| text.parse::<Digest>().ok()) else {
        return Ok(None);
    };
    let parcel = fetch_from_lead(member, digest).await?;
    let (namespace, app) = parcel.owner();
    // A specification can name any digest.
    let is_own = namespace.as_str() == order.namespace && app.as_str() == order.app;
    Ok(is_own.then_some(parcel))
}
