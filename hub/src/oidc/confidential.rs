//! The device flow of a client with a secret, which the hub runs for others so that the secret stays with it.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use codeco_api::{DeviceProgress, DevicePrompt, DeviceRelay, SignInView};
use codeco_fabric::clock::{boot_now, wall_now};
use codeco_protocol::text;
use codeco_protocol::token_bucket::{Rate, TokenBucket};
use parking_lot::Mutex;

use super::DeviceFlow;

/// Maximum size of the secret's file, in bytes.
const SECRET_BYTES_MAX: usize = 4 << 10;
/// Strangers can begin and poll flows, and must not make the hub flood the provider.
const BEGINS: Rate = Rate::per_second(1, 20);
const POLLS: Rate = Rate::per_second(5, 20);

/// The fleet's client, with the file of its secret.
pub(super) struct ConfidentialClient {
    secret_file: PathBuf,
    begins: Mutex<TokenBucket>,
    polls: Mutex<TokenBucket>,
    discovered: Mutex<Option<Arc<DeviceFlow>>>,
}

/// Reads a client's secret. No error quotes the file.
fn read_secret(file: &Path) -> Result<String, String> {
    let text =
        text::read_file(file, SECRET_BYTES_MAX).map_err(|error| format!("{}: {error}", file.display()))?;
    let secret = text.trim();
    if secret.is_empty() || secret.contains('\n') {
        return Err(format!("{}: expected the client's secret alone, on one line", file.display()));
    }
    Ok(secret.to_owned())
}

impl ConfidentialClient {
    pub(super) fn new(secret_file: PathBuf) -> Self {
        Self { secret_file, begins: Mutex::default(), polls: Mutex::default(), discovered: Mutex::default() }
    }

    /// Reads the secret anew, so that a changed one needs no restart.
    pub(super) fn secret(&self) -> Result<String, String> {
        read_secret(&self.secret_file).map_err(|why| format!("the hub's --sign-in-secret-file: {why}"))
    }

    fn discover(&self, settings: SignInView, secret: String) -> Result<Arc<DeviceFlow>, String> {
        let flow = Arc::new(DeviceFlow::discover(settings, Some(secret))?);
        *self.discovered.lock() = Some(Arc::clone(&flow));
        Ok(flow)
    }
}

impl DeviceRelay for ConfidentialClient {
    fn begin(&self, settings: SignInView) -> Result<DevicePrompt, String> {
        if !self.begins.lock().try_take(boot_now(), BEGINS, 1) {
            return Err("too many sign-ins have begun at this hub just now; try again".to_owned());
        }
        self.discover(settings, self.secret()?)?.begin(wall_now())
    }

    fn poll(&self, settings: SignInView, flow: &str) -> Result<DeviceProgress, String> {
        if !self.polls.lock().try_take(boot_now(), POLLS, 1) {
            return Ok(DeviceProgress::SlowDown);
        }
        let secret = self.secret()?;
        let known = self.discovered.lock().clone().filter(|known| known.is_for(&settings, &secret));
        match known.map_or_else(|| self.discover(settings, secret), Ok) {
            Ok(client) => client.poll(flow, wall_now()),
            Err(reason) => Ok(DeviceProgress::Unanswered { reason }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secret_is_one_line_and_no_error_quotes_it() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let read = |content: &str| {
            std::fs::write(file.path(), content).unwrap();
            read_secret(file.path())
        };
        assert_eq!(read("s3cret\r\n").unwrap(), "s3cret");
        for wrong in ["\n", "id\ns3cret\n"] {
            let error = read(wrong).unwrap_err();
            assert!(error.contains("on one line") && !error.contains("s3cret"), "{error}");
        }
    }

    #[test]
    fn flows_beyond_the_rate_are_turned_away_before_anything_is_read() {
        let folder = tempfile::tempdir().unwrap();
        let client = ConfidentialClient::new(folder.path().join("missing"));
        let settings = || SignInView {
            issuer: String::new(),
            client_id: "c".into(),
            scopes: Vec::new(),
            ca: None,
            via_hub: true,
        };
        assert!(client.begin(settings()).unwrap_err().contains("--sign-in-secret-file"));
        client.begins.lock().take(boot_now(), BEGINS, 100_000);
        client.polls.lock().take(boot_now(), POLLS, 100_000);
        assert!(client.begin(settings()).unwrap_err().contains("too many"));
        assert_eq!(client.poll(settings(), "0..d"), Ok(DeviceProgress::SlowDown));
    }
}
