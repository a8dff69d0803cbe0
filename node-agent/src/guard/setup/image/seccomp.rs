//! The filter of a container's system calls (core/v1 `SeccompProfile`; «Seccomp» in the OCI runtime spec's
//! config-linux.md).
//!
//! `RuntimeDefault` is a list of refusals. The kernel itself refuses mounts, modules, clocks and the like to a container
//! without the capability, so the list has only calls that need none, and that open parts of the kernel which no
//! namespace divides or which a service has no use for.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use codeco_protocol::api::SeccompProfile;
use rustix::io::Errno;
use rustix::thread::UnshareFlags;
use serde_json::{Value, json};

use super::super::user::field;
use super::capabilities::{Capabilities, is_privileged};

/// The folder in the agent's state with the profiles of the type `Localhost`.
const FOLDER: &str = "seccomp";
const PROFILE_LEN_MAX: u64 = 1 << 20;
const ADMIN: &str = "SYS_ADMIN";

/// Calls that fail with `EPERM`, unless the container has one of the capabilities.
struct Refusal {
    calls: &'static [&'static str],
    unless: &'static [&'static str],
}

const REFUSALS: [Refusal; 7] = [
    // Keys belong to a user id, which the container shares with the node and with other containers.
    Refusal { calls: &["add_key", "keyctl", "request_key"], unless: &[] },
    // The operations of a ring bypass this filter.
    Refusal { calls: &["io_uring_enter", "io_uring_register", "io_uring_setup"], unless: &[] },
    // It runs the caller's code in the kernel.
    Refusal { calls: &["bpf"], unless: &["BPF", ADMIN] },
    // Counters of the processor tell of other programs' work.
    Refusal { calls: &["perf_event_open"], unless: &["PERFMON", ADMIN] },
    // The kernel's log is the whole node's.
    Refusal { calls: &["syslog"], unless: &["SYSLOG", ADMIN] },
    // It can halt the kernel in the middle of a call, which turns a race into an exploit.
    Refusal { calls: &["userfaultfd"], unless: &["SYS_PTRACE"] },
    // These are obsolete, so their code gets little care.
    Refusal { calls: &["_sysctl", "sysfs", "uselib", "ustat", "vm86", "vm86old"], unless: &[] },
];

/// The conventions of calls that this processor's kernel accepts. The filter kills a program that uses another.
const ARCHITECTURES: &[&str] = if cfg!(target_arch = "x86_64") {
    &["SCMP_ARCH_X86_64", "SCMP_ARCH_X86", "SCMP_ARCH_X32"]
} else if cfg!(target_arch = "aarch64") {
    &["SCMP_ARCH_AARCH64", "SCMP_ARCH_ARM"]
} else {
    &[]
};
/// The position of the flags among the arguments of clone(2).
const CLONE_FLAGS_INDEX: usize = if cfg!(target_arch = "s390x") { 1 } else { 0 };

/// Returns the container's filter, or `None` if it gets none. `unnamed` applies if the pod names no profile.
pub(super) fn of(
    pod: &Value,
    container: &Value,
    unnamed: SeccompProfile<'_>,
    held: &Capabilities,
    node_folder: &Path,
) -> Result<Option<Value>, String> {
    let named = field(pod, container, "seccompProfile").unwrap_or(&Value::Null);
    let profile = if named.is_null() { Some(unnamed) } else { SeccompProfile::of(named) };
    let profile = profile.ok_or(
        "securityContext.seccompProfile: expected the type RuntimeDefault, Unconfined, or Localhost with a \
         relative localhostProfile",
    )?;
    match profile {
        // As in Kubernetes, no profile holds for a privileged container.
        _ if is_privileged(container) => Ok(None),
        SeccompProfile::Unconfined => Ok(None),
        SeccompProfile::RuntimeDefault => Ok(Some(runtime_default(held))),
        SeccompProfile::Localhost(name) => {
            let file = node_folder.join(FOLDER).join(name);
            read(&file).map(Some).map_err(|error| match error.kind() {
                io::ErrorKind::NotFound => format!("seccompProfile: this node has no {}", file.display()),
                _ => format!("seccompProfile: {}: {error}", file.display()),
            })
        }
    }
}

fn read(file: &Path) -> io::Result<Value> {
    let mut bytes = Vec::new();
    File::open(file)?.take(PROFILE_LEN_MAX).read_to_end(&mut bytes)?;
    let profile: Value = serde_json::from_slice(&bytes)?;
    // runc would take a profile without it for none.
    if profile["defaultAction"].as_str().is_none_or(str::is_empty) {
        return Err(io::Error::other("it has no defaultAction"));
    }
    Ok(profile)
}

fn runtime_default(held: &Capabilities) -> Value {
    let applies = |refusal: &&Refusal| !refusal.unless.iter().any(|name| held.contains(name));
    let mut rules: Vec<Value> =
        REFUSALS.iter().filter(applies).map(|refusal| failing(refusal.calls, Errno::PERM)).collect();
    if !held.contains(ADMIN) {
        // A new user namespace grants all capabilities in it, and so opens the code behind them.
        rules.push(without_new_users("unshare", 0));
        rules.push(without_new_users("clone", CLONE_FLAGS_INDEX));
        // A filter cannot read the flags of this call. With this error, C libraries fall back to `clone`.
        rules.push(failing(&["clone3"], Errno::NOSYS));
    }
    json!({ "defaultAction": "SCMP_ACT_ALLOW", "architectures": ARCHITECTURES, "syscalls": rules })
}

fn failing(calls: &[&str], error: Errno) -> Value {
    json!({ "names": calls, "action": "SCMP_ACT_ERRNO", "errnoRet": error.raw_os_error() })
}

fn without_new_users(call: &str, flags_index: usize) -> Value {
    let flag = UnshareFlags::NEWUSER.bits();
    let mut rule = failing(&[call], Errno::PERM);
    rule["args"] =
        json!([{ "index": flags_index, "op": "SCMP_CMP_MASKED_EQ", "value": flag, "valueTwo": flag }]);
    rule
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn spec(profile: &Value) -> Value {
        json!({"securityContext": {"seccompProfile": profile}})
    }

    #[test]
    fn container_goes_before_its_pod_and_capabilities_lift_refusals() {
        let pod = spec(&json!({"type": "RuntimeDefault"}));
        let filter = |container: Value, held: Capabilities| {
            of(&pod, &container, SeccompProfile::Unconfined, &held, Path::new("/"))
                .unwrap()
                .map(|filter| filter.to_string())
        };
        assert!(filter(json!({}), [].into()).unwrap().contains("unshare"));
        let of_admin = filter(json!({}), [ADMIN].into()).unwrap();
        assert!(of_admin.contains("keyctl") && !of_admin.contains("unshare") && !of_admin.contains("bpf"));
        assert_eq!(filter(spec(&json!({"type": "Unconfined"})), [].into()), None);
        assert_eq!(filter(json!({"securityContext": {"privileged": true}}), [].into()), None);
    }

    #[test]
    fn profile_of_the_node_must_exist_and_filter() {
        let state = tempfile::tempdir().unwrap();
        let pod = spec(&json!({"type": "Localhost", "localhostProfile": "own.json"}));
        let filter = || of(&pod, &json!({}), SeccompProfile::Unconfined, &Capabilities::new(), state.path());
        assert!(filter().unwrap_err().contains("this node has no"));
        fs::create_dir(state.path().join(FOLDER)).unwrap();
        fs::write(state.path().join("seccomp/own.json"), "{}").unwrap();
        assert!(filter().unwrap_err().contains("no defaultAction"));
    }
}
