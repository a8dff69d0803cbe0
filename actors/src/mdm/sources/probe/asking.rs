//! One probe. All calls block.

use std::io::ErrorKind;
use std::net::{SocketAddr, TcpStream, ToSocketAddrs as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;

use codeco_fabric::clock::boot_now;
use codeco_fabric::http::probe::{Authorization, Failure, Prober};
use codeco_fabric::http::trust;
use codeco_protocol::sources::{Probe, ProbeTarget};

use super::record::{FileVersion, Outcome};
use crate::mdm::sources::credentials::Credentials;

/// Maximum number of addresses of one name that are tried.
const ADDRESSES_MAX: u32 = 4;

/// Asks the source once. `credentials` is the node's folder of them.
pub(super) fn ask(probe: &Probe, credentials: &Path, deadline: Duration) -> Outcome {
    let prober = |url: &str| {
        let mut found =
            Credentials::read(credentials, probe.credentials.as_deref()).map_err(Failure::Unclear)?;
        let tls = if url.starts_with("http://") {
            trust::tls_config(Vec::new(), None).map_err(|error| error.to_string())
        } else {
            found.take_tls()
        };
        let basic = found.login.map(|(user, password)| Authorization::Basic(user, password));
        Prober::new(
            deadline,
            tls.map_err(Failure::Unclear)?,
            found.token.map(Authorization::Bearer).or(basic),
        )
    };
    let outcome = match &probe.target {
        ProbeTarget::Tcp(authority) => connect(authority, deadline),
        ProbeTarget::Http(url) => prober(url).and_then(|prober| get(&prober, url)),
        ProbeTarget::File(path) => Ok(look_at(path)),
        // A Prometheus that is down says nothing about what it monitors.
        ProbeTarget::Prometheus { url, query } => prober(url)
            .and_then(|prober| evaluate(&prober, url, query))
            .map_err(|failure| Failure::Unclear(format!("Prometheus: {failure}"))),
    };
    outcome.unwrap_or_else(|failure| match failure {
        Failure::Unreachable(reason) => Outcome::Silent(reason),
        Failure::Unclear(reason) => Outcome::Unclear(reason),
    })
}

fn connect(authority: &str, deadline: Duration) -> Result<Outcome, Failure> {
    let addresses = authority.to_socket_addrs().map_err(|error| Failure::Unclear(error.to_string()))?;
    let addresses: Vec<SocketAddr> = addresses.take(ADDRESSES_MAX as usize).collect();
    let share = deadline / u32::try_from(addresses.len()).unwrap_or(ADDRESSES_MAX).max(1);
    let mut failure = Failure::Unclear("its name has no address".to_owned());
    for address in addresses {
        let began = boot_now();
        match TcpStream::connect_timeout(&address, share) {
            Ok(_) => return Ok(Outcome::Answered(boot_now().since(began))),
            // A node without IPv6 cannot try such an address, which must not hide the refusal at another.
            Err(_) if matches!(failure, Failure::Unreachable(_)) => {}
            Err(error) => failure = error.into(),
        }
    }
    Err(failure)
}

fn get(prober: &Prober, url: &str) -> Result<Outcome, Failure> {
    let began = boot_now();
    Ok(match prober.status(url)? {
        200..=299 => Outcome::Answered(boot_now().since(began)),
        status @ 300..=399 => {
            Outcome::Unclear(format!("it answers {status}, and no redirect is followed: name the final URL"))
        }
        status @ (401 | 403) => {
            Outcome::Unclear(format!("it answers {status}: check the class's `credentials` on this node"))
        }
        429 => {
            Outcome::Unclear("it answers 429, too many requests: lengthen the class's `period`".to_owned())
        }
        status => Outcome::Silent(format!("it answers {status}")),
    })
}

fn evaluate(prober: &Prober, url: &str, query: &str) -> Result<Outcome, Failure> {
    let began = boot_now();
    Ok(if prober.has_result(url, query)? {
        Outcome::Answered(boot_now().since(began))
    } else {
        Outcome::Silent("the query has no result".to_owned())
    })
}

fn look_at(path: &str) -> Outcome {
    match std::fs::metadata(path) {
        Ok(file) => Outcome::File(FileVersion {
            inode: file.ino(),
            bytes: file.size(),
            modified_seconds: file.mtime(),
            modified_nanos: file.mtime_nsec(),
        }),
        // A file is missing for a moment whenever it is rotated.
        Err(error) if error.kind() == ErrorKind::NotFound => {
            Outcome::Silent(format!("{path} does not exist"))
        }
        Err(error) => Outcome::Unclear(format!("{path}: {error}")),
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::net::TcpListener;

    use super::*;

    const PATIENT: Duration = Duration::from_secs(60);

    fn ask_plainly(target: ProbeTarget, deadline: Duration) -> Outcome {
        ask(&Probe { target, credentials: None }, Path::new("unused"), deadline)
    }

    /// Lets `ask` probe a server with this answer. Returns the outcome and the request.
    fn served(status: u16, body: &str, ask: impl FnOnce(String) -> Outcome) -> (Outcome, String) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let answer = format!(
            "HTTP/1.1 {status} X\r\nlocation: /other\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        );
        let server = std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            let mut request = String::new();
            let is_whole =
                |text: &str| text.ends_with(if text.starts_with("GET") { "\r\n\r\n" } else { "=false" });
            while !is_whole(&request) {
                let mut byte = [0];
                stream.read_exact(&mut byte).unwrap();
                request.push(byte[0].into());
            }
            stream.write_all(answer.as_bytes()).unwrap();
            request
        });
        (ask(url), server.join().unwrap())
    }

    fn kind(outcome: &Outcome) -> &'static str {
        match outcome {
            Outcome::Answered(_) | Outcome::File(_) => "data",
            Outcome::Silent(_) => "silent",
            Outcome::Unclear(_) => "unclear",
        }
    }

    #[test]
    fn status_tells_a_failed_source_from_a_failed_probe() {
        for (status, expected) in
            [(200, "data"), (302, "unclear"), (401, "unclear"), (404, "silent"), (503, "silent")]
        {
            let (outcome, _) = served(status, "", |url| ask_plainly(ProbeTarget::Http(url), PATIENT));
            assert_eq!(kind(&outcome), expected, "{status}: {outcome:?}");
        }
    }

    #[test]
    fn only_an_empty_result_of_prometheus_is_silence() {
        for (status, body, expected) in [
            (200, r#"{"data": {"result": [{"metric": {}, "value": [1, "1"]}]}}"#, "data"),
            (200, r#"{"data": {"result": []}}"#, "silent"),
            (400, r#"{"error": "parse error"}"#, "unclear"),
            (503, "<html>", "unclear"),
        ] {
            let query = "up == 1".to_owned();
            let (outcome, request) =
                served(status, body, |url| ask_plainly(ProbeTarget::Prometheus { url, query }, PATIENT));
            assert_eq!(kind(&outcome), expected, "{body}: {outcome:?}");
            assert!(request.starts_with("POST /api/v1/query ") && !request.contains("&time="), "{request}");
        }
    }

    #[test]
    fn credentials_are_sent_from_the_nodes_files() {
        let root = tempfile::tempdir().unwrap();
        std::fs::create_dir(root.path().join("camera")).unwrap();
        for (file, text, header) in [("username", "me\n", "Basic bWU6\r"), ("token", "t0\n", "Bearer t0\r")] {
            std::fs::write(root.path().join("camera").join(file), text).unwrap();
            let (_, request) = served(200, "", |url| {
                ask(
                    &Probe { target: ProbeTarget::Http(url), credentials: Some("camera".into()) },
                    root.path(),
                    PATIENT,
                )
            });
            assert!(request.contains(header), "{request}");
        }
    }

    #[test]
    fn port_that_is_closed_or_mute_is_silent() {
        let mute = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = mute.local_addr().unwrap();
        assert_eq!(kind(&ask_plainly(ProbeTarget::Tcp(address.to_string()), PATIENT)), "data");
        let outcome =
            ask_plainly(ProbeTarget::Http(format!("http://{address}/")), Duration::from_millis(200));
        // On a busy machine the deadline may pass before the address is even read.
        assert_ne!(kind(&outcome), "data", "{outcome:?}");

        let closed = tokio::net::TcpSocket::new_v4().unwrap();
        closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let address = closed.local_addr().unwrap();
        let url = format!("http://{address}");
        assert_eq!(kind(&ask_plainly(ProbeTarget::Tcp(address.to_string()), PATIENT)), "silent");
        assert_eq!(kind(&ask_plainly(ProbeTarget::Http(url.clone()), PATIENT)), "silent");
        assert_eq!(
            kind(&ask_plainly(ProbeTarget::Prometheus { url, query: "up".into() }, PATIENT)),
            "unclear"
        );
    }

    #[test]
    fn file_has_a_new_version_when_it_grows() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("log");
        let look = || ask_plainly(ProbeTarget::File(path.display().to_string()), PATIENT);
        assert_eq!(kind(&look()), "silent");
        std::fs::write(&path, "1").unwrap();
        let first = look();
        assert_eq!(look(), first);
        std::fs::write(&path, "12").unwrap();
        assert_ne!(look(), first);
    }
}
