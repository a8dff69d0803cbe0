//! Our side of the `gossip` comparison with serf: a hub and one cluster of real agents. Each agent's view of
//! its peers is read from its log.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::File;
use std::io::{Read as _, Seek as _, SeekFrom};
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use codeco_console::local::{LocalFleet, LocalOptions, RuntimeKind};

use super::{Error, Event, PeerState, Side};

/// One cluster of our agents.
pub(super) struct Ours {
    fleet: LocalFleet,
    // Each agent's log file, and the number of bytes already read from it.
    logs: Vec<(PathBuf, u64)>,
    /// Member index by the last segment of the member's identity.
    members: BTreeMap<String, usize>,
    // Declared last, so that the fleet stops before its folder is removed.
    _folder: tempfile::TempDir,
}

impl Ours {
    /// Prepares a fleet whose agents have their certificates. Only the hub is left running.
    pub(super) fn new(nodes: usize, profile: &str) -> Result<Self, Error> {
        let folder = tempfile::TempDir::with_prefix("codeco-bench-")?;
        let state = folder.path().join("state");
        // `lan` is the agents' default profile and needs no flag.
        let mut agent_args: Vec<OsString> =
            if profile == "lan" { Vec::new() } else { ["--profile", profile].map(OsString::from).into() };
        // A member logs its first sight of another only at the level `debug`.
        let log = "info,ractor=error,ractor_cluster=error,codeco_fabric::peers::links=debug";
        agent_args.extend(["--log", log].map(OsString::from));
        let options = LocalOptions {
            program: crate::fleet_program()?,
            state: state.clone(),
            clusters: 1,
            nodes: u32::try_from(nodes)?,
            runtime: RuntimeKind::Simulated,
            faults: false,
            agent_args,
            hub_args: Vec::new(),
        };
        let mut fleet = LocalFleet::prepare(options)?;
        // This first start only lets the agents join, so that they get their certificates and log their ids.
        fleet.start()?;
        let logs: Vec<(PathBuf, u64)> = fleet
            .agents()
            .iter()
            .map(|agent| (fleet.log_path(&format!("{}-{}", agent.cluster, agent.name)), 0))
            .collect();
        let mut members = BTreeMap::new();
        for (index, (log, _)) in logs.iter().enumerate() {
            let text = std::fs::read_to_string(log)?;
            // The id is the last segment of the path after `joined identity=`.
            let id =
                text.lines().find_map(|line| line.split_once("joined identity=")?.1.split('/').next_back());
            members.insert(id.ok_or("an agent did not log its identity")?.trim().to_owned(), index);
        }
        let still_running = fleet.stop();
        if !still_running.is_empty() {
            return Err(format!("did not stop in time: {}", still_running.join(", ")).into());
        }
        let mut ours = Self { fleet, logs, members, _folder: folder };
        // Skip the log lines of the first start.
        ours.events()?;
        ours.fleet.start_hub()?;
        ours.fleet.wait_hub()?;
        Ok(ours)
    }

    /// Total probes and probe replies sent so far by the running agents.
    pub(super) fn probes(&self) -> Result<f64, Error> {
        let mut sent = 0.0;
        for agent in self.fleet.agents() {
            let (_, text) = codeco_console::local::get(agent.http(), "/metrics")?;
            sent += parse_probe_count(&text).ok_or("an agent's metrics lack the count of sent probes")?;
        }
        Ok(sent)
    }

    /// Parses a log line such as
    /// `2026-11-24T13:31:15.859565Z  INFO …: member peer=/cluster/edge-1/node/<id> liveness=Dead`.
    fn parse_event(&self, observer: usize, line: &str) -> Option<Event> {
        let (_, rest) = line.split_once(": member peer=")?;
        let (peer, liveness) = rest.split_once(" liveness=")?;
        let state = match liveness.split_whitespace().next()? {
            "Dead" => PeerState::Dead,
            "Alive" => PeerState::Alive,
            _ => return None,
        };
        let about = *self.members.get(peer.rsplit('/').next()?)?;
        Some(Event { at: time_of(line)?, observer, about, state })
    }
}

