//! `codeco repin`: has the home look up the tags of an application's images again.

use clap::Args;
use codeco_hub::api::RepinRequest;

use super::AppArg;
use super::apply::print;
use super::waiting::{WaitArgs, Waiter};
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
}

impl RepinArgs {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let (namespace, name) = self.app.names()?;
        let client = session.client()?;
        let waiter = Waiter::new(&client, &self.wait);
        let applied = client.repin(&namespace, &name, &RepinRequest { images: self.images })?;
        print(session, &applied)?;
        if self.wait.wait { waiter.wait_ready(session, &applied) } else { Ok(()) }
    }
}
