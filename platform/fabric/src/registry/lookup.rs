//! The requests that find one digest.

use std::time::Instant;

use codeco_protocol::images::{Login, Reference, is_image_digest};
use codeco_protocol::objects::Digest;
use rustls::pki_types::CertificateDer;
use serde_json::Value;
use ureq::http::{Method, Request, Response, Uri};
use ureq::{Body, ResponseExt as _};
use url::Url;

use super::{Challenge, Registries};
use crate::http::{client, trust};
use crate::monitoring::authorities;

/// The media types of indexes and manifests. Without the first two, a registry answers with the manifest of one
/// architecture, and the digest would fit no other.
const MEDIA_TYPES: [&str; 4] = [
    "application/vnd.oci.image.index.v1+json",
    "application/vnd.docker.distribution.manifest.list.v2+json",
    "application/vnd.oci.image.manifest.v1+json",
    "application/vnd.docker.distribution.manifest.v2+json",
];
/// The size up to which the specification asks clients to support manifests.
const MANIFEST_LEN_MAX: u64 = 4 << 20;
const TOKEN_ANSWER_LEN_MAX: u64 = 64 << 10;
const LOGINS_MAX: usize = 4;

/// The reason why a tag has no digest. No text of the server is quoted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LookupError {
    /// The registry's name is that of the loopback address.
    #[error("its registry is another one on each node, and no --registry of the hub names it")]
    OnEachNode,
    /// The call has failed.
    #[error("its registry cannot be reached: {0}")]
    Unreachable(String),
    /// The server answers the handshake of TLS with something else.
    #[error("its registry speaks plain HTTP, so the hub needs the option --registry http://HOST:PORT")]
    PlainHttp,
    /// The deadline has passed.
    #[error("its registry has not answered in time")]
    Late,
    /// The registry answers 404.
    #[error("its registry has no such image")]
    NotFound,
    /// The registry wants a login, and there is none.
    #[error("its registry has no such public image, and no propagated pull secret has a login for it")]
    NeedsLogin,
    /// The registry refuses each login.
    #[error("its registry refuses the login of the pull secret")]
    LoginRefused,
    /// The registry answers 429.
    #[error("its registry limits the rate of requests; log in with a pull secret, or use a mirror")]
    RateLimited,
    /// Any other status.
    #[error("its registry answers with status {0}")]
    Status(u16),
    /// The answer does not follow the specification.
    #[error("its registry {0}")]
    Unfit(&'static str),
}

impl From<ureq::Error> for LookupError {
    fn from(error: ureq::Error) -> Self {
        match error {
            ureq::Error::Timeout(_) => Self::Late,
            ureq::Error::RequireHttpsOnly(_) => Self::Unfit("leads to a server without TLS"),
            ureq::Error::Io(error)
                if matches!(
                    error.get_ref().and_then(|inner| inner.downcast_ref()),
                    Some(rustls::Error::InvalidMessage(rustls::InvalidMessage::InvalidContentType))
                ) =>
            {
                Self::PlainHttp
            }
            ureq::Error::Http(_) => Self::Unfit("gives a token or a URL that fits no request"),
            other => Self::Unreachable(other.to_string()),
        }
    }
}

#[derive(Clone)]
struct Lookup<'a> {
    image: &'a Reference,
    url: String,
    roots: &'a [CertificateDer<'static>],
    deadline: Instant,
}

impl Registries {
    /// Returns the digest for which `image` stands now. Blocks until `deadline` at most.
    ///
    /// # Errors
    /// [`LookupError`].
    pub fn digest_of(
        &self,
        image: &Reference,
        logins: &[Login],
        deadline: Instant,
    ) -> Result<String, LookupError> {
        let base = self.url_of(&image.registry).ok_or(LookupError::OnEachNode)?;
        let wanted = image.digest.as_deref().unwrap_or(image.tag_or_latest());
        let url = format!("{base}/{}/manifests/{wanted}", image.repository);
        let mut roots = trust::system_roots().to_vec();
        if let Some(path) = &self.ca {
            roots.extend(authorities(path).map_err(LookupError::Unreachable)?);
        }
        Lookup { image, url, roots: &roots, deadline }.run(logins)
    }
}

