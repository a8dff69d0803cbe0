//! OpenID Connect: the calls to an identity provider, and the check of its ID tokens.

mod provider;
mod verifier;

pub use provider::Provider;
pub(crate) use verifier::Verifier;
