//! The reason why an image is not on the node, and its words.

use std::fmt;

use codeco_protocol::image_pulls::ImageFailure;
use tonic::Status;

/// Maximum number of characters that are quoted of containerd.
const DETAIL_CHARS_MAX: usize = 160;
/// Number of the hexadecimal digits of a digest that messages show.
const DIGEST_DIGITS_SHOWN: usize = 12;

/// containerd gives most failures the same code, so only its words tell them apart. The first match counts. Each
/// sign has a space, which no name of an image has.
const SIGNS: [(ImageFailure, &[&str]); 8] = [
    (ImageFailure::DiskFull, &["no space left on device", "disk quota exceeded"]),
    (ImageFailure::WrongArchitecture, &["no match for platform"]),
    (
        ImageFailure::WrongDigest,
        &["unexpected commit ", "unexpected digest", "wrong diff id", "size validation"],
    ),
    (ImageFailure::RegistryUntrusted, &["HTTP response to HTTPS client", "x509: "]),
    (
        ImageFailure::LoginDenied,
        &["401 Unauthorized", "403 Forbidden", "access denied", "authorization failed"],
    ),
    (
        ImageFailure::RegistryUnreachable,
        &["failed to do request", "dial tcp", "read tcp", "unexpected EOF", "short read", "context canceled"],
    ),
    (
        ImageFailure::RegistryUnreachable,
        &["429 Too Many", "500 Internal", "502 Bad Gateway", "503 Service", "504 Gateway"],
    ),
    (ImageFailure::ImageNotFound, &[": not found"]),
];

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Failure {
    pub(super) reason: ImageFailure,
    /// The particulars, or nothing.
    pub(super) detail: String,
}

impl Failure {
    pub(super) fn new(reason: ImageFailure, detail: impl Into<String>) -> Self {
        Self { reason, detail: detail.into() }
    }

    /// Reads the failure of a pull of the image `name`.
    pub(super) fn of_pull(name: &str, status: &Status) -> Self {
        let words = status.message();
        let sign = SIGNS.iter().find(|(_, signs)| signs.iter().any(|sign| words.contains(sign)));
        match sign.map(|(reason, _)| *reason) {
            Some(ImageFailure::ImageNotFound) if name.contains('@') => Self::new(
                ImageFailure::WrongDigest,
                "it has no image with this digest; if that is a tag's pin, run `codeco repin`",
            ),
            Some(reason @ (ImageFailure::ImageNotFound | ImageFailure::WrongArchitecture)) => {
                Self::new(reason, "")
            }
            Some(ImageFailure::WrongDigest) => {
                Self::new(ImageFailure::WrongDigest, "it has sent other bytes")
            }
            Some(reason @ ImageFailure::RegistryUnreachable) if words.contains("429 Too Many") => Self::new(
                reason,
                "it limits the rate of pulls (429); log in with a pull secret, or use a mirror",
            ),
            Some(reason) => Self::new(reason, cause_in(words)),
            None if words.contains(name) => Self::new(ImageFailure::PullFailed, cause_in(words)),
            None => Self::of_containerd(status),
        }
    }

    /// Reads the failure of any other call.
    pub(super) fn of_containerd(status: &Status) -> Self {
        let (full, signs) = SIGNS[0];
        let is_full = signs.iter().any(|sign| status.message().contains(sign));
        Self::new(if is_full { full } else { ImageFailure::ContainerdUnusable }, cause_in(status.message()))
    }

    /// Returns `true` if the registry has answered, and its answer rules the image out.
    pub(super) fn is_refusal(&self) -> bool {
        use ImageFailure as F;
        matches!(self.reason, F::ImageNotFound | F::LoginDenied | F::WrongArchitecture | F::WrongDigest)
    }