impl Lookup<'_> {
    fn run(&self, logins: &[Login]) -> Result<String, LookupError> {
        // Docker Hub counts a GET as a pull, and a HEAD not (docs.docker.com/docker-hub/usage/pulls).
        let answer = self.ask(&Method::HEAD, None)?;
        if answer.status() != 401 {
            return self.digest_in(&answer, None);
        }
        // The login is meant for this registry, and not for a server to which it redirects.
        let is_own = self.url.parse::<Uri>().is_ok_and(|own| own.authority() == answer.get_uri().authority());
        let logins = if is_own { logins } else { &[] };
        // A token is valid only at the server that has asked for it.
        let challenger = Self { url: answer.get_uri().to_string(), ..self.clone() };
        let headers = answer.headers().get_all("www-authenticate").iter();
        let challenge = headers.filter_map(|value| value.to_str().ok()).find_map(Challenge::parse);
        let challenge = challenge.ok_or(LookupError::Unfit("asks for an unknown kind of login"))?;
        // A public image needs no login, so a wrong one must not keep it out.
        for login in logins.iter().take(LOGINS_MAX).map(Some).chain([None]) {
            match challenger.digest_as(login, &challenge) {
                Err(LookupError::NeedsLogin) => {}
                outcome => return outcome,
            }
        }
        Err(if logins.is_empty() { LookupError::NeedsLogin } else { LookupError::LoginRefused })
    }

    fn digest_as(&self, login: Option<&Login>, challenge: &Challenge) -> Result<String, LookupError> {
        let authorization = match challenge {
            Challenge::Basic => login.ok_or(LookupError::NeedsLogin)?.basic(),
            Challenge::Bearer { realm, service } => self.bearer(realm, service.as_deref(), login)?,
        };
        self.digest_in(&self.ask(&Method::HEAD, Some(&authorization))?, Some(&authorization))
    }

    fn bearer(
        &self,
        realm: &str,
        service: Option<&str>,
        login: Option<&Login>,
    ) -> Result<String, LookupError> {
        // A mirror or a redirect may have put the repository below a path.
        let path = self.url.split_once("/v2/").and_then(|(_, path)| path.rsplit_once("/manifests/"));
        let scope = format!("repository:{}:pull", path.map_or(&*self.image.repository, |(name, _)| name));
        let mut url = Url::parse(realm).map_err(|_| LookupError::Unfit("names no URL for tokens"))?;
        url.query_pairs_mut().append_pair("scope", &scope).extend_pairs(service.map(|it| ("service", it)));
        let mut answer = self.call(&Method::GET, url.as_str(), "*/*", login.map(Login::basic).as_deref())?;
        ensure_success(&answer)?;
        let body = answer.body_mut().with_config().limit(TOKEN_ANSWER_LEN_MAX).read_to_vec()?;
        let body: Value = serde_json::from_slice(&body).unwrap_or_default();
        let mut tokens = ["token", "access_token"].into_iter().filter_map(|key| body[key].as_str());
        let token = tokens.find(|token| !token.is_empty()).ok_or(LookupError::Unfit("gives no token"))?;
        Ok(format!("Bearer {token}"))
    }

    fn digest_in(&self, head: &Response<Body>, authorization: Option<&str>) -> Result<String, LookupError> {
        ensure_manifest(head)?;
        let named = head.headers().get("docker-content-digest").and_then(|value| value.to_str().ok());
        if let Some(digest) = named.filter(|digest| is_image_digest(digest)) {
            return Ok(digest.to_owned());
        }
        // Older registries may leave the header out.
        let mut answer = self.ask(&Method::GET, authorization)?;
        ensure_manifest(&answer)?;
        let manifest = answer.body_mut().with_config().limit(MANIFEST_LEN_MAX).read_to_vec()?;
        Ok(format!("sha256:{}", Digest::of(&manifest)))
    }

    fn ask(&self, method: &Method, authorization: Option<&str>) -> Result<Response<Body>, LookupError> {
        self.call(method, &self.url, &MEDIA_TYPES.join(", "), authorization)
    }

    /// Drops the header `Authorization` at a redirect, and leaves TLS only if the operator has named the registry
    /// without it.
    fn call(
        &self,
        method: &Method,
        url: &str,
        accept: &str,
        mut authorization: Option<&str>,
    ) -> Result<Response<Body>, LookupError> {
        Ok(client::follow_redirects(url, |url| {
            let left = self.deadline.checked_duration_since(Instant::now());
            let config = client::config(left.ok_or(ureq::Error::Timeout(ureq::Timeout::Global))?);
            let agent =
                client::outgoing(config.https_only(self.url.starts_with("https://")), url, self.roots)?;
            let mut request = Request::builder().method(method).uri(url).header("accept", accept);
            if let Some(authorization) = authorization.take() {
                request = request.header("authorization", authorization);
            }
            agent.run(request.body(())?)
        })?)
    }
}

fn ensure_success(answer: &Response<Body>) -> Result<(), LookupError> {
    match answer.status().as_u16() {
        200 => Ok(()),
        401 | 403 => Err(LookupError::NeedsLogin),
        404 => Err(LookupError::NotFound),
        429 => Err(LookupError::RateLimited),
        other => Err(LookupError::Status(other)),
    }
}

/// A proxy's page of its own must not be taken for an image.
fn ensure_manifest(answer: &Response<Body>) -> Result<(), LookupError> {
    ensure_success(answer)?;
    let header = answer.headers().get("content-type").and_then(|value| value.to_str().ok());
    let media_type = header.and_then(|header| header.split(';').next()).unwrap_or_default();
    if MEDIA_TYPES.contains(&media_type.trim()) {
        Ok(())
    } else {
        Err(LookupError::Unfit("answers with something other than an image's index or manifest"))
    }
}
