//! A private network namespace for a run, so that traffic counters and firewall rules cover only the
//! benchmark.

use std::fs;
use std::io;
use std::process::{Command, ExitStatus, Stdio};

use crate::testbed::Error;

/// Environment variable that marks the process inside the namespace.
const INSIDE: &str = "CODECO_BENCH_NETWORK";

/// Re-executes this command in a new network namespace. Returns `None` if already inside it.
pub(crate) fn enter() -> Result<Option<ExitStatus>, Error> {
    if std::env::var_os(INSIDE).is_some() {
        run("ip", &["link", "set", "lo", "up"])?;
        return Ok(None);
    }
    let executable = std::env::current_exe()?;
    let status = Command::new("unshare")
        .args(["--net", "--"])
        .arg(executable)
        .args(std::env::args_os().skip(1))
        .env(INSIDE, "1")
        .status()
        .map_err(|e| format!("cannot run unshare (util-linux): {e}"))?;
    Ok(Some(status))
}

/// Checks for root and the required programs.
pub(crate) fn check_prerequisites(without_serf: bool) -> Result<(), Error> {
    if !rustix::process::geteuid().is_root() {
        return Err("this benchmark makes a network namespace: run it as root".into());
    }
    for (program, argument, package) in [
        ("unshare", "--version", "util-linux"),
        ("ip", "-V", "iproute2"),
        ("nft", "--version", "nftables"),
        ("serf", "version", "serf"),
    ] {
        if without_serf && program == "serf" {
            continue;
        }
        let status = Command::new(program).arg(argument).stdout(Stdio::null()).stderr(Stdio::null()).status();
        if status.is_err() {
            return Err(format!("{program} is missing: apt-get install {package}").into());
        }
    }
    Ok(())
}

/// Sets the MTU of the loopback device. Call it only after [`enter`] has returned `None`.
pub(crate) fn set_mtu(bytes: u32) -> Result<(), Error> {
    run("ip", &["link", "set", "lo", "mtu", &bytes.to_string()])
}

fn run(program: &str, arguments: &[&str]) -> Result<(), Error> {
    let output = Command::new(program).args(arguments).output().map_err(|e| format!("{program}: {e}"))?;
    if output.status.success() {
        return Ok(());
    }
    let printed = String::from_utf8_lossy(&output.stderr);
    Err(format!("{program} {}: {}", arguments.join(" "), printed.trim()).into())
}

/// Firewall mark of packets to drop.
const DROP_MARK: u32 = 7;

/// Drops packets for as long as this value lives.
pub(crate) struct PacketLoss;

impl PacketLoss {
    /// Marks outgoing packets that match `rules`, and drops them on input. Dropping them on output would
    /// return an error to the sender, which real packet loss does not.
    pub(crate) fn matching(rules: &[String]) -> Result<Self, Error> {
        let marks: Vec<String> =
            rules.iter().map(|rule| format!("{rule} meta mark set {DROP_MARK}")).collect();
        let table = format!(
            "table inet bench {{\n chain out {{\n  type filter hook output priority 0;\n  {}\n }}\n chain in \
             {{\n  type filter hook input priority 0;\n  meta mark {DROP_MARK} drop\n }}\n}}\n",
            marks.join("\n  ")
        );
        let mut nft =
            Command::new("nft").args(["-f", "-"]).stdin(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
        if let Some(mut stdin) = nft.stdin.take() {
            io::Write::write_all(&mut stdin, table.as_bytes())?;
        }
        let output = nft.wait_with_output()?;
        if !output.status.success() {
            return Err(format!("nft: {}", String::from_utf8_lossy(&output.stderr).trim()).into());
        }
        Ok(Self)
    }
}

impl Drop for PacketLoss {
    fn drop(&mut self) {
        if let Err(error) = run("nft", &["delete", "table", "inet", "bench"]) {
            eprintln!("codeco-bench: {error}");
        }
    }
}

/// Bytes, headers included, and packets sent over this network so far.
pub(crate) fn sent() -> Result<(u64, u64), Error> {
    let text = fs::read_to_string("/proc/net/dev")?;
    let lo = text.lines().find_map(|line| line.trim_start().strip_prefix("lo:")).unwrap_or_default();
    let column = |index| lo.split_whitespace().nth(index).and_then(|column| column.parse().ok());
    // The ninth and tenth columns hold the bytes and packets transmitted.
    column(8).zip(column(9)).ok_or_else(|| "/proc/net/dev does not list lo".into())
}

/// Counts the bytes of UDP, which only members send. The count ends with the namespace.
pub(crate) struct UdpCounter(());

impl UdpCounter {
    pub(crate) fn start() -> Result<Self, Error> {
        let rules = "add table inet udp_bytes; \
                     add chain inet udp_bytes out { type filter hook output priority 0; }; \
                     add rule inet udp_bytes out meta l4proto udp counter";
        run("nft", &[rules]).map(Self)
    }

    /// Returns the bytes so far, headers included.
    pub(crate) fn bytes(&self) -> Result<u64, Error> {
        let table = Command::new("nft").args(["list", "table", "inet", "udp_bytes"]).output()?.stdout;
        let table = String::from_utf8(table)?;
        let count = table.split_whitespace().skip_while(|word| *word != "bytes").nth(1);
        Ok(count.ok_or("nft lists no counter")?.parse()?)
    }
}
