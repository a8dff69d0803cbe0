//! `codeco restart`: replaces the running copies of an application.

use clap::Args;
use codeco_hub::api::RestartRequest;

use super::AppArg;
use super::apply::print;
use super::waiting::{WaitArgs, Waiter};
use crate::failure::Failure;
use crate::object::parse_arg;
use crate::session::Session;

/// Arguments of `restart`.
#[derive(Debug, Args)]
pub(crate) struct RestartArgs {
    #[command(flatten)]
    app: AppArg,
    /// Restart only this service.
    #[arg(long)]
    service: Option<String>,
    #[command(flatten)]
    wait: WaitArgs,
}

impl RestartArgs {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let (namespace, name) = self.app.names()?;
        let request = RestartRequest { service: self.service.as_deref().map(parse_arg).transpose()? };
        let client = session.client()?;
        let applied = client.restart(&namespace, &name, &request)?;
        print(session, &applied)?;
        if self.wait.wait {
            Waiter::new(&client, &self.wait).wait_restarted(session, &applied, request.service.as_ref())
        } else {
            Ok(())
        }
    }
}
