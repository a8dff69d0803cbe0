//! The node's rules for the links of its copies. They name a group of interfaces, so a start changes none of them.
//!
//! They go through iptables, as those of `portmap` do. Only there can a rule accept what the policy of Docker or ufw
//! would drop.

use std::io;
use std::time::Duration;

use tokio::time::Instant;

use super::{Subnet, programs};

/// The group of the interfaces that lead to copies.
pub(super) const GROUP: u32 = 0x00c0_dec0;
/// The number of rules.
pub(super) const RULES: usize = 7;
/// Time for which the rules count as present. A burst of starts thus takes one look.
const TRUSTED_FOR: Duration = Duration::from_secs(10);

#[derive(Debug)]
struct Rule {
    table: &'static str,
    chain: &'static str,
    text: String,
    /// The kernel modules that it needs.
    modules: &'static str,
}

/// The reason why the rules are not in place. Some of them may be.
#[derive(Debug, thiserror::Error)]
pub(super) enum RuleError {
    #[error("iptables does not run: {0}")]
    NoProgram(#[from] io::Error),
    #[error("iptables refuses `{rule}`: {complaint}")]
    Refused { rule: String, complaint: String, modules: &'static str },
}

impl RuleError {
    pub(super) fn remedy(&self) -> String {
        match self {
            Self::NoProgram(_) => "install iptables, and run the agent as root".to_owned(),
            Self::Refused { modules, .. } => {
                format!("run the agent as root, on a kernel with these modules: `modprobe -a {modules}`")
            }
        }
    }
}

impl Rule {
    async fn run(&self, operation: &str) -> Result<std::process::Output, RuleError> {
        let mut command = programs::command("iptables");
        command.args(["-w", "-t", self.table, operation, self.chain, "-m", "comment", "--comment", "codeco"]);
        command.args(self.text.split(' '));
        Ok(programs::run(&mut command, &[]).await?)
    }

    /// A rule that is absent ends with 1, and one that cannot be checked with more (iptables(8), "Diagnostics").
    async fn is_present(&self) -> Result<bool, RuleError> {
        let output = self.run("-C").await?;
        match output.status.code() {
            Some(0) => Ok(true),
            Some(1) => Ok(false),
            _ => Err(self.refusal(&output.stderr)),
        }
    }

    /// A rule that accepts goes behind those of the machine's owner, and any other before them.
    async fn add(&self) -> Result<(), RuleError> {
        let output = self.run(if self.text.ends_with("ACCEPT") { "-A" } else { "-I" }).await?;
        if output.status.success() { Ok(()) } else { Err(self.refusal(&output.stderr)) }
    }

    fn refusal(&self, stderr: &[u8]) -> RuleError {
        let complaint = String::from_utf8_lossy(stderr).lines().next().unwrap_or_default().to_owned();
        RuleError::Refused { rule: self.text.clone(), complaint, modules: self.modules }
    }
}

/// Returns rules that work in any order.
fn rules(subnet: Subnet) -> [Rule; RULES] {
    let rule = |table, chain, text| {
        let modules = match table {
            "raw" => "xt_comment xt_devgroup ipt_rpfilter iptable_raw",
            "filter" => "xt_comment xt_devgroup xt_conntrack iptable_filter",
            "mangle" => "xt_comment xt_devgroup xt_TCPMSS iptable_mangle",
            _ => "xt_comment xt_MASQUERADE iptable_nat",
        };
        Rule { table, chain, text, modules }
    };
    let from_copy = format!("-m devgroup --src-group {GROUP}");
    let to_copy = format!("-m devgroup --dst-group {GROUP} -m conntrack");
    let asked_for = "--ctstate RELATED,ESTABLISHED,DNAT";
    let clamp = "-p tcp --tcp-flags SYN,RST SYN -j TCPMSS --clamp-mss-to-pmtu";
    [
        // A copy has no address but its own.
        rule("raw", "PREROUTING", format!("{from_copy} -m rpfilter --invert -j DROP")),
        // `portmap` has the node route its loopback on the link of a copy with a host port.
        rule("raw", "PREROUTING", format!("{from_copy} -d 127.0.0.0/8 -j DROP")),
        // Other copies and other machines reach a copy only at its host ports.
        rule("filter", "FORWARD", format!("{to_copy} ! {asked_for} -j DROP")),
        rule("filter", "FORWARD", format!("{to_copy} {asked_for} -j ACCEPT")),
        rule("filter", "FORWARD", format!("{from_copy} ! --dst-group {GROUP} -j ACCEPT")),
        // The node's uplink may take smaller packets than a copy's link, as PPPoE and tunnels do.
        rule("mangle", "FORWARD", format!("{from_copy} {clamp}")),
        rule("nat", "POSTROUTING", format!("-s {subnet} ! -d {subnet} -j MASQUERADE")),
    ]
}

/// The state in which the rules were found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Found {
    Complete,
    Incomplete,
}

#[derive(Debug)]
pub(super) struct Firewall {
    rules: [Rule; RULES],
    /// The time at which all rules were last seen.
    seen_at: tokio::sync::Mutex<Option<Instant>>,
}

impl Firewall {
    pub(super) fn new(subnet: Subnet) -> Self {
        Self { rules: rules(subnet), seen_at: tokio::sync::Mutex::new(None) }
    }

    /// Adds the rules that are missing. A reload of the machine's firewall removes them.
    pub(super) async fn ensure(&self) -> Result<Found, RuleError> {
        let mut seen_at = self.seen_at.lock().await;
        if seen_at.is_some_and(|at| at.elapsed() < TRUSTED_FOR) {
            return Ok(Found::Complete);
        }
        let mut found = Found::Complete;
        for rule in &self.rules {
            if !rule.is_present().await? {
                rule.add().await?;
                found = Found::Incomplete;
            }
        }
        *seen_at = Some(Instant::now());
        Ok(found)
    }

    /// Makes the next [`Self::ensure`] look at the rules.
    pub(super) async fn distrust(&self) {
        *self.seen_at.lock().await = None;
    }
}

/// Returns the rules that carry the agent's name. It takes one process, where [`Firewall::ensure`] takes seven.
pub(super) async fn listing() -> io::Result<Vec<String>> {
    let output = programs::run(&mut programs::command("iptables-save"), &[]).await?;
    let all = String::from_utf8_lossy(&output.stdout);
    Ok(all.lines().filter(|line| line.contains("codeco")).map(str::to_owned).collect())
}
