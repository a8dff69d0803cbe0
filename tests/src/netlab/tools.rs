//! Wrappers for the system's network tools, and a check that the machine supports labs (fleets in network
//! namespaces on a bridge).

use std::fs::File;
use std::io::Write as _;
use std::os::fd::AsFd as _;
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::sync::OnceLock;

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use crate::TestError;
use crate::fleet::kill;

/// Every namespace and mount of a lab is named `codeco-lab-PID-…`, after the process that created it.
pub(super) const PREFIX: &str = "codeco-lab-";

/// Returns a command's standard output, or its error output as an error.
fn stdout_of(command: &str, output: std::io::Result<Output>) -> Result<String, TestError> {
    let failed = |said: String| TestError::Tool { command: command.to_owned(), said };
    let output = output.map_err(|e| failed(e.to_string()))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    Err(failed(format!("{}: {}", output.status, String::from_utf8_lossy(&output.stderr).trim())))
}

/// Runs a command line, split at whitespace.
pub(super) fn run(line: &str) -> Result<String, TestError> {
    let mut words = line.split_whitespace();
    let mut command = Command::new(words.next().unwrap_or_default());
    stdout_of(line, command.args(words).stdin(Stdio::null()).output())
}

/// Runs `ip` with these arguments.
pub(super) fn ip(line: &str) -> Result<String, TestError> {
    run(&format!("ip {line}"))
}

/// Runs a shell script in a namespace.
pub(super) fn script(namespace: &str, text: &str) -> Result<String, TestError> {
    let mut command = Command::new("ip");
    command.args(["netns", "exec", namespace, "sh", "-c", text]).stdin(Stdio::null());
    stdout_of(text, command.output())
}

/// Loads nft rules into a namespace.
pub(super) fn load_nft(namespace: &str, rules: &str) -> Result<(), TestError> {
    let mut command = Command::new("ip");
    command.args(["netns", "exec", namespace, "nft", "-f", "-"]).stdin(Stdio::piped());
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let output = command.spawn().and_then(|mut child| {
        // Ignore write errors: if nft exits early, its own output gives the reason.
        let _ = child.stdin.take().map(|mut input| input.write_all(rules.as_bytes()));
        child.wait_with_output()
    });
    stdout_of(&format!("nft -f - with {rules}"), output).map(drop)
}

/// Keeps this thread in a network namespace until dropped. Processes started meanwhile stay in it.
#[derive(Debug)]
pub(crate) struct NamespaceGuard {
    original: File,
}

impl NamespaceGuard {
    pub(crate) fn new(namespace: &str) -> Result<Self, TestError> {
        Self::at(&Path::new("/run/netns").join(namespace))
    }

    /// Enters the namespace that a file stands for, such as `/proc/PID/ns/net`.
    pub(crate) fn at(namespace: &Path) -> Result<Self, TestError> {
        let open = |path: &Path| File::open(path).map_err(TestError::file(path));
        let original = open(Path::new("/proc/thread-self/ns/net"))?;
        enter_namespace(&open(namespace)?).map_err(|error| TestError::Tool {
            command: format!("entering {}", namespace.display()),
            said: error.to_string(),
        })?;
        Ok(Self { original })
    }
}

impl Drop for NamespaceGuard {
    fn drop(&mut self) {
        let _ = enter_namespace(&self.original);
    }
}

fn enter_namespace(namespace: &File) -> rustix::io::Result<()> {
    move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))
}

/// Describes a missing prerequisite of labs, if any. Checked once, after cleaning up the leftovers of dead
/// runs.
pub fn missing() -> Option<String> {
    static MISSING: OnceLock<Option<String>> = OnceLock::new();
    MISSING.get_or_init(check_prerequisites).clone()
}

fn check_prerequisites() -> Option<String> {
    if !rustix::process::geteuid().is_root() {
        return Some("network namespaces need root".into());
    }
    for (tool, version_flag, package) in [
        ("ip", "-V", "iproute2"),
        ("tc", "-V", "iproute2"),
        ("nft", "-v", "nftables"),
        ("mount", "-V", "mount"),
    ] {
        if run(&format!("{tool} {version_flag}")).is_err() {
            return Some(format!("{tool} is missing: apt-get install {package}"));
        }
    }
    if !Path::new("/dev/net/tun").exists() {
        return Some("/dev/net/tun is missing: this kernel, or this container, has no TUN devices".into());
    }
    remove_leftovers();
    let namespace = format!("{PREFIX}{}-try", std::process::id());
    let result = try_out(&namespace);
    let _ = ip(&format!("netns delete {namespace}"));
    result.err().map(|error| error.to_string())
}

/// Tries each kind of operation that labs use.
fn try_out(namespace: &str) -> Result<(), TestError> {
    ip(&format!("netns add {namespace}"))?;
    ip(&format!("-n {namespace} link add name lab type bridge"))?;
    ip(&format!("-n {namespace} link add left type veth peer name right"))?;
    run(&format!("tc -n {namespace} qdisc add dev left root tbf rate 1mbit burst 16kb latency 50ms"))?;
    load_nft(
        namespace,
        &forward_table("try", "ip saddr 10.0.0.1 numgen random mod 100 < 10 counter drop\n"),
    )?;
    load_nft(
        namespace,
        "table inet try {\nchain post {\ntype nat hook postrouting priority srcnat\nmasquerade\n}\n}\n",
    )
}

/// Builds an nft table for packets that a bridge forwards.
pub(super) fn forward_table(name: &str, rules: &str) -> String {
    format!(
        "table bridge {name} {{\nchain forward {{\ntype filter hook forward priority 0; policy accept;\n{rules}}}\n}}\n"
    )
}

/// Removes the processes, namespaces and mounts that dead runs left behind. This process has no lab yet, so
/// names with its own pid are leftovers too.
fn remove_leftovers() {
    // Returns `Some` for a lab's name whose creator is dead, or is this process.
    let as_leftover = |name: &str| {
        let owner_pid = name.strip_prefix(PREFIX)?.split('-').next()?.parse::<u32>().ok()?;
        (owner_pid == std::process::id() || !Path::new(&format!("/proc/{owner_pid}")).exists()).then_some(())
    };
    for entry in std::fs::read_dir("/run/netns").into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        if as_leftover(&name).is_some() {
            let pids = ip(&format!("netns pids {name}")).unwrap_or_default();
            pids.split_whitespace().filter_map(|pid| pid.parse().ok()).for_each(kill);
            let _ = ip(&format!("netns delete {name}"));
        }
    }
    for line in std::fs::read_to_string("/proc/self/mounts").unwrap_or_default().lines() {
        if let Some((source, rest)) = line.split_once(' ')
            && as_leftover(source).is_some()
        {
            let _ = run(&format!("umount -l {}", rest.split(' ').next().unwrap_or_default()));
        }
    }
}