/// Reads the probe count from a line such as `codeco_gossip_messages_sent_total{kind="probes"} 12.0`.
fn parse_probe_count(metrics: &str) -> Option<f64> {
    let is_gossip_counter = |line: &&str| line.starts_with("codeco_gossip_messages_sent_total{");
    let line = metrics.lines().filter(is_gossip_counter).find(|line| line.contains("\"probes\""))?;
    line.split_whitespace().next_back()?.parse().ok()
}

/// Parses the timestamp that starts a log line, assuming it is within the last day.
fn time_of(line: &str) -> Option<SystemTime> {
    let clock = line.split_once('T')?.1.split_once('Z')?.0;
    let mut parts = clock.split(':');
    let (hours, minutes): (u64, u64) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
    let seconds: f64 = parts.next()?.parse().ok()?;
    let time_of_day = Duration::from_secs(hours * 3_600 + minutes * 60) + Duration::from_secs_f64(seconds);
    const DAY: u64 = 24 * 3_600;
    let now = SystemTime::now();
    let today = now.duration_since(SystemTime::UNIX_EPOCH).ok()?.as_secs() / DAY;
    let at = SystemTime::UNIX_EPOCH + Duration::from_secs(today * DAY) + time_of_day;
    // A time in the future belongs to yesterday: the line was written just before midnight and read just
    // after.
    Some(if at > now + Duration::from_secs(3_600) { at - Duration::from_secs(DAY) } else { at })
}

impl Side for Ours {
    fn name(&self) -> &'static str {
        "codeco"
    }

    fn start(&mut self, index: usize) -> Result<(), Error> {
        Ok(self.fleet.start_agent(index)?)
    }

    fn kill(&mut self, index: usize) -> Result<(), Error> {
        self.fleet.kill(Some(index));
        Ok(())
    }

    fn pids(&self) -> Vec<u32> {
        self.fleet.agents().iter().filter_map(codeco_console::local::LocalAgent::pid).collect()
    }

    fn await_started(&mut self) -> Result<(), Error> {
        (0..self.logs.len()).try_for_each(|index| Ok(self.fleet.wait_agent(index)?))
    }

    fn events(&mut self) -> Result<Vec<Event>, Error> {
        let mut events = Vec::new();
        for observer in 0..self.logs.len() {
            let (path, offset) = &self.logs[observer];
            let Ok(mut file) = File::open(path) else { continue };
            let mut text = String::new();
            file.seek(SeekFrom::Start(*offset))?;
            file.read_to_string(&mut text)?;
            // The last line may be half written.
            let complete_len = text.rfind('\n').map_or(0, |end| end + 1);
            events.extend(text[..complete_len].lines().filter_map(|line| self.parse_event(observer, line)));
            self.logs[observer].1 += complete_len as u64;
        }
        Ok(events)
    }

    fn cut_in_half(&self) -> Vec<String> {
        let agents = self.fleet.agents();
        let ports = |agents: &[codeco_console::local::LocalAgent]| {
            agents.iter().map(|agent| agent.udp().port().to_string()).collect::<Vec<_>>()
        };
        // The hub belongs to the first half.
        let mut first = ports(&agents[..agents.len() / 2]);
        first.push(self.fleet.hub_udp().port().to_string());
        let (first, second) = (first.join(", "), ports(&agents[agents.len() / 2..]).join(", "));
        vec![
            format!("udp sport {{ {first} }} udp dport {{ {second} }}"),
            format!("udp sport {{ {second} }} udp dport {{ {first} }}"),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_of_a_line_is_within_the_last_day() {
        let at = time_of("2026-11-24T13:31:15.859565Z  INFO codeco: member").unwrap();
        let age = SystemTime::now().duration_since(at).unwrap_or_default();
        assert!(age < Duration::from_secs(24 * 3_600));
        assert!(time_of("no time").is_none());
    }

    #[test]
    fn probes_are_read_from_the_metrics_of_an_agent() {
        let sent = "codeco_gossip_messages_sent_total";
        let text =
            format!("# TYPE {sent} counter\n{sent}{{kind=\"facts\"}} 3.0\n{sent}{{kind=\"probes\"}} 12.0\n");
        assert_eq!(parse_probe_count(&text), Some(12.0));
        assert_eq!(parse_probe_count("codeco_links 3.0"), None);
    }
}
