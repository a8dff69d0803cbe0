//! The certificate with host names that a member's API shows to ordinary clients, such as curl.
//!
//! The fleet's authority cannot sign it. Each lead holds an issuer of that authority, and ordinary clients do not
//! know the scope of an issuer, so a stolen lead could certify the hub's names. Instead the member makes an
//! authority of its own, which signs this one certificate; its key is then dropped. A client that trusts it
//! trusts these names and this member's key, and nothing else.

use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;

use codeco_fabric::process::ConfigError;
use codeco_protocol::ids::MemberId;
use codeco_transport::identity::{CredentialsSlot, certificate_pem, provider, read_private, write_private};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256,
};
use rustls::SignatureScheme;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, DnsName, PrivateKeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

/// Maximum number of names of one API.
const NAMES_MAX: usize = 32;
/// The file in a member's state with the names, the key and both certificates.
const PRIVATE_FILE: &str = "api-names.pem";
/// The file in a member's state with the authority's certificate alone.
const AUTHORITY_FILE: &str = "api-ca.pem";
/// Maximum size of the private file, in bytes.
const FILE_LEN_MAX: u64 = 64 << 10;

/// The host names and addresses at which ordinary clients reach an API, each in one spelling.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ApiNames(BTreeSet<String>);

fn canonical(name: &str) -> Option<String> {
    if let Ok(address) = name.parse::<IpAddr>() {
        return (!address.is_unspecified()).then(|| address.to_string());
    }
    let name = name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase();
    let is_valid = DnsName::try_from(name.as_str()).is_ok() && !name.ends_with('.');
    is_valid.then_some(name)
}

impl ApiNames {
    /// Reads the values of `--api-name`.
    ///
    /// # Errors
    /// [`ConfigError::Value`].
    pub fn parse(names: &[String]) -> Result<Self, ConfigError> {
        let invalid =
            |found: String, expected: String| ConfigError::Value { field: "api-names", found, expected };
        if names.len() > NAMES_MAX {
            return Err(invalid(format!("{} names", names.len()), format!("at most {NAMES_MAX}")));
        }
        let read = |name: &String| {
            let expected = "a host name or the address that clients use, without port, brackets or *";
            canonical(name.trim()).ok_or_else(|| invalid(format!("{name:?}"), expected.to_owned()))
        };
        names.iter().map(read).collect::<Result<_, _>>().map(Self)
    }

    /// Returns `true` if there are none, so that the API has only the member's certificate.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn to_vec(&self) -> Vec<String> {
        self.0.iter().cloned().collect()
    }

    /// Returns the first line of the private file.
    fn heading(&self) -> String {
        format!("names: {}\n", self.to_vec().join(" "))
    }
}

/// The authority with which ordinary clients verify one member's API.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct ApiAuthorityView {
    /// The host names and addresses that it has certified.
    pub names: Vec<String>,
    /// Its certificate, PEM.
    pub certificate: String,
}

/// A certificate with host names, and its key.
pub struct NamedCertificate {
    certified: Arc<CertifiedKey>,
    /// The authority that has signed it.
    pub authority: ApiAuthorityView,
    /// True if it has just taken the place of another, whose authority clients may still hold.
    pub has_replaced: bool,
}

impl fmt::Debug for NamedCertificate {
    /// Never shows the private key.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("NamedCertificate").field(&self.authority.names).finish()
    }
}

/// Returns parameters without an end of validity (RFC 5280, section 4.1.2.5): no key is left that could renew the
/// certificate, and the clock of an edge node may be wrong when it is made.
fn lasting(common_name: &str, names: Vec<String>) -> Result<CertificateParams, rcgen::Error> {
    let mut params = CertificateParams::new(names)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, common_name);
    params.not_before = rcgen::date_time_ymd(2000, 1, 1);
    params.not_after = rcgen::date_time_ymd(9999, 12, 31);
    Ok(params)
}

/// Returns the text of a new private file. Keys are of P-256, which every client of TLS 1.3 must support
/// (RFC 8446, section 9.1).
fn make(names: &ApiNames, member: MemberId) -> Result<String, rcgen::Error> {
    let authority_key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
    let mut authority = lasting(&format!("CODECO API authority {member}"), Vec::new())?;
    authority.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    authority.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    let authority_pem = authority.self_signed(&authority_key)?.pem();

    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
    let mut server = lasting(&format!("CODECO API {member}"), names.to_vec())?;
    server.is_ca = IsCa::ExplicitNoCa;
    server.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    server.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    server.use_authority_key_identifier_extension = true;
    let server_pem = server.signed_by(&key, &Issuer::new(authority, authority_key))?.pem();
    Ok([names.heading(), key.serialize_pem(), server_pem, authority_pem].concat())
}

impl NamedCertificate {
    /// Loads the certificate from the folder `state`, or makes one if that has none for exactly these names.
    ///
    /// # Errors
    /// The file that cannot be read or written.
    pub fn open(state: &Path, names: &ApiNames, member: MemberId) -> Result<Self, String> {
        let path = state.join(PRIVATE_FILE);
        let saved = match read_private(&path, FILE_LEN_MAX) {
            Ok(content) => Some(content),
            Err(error) if error.is_not_found() => None,
            Err(error) => return Err(error.to_string()),
        };
        let mut opened = match saved.and_then(|content| Self::read(&content, names)) {
            Some(kept) => kept,
            None => {
                let failed = |detail: String| format!("cannot make {}: {detail}", path.display());
                let text = make(names, member).map_err(|error| failed(error.to_string()))?;
                write_private(&path, text.as_bytes()).map_err(|error| error.to_string())?;
                Self::read(text.as_bytes(), names).ok_or_else(|| failed("its key is unusable".to_owned()))?
            }
        };
        let path = state.join(AUTHORITY_FILE);
        let published = std::fs::read_to_string(&path).ok();
        if published.as_ref() != Some(&opened.authority.certificate) {
            write_private(&path, opened.authority.certificate.as_bytes())
                .map_err(|error| error.to_string())?;
            opened.has_replaced = published.is_some();
        }
        Ok(opened)
    }

