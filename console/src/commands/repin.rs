//! `codeco repin`: has the home look up the tags of an application's images again.

use clap::Args;

use super::AppArg;
use super::apply::apply_all;
use super::bypass::BypassArg;
use super::scale::stored;
use super::waiting::WaitArgs;
use crate::failure::Failure;
use crate::session::Session;

/// Arguments of `repin`.
#[derive(Debug, Args)]
pub(crate) struct RepinArgs {
    #[command(flatten)]
    app: AppArg,
    /// Image to look up, as the manifest writes it. Can be repeated [default: all].
    #[arg(long = "image", value_name = "IMAGE")]
    images: Vec<String>,
    #[command(flatten)]
    wait: WaitArgs,
    #[command(flatten)]
    bypass: BypassArg,
}

impl RepinArgs {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let (namespace, name) = self.app.names()?;
        let mut apps = stored(&session.client()?, &namespace, &name)?;
        for app in &mut apps {
            let tags: Vec<String> = app.pins().into_keys().collect();
            if tags.is_empty() {
                return Err(Failure::usage(format!(
                    "app/{name} names no image by a tag that nodes may pull"
                )));
            }
            if let Some(unknown) = self.images.iter().find(|image| !tags.contains(image)) {
                return Err(Failure::usage(format!("app/{name} has no image {unknown:?} to pin"))
                    .next(format!("choose among {}", tags.join(", "))));
            }
            // The home looks up each tag that the list leaves out.
            app.settle_pins();
            let entries = app.spec.images.get_or_insert_default();
            entries.retain(|entry| !self.images.is_empty() && !self.images.contains(&entry.name));
        }
        apply_all(session, &apps, &[], &self.wait, &self.bypass)
    }
}