    /// Returns the clause that users see, which may follow the name of a node.
    pub(super) fn clause(&self, image: &str) -> String {
        format!("cannot pull {} {self}", shortened(image))
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words = match self.reason {
            ImageFailure::InvalidImageName => "this is no name of an image",
            ImageFailure::ImageNotFound => "the registry has no such repository or tag",
            ImageFailure::ImageNotOnNode => "the node lacks it, and its imagePullPolicy is Never",
            ImageFailure::LoginDenied => "the registry denies access, so check the name and imagePullSecrets",
            ImageFailure::WrongArchitecture => "it is not built for this node's processor",
            ImageFailure::WrongDigest => "the registry does not have what the digest names",
            ImageFailure::RegistryUnreachable => "the registry does not answer",
            ImageFailure::RegistryUntrusted => {
                "the registry speaks plain HTTP or has an unknown certificate, see docs/reference/runtimes.md"
            }
            ImageFailure::DiskFull => "the node's disk has no space for it",
            ImageFailure::ContainerdUnusable => "containerd does not serve this node, see `codeco doctor`",
            ImageFailure::PullFailed => "containerd reports a failure",
        };
        write!(f, "{}: {words}", self.reason)?;
        if self.detail.is_empty() { Ok(()) } else { write!(f, ": {}", self.detail) }
    }
}

/// Returns the causes in a chain of Go's errors. The other links repeat the image's name, or quote addresses that may
/// hold a token.
fn cause_in(words: &str) -> String {
    let is_cause = |link: &&str| {
        !link.starts_with("failed to ")
            && !link.contains('"')
            && !link.contains("://")
            && !link.contains(" /")
    };
    let causes: Vec<&str> = words.split(": ").filter(is_cause).collect();
    causes.join(": ").chars().take(DETAIL_CHARS_MAX).collect()
}

/// Returns a reference with only the beginning of its digest.
pub(super) fn shortened(image: &str) -> String {
    match image.split_once("@sha256:") {
        Some((name, digits)) => format!("{name:.160}@sha256:{digits:.DIGEST_DIGITS_SHOWN$}"),
        None => format!("{image:.160}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failure(name: &str, cause: &str) -> Failure {
        Failure::of_pull(name, &Status::unknown(format!("failed to pull and unpack image {name:?}: {cause}")))
    }

    #[test]
    fn words_of_containerd_give_the_reason() {
        use ImageFailure as F;
        let head = r#"failed to do request: Head "https://r/v2/a/manifests/1""#;
        for (cause, expected) in [
            (r#"failed to resolve reference "r/a:1": r/a:1: not found"#.to_owned(), F::ImageNotFound),
            ("no match for platform in manifest: not found".to_owned(), F::WrongArchitecture),
            (
                "unexpected commit digest sha256:f7, expected sha256:ab: failed precondition".to_owned(),
                F::WrongDigest,
            ),
            ("failed to copy: write /root/data: no space left on device".to_owned(), F::DiskFull),
            (format!("{head}: http: server gave HTTP response to HTTPS client"), F::RegistryUntrusted),
            (format!("{head}: dial tcp 127.0.0.1:5001: connect: connection refused"), F::RegistryUnreachable),
            (
                "pulling from host r failed with status code [manifests 1]: 401 Unauthorized".to_owned(),
                F::LoginDenied,
            ),
            ("archive/tar: invalid tar header".to_owned(), F::PullFailed),
        ] {
            let failure = failure("r/a:1", &cause);
            assert_eq!(failure.reason, expected, "{cause}");
            assert!(failure.clause("r/a:1").contains(&expected.to_string()));
        }
        assert_eq!(failure("r/a@sha256:00", "r/a@sha256:00: not found").reason, F::WrongDigest);
        assert_eq!(
            Failure::of_pull("r/a:1", &Status::unknown("transport error")).reason,
            F::ContainerdUnusable
        );
    }

    #[test]
    fn message_quotes_the_cause_and_no_address() {
        let cause =
            r#"failed to do request: Get "https://r/blob?token=x": dial tcp 192.0.2.1:443: i/o timeout"#;
        assert!(!failure("r/a:1", cause).detail.contains("token"));
        assert_eq!(failure("r/a:1", cause).detail, "dial tcp 192.0.2.1:443: i/o timeout");
    }
}
