//! `codeco node`: removes nodes from the fleet.

use std::time::{Duration, Instant};

use clap::Subcommand;
use codeco_hub::api::ForgetResponse;
use codeco_hub::fleet::Filter;
use codeco_protocol::api::{NodeView, codes};
use codeco_protocol::ids::{ClusterName, NodeName};

use crate::client::Client;
use crate::failure::{ExitClass, Failure};
use crate::object::parse_arg;
use crate::render::numbers::seconds_or_zero;
use crate::session::{Output, Session};

/// Interval between attempts to forget a node that has left.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// Subcommands of `node`.
#[derive(Debug, Subcommand)]
pub(crate) enum NodeCommand {
    /// Stop a drained node and remove it permanently.
    ///
    /// The node announces that it is leaving, its agent exits, and it is removed once its lease has expired.
    /// The request is refused unless the node is drained and empty. To stop an agent temporarily, for example
    /// for an upgrade, just stop its process: the node remains a member.
    Leave {
        /// Node to remove: [node/]CLUSTER/NODE.
        node: String,
        /// Maximum time to wait, such as 90s or 10m. After a timeout, remove the node with `codeco node forget`.
        #[arg(long, value_parser = seconds_or_zero, default_value = "2m", value_name = "TIME")]
        timeout: u64,
        /// Output format.
        #[arg(short, long, value_enum, default_value_t)]
        output: Output,
    },
    /// Permanently remove a node that is gone and will not return.
    ///
    /// The request is refused while the node responds, and until its lease has expired.
    Forget {
        /// Node to remove: [node/]CLUSTER/NODE.
        node: String,
        /// Do not wait for the node's lease to expire. Use only if you are sure that nothing runs on the
        /// node.
        #[arg(long)]
        force: bool,
        /// Output format.
        #[arg(short, long, value_enum, default_value_t)]
        output: Output,
    },
}

impl NodeCommand {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let client = session.client()?;
        // The node's full name, the API's response, the word that reports the result, and the output format.
        let (name, forgotten, outcome, output) = match self {
            Self::Leave { node, timeout, output } => {
                let (name, cluster, node_name) = parse_node(&node)?;
                (name, leave(&client, &cluster, &node_name, Duration::from_secs(timeout))?, "left", output)
            }
            Self::Forget { node, force, output } => {
                let (name, cluster, node_name) = parse_node(&node)?;
                (name, client.forget(&cluster, &node_name, force)?, "forgotten", output)
            }
        };
        session.warn(&forgotten.warnings)?;
        match output.yaml() {
            Some(as_yaml) => session.write_value(&forgotten, as_yaml),
            None => Ok(writeln!(session.stdout, "node/{name} {outcome}")?),
        }
    }
}

/// Parses `[node/]CLUSTER/NODE` into the full name `CLUSTER/NODE` and its two parts.
fn parse_node(node: &str) -> Result<(String, ClusterName, NodeName), Failure> {
    let name = node.strip_prefix("node/").unwrap_or(node);
    let (cluster, node_name) = name
        .split_once('/')
        .ok_or_else(|| Failure::usage(format!("{node:?} is no node")).next("write CLUSTER/NODE"))?;
    Ok((name.to_owned(), parse_arg(cluster)?, parse_arg(node_name)?))
}

/// Lets a node leave, and forgets it. The earlier installations of its machine go too, because `forget` takes the
/// member that has been silent longest.
fn leave(
    client: &Client,
    cluster: &ClusterName,
    node: &NodeName,
    wait: Duration,
) -> Result<ForgetResponse, Failure> {
    let filter = Filter { cluster: Some(cluster.clone()), node: Some(node.clone()), ..Filter::default() };
    let listed = client.list::<NodeView>("nodes", &filter)?.items;
    let members = listed.iter().filter(|it| it.cluster == *cluster && it.name == *node).count();
    client.leave(cluster, node)?;
    let mut forgotten = forget_with_retry(client, cluster, node, wait)?;
    for _ in 1..members {
        forgotten.warnings.extend(forget_with_retry(client, cluster, node, wait)?.warnings);
    }
    Ok(forgotten)
}

/// Retries `forget` for up to `wait`. A node cannot be forgotten until its process has exited, its lease has
/// been waited out and, if it was the leader, a new leader has been elected.
fn forget_with_retry(
    client: &Client,
    cluster: &ClusterName,
    node: &NodeName,
    wait: Duration,
) -> Result<ForgetResponse, Failure> {
    let began = Instant::now();
    loop {
        // `false` is `force`: the lease is waited out.
        match client.forget(cluster, node, false) {
            Err(failure) if began.elapsed() < wait && is_transient(&failure) => {
                std::thread::sleep(RETRY_INTERVAL);
            }
            Err(failure) if is_transient(&failure) => {
                let message = format!(
                    "node {cluster}/{node} has left, but is not removed yet: {}",
                    failure.body.message
                );
                return Err(Failure::new(ExitClass::Timeout, codes::TIMEOUT, message)
                    .about(format!("node/{cluster}/{node}"))
                    .next(format!("codeco node forget {cluster}/{node}")));
            }
            result => return result,
        }
    }
}

fn is_transient(failure: &Failure) -> bool {
    [codes::NODE_NOT_FORGOTTEN.as_str(), codes::NODE_UNREACHABLE.as_str()]
        .contains(&failure.body.code.as_str())
}
