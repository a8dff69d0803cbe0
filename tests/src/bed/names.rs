//! A stand-in for the DNS of the bed's clusters. It knows the Services of the namespace `default` and their pods' names.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use super::observers::Observer;
use super::{Bed, failure, run};
use crate::TestError;

/// Time for which an address is remembered. Each look-up starts kubectl.
const TIME_TO_LIVE: Duration = Duration::from_secs(5);
/// Length of a message's header (RFC 1035, section 4.1.1).
const HEADER_LEN: usize = 12;
/// The type `A` and the class `IN`.
const ADDRESS_RECORD: [u8; 4] = [0, 1, 0, 1];

/// Answers the pods of the nodes that the bed has at its start, until it is dropped.
#[derive(Debug)]
pub struct Names {
    _observer: Observer<Server>,
}

#[derive(Debug)]
struct Server {
    socket: UdpSocket,
    kubectl: PathBuf,
    /// The kubeconfig of each node, in the order of their numbers.
    kubeconfigs: Vec<PathBuf>,
    known: BTreeMap<(PathBuf, String), (Ipv4Addr, Instant)>,
}

impl Names {
    /// Starts to answer.
    ///
    /// # Errors
    /// If the port is taken.
    pub fn serve(bed: &Bed) -> Result<Self, TestError> {
        let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 53)).map_err(|error| failure("DNS", &error))?;
        socket.set_read_timeout(Some(Duration::from_secs(1))).map_err(|error| failure("DNS", &error))?;
        let kubeconfigs = bed.nodes.iter().map(|node| bed.cluster(node.cluster()).kubeconfig()).collect();
        let server =
            Server { socket, kubectl: bed.tools.program("kubectl"), kubeconfigs, known: BTreeMap::new() };
        let step = |server: &mut Server| {
            // A pod asks again if it gets no answer.
            let _ = server.answer_one();
        };
        Ok(Self { _observer: Observer::start(Duration::ZERO, server, step) })
    }
}

impl Server {
    fn answer_one(&mut self) -> Option<usize> {
        let mut buffer = [0; 512];
        let (length, SocketAddr::V4(pod)) = self.socket.recv_from(&mut buffer).ok()? else { return None };
        let question = buffer.get(HEADER_LEN..length)?;
        let mut labels = Vec::new();
        let mut rest = question;
        while let len @ 1.. = *rest.split_off_first()? {
            labels.push(String::from_utf8_lossy(rest.split_off(..usize::from(len))?));
        }
        let name = labels.split(|label| label == "default").next()?.join(".");
        let name_len = question.iter().position(|byte| *byte == 0)? + 1;
        let question = question.get(..name_len + ADDRESS_RECORD.len())?;
        let address = self.address(pod.ip().octets()[2], name);
        let record = address.filter(|_| question.ends_with(&ADDRESS_RECORD));
        // The flags are those of an answer with recursion. The code 3 says that the name does not exist.
        let flags = [0x81, if address.is_some() { 0x80 } else { 0x83 }];
        let counts = [0, 1, 0, u8::from(record.is_some()), 0, 0, 0, 0];
        let mut answer = [&buffer[..2], &flags[..], &counts[..], question].concat();
        if let Some(address) = record {
            // The name points at that of the question. No time to live and four bytes of data follow.
            answer.extend([0xc0, 12]);
            answer.extend(ADDRESS_RECORD);
            answer.extend([0, 0, 0, 0, 0, 4]);
            answer.extend(address.octets());
        }
        self.socket.send_to(&answer, pod).ok()
    }

    fn address(&mut self, node: u8, name: String) -> Option<Ipv4Addr> {
        let key = (self.kubeconfigs.get(usize::from(node).checked_sub(1)?)?.clone(), name);
        self.known.retain(|_, (_, since)| since.elapsed() < TIME_TO_LIVE);
        if let Some((address, _)) = self.known.get(&key) {
            return Some(*address);
        }
        let get = |arguments: &[&str]| {
            run(Command::new(&self.kubectl).env("KUBECONFIG", &key.0).arg("get").args(arguments), "").ok()
        };
        let (host, service) = key.1.split_once('.').unwrap_or(("", &key.1));
        let mut address = get(&["service", service, "-o=jsonpath={.spec.clusterIP}"])?;
        if address == "None" {
            let slices =
                get(&["endpointslices", &format!("-lkubernetes.io/service-name={service}"), "-ojson"])?;
            let slices: serde_json::Value = serde_json::from_str(&slices).ok()?;
            let mut endpoints =
                slices["items"].as_array()?.iter().filter_map(|it| it["endpoints"].as_array()).flatten();
            let found = endpoints
                .find(|it| it["conditions"]["ready"] == true && (host.is_empty() || it["hostname"] == host));
            address = found?["addresses"][0].as_str()?.to_owned();
        }
        let address = address.parse().ok()?;
        self.known.insert(key, (address, Instant::now()));
        Some(address)
    }
}
