//! The capabilities of a container (capabilities(7); core/v1 `Capabilities`).

use std::collections::BTreeSet;

use serde_json::Value;

use super::super::items;
use super::Trust;

/// All capabilities, in the order of their numbers (Linux's include/uapi/linux/capability.h).
#[rustfmt::skip]
const ALL: [&str; 41] = [
    "CHOWN", "DAC_OVERRIDE", "DAC_READ_SEARCH", "FOWNER", "FSETID", "KILL", "SETGID", "SETUID", "SETPCAP",
    "LINUX_IMMUTABLE", "NET_BIND_SERVICE", "NET_BROADCAST", "NET_ADMIN", "NET_RAW", "IPC_LOCK", "IPC_OWNER",
    "SYS_MODULE", "SYS_RAWIO", "SYS_CHROOT", "SYS_PTRACE", "SYS_PACCT", "SYS_ADMIN", "SYS_BOOT", "SYS_NICE",
    "SYS_RESOURCE", "SYS_TIME", "SYS_TTY_CONFIG", "MKNOD", "LEASE", "AUDIT_WRITE", "AUDIT_CONTROL", "SETFCAP",
    "MAC_OVERRIDE", "MAC_ADMIN", "SYSLOG", "WAKE_ALARM", "BLOCK_SUSPEND", "AUDIT_READ", "PERFMON", "BPF",
    "CHECKPOINT_RESTORE",
];
/// containerd's default (`defaultUnixCaps` in its package oci).
#[rustfmt::skip]
const DEFAULT: [&str; 14] = [
    "AUDIT_WRITE", "CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "KILL", "MKNOD", "NET_BIND_SERVICE", "NET_RAW",
    "SETFCAP", "SETGID", "SETPCAP", "SETUID", "SYS_CHROOT",
];

pub(super) type Capabilities = BTreeSet<&'static str>;

/// Returns the capabilities that this process can pass on.
pub(super) fn of_this_process() -> Capabilities {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask =
        status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("CapBnd:")?.trim(), 16).ok());
    let is_held = |number: usize| mask.is_some_and(|mask| (mask >> number) & 1 == 1);
    ALL.into_iter().enumerate().filter(|(number, _)| is_held(*number)).map(|(_, name)| name).collect()
}

pub(super) fn is_privileged(container: &Value) -> bool {
    container["securityContext"]["privileged"] == true
}

/// Returns the container's capabilities. As in containerd, `ALL` is applied before the single names.
pub(super) fn of(container: &Value, trust: Trust, available: &Capabilities) -> Result<Capabilities, String> {
    if is_privileged(container) {
        return Ok(available.clone());
    }
    let names = |key: &str| -> Vec<String> {
        let listed = items(&container["securityContext"]["capabilities"], key);
        let upper = listed.map(|(_, name)| name.as_str().unwrap_or_default().to_ascii_uppercase());
        upper.map(|name| name.trim_start_matches("CAP_").to_owned()).collect()
    };
    let (added, dropped) = (names("add"), names("drop"));
    let is_all = |name: &String| name == "ALL";
    let mut held: Capabilities = if dropped.iter().any(is_all) {
        Capabilities::new()
    } else if added.iter().any(is_all) {
        available.clone()
    } else {
        DEFAULT.into_iter().filter(|name| available.contains(name)).collect()
    };
    for name in added.iter().filter(|name| !is_all(name)) {
        let known = available.iter().copied().find(|known| *known == name.as_str());
        held.insert(known.ok_or_else(|| format!("this node's agent has no capability {name:.32} to add"))?);
    }
    for name in dropped.iter().filter(|name| !is_all(name)) {
        // A slip here would leave the container a right that its author meant to take away.
        if !ALL.contains(&name.as_str()) {
            return Err(format!("there is no capability {name:.32} to drop"));
        }
        held.remove(name.as_str());
    }
    // Raw sockets could send under the address of another team's copy.
    if trust == Trust::Baseline {
        held.remove("NET_RAW");
    }
    Ok(held)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn names_change_the_default_after_all() {
        let held = |context: Value, trust| of(&json!({"securityContext": context}), trust, &ALL.into());
        let changed = |change: Value| held(json!({"capabilities": change}), Trust::Privileged);
        assert_eq!(changed(json!({})), Ok(DEFAULT.into()));
        assert_eq!(changed(json!({"drop": ["all"], "add": ["CAP_SYS_TIME"]})), Ok(["SYS_TIME"].into()));
        assert_eq!(changed(json!({"add": ["ALL"], "drop": ["BPF"]})).unwrap().len(), ALL.len() - 1);
        assert!(changed(json!({"drop": ["NET_RAV"]})).is_err());
        assert_eq!(held(json!({"privileged": true}), Trust::Privileged), Ok(ALL.into()));
        assert!(!held(json!({}), Trust::Baseline).unwrap().contains("NET_RAW"));
    }
}
