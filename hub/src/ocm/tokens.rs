//! A join token for each cluster that has the add-on, in a Secret of its namespace. OCM lets only that cluster's
//! agents read it.

use std::collections::{BTreeMap, BTreeSet};

use codeco_api::fleet::Fleet;
use codeco_fabric::clock::wall_now;
use codeco_protocol::api::codes;
use codeco_protocol::ids::{ClusterName, Role};
use codeco_protocol::ocm::JOIN_SECRET;
use codeco_transport::identity::{Invitation, JoinToken, MEMBERS_PER_TOKEN_MAX, TokenId};
use k8s_openapi::ByteString;
use kube::ResourceExt as _;
use kube::api::DynamicObject;
use serde_json::json;

use super::Addon;
use super::api::{SECRET, owned_by, write_some};

/// Lifetime of a token. It is replaced when half of that is left.
const TOKEN_SECONDS: u64 = 24 * 3_600;

/// The token in the Secret of each `ManagedClusterAddOn`, by the uid of that.
#[derive(Debug, Default)]
pub(super) struct Tokens(BTreeMap<String, TokenId>);

fn token_in(secret: &DynamicObject) -> Option<JoinToken> {
    let ByteString(bytes) = serde_json::from_value(secret.data["data"]["token"].clone()).ok()?;
    str::from_utf8(&bytes).ok()?.parse().ok()
}

/// Creates a token. Its first bearer founds the cluster's electorate, unless there is one.
async fn create(fleet: &dyn Fleet, cluster: &ClusterName) -> Result<JoinToken, String> {
    let create = |founds| {
        let invitation = Invitation { members: MEMBERS_PER_TOKEN_MAX, founds };
        fleet.create_token(Role::Node(cluster.clone()), TOKEN_SECONDS, invitation)
    };
    let created = match create(true).await {
        Err(refusal) if refusal.body.code == codes::ELECTORATE_EXISTS.as_str() => create(false).await,
        answer => answer,
    };
    let text = created.map_err(|error| format!("no join token for {cluster}: {}", error.body.message))?.token;
    text.parse().map_err(|error| format!("{error}"))
}

/// Makes sure that the Secret beside `installed` holds one of the `fresh` tokens, or a new one.
async fn ensure(
    addon: &Addon,
    fleet: &dyn Fleet,
    installed: &DynamicObject,
    fresh: &BTreeSet<TokenId>,
) -> Result<TokenId, String> {
    let namespace = installed.namespace().unwrap_or_default();
    let cluster =
        ClusterName::new(&namespace).map_err(|error| format!("ManagedCluster {namespace}: {error}"))?;
    let secret = SECRET.named(&addon.client, &namespace, JOIN_SECRET);
    let found = secret.get().await?;
    let old = found.as_ref().and_then(token_in).filter(|token| token.scope == Role::Node(cluster.clone()));
    let is_owned = found.is_some_and(|secret| {
        secret.owner_references().iter().any(|it| Some(&it.uid) == installed.metadata.uid.as_ref())
    });
    if let Some(old) = old.as_ref().filter(|old| is_owned && fresh.contains(&old.id)) {
        return Ok(old.id);
    }
    // The old one goes first, so that a cluster never has two tokens that could each found it.
    if let Some(old) = old {
        fleet.revoke_join_token(old.id).await?;
    }
    let token = create(fleet, &cluster).await?;
    let data = json!({ "token": ByteString(token.to_text().into_bytes()) });
    let written =
        secret.apply(json!({ "metadata": { "ownerReferences": owned_by(installed) }, "data": data })).await;
    if written.is_err() {
        fleet.revoke_join_token(token.id).await?;
    }
    written.map(|()| token.id)
}

impl Tokens {
    /// Writes the tokens that are missing or half spent, and revokes those of clusters that have lost the add-on.
    pub(super) async fn renew(&mut self, addon: &Addon, fleet: &dyn Fleet) -> Result<(), String> {
        let installed =
            addon.watches.addons.all().into_iter().filter(|it| it.metadata.deletion_timestamp.is_none());
        let installed: BTreeMap<String, _> = installed.filter_map(|it| Some((it.uid()?, it))).collect();
        let removed: Vec<_> = self.0.extract_if(.., |uid, _| !installed.contains_key(uid)).collect();
        for (_, id) in removed {
            fleet.revoke_join_token(id).await?;
        }
        let half_life = wall_now().0 + TOKEN_SECONDS * 1_000 / 2;
        let open = fleet.join_tokens().await.into_iter();
        let fresh: &BTreeSet<TokenId> =
            &open.filter(|(.., end)| end.0 > half_life).map(|(id, ..)| id).collect();
        let mut writes = Vec::new();
        for (uid, installed) in
            installed.into_iter().filter(|(uid, _)| self.0.get(uid).is_none_or(|id| !fresh.contains(id)))
        {
            writes.push(async move { ensure(addon, fleet, &installed, fresh).await.map(|id| (uid, id)) });
        }
        let results = write_some(writes).await;
        self.0.extend(results.iter().flatten().cloned());
        results.into_iter().filter_map(Result::err).min().map_or(Ok(()), Err)
    }
}
