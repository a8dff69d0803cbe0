//! The cluster issuer held by this member, and its file. A cluster issuer is an intermediate authority that
//! renews the certificates of one cluster's nodes while no hub is reachable.

use std::path::{Path, PathBuf};
use std::time::Duration;

use codeco_protocol::ids::{Identity, Role};
use codeco_protocol::units::WallTime;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use super::ca::{Validity, certificate_pem};
use super::files::{self, FileError};
use super::issuer::{ClusterIssuer, IssuerError};
use super::key::{MemberKey, PEM_LEN_MAX};
use super::renewal::RenewGrant;
use super::trust::SignedTrust;

/// Prefix of the line in the file that holds the lifetime of member certificates.
const LIFETIME_PREFIX: &str = "certificates live, in milliseconds: ";

/// Error from loading the local issuer.
#[derive(Debug, thiserror::Error)]
pub enum LocalIssuerError {
    /// Reading the file failed.
    #[error(transparent)]
    File(#[from] FileError),
    /// The file is not in the format that [`LocalIssuer::save`] writes.
    #[error("{path} does not hold a cluster's issuer (key, certificate and authority's certificate, PEM): {detail}", path = path.display())]
    NotAnIssuer {
        /// The file.
        path: PathBuf,
        /// Description of the problem.
        detail: String,
    },
    /// The key and certificate do not form an issuer.
    #[error(transparent)]
    Issuer(#[from] IssuerError),
}

/// A cluster issuer, with the authority's certificate and the lifetime of the certificates it issues.
#[derive(Debug)]
pub struct LocalIssuer {
    issuer: ClusterIssuer,
    ca: CertificateDer<'static>,
    lifetime: Duration,
}

impl LocalIssuer {
    /// Builds the issuer from `grant`, a hub's answer to a renewal request by the holder of `key`. Returns
    /// `None` if the grant contains no issuer.
    ///
    /// # Errors
    /// [`IssuerError`].
    pub fn granted(key: MemberKey, grant: &RenewGrant) -> Result<Option<Self>, IssuerError> {
        let Some(certificate) = &grant.granted_issuer else { return Ok(None) };
        let issuer = ClusterIssuer::new(key, certificate)?;
        let ca = CertificateDer::from(grant.ca.clone());
        Ok(Some(Self { issuer, ca, lifetime: Duration::from_millis(grant.lifetime_ms) }))
    }

    /// Writes everything into one file that only its owner may read; atomic and durable.
    ///
    /// # Errors
    /// [`FileError`].
    pub fn save(&self, path: &Path) -> Result<(), FileError> {
        let key = self.issuer.key().pair().serialize_pem();
        let certificates = [self.issuer.certificate(), &self.ca].map(|der| certificate_pem(der)).concat();
        let text = format!("{LIFETIME_PREFIX}{}\n{key}{certificates}", self.lifetime.as_millis());
        files::write_private(path, text.as_bytes())
    }

    /// Reads a file written by [`LocalIssuer::save`]. Returns `None` if it does not exist.
    ///
    /// # Errors
    /// [`LocalIssuerError`], also if other users can read the file.
    pub fn load(path: &Path) -> Result<Option<Self>, LocalIssuerError> {
        let content = match files::read_private(path, PEM_LEN_MAX) {
            Ok(content) => content,
            Err(error) if error.is_not_found() => return Ok(None),
            Err(error) => return Err(error.into()),
        };
        let bad = |detail: String| LocalIssuerError::NotAnIssuer { path: path.to_owned(), detail };
        let text = std::str::from_utf8(&content).map_err(|e| bad(e.to_string()))?;
        let lifetime = text.lines().find_map(|line| line.strip_prefix(LIFETIME_PREFIX)?.trim().parse().ok());
        let lifetime = Duration::from_millis(
            lifetime.ok_or_else(|| bad("it does not say how long certificates live".to_owned()))?,
        );
        let key = MemberKey::of_pem(&content).map_err(bad)?;
        let certificates: Vec<CertificateDer<'static>> = CertificateDer::pem_slice_iter(&content)
            .collect::<Result<_, _>>()
            .map_err(|e| bad(e.to_string()))?;
        let [certificate, ca] = certificates.as_slice() else {
            return Err(bad(format!("it holds {} certificates, two were expected", certificates.len())));
        };
        Ok(Some(Self { issuer: ClusterIssuer::new(key, certificate)?, ca: ca.clone(), lifetime }))
    }

    /// The issuer.
    #[must_use]
    pub fn issuer(&self) -> &ClusterIssuer {
        &self.issuer
    }

    /// The authority's certificate, DER.
    #[must_use]
    pub fn ca(&self) -> &CertificateDer<'static> {
        &self.ca
    }

    /// Returns `true` if half of the issuer's lifetime is over, so it should be renewed at a hub.
    #[must_use]
    pub fn is_due(&self, now: WallTime) -> bool {
        let Validity { not_before, not_after } = self.issuer.validity();
        now.0 >= not_before.0 + not_after.0.saturating_sub(not_before.0) / 2
    }

    /// Issues a new certificate for `member`. `trust` is the signed list of authorities and revocations to
    /// pass on.
    ///
    /// # Errors
    /// Returns a human-readable reason if `member` is not a node of this cluster, or if the issuer has
    /// expired.
    pub fn renew(
        &self,
        request: &[u8],
        member: &Identity,
        now: WallTime,
        trust: Option<SignedTrust>,
    ) -> Result<RenewGrant, String> {
        let cluster = self.issuer.cluster();
        if member.role != Role::Node(cluster.clone()) {
            return Err(format!("this issuer certifies only nodes of cluster {cluster}; ask a hub"));
        }
        if now >= self.issuer.validity().not_after {
            return Err(format!(
                "the issuer of cluster {cluster} has expired itself; only a hub can renew it"
            ));
        }
        let validity = Validity::starting(now, self.lifetime);
        let issued = self.issuer.issue(request, member.id, validity).map_err(|e| e.to_string())?;
        Ok(RenewGrant {
            certificate: issued.der,
            issuer: Some(self.issuer.certificate().to_vec()),
            ca: self.ca.to_vec(),
            granted_issuer: None,
            lifetime_ms: u64::try_from(self.lifetime.as_millis()).unwrap_or(u64::MAX),
            trust,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::{Ca, TrustDomain};
    use codeco_protocol::ids::{ClusterName, MemberId};

    const NOW: WallTime = WallTime(1_800_000_000_000);

    fn node(cluster: &str) -> Identity {
        Identity { role: Role::Node(ClusterName::new(cluster).unwrap()), id: MemberId(7) }
    }

    /// Returns an issuer of cluster `north`, held by member 1. It is valid for `issuer_life`, and its
    /// certificates for `lifetime_ms`.
    fn granted(lifetime_ms: u64, issuer_life: Duration) -> LocalIssuer {
        let ca = Ca::create(&TrustDomain::new("fleet.example").unwrap(), NOW).unwrap();
        let key = MemberKey::generate().unwrap();
        let validity = Validity::starting(NOW, issuer_life);
        let north = ClusterName::new("north").unwrap();
        let request = key.signing_request().unwrap();
        let issuer_certificate = ca.issue_for_cluster(&request, &north, MemberId(1), validity).unwrap();
        let grant = RenewGrant {
            certificate: Vec::new(),
            issuer: None,
            ca: ca.certificate().to_vec(),
            granted_issuer: Some(issuer_certificate),
            lifetime_ms,
            trust: None,
        };
        LocalIssuer::granted(key, &grant).unwrap().unwrap()
    }

    #[test]
    fn reloaded_issuer_renews_only_its_own_nodes() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("issuer.pem");
        assert!(LocalIssuer::load(&path).unwrap().is_none());
        granted(60_000, Duration::from_secs(3_600)).save(&path).unwrap();
        let loaded = LocalIssuer::load(&path).unwrap().unwrap();
        let key = MemberKey::generate().unwrap();
        let request = key.signing_request().unwrap();
        let grant = loaded.renew(&request, &node("north"), NOW, None).unwrap();
        let credentials = grant.credentials(&key).unwrap();
        assert_eq!(credentials.identity(), &node("north"));
        assert_eq!(credentials.validity().not_after, WallTime(NOW.0 + 60_000));
        assert!(credentials.renew_at() > NOW && credentials.renew_at() < WallTime(NOW.0 + 60_000));
        assert_eq!(credentials.summary().unwrap().issuer.unwrap().holder, MemberId(1));
        let hub = Identity { role: Role::Hub, id: MemberId(7) };
        for stranger in [node("south"), hub] {
            assert!(loaded.renew(&request, &stranger, NOW, None).unwrap_err().contains("cluster north"));
        }
        let late = WallTime(NOW.0 + 3_600_000);
        assert!(!loaded.is_due(NOW) && loaded.is_due(late));
        assert!(loaded.renew(&request, &node("north"), late, None).is_err(), "it has expired itself");
    }

    #[test]
    fn invalid_issuer_file_error_names_the_file() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("issuer.pem");
        files::write_private(&path, b"nonsense").unwrap();
        let error = LocalIssuer::load(&path).unwrap_err().to_string();
        assert!(error.contains("issuer.pem") && error.contains("how long"), "{error}");
    }
}
