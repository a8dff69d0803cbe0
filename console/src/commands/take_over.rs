//! `codeco take-over`: makes the hub the home of an application.

use clap::Args;
use codeco_protocol::ids::AppName;

use super::NamespaceArg;
use crate::failure::Failure;
use crate::object::{Kind, name_of, parse_arg};
use crate::session::Session;

/// Arguments of `take-over`.
#[derive(Debug, Args)]
pub(crate) struct TakeOverArgs {
    /// Application to take over: app/NAME or app NAME.
    #[arg(num_args = 1..=2, required = true, value_name = "app/NAME")]
    object: Vec<String>,
    #[command(flatten)]
    namespace: NamespaceArg,
}

impl TakeOverArgs {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let name: AppName = parse_arg(&name_of(&self.object, Kind::App)?)?;
        session.client()?.take_over(&parse_arg(&self.namespace.namespace)?, &name)?;
        Ok(writeln!(
            session.stdout,
            "app/{name} taken over: what runs is left alone; apply or delete it here from now on"
        )?)
    }
}
