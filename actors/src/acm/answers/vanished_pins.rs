//! The check of `codeco doctor` for pinned digests that their registries no longer have. Many registries drop an image
//! once its tag has moved, and nothing shows that until a node without the image needs it.

use std::time::Duration;

use codeco_api::fleet::{Filter, Fleet as _};
use codeco_fabric::registry::{LookupError, Registries};
use codeco_protocol::api::{AppView, CheckView, Verdict};
use futures::StreamExt as _;

use super::MemberFleet;
use super::tags::{look_up, pull_secrets};

/// Time after which the remaining applications are left unchecked.
const TIME_MAX: Duration = Duration::from_secs(3);
const APPS_AT_ONCE_MAX: usize = 8;

impl MemberFleet {
    /// Returns a warning for each pin that has vanished. An unreachable registry gives none.
    pub(super) async fn vanished_pins(&self, filter: &Filter) -> Vec<CheckView> {
        if filter.node.is_some() {
            return Vec::new();
        }
        let apps = self.apps(Filter::default()).await.map_or_default(|list| list.items);
        let chosen =
            apps.into_iter().filter(|app| filter.cluster.as_ref().is_none_or(|it| app.clusters.contains(it)));
        let checks = futures::stream::iter(chosen).map(|app| self.vanished_pins_of(app));
        let checks = checks.buffer_unordered(APPS_AT_ONCE_MAX).take_until(tokio::time::sleep(TIME_MAX));
        let mut checks: Vec<CheckView> = checks.concat().await;
        checks.sort_by(|a, b| a.member.cmp(&b.member));
        checks
    }

    async fn vanished_pins_of(&self, view: AppView) -> Vec<CheckView> {
        let AppView { namespace, name, .. } = &view;
        let Ok(Some((app, _))) = self.present_manifest(namespace, name).await else { return Vec::new() };
        let pinned: Vec<String> =
            app.pins().into_iter().filter_map(|(tag, digest)| Some(format!("{tag}@{}", digest?))).collect();
        if pinned.is_empty() {
            return Vec::new();
        }
        let parcels = self.with_contents(&app, &[]).await.map_or_default(|pinned| pinned.parcels);
        let registries = self.member.components.get::<Registries>();
        let mut outcomes = look_up(&registries, pinned, &pull_secrets(&app, &parcels)).await;
        outcomes.retain(|(_, outcome)| *outcome == Err(LookupError::NotFound));
        let warning = |(image, _)| {
            let found =
                format!("the registry no longer has {image}, so only nodes that hold it can start it");
            let check = CheckView::new(
                "pinned image",
                Verdict::Warning,
                "asked the registry for the digest",
                found,
            )
            .with_fix(format!(
                "run `codeco repin app/{name} -n {namespace}`, which rolls out the tag's present image"
            ));
            CheckView { member: format!("app/{name}"), ..check }
        };
        outcomes.into_iter().map(warning).collect()
    }
}