    /// Reads a private file. Returns `None` if it is damaged, or for other names.
    fn read(content: &[u8], names: &ApiNames) -> Option<Self> {
        let pem = content.strip_prefix(names.heading().as_bytes())?;
        let chain: Vec<_> = CertificateDer::pem_slice_iter(pem).collect::<Result<_, _>>().ok()?;
        let [server, authority] = chain.as_slice() else { return None };
        let key = PrivateKeyDer::from_pem_slice(pem).ok()?;
        Some(Self {
            certified: Arc::new(CertifiedKey::from_der(vec![server.clone()], key, &provider()).ok()?),
            authority: ApiAuthorityView { names: names.to_vec(), certificate: certificate_pem(authority) },
            has_replaced: false,
        })
    }
}

/// The certificates of an API, of which each client gets the one that it can verify.
#[derive(Debug)]
pub(super) struct Certificates {
    pub(super) member: Arc<CredentialsSlot>,
    pub(super) named: Option<NamedCertificate>,
}

impl ResolvesServerCert for Certificates {
    /// The `codeco` command of every version offers only Ed25519. The server's name cannot tell clients apart,
    /// because one that dials an address sends none (RFC 6066, section 3).
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let is_ordinary = hello.signature_schemes().contains(&SignatureScheme::ECDSA_NISTP256_SHA256);
        match &self.named {
            Some(named) if is_ordinary => Some(Arc::clone(&named.certified)),
            _ => self.member.resolve(hello),
        }
    }
}

#[cfg(test)]
mod tests {
    use rustls::RootCertStore;
    use rustls::client::WebPkiServerVerifier;
    use rustls::client::danger::ServerCertVerifier as _;
    use rustls::pki_types::{ServerName, UnixTime};

    use super::*;

    fn names(listed: &[&str]) -> Result<ApiNames, ConfigError> {
        ApiNames::parse(&listed.iter().map(ToString::to_string).collect::<Vec<_>>())
    }

    fn open(state: &Path, listed: &[&str]) -> NamedCertificate {
        NamedCertificate::open(state, &names(listed).unwrap(), MemberId(1)).unwrap()
    }

    fn passes(shown: &NamedCertificate, name: &str, trusted: &[&NamedCertificate]) -> bool {
        let mut roots = RootCertStore::empty();
        for named in trusted {
            roots
                .add(CertificateDer::from_pem_slice(named.authority.certificate.as_bytes()).unwrap())
                .unwrap();
        }
        let verifier = WebPkiServerVerifier::builder_with_provider(roots.into(), provider()).build().unwrap();
        let name = ServerName::try_from(name).unwrap();
        verifier.verify_server_cert(&shown.certified.cert[0], &[], &name, &[], UnixTime::now()).is_ok()
    }

    #[test]
    fn names_have_one_spelling_and_mistakes_are_quoted() {
        let spelt = names(&["Hub.Example.org.", " 2001:DB8:0::1", "hub.example.org"]).unwrap();
        assert_eq!(spelt.to_vec(), ["2001:db8::1", "hub.example.org"]);
        for wrong in ["", "*.example.org", "hub:7443", "https://hub", "[::1]", "0.0.0.0", "10.0.0.256", "a b"]
        {
            let error = names(&[wrong]).unwrap_err().to_string();
            assert!(error.contains(&format!("api-names: found {wrong:?}")), "{error}");
        }
        assert!(names(&["a"; NAMES_MAX + 1]).unwrap_err().to_string().contains("at most 32"));
    }

    #[test]
    fn certificate_passes_only_for_its_names_and_with_its_own_authority() {
        let [hub_state, node_state, other_state] = [(); 3].map(|()| tempfile::tempdir().unwrap());
        let hub = open(hub_state.path(), &["hub.example.org", "192.0.2.1"]);
        let node = open(node_state.path(), &["node.example.org"]);
        let misnamed = open(other_state.path(), &["hub.example.org"]);
        let trusted = [&hub, &node];
        assert!(passes(&hub, "hub.example.org", &trusted) && passes(&hub, "192.0.2.1", &trusted));
        assert!(passes(&node, "node.example.org", &trusted));
        assert!(!passes(&node, "hub.example.org", &trusted));
        assert!(!passes(&misnamed, "hub.example.org", &trusted));
        // The only key on the disk is that of the server, which `read` has matched with its certificate.
        let stored = std::fs::read(node_state.path().join(PRIVATE_FILE)).unwrap();
        assert_eq!(PrivateKeyDer::pem_slice_iter(&stored).count(), 1);
    }

    #[test]
    fn authority_stays_until_the_names_change_or_its_file_is_lost() {
        let state = tempfile::tempdir().unwrap();
        let first = open(state.path(), &["a", "b"]);
        let again = open(state.path(), &["B", "a"]);
        assert_eq!(again.authority, first.authority);
        assert!(!first.has_replaced && !again.has_replaced);
        let renamed = open(state.path(), &["a"]);
        assert!(renamed.has_replaced && !passes(&renamed, "a", &[&first]));
        std::fs::remove_file(state.path().join(PRIVATE_FILE)).unwrap();
        let remade = open(state.path(), &["a"]);
        assert!(remade.has_replaced);
        let published = std::fs::read_to_string(state.path().join(AUTHORITY_FILE)).unwrap();
        assert_eq!(published, remade.authority.certificate);
    }
}
