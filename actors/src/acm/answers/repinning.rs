//! `codeco repin` at the home: looks the tags of a stored manifest up again. It changes nothing that a user has written,
//! so an application that has an object in Kubernetes takes it too.

use codeco_api::fleet::{ApiError, Applied};
use codeco_fabric::registry::{LookupError, Registries};
use codeco_protocol::api::{CodecoApp, Pins, ROLLED_BACK_ANNOTATION, RolledBack, codes};
use codeco_protocol::ids::{AppName, Namespace};

use super::fleet::{MemberFleet, error};
use super::tags::{NOTHING_PINNED, look_up, pull_secrets};
use super::versions::not_found;

/// The outcome of the lookups.
#[derive(Default)]
struct Found {
    pins: Pins,
    warnings: Vec<String>,
}

impl MemberFleet {
    /// Pins `images`, or all tags if it is empty, to their present digests. A failed lookup changes nothing.
    pub(super) async fn repin_app(
        &self,
        namespace: &Namespace,
        name: &AppName,
        images: Vec<String>,
    ) -> Result<Applied, ApiError> {
        self.ensure_owned(namespace, name).await?;
        let unknown = || not_found(name, &format!("app {namespace}/{name}"));
        let (before, _) = self.present_manifest(namespace, name).await?.ok_or_else(unknown)?;
        let found = self.look_up_again(namespace, &before, chosen_tags(&before, &images)?).await?;
        // The lookups take seconds, and an apply within them must not be undone.
        let (mut app, generation) = self.present_manifest(namespace, name).await?.ok_or_else(unknown)?;
        let present = app.pins();
        let mut pins = present.clone();
        pins.extend(found.pins.into_iter().filter(|(image, _)| present.contains_key(image)));
        if pins != present {
            app.set_pins(pins);
            if let Some(rollback) = ask_for_rollback_again(&mut app)
                && !rollback.has_withdrawn_but_for_contents(&app)
            {
                // The object's spec has failed, and its status would no longer say so.
                self.objects.ensure_none(namespace.as_str(), name.as_str())?;
            }
        }
        let mut applied = self.apply_one(&app, &[], Some(generation)).await?;
        applied.warnings.extend(found.warnings);
        Ok(applied)
    }

    async fn look_up_again(
        &self,
        namespace: &Namespace,
        app: &CodecoApp,
        tags: Vec<String>,
    ) -> Result<Found, ApiError> {
        let registries = self.member.components.get::<Registries>();
        if !self.pins_tags(registries.pin_images, &app.pins()) {
            let pins = tags.into_iter().map(|image| (image, None)).collect();
            return Ok(Found { pins, warnings: vec![NOTHING_PINNED.to_owned()] });
        }
        let parcels = self.with_contents(app, &[]).await?.parcels;
        let mut found = Found::default();
        for (image, outcome) in look_up(&registries, tags, &pull_secrets(app, &parcels)).await {
            match outcome {
                Ok(digest) => {
                    found.pins.insert(image, Some(digest));
                }
                // No later try would succeed.
                Err(why @ LookupError::OnEachNode) => {
                    found.warnings.push(format!("image {image} is not looked up: {why}"));
                }
                Err(why) => {
                    let message =
                        format!("image {image} cannot be looked up: {}", self.words_for(namespace, &why));
                    let step = match why {
                        LookupError::NotFound => {
                            "push that tag, or correct it in the manifest and apply that"
                        }
                        LookupError::NeedsLogin | LookupError::LoginRefused => {
                            "check the image's name and the pull secret"
                        }
                        _ => "try again later",
                    };
                    let next =
                        &format!("{step}, or choose the other tags with `--image`; nothing was changed");
                    let object = Some(format!("app/{}", app.metadata.name));
                    return Err(error(409, codes::TAG_NOT_RESOLVED, object, message, next));
                }
            }
        }
        Ok(found)
    }
}

/// Returns the tags that a request means.
fn chosen_tags(app: &CodecoApp, images: &[String]) -> Result<Vec<String>, ApiError> {
    let name = &app.metadata.name;
    let mut tags: Vec<String> = app.pins().into_keys().collect();
    if tags.is_empty() {
        return Err(ApiError::invalid(format!("app/{name} names no image by a tag that nodes may pull")));
    }
    if let Some(unknown) = images.iter().find(|image| !tags.contains(image)) {
        let known = tags.join(", ");
        return Err(ApiError::invalid(format!(
            "app/{name} has no image {unknown:.200} to pin; it has {known}"
        )));
    }
    tags.retain(|tag| images.is_empty() || images.contains(tag));
    Ok(tags)
}

/// Gives a manifest that an automatic rollback has restored its `autoRollback` back, and returns that rollback. So new
/// digests are on trial too, and those that have failed make the withdrawn manifest again, which the home keeps out.
fn ask_for_rollback_again(app: &mut CodecoApp) -> Option<RolledBack> {
    let rollback = serde_json::from_str(&app.metadata.annotations.remove(ROLLED_BACK_ANNOTATION)?).ok()?;
    app.spec.placement.as_mut()?.rollout.as_mut()?.auto_rollback = Some(true);
    Some(rollback)
}
