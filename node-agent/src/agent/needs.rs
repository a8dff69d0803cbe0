//! The things that the runtime `containers` needs on a machine, for a check before the agent first starts.

use std::path::Path;

use super::AgentConfig;

const PROGRAMS: [&str; 3] = ["containerd", "runc", "iptables"];
const PROGRAM_FOLDERS: [&str; 4] = ["/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin"];
const PLUGIN_FOLDERS: [&str; 3] = ["/usr/lib/cni", "/usr/libexec/cni", "/opt/cni/bin"];

/// Describes each thing that this machine lacks for the runtime `containers`.
pub async fn missing_for_containers(_: &AgentConfig) -> Vec<String> {
    let has =
        |folders: &[&str], name: &str| folders.iter().any(|folder| Path::new(folder).join(name).exists());
    let programs = PROGRAMS.into_iter().filter(|name| !has(&PROGRAM_FOLDERS, name));
    let plugins = (!has(&PLUGIN_FOLDERS, "ptp")).then_some("the CNI plugin ptp");
    programs.chain(plugins).map(|name| format!("{name} is missing")).collect()
}
