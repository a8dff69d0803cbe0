//! The requests that only the console makes, and its choice of the endpoint that is tried first.

use std::io::Read;
use std::sync::atomic::Ordering;
use std::time::Duration;

use codeco_api::{EndpointView, PATH_PREFIX, routes};
use codeco_protocol::api::List;

use super::{ApiEndpoint, CALL_MAX, Client, member_of};
use crate::contexts::Context;
use crate::failure::Failure;

/// Longest life of a stream. Members end their connections after five minutes.
const STREAM_MAX: Duration = Duration::from_secs(360);

/// An answer whose body is still arriving.
pub(crate) struct Stream {
    /// The member that answers.
    pub(crate) member: Option<String>,
    pub(crate) body: Box<dyn Read + Send>,
}

impl Client {
    /// Creates a client that also asks `agents`, and prints nothing. Its owner keeps their list up to date.
    pub(crate) fn with_agents(context: &Context, agents: &[EndpointView]) -> Result<Self, Failure> {
        Ok(Self { reports_fallback: false, ..Self::build(context, CALL_MAX, agents)? })
    }

    /// Returns the index of the endpoint that is tried first. That of the hub is 0.
    pub(crate) fn endpoint(&self) -> usize {
        self.last_endpoint.load(Ordering::Relaxed)
    }

    /// Makes an endpoint the first to be tried. The first one follows the last.
    pub(crate) fn prefer(&self, index: usize) {
        self.last_endpoint.store(index % self.fallbacks, Ordering::Relaxed);
    }

    /// Asks the hub, and no other member, for the agents that serve the API.
    pub(crate) fn agents_of_hub(&self) -> Result<Vec<EndpointView>, Failure> {
        Ok(self.ask_hub::<List<_>>(&routes::LIST_ENDPOINTS.path(&[]))?.items)
    }

    /// Opens a stream at the first endpoint that answers. A read fails after `silence_max` without a byte.
    pub(crate) fn open_stream(&self, path: &str, silence_max: Duration) -> Result<Stream, Failure> {
        let first = self.endpoint();
        let mut failure = None;
        for index in (0..self.fallbacks).map(|step| (first + step) % self.fallbacks) {
            match self.open_stream_at(&self.endpoints[index], path, silence_max) {
                Err(error) if error.status.is_none() => {
                    failure.get_or_insert(error);
                }
                answer => {
                    self.prefer(index);
                    return answer;
                }
            }
        }
        Err(failure
            .unwrap_or_else(|| self.unexpected_response(&self.endpoints[0], "the context lists no server")))
    }

    fn open_stream_at(
        &self,
        endpoint: &ApiEndpoint,
        path: &str,
        silence_max: Duration,
    ) -> Result<Stream, Failure> {
        let request = endpoint.agent.get(format!("{}{PATH_PREFIX}/{path}", endpoint.server));
        let request = request.header("authorization", endpoint.authorization.clone());
        let request =
            request.config().timeout_global(Some(STREAM_MAX)).timeout_per_read(Some(silence_max)).build();
        let response = request.call().map_err(|error| self.transport_failure(endpoint, &error))?;
        if !response.status().is_success() {
            let refusal = self.read(endpoint, response).err();
            return Err(refusal.unwrap_or_else(|| self.unexpected_response(endpoint, "it sends no stream")));
        }
        Ok(Stream { member: member_of(&response), body: Box::new(response.into_body().into_reader()) })
    }
}
