//! `codeco fault`: injects faults for testing.

use clap::{Args, Subcommand};
use codeco_hub::api::{FaultPeers, FaultRequest, FaultSpec, PanicRequest};
use codeco_hub::fleet::Filter;
use codeco_protocol::api::{NodeView, Quantity as _};
use codeco_protocol::units::Micros;

use crate::client::Client;
use crate::failure::Failure;
use crate::object::{Kind, name_of, parse_arg};
use crate::render::numbers::seconds;
use crate::session::Session;

/// Subcommands of `fault`.
#[derive(Debug, Subcommand)]
pub(crate) enum FaultCommand {
    /// Make an actor panic. The member must allow fault injection.
    Panic {
        /// Actor to crash: actor/NAME or NAME.
        #[arg(num_args = 1..=2, required = true, value_name = "actor/NAME")]
        object: Vec<String>,
        /// Member that runs the actor.
        #[arg(long)]
        member: String,
        /// Number of consecutive messages on which the actor panics.
        #[arg(long, default_value_t = 1)]
        times: u32,
    },
    /// Partition members from the network: drop all incoming and outgoing packets.
    Partition {
        #[command(flatten)]
        network: NetworkArgs,
        /// Drop packets in this direction only.
        #[arg(long, value_enum)]
        only: Option<Direction>,
    },
    /// Delay the packets of members.
    Delay {
        #[command(flatten)]
        network: NetworkArgs,
        /// Delay to add, such as 50ms or 1s.
        #[arg(long, value_parser = micros, value_name = "TIME")]
        by: u64,
        /// Maximum random delay to add on top, which reorders packets.
        #[arg(long, value_parser = micros, value_name = "TIME", default_value = "0ms")]
        jitter: u64,
    },
    /// Drop a share of the packets of members.
    Loss {
        #[command(flatten)]
        network: NetworkArgs,
        /// Share of packets to drop, such as 10% or 0.5%.
        #[arg(long, value_parser = share, value_name = "PERCENT")]
        share: u32,
    },
    /// Pause a member's process for a while, as SIGSTOP does.
    Pause {
        /// Member to pause: CLUSTER/NODE, a hub, or cluster/CLUSTER for all nodes of a cluster.
        target: String,
        /// Duration of the pause, such as 30s.
        #[arg(long = "for", value_parser = seconds, value_name = "TIME", default_value = "30s")]
        life: u64,
    },
    /// Kill a member's process, as SIGKILL does.
    Kill {
        /// Member to kill: CLUSTER/NODE, a hub, or cluster/CLUSTER for all nodes of a cluster.
        target: String,
    },
    /// Remove all network faults from members.
    Heal {
        /// Member to heal: CLUSTER/NODE, a hub, or cluster/CLUSTER for all nodes of a cluster.
        target: String,
    },
}

/// Arguments shared by the network faults: target, peers and duration.
#[derive(Debug, Args)]
pub(crate) struct NetworkArgs {
    /// Member to affect: CLUSTER/NODE, a hub, or cluster/CLUSTER for all nodes of a cluster.
    target: String,
    /// Affect only the traffic between the target and these members (CLUSTER/NODE or hubs) [default: all
    /// members; for a cluster, all members outside it].
    #[arg(long, value_delimiter = ',', value_name = "MEMBER")]
    from: Vec<String>,
    /// Duration of the fault, such as 90s or 5m.
    #[arg(long = "for", value_parser = seconds, value_name = "TIME", default_value = "60s")]
    life: u64,
}

/// Direction of the affected packets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Direction {
    /// Incoming packets.
    Inbound,
    /// Outgoing packets.
    Outbound,
}

/// The impairment applied to packets. `inbound` and `outbound` mean that all packets in that direction are
/// dropped.
#[derive(Debug, Clone, Copy, Default)]
struct PacketImpairment {
    inbound: bool,
    outbound: bool,
    loss_per_million: u32,
    delay_us: u64,
    jitter_us: u64,
}

impl FaultCommand {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        match self {
            Self::Panic { object, member, times } => panic(session, &object, member, times),
            Self::Partition { network, only } => {
                let inbound = only != Some(Direction::Outbound);
                let outbound = only != Some(Direction::Inbound);
                network.run(
                    session,
                    PacketImpairment { inbound, outbound, ..PacketImpairment::default() },
                    "is cut off",
                )
            }
            Self::Delay { network, by, jitter } => {
                let impairment =
                    PacketImpairment { delay_us: by, jitter_us: jitter, ..PacketImpairment::default() };
                network.run(session, impairment, "sends late")
            }
            Self::Loss { network, share } => {
                let impairment = PacketImpairment { loss_per_million: share, ..PacketImpairment::default() };
                network.run(session, impairment, "loses packets")
            }
            Self::Pause { target, life: duration_secs } => {
                let fault = FaultSpec::Pause { seconds: seconds_as_u32(duration_secs)? };
                inject(session, &target, |_| fault.clone(), &format!("is paused for {duration_secs} s"))
            }
            Self::Kill { target } => inject(session, &target, |_| FaultSpec::Kill, "is killed"),
            Self::Heal { target } => inject(session, &target, |_| FaultSpec::Heal, "is healed"),
        }
    }
}

