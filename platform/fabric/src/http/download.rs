//! Fetches a file whose checksum is known.

use std::io::{self, Read as _, Write};
use std::time::Duration;

use aws_lc_rs::digest::{Context, SHA256};
use codeco_protocol::objects::Digest;

use super::{client, trust};

/// Deadline of a whole download. It lets a gibibyte pass a link of 1 Mbit/s.
const DOWNLOAD_TIME_MAX: Duration = Duration::from_secs(3 * 3_600);
/// Time for which a server may be silent.
const SILENCE_MAX: Duration = Duration::from_secs(30);
const CHUNK_LEN: usize = 64 << 10;

/// The party that has written a URL.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Author {
    /// One that may do anything on this machine.
    Trusted,
    /// One with fewer rights than this process. It reaches only servers with a valid certificate, which local ports
    /// and the metadata services of clouds lack, and learns nothing of a content that it does not know.
    Confined,
}

/// One file to fetch.
#[derive(Debug, Clone, Copy)]
pub struct Download<'a> {
    /// Its URL.
    pub url: &'a str,
    /// Its SHA-256.
    pub checksum: Digest,
    /// Its maximum length in bytes.
    pub len_max: u64,
    /// The author of the URL.
    pub author: Author,
}

/// The state of a download.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Progress {
    /// Bytes that have arrived.
    pub received: u64,
    /// The length that the server has announced.
    pub total: Option<u64>,
}

/// The reason why a download has failed. Its target may hold a part of the file, or another file.
#[derive(Debug, thiserror::Error)]
pub enum DownloadError {
    /// The call has failed or broken off.
    #[error("its server cannot be reached: {0}")]
    Unreachable(String),
    /// A confined author has named a server without TLS, or was redirected to one.
    #[error("pod security baseline allows only https, also after a redirect")]
    WithoutTls,
    /// The server's status is not 200.
    #[error("its server answers with status {0}")]
    Status(u16),
    /// The file has more than this many bytes.
    #[error("it is larger than {} MiB", .0 >> 20)]
    TooLarge(u64),
    /// The file has another checksum, which a confined author is not told.
    #[error("the server's file has another sha256{}", .0.map_or_default(|found| format!(", {found}")))]
    Checksum(Option<Digest>),
    /// The target or the observer has refused.
    #[error("the node cannot store it: {0}")]
    Store(#[from] io::Error),
}

impl Download<'_> {
    /// Writes the file to `target`, and blocks until then. `observe` is called before each write, and ends the download
    /// with an error.
    ///
    /// # Errors
    /// [`DownloadError`].
    pub fn run(
        &self,
        target: &mut impl Write,
        mut observe: impl FnMut(Progress) -> io::Result<()>,
    ) -> Result<(), DownloadError> {
        let body = self.request()?;
        let mut progress = Progress { received: 0, total: body.content_length() };
        let mut reader = body.into_reader();
        let mut hash = Context::new(&SHA256);
        let mut chunk = vec![0; CHUNK_LEN];
        loop {
            let len =
                reader.read(&mut chunk).map_err(|error| DownloadError::Unreachable(error.to_string()))?;
            if len == 0 {
                break;
            }
            progress.received += len as u64;
            if progress.received.max(progress.total.unwrap_or(0)) > self.len_max {
                return Err(DownloadError::TooLarge(self.len_max));
            }
            observe(progress)?;
            hash.update(&chunk[..len]);
            target.write_all(&chunk[..len])?;
        }
        let found = hash.finish().as_ref().try_into().ok().map(Digest::from_bytes);
        if found == Some(self.checksum) {
            Ok(())
        } else {
            Err(DownloadError::Checksum(found.filter(|_| self.author == Author::Trusted)))
        }
    }

    fn request(&self) -> Result<ureq::Body, DownloadError> {
        let call = |url: &str| {
            let config = client::config(DOWNLOAD_TIME_MAX)
                .timeout_resolve(Some(SILENCE_MAX))
                .timeout_connect(Some(SILENCE_MAX))
                .timeout_per_read(Some(SILENCE_MAX))
                .https_only(self.author == Author::Confined);
            client::outgoing(config, url, trust::system_roots())?.get(url).call()
        };
        let answer = client::follow_redirects(self.url, call).map_err(|error| match error {
            ureq::Error::RequireHttpsOnly(_) => DownloadError::WithoutTls,
            other => DownloadError::Unreachable(other.to_string()),
        })?;
        match answer.status().as_u16() {
            200 => Ok(answer.into_body()),
            other => Err(DownloadError::Status(other)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::tests::{response, serve};

    #[test]
    fn only_the_whole_file_with_its_checksum_is_accepted() {
        let server = serve(|_, head| match head.split(' ').nth(1) {
            Some("/moved") => response(302, &["location: /right"], ""),
            Some("/right") => response(200, &[], "right"),
            Some("/wrong") => response(200, &[], "wrong"),
            Some("/endless") => response(200, &[], "more than allowed"),
            Some("/cut") => response(200, &["content-length: 5"], "rig"),
            _ => response(404, &[], ""),
        });
        let fetch = |path: &str, author| {
            let url = format!("{server}{path}");
            let mut file = Vec::new();
            let download = Download { url: &url, checksum: Digest::of(b"right"), len_max: 8, author };
            download.run(&mut file, |_| Ok(())).map(|()| file)
        };
        let failure = |path| fetch(path, Author::Trusted).unwrap_err();
        assert_eq!(fetch("/moved", Author::Trusted).unwrap(), b"right");
        assert!(failure("/wrong").to_string().ends_with(&Digest::of(b"wrong").to_string()));
        assert!(matches!(failure("/endless"), DownloadError::TooLarge(8)));
        assert!(matches!(failure("/cut"), DownloadError::Unreachable(_)));
        assert!(matches!(failure("/none"), DownloadError::Status(404)));
        assert!(matches!(fetch("/right", Author::Confined), Err(DownloadError::WithoutTls)));
    }
}
