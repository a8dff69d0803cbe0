//! The search for a secret on a node: on its disk, in its logs and in its traffic.

use std::fs::File;
use std::io::Write as _;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustix::net::{AddressFamily, RecvFlags, SocketFlags, SocketType, eth, recv, socket_with, sockopt};

use super::observers::Observer;
use super::{Node, failure};
use crate::TestError;
use crate::netlab::NamespaceGuard;

/// The file in a node's folder that holds its captured packets, one after the other.
const TRAFFIC: &str = "traffic";
/// Room for the packets that arrive between two reads.
const QUEUE_BYTES: usize = 64 << 20;
/// Room for one packet. Virtual links pass on 64 KiB at once.
const PACKET_BYTES: usize = 128 << 10;

/// Records the packets on all links of a node, with those of its pods and of loopback (packet(7)).
#[derive(Debug)]
pub struct Capture(Observer<usize>);

impl Capture {
    /// Starts to record.
    ///
    /// # Errors
    /// [`TestError`].
    pub fn start(node: &Node) -> Result<Self, TestError> {
        let failed = |error: rustix::io::Errno| failure("a packet socket", &error);
        let inside = NamespaceGuard::at(&node.network()?)?;
        let socket =
            socket_with(AddressFamily::PACKET, SocketType::RAW, SocketFlags::CLOEXEC, Some(eth::ALL));
        drop(inside);
        let socket = socket.map_err(failed)?;
        sockopt::set_socket_recv_buffer_size_force(&socket, QUEUE_BYTES).map_err(failed)?;
        let path = node.folder().join(TRAFFIC);
        let mut file =
            File::options().create(true).append(true).open(&path).map_err(TestError::file(&path))?;
        let mut packet = vec![0_u8; PACKET_BYTES];
        Ok(Self(Observer::start(Duration::from_millis(200), 0, move |bytes| {
            while let Ok((length, _)) = recv(&socket, &mut packet[..], RecvFlags::DONTWAIT) {
                file.write_all(&packet[..length]).expect("room for the captured packets");
                *bytes += length;
            }
        })))
    }

    /// Writes the last packets, and returns the number of bytes recorded.
    #[must_use]
    pub fn finish(self) -> usize {
        self.0.finish()
    }
}

/// The files of a node that hold a secret.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Finds {
    /// Files in `/var/lib` and `/run`, with the volumes and root folders of containers.
    pub disk: Vec<String>,
    /// Files in `/var/log`, with the logs of containers.
    pub logs: Vec<String>,
    /// The file of a [`Capture`].
    pub traffic: Vec<String>,
}

impl Node {
    /// Searches the node for secrets, as they are and in their usual encodings.
    ///
    /// # Errors
    /// [`TestError::Tool`].
    pub fn search(&self, secrets: &[&str]) -> Result<Finds, TestError> {
        let patterns: Vec<String> = secrets.iter().flat_map(|secret| spellings(secret)).collect();
        let patterns = patterns.join("\n");
        let grep = |places: &[&str]| -> Result<Vec<String>, TestError> {
            // grep also fails if it finds nothing, or if a file goes while it reads.
            let script = "LC_ALL=C grep -rlsaF --devices=skip -e \"$0\" \"$@\"; [ $? -le 2 ]";
            let found = self.run(&[&["sh", "-c", script, &patterns], places].concat())?;
            Ok(found.lines().map(str::to_owned).collect())
        };
        let traffic = self.folder().join(TRAFFIC).display().to_string();
        Ok(Finds {
            disk: grep(&["/var/lib", "/run"])?,
            logs: grep(&["/var/log"])?,
            traffic: grep(&[&traffic])?,
        })
    }
}

/// A secret as text, in hex and in base64; and its form in a Kubernetes object, which is base64, in those again.
fn spellings(secret: &str) -> Vec<String> {
    let mut all = Vec::new();
    for text in [secret.to_owned(), STANDARD.encode(secret)] {
        all.push(text.bytes().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat());
        // Base64 takes three bytes at a time, so inside a longer text a secret has one of three forms.
        for skipped in 0..3 {
            let rest = &text.as_bytes()[skipped..];
            all.push(STANDARD.encode(&rest[..rest.len() / 3 * 3]));
        }
        all.push(text);
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secret_is_recognised_at_any_offset_of_an_encoded_text() {
        let secret = "a-password-of-some-length";
        let is_found = |text: &str| spellings(secret).iter().any(|spelling| text.contains(spelling.as_str()));
        for before in ["", "a", "ab", "abc"] {
            assert!(is_found(&STANDARD.encode(format!("{before}{secret}!"))));
            assert!(is_found(&STANDARD.encode(format!("{before}{}!", STANDARD.encode(secret)))));
        }
        assert!(!is_found(&STANDARD.encode("a-password-of-other-length")));
    }
}