impl NetworkArgs {
    fn run(
        self,
        session: &mut Session<'_>,
        impairment: PacketImpairment,
        effect: &str,
    ) -> Result<(), Failure> {
        let seconds = seconds_as_u32(self.life)?;
        let make_fault = |is_cluster: bool| FaultSpec::Network {
            // The peers are the members in `--from`, or else all outside the target cluster, or else
            // all members.
            from: match (self.from.is_empty(), is_cluster) {
                (false, _) => FaultPeers::Members(self.from.clone()),
                (true, true) => FaultPeers::OtherClusters,
                (true, false) => FaultPeers::Everybody,
            },
            inbound: impairment.inbound,
            outbound: impairment.outbound,
            loss_per_million: impairment.loss_per_million,
            delay_us: impairment.delay_us,
            jitter_us: impairment.jitter_us,
            seconds,
        };
        inject(session, &self.target, make_fault, &format!("{effect} for {seconds} s"))
    }
}

/// Injects a fault into every targeted member. Continues after an error, so that one unresponsive member does
/// not leave a cluster half partitioned. `make_fault` receives `true` if the target is a whole cluster.
fn inject(
    session: &mut Session<'_>,
    target: &str,
    make_fault: impl Fn(bool) -> FaultSpec,
    effect: &str,
) -> Result<(), Failure> {
    let client = session.client()?;
    let (members, is_cluster) = members(&client, target)?;
    let mut last_failure = None;
    for member in members {
        let request = FaultRequest { member: member.clone(), fault: make_fault(is_cluster) };
        match client.fault(&request) {
            Ok(()) => writeln!(session.stdout, "{member} {effect}")?,
            Err(failure) => {
                // The last failure is returned, so only the earlier ones are printed here.
                if let Some(earlier) = last_failure.replace(failure) {
                    write!(session.stderr, "{}", earlier.to_text())?;
                }
            }
        }
    }
    last_failure.map_or(Ok(()), Err)
}

/// Returns the targeted members, and `true` if the target is a whole cluster.
fn members(client: &Client, target: &str) -> Result<(Vec<String>, bool), Failure> {
    let Some(cluster) = target.strip_prefix("cluster/") else {
        return Ok((vec![target.strip_prefix("node/").unwrap_or(target).to_owned()], false));
    };
    let filter = Filter { cluster: Some(parse_arg(cluster)?), ..Filter::default() };
    let mut nodes = client.list::<NodeView>("nodes", &filter)?.items;
    NodeView::drop_predecessors(&mut nodes);
    let members: Vec<String> = nodes
        .iter()
        .filter(|node| node.cluster.as_str() == cluster)
        .map(|node| format!("{}/{}", node.cluster, node.name))
        .collect();
    if members.is_empty() {
        return Err(Failure::not_found(format!("cluster/{cluster}")).next("codeco get clusters"));
    }
    Ok((members, true))
}

fn seconds_as_u32(seconds: u64) -> Result<u32, Failure> {
    u32::try_from(seconds).map_err(|_| Failure::usage(format!("--for: {seconds} s is too long")))
}

/// Parses a duration into microseconds. It needs its unit, because people mean milliseconds by a bare delay.
fn micros(text: &str) -> Result<u64, String> {
    let span = Micros::parse_quantity(text).ok().filter(|_| text.ends_with(char::is_alphabetic));
    span.map(|span| span.0)
        .ok_or_else(|| format!("{text:?} is no span of time: expected a value such as 50ms, 1s or 300us"))
}

/// Parses a percentage such as `10%` or `0.5%` into parts per million.
fn share(text: &str) -> Result<u32, String> {
    let percent = text.strip_suffix('%').and_then(|number| number.parse::<f64>().ok());
    let percent = percent.filter(|percent| (0.0..=100.0).contains(percent));
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
    percent
        .map(|percent| (percent * 10_000.0).round() as u32)
        .ok_or_else(|| format!("{text:?} is not a percentage: expected a value such as 10% or 0.5%"))
}

fn panic(session: &mut Session<'_>, object: &[String], member: String, times: u32) -> Result<(), Failure> {
    // The object is always an actor, so a bare name is accepted.
    let actor = match object {
        // A single word that does not begin with a kind, such as `actor/`, is the bare name.
        [word] if word.split_once('/').is_none_or(|(first, _)| Kind::parse(first).is_err()) => word.clone(),
        words => name_of(words, Kind::Actor)?,
    };
    let request = PanicRequest { member, actor, times };
    session.client()?.panic_actor(&request)?;
    writeln!(
        session.stdout,
        "actor/{} of {} panics {}; see `codeco get events`",
        request.actor,
        request.member,
        if request.times == 1 { "once".to_owned() } else { format!("{} times", request.times) }
    )?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_and_percentages_need_a_valid_unit() {
        assert_eq!((micros("50ms"), micros("1s"), micros("300us")), (Ok(50_000), Ok(1_000_000), Ok(300)));
        assert_eq!((share("10%"), share("0.5%"), share("100%")), (Ok(100_000), Ok(5_000), Ok(1_000_000)));
        for invalid in ["", "50", "ms", "-1ms", "1w"] {
            assert!(micros(invalid).is_err(), "{invalid}");
        }
        for invalid in ["", "10", "%", "-1%", "101%", "nan%"] {
            assert!(share(invalid).is_err(), "{invalid}");
        }
    }
}
