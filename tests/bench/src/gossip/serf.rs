//! The serf side of `gossip`: agents of Debian's `serf` package in its default configuration.

use std::io::{BufRead as _, BufReader};
use std::net::{Ipv4Addr, TcpStream};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Instant, SystemTime};

use super::{DEADLINE, Error, Event, PAUSE, PeerState, Side};

/// User id of the second half of the agents, so that firewall rules can distinguish the halves.
const OTHER_USER: u32 = 65_534;
const FIRST_PORT: usize = 20_000;

/// A cluster of serf agents.
pub(super) struct Serf {
    agents: Vec<Option<Child>>,
    events: Receiver<Event>,
    sender: Sender<Event>,
    /// Index of the first agent that runs as `OTHER_USER`.
    half: usize,
}

impl Serf {
    pub(super) fn new(nodes: usize) -> Self {
        let (sender, events) = channel();
        Self { agents: (0..nodes).map(|_| None).collect(), events, sender, half: nodes / 2 }
    }
}

/// Returns an agent's gossip port; its RPC port is the next one. Both lie below the ephemeral range.
fn gossip_port(index: usize) -> usize {
    FIRST_PORT + 2 * index
}

/// Waits for the first agent to listen; the others exit if they cannot join it.
fn await_listening(port: usize) -> Result<(), Error> {
    let deadline = Instant::now() + DEADLINE;
    while TcpStream::connect((Ipv4Addr::LOCALHOST, u16::try_from(port)?)).is_err() {
        if Instant::now() > deadline {
            return Err("serf does not listen".into());
        }
        std::thread::sleep(PAUSE);
    }
    Ok(())
}

/// Parses the state and member index from a line such as `EventMemberFailed: m7 127.0.0.1`.
fn parse_event(line: &str) -> Option<(PeerState, usize)> {
    let (_, event) = line.split_once("serf: EventMember")?;
    let (kind, rest) = event.split_once(": ")?;
    let state = match kind {
        "Failed" => PeerState::Dead,
        "Join" => PeerState::Alive,
        _ => return None,
    };
    Some((state, rest.split_whitespace().next()?.strip_prefix('m')?.parse().ok()?))
}

impl Side for Serf {
    fn name(&self) -> &'static str {
        "serf"
    }

    fn start(&mut self, index: usize) -> Result<(), Error> {
        let mut command = Command::new("serf");
        command
            .arg("agent")
            .arg(format!("-node=m{index}"))
            .arg(format!("-bind=127.0.0.1:{}", gossip_port(index)))
            .arg(format!("-rpc-addr=127.0.0.1:{}", gossip_port(index) + 1))
            .arg("-log-level=info")
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .current_dir("/");
        if index > 0 {
            command.arg(format!("-join=127.0.0.1:{}", gossip_port(0)));
        }
        if index >= self.half {
            command.uid(OTHER_USER);
        }
        let mut child = command.spawn().map_err(|e| format!("serf: {e}"))?;
        let stdout = child.stdout.take().ok_or("serf has no output")?;
        let sender = self.sender.clone();
        std::thread::spawn(move || {
            for line in BufReader::new(stdout).lines().map_while(Result::ok) {
                let now = SystemTime::now();
                if let Some((state, about)) = parse_event(&line)
                    && sender.send(Event { at: now, observer: index, about, state }).is_err()
                {
                    return;
                }
            }
        });
        self.agents[index] = Some(child);
        if index == 0 {
            await_listening(gossip_port(0))?;
        }
        Ok(())
    }

    fn kill(&mut self, index: usize) -> Result<(), Error> {
        if let Some(mut child) = self.agents[index].take() {
            child.kill()?;
            child.wait()?;
        }
        Ok(())
    }

    fn pids(&self) -> Vec<u32> {
        self.agents.iter().flatten().map(Child::id).collect()
    }

    fn await_started(&mut self) -> Result<(), Error> {
        Ok(())
    }

    fn events(&mut self) -> Result<Vec<Event>, Error> {
        Ok(self.events.try_iter().collect())
    }

    fn cut_in_half(&self) -> Vec<String> {
        let ports = |range: std::ops::Range<usize>| {
            range.map(|index| gossip_port(index).to_string()).collect::<Vec<_>>().join(", ")
        };
        let (first, second) = (ports(0..self.half), ports(self.half..self.agents.len()));
        // Match the sender by its user id, because outgoing TCP connections use arbitrary source ports.
        ["udp", "tcp"]
            .into_iter()
            .flat_map(|protocol| {
                [
                    format!("meta skuid {OTHER_USER} {protocol} dport {{ {first} }}"),
                    format!("meta skuid != {OTHER_USER} {protocol} dport {{ {second} }}"),
                ]
            })
            .collect()
    }
}

impl Drop for Serf {
    fn drop(&mut self) {
        for mut child in self.agents.iter_mut().filter_map(Option::take) {
            // Errors do not matter during cleanup.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_of_serf_are_read_from_its_log() {
        let failed = "    2026/11/24 13:00:00 [INFO] serf: EventMemberFailed: m7 127.0.0.1";
        assert_eq!(parse_event(failed), Some((PeerState::Dead, 7)));
        assert_eq!(parse_event("[INFO] serf: EventMemberJoin: m12 127.0.0.1"), Some((PeerState::Alive, 12)));
        assert_eq!(parse_event("[INFO] serf: EventMemberLeave: m12 127.0.0.1"), None);
        assert_eq!(parse_event("[INFO] agent: Received event: member-failed"), None);
    }
}
