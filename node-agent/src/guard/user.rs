//! The change from root to the agent's user. Kubernetes gives effective capabilities to root alone, so the
//! chart starts the guard as root, and the guard keeps those that it needs to kill other users' processes.

use rustix::process::Uid;
use rustix::thread::{
    CapabilitySet, CapabilitySets, capabilities, set_capabilities, set_keep_capabilities, set_thread_res_uid,
};

/// `KILL` signals a pod's processes. The other two read their marks in `/proc/PID/environ`, which checks the
/// file's mode and the right to trace (proc_pid_environ(5)).
const KEPT: CapabilitySet =
    CapabilitySet::KILL.union(CapabilitySet::SYS_PTRACE).union(CapabilitySet::DAC_READ_SEARCH);

/// Changes the user of the calling thread, which must be the only one.
pub(super) fn change_to(id: u32) -> rustix::io::Result<()> {
    let user = Uid::from_raw(id);
    set_keep_capabilities(true)?;
    set_thread_res_uid(user, user, user)?;
    let kept = capabilities(None)?.permitted & KEPT;
    set_capabilities(
        None,
        CapabilitySets { effective: kept, permitted: kept, inheritable: CapabilitySet::empty() },
    )
}
