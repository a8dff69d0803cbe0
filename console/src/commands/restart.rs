//! `codeco restart`: replaces the running copies of an application, or restarts an actor.

use clap::Args;
use codeco_hub::api::RestartRequest;

use super::apply::print;
use super::waiting::{WaitArgs, Waiter};
use super::{AppArg, NamespaceArg, actors};
use crate::failure::Failure;
use crate::object::{self, Kind, parse_arg};
use crate::session::Session;

/// Arguments of `restart`.
#[derive(Debug, Args)]
pub(crate) struct RestartArgs {
    /// Object to restart: app/NAME, or actor/PATH with --member.
    #[arg(num_args = 1..=2, required = true, value_name = "KIND/NAME")]
    object: Vec<String>,
    #[command(flatten)]
    namespace: NamespaceArg,
    /// Member that runs the actor: CLUSTER/NODE, or the name of a hub.
    #[arg(long)]
    member: Option<String>,
    /// Restart only this service.
    #[arg(long)]
    service: Option<String>,
    #[command(flatten)]
    wait: WaitArgs,
}

impl RestartArgs {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let parsed = object::parse(&self.object);
        if let Ok((Kind::Replica, Some(_))) = parsed {
            return Err(Failure::usage("a single replica cannot be restarted")
                .next("restart its service: `codeco restart app/NAME --service SERVICE`"));
        }
        if let Ok((Kind::Actor, Some(actor))) = parsed {
            if self.service.is_some() || self.wait.wait {
                return Err(Failure::usage("--service and --wait are for applications, not for actors"));
            }
            return actors::restart(session, actor, self.member);
        }
        if self.member.is_some() {
            return Err(Failure::usage("--member is for actors").next("write actor/PATH, or leave it out"));
        }
        let (namespace, name) = AppArg { object: self.object, namespace: self.namespace }.names()?;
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
