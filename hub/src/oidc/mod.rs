//! OpenID Connect: the calls to an identity provider, its device flow, and the check of its ID tokens.

mod confidential;
mod device;
mod provider;
mod verifier;

pub use device::DeviceFlow;
use provider::Provider;
pub(crate) use verifier::Verifier;

/// The issuer of Google, which departs from the standards in places.
const GOOGLE: &str = "https://accounts.google.com";
