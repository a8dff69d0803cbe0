//! Calls to a gRPC server at a Unix socket, with messages that are written by hand.

use std::path::Path;
use std::time::Duration;

use prost::Message;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Response, Status};
use tonic_prost::ProstCodec;

/// A message of which no field is read or written.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Empty {}

/// A client. It connects on the first request and reconnects after failures.
#[derive(Debug, Clone)]
pub(crate) struct GrpcSocket(Channel);

impl GrpcSocket {
    /// Must be called within an asynchronous runtime.
    pub(crate) fn new(socket: &Path) -> Result<Self, String> {
        let endpoint = Endpoint::from_shared(format!("unix://{}", socket.display()));
        endpoint.map(|endpoint| Self(endpoint.connect_lazy())).map_err(|error| error.to_string())
    }

    async fn client(&self) -> Result<Grpc<Channel>, Status> {
        let mut client = Grpc::new(self.0.clone());
        client.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(client)
    }

    /// Sends the request `Q` to `method`, and waits at most `time_max` for the answer `A`.
    pub(crate) async fn call<Q, A>(
        &self,
        method: &'static str,
        request: Request<Q>,
        time_max: Duration,
    ) -> Result<A, Status>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        within(time_max, async {
            let (path, codec) = (PathAndQuery::from_static(method), ProstCodec::<Q, A>::default());
            self.client().await?.unary(request, path, codec).await.map(Response::into_inner)
        })
        .await
    }

    /// Like [`Self::call`], for a method that answers with a stream. The request must bound its length.
    pub(crate) async fn collect<Q, A>(
        &self,
        method: &'static str,
        request: Request<Q>,
        time_max: Duration,
    ) -> Result<Vec<A>, Status>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        within(time_max, async {
            let (path, codec) = (PathAndQuery::from_static(method), ProstCodec::<Q, A>::default());
            let mut stream = self.client().await?.server_streaming(request, path, codec).await?.into_inner();
            let mut answers = Vec::new();
            while let Some(answer) = stream.message().await? {
                answers.push(answer);
            }
            Ok(answers)
        })
        .await
    }
}

async fn within<T>(
    time_max: Duration,
    exchange: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    let answer = tokio::time::timeout(time_max, exchange).await;
    answer.unwrap_or_else(|_| {
        Err(Status::deadline_exceeded(format!("no answer within {} s", time_max.as_secs())))
    })
}
