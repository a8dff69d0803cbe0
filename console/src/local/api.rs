//! API client for programs that poll a running fleet.

use std::fmt;

use codeco_hub::fleet::Filter;
use codeco_hub::process::AdminAccess;
use codeco_protocol::api::NAMESPACE_DEFAULT;
use serde::de::DeserializeOwned;

use crate::client::Client;
use crate::contexts::Context;
use crate::object;

/// Makes the same requests as `codeco get`, over a persistent connection.
pub struct Api(Client);

impl fmt::Debug for Api {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Api").field(&self.0.server()).finish()
    }
}

impl Api {
    /// Creates a client. On the first request it connects to the hub, or else to one of the `members`.
    ///
    /// # Errors
    /// A description of the invalid part of `access`.
    pub fn new(access: &AdminAccess, members: Vec<String>) -> Result<Self, String> {
        let context = Context {
            name: "local".into(),
            server: access.server.clone(),
            ca: access.ca.clone(),
            token: access.token.clone(),
            members,
        };
        Client::new(&context).map(Self).map_err(|failure| failure.to_text())
    }

    /// Sends a request to a path under `/api/v1/`: a `POST` if there is a body, otherwise a `GET`.
    ///
    /// # Errors
    /// The message that a command would print.
    pub fn request<T: DeserializeOwned>(&self, path: &str, body: Option<&[u8]>) -> Result<T, String> {
        let method = if body.is_some() { ureq::http::Method::POST } else { ureq::http::Method::GET };
        let answer = self
            .0
            .call(&method, path, body.unwrap_or_default(), None)
            .map_err(|failure| failure.to_text())?;
        serde_json::from_slice(&answer).map_err(|e| format!("the answer to {path} is malformed: {e}"))
    }

    /// Lists the objects of a kind, such as `replicas`. Namespaced kinds use the default namespace.
    ///
    /// # Errors
    /// The message that `codeco get` would print.
    pub fn list<T: DeserializeOwned>(&self, kind: &str) -> Result<Vec<T>, String> {
        let fetch = || {
            let (kind, _) = object::parse(&[kind.to_owned()])?;
            // Only a namespaced kind gets a namespace filter. The route is the kind's plural, unless that is taken.
            let namespace = kind.is_namespaced().then(|| object::parse_arg(NAMESPACE_DEFAULT)).transpose()?;
            let route = match kind {
                object::Kind::Endpoint => "service-endpoints".to_owned(),
                _ => format!("{kind}s"),
            };
            self.0.list(&route, &Filter { namespace, ..Filter::default() })
        };
        fetch().map(|list| list.items).map_err(|failure| failure.to_text())
    }
}
