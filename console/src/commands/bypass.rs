//! The option that changes an application past its Kubernetes object.

use clap::Args;

use crate::client::Client;
use crate::failure::Failure;
use crate::session::Session;

/// The `--bypass-object` option.
#[derive(Debug, Args)]
pub(crate) struct BypassArg {
    /// Go ahead although a CodecoApp object in Kubernetes owns the application, as while its cluster is down. The change stands until the object's next one.
    #[arg(long, value_name = "REASON", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    bypass_object: Option<String>,
}

impl BypassArg {
    /// Returns the client that makes the change.
    pub(super) fn client(&self, session: &mut Session<'_>) -> Result<Client, Failure> {
        Ok(session.client()?.bypassing(self.bypass_object.clone()))
    }
}
