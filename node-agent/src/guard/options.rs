//! The guard's command-line options. It needs no configuration file.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

/// Options of a guard.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GuardOptions {
    /// Folder with the guard's lock, its socket, the logs of its containers, and the uuid that marks its
    /// processes. One guard per folder.
    pub state_folder: PathBuf,
    /// The value of `CODECO_NODE` in workloads.
    pub node: String,
    /// Command line that runs [`shim`](super::shim()), the helper that starts a container's program. Not
    /// needed for pods.
    pub shim_command: Vec<OsString>,
    /// Socket of the container runtime (CRI). If set, the guard watches that runtime's pods instead of its
    /// own processes.
    pub cri: Option<PathBuf>,
    /// Further sockets that may be the container runtime's. They are tried only with `pod_uid`.
    pub other_sockets: Vec<PathBuf>,
    /// Uid of the guard's own pod. If set, the guard waits until it finds the runtime that runs this pod.
    pub pod_uid: Option<String>,
    /// Time after SIGTERM at which a guard of pods that has no successor ends them. Without it, the guard stays for
    /// as long as they run.
    pub leave_within: Option<Duration>,
    /// True if the guard waits for another guard to release the folder, and never exits when idle.
    pub standby: bool,
    /// Time after which a guard without an agent and without running replicas exits. Default 10 s.
    pub idle_after: Duration,
    /// User id that a guard started as root changes to: the agent's, because they share socket and files.
    pub user: Option<u32>,
}

/// An error in the guard's arguments.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum OptionsError {
    /// Not an option of the guard.
    #[error(
        "{0:?} is not an option of the guard; expected --state, --node, --idle-millis, --cri, --pod-uid, --leave-millis, --standby, --user or --shim"
    )]
    Unknown(OsString),
    /// The option's value is missing or not usable.
    #[error("the guard's option {0} needs a valid value")]
    Value(&'static str),
}

impl GuardOptions {
    /// Creates options with the default `idle_after`.
    #[must_use]
    pub fn new(state_folder: PathBuf, node: String, shim_command: Vec<OsString>) -> Self {
        let idle_after = Duration::from_secs(10);
        Self {
            state_folder,
            node,
            shim_command,
            cri: None,
            other_sockets: Vec::new(),
            pod_uid: None,
            leave_within: None,
            standby: false,
            idle_after,
            user: None,
        }
    }

    /// Returns the arguments that [`parse`](Self::parse) reads.
    #[must_use]
    pub fn to_args(&self) -> Vec<OsString> {
        let mut args: Vec<OsString> = vec![
            "--state".into(),
            self.state_folder.clone().into(),
            "--node".into(),
            self.node.clone().into(),
            "--idle-millis".into(),
            self.idle_after.as_millis().to_string().into(),
        ];
        for socket in self.cri.iter().chain(&self.other_sockets) {
            args.extend(["--cri".into(), socket.clone().into()]);
        }
        if let Some(uid) = &self.pod_uid {
            args.extend(["--pod-uid".into(), uid.into()]);
        }
        if let Some(span) = self.leave_within {
            args.extend(["--leave-millis".into(), span.as_millis().to_string().into()]);
        }
        if self.standby {
            args.push("--standby".into());
        }
        if let Some(user) = self.user {
            args.extend(["--user".into(), user.to_string().into()]);
        }
        for part in &self.shim_command {
            args.extend(["--shim".into(), part.clone()]);
        }
        args
    }

    /// Reads `--state DIR --node NAME [--idle-millis N] [--standby] [--user ID]`, then
    /// `--cri SOCKET [--cri SOCKET]… [--pod-uid UID] [--leave-millis N]` or `--shim PROGRAM [--shim ARG]…`.
    ///
    /// # Errors
    /// [`OptionsError`] names the option.
    pub fn parse(args: impl IntoIterator<Item = OsString>) -> Result<Self, OptionsError> {
        let (mut state, mut node, mut idle, mut shim) = (None, None, Duration::from_secs(10), Vec::new());
        let (mut sockets, mut standby, mut user) = (Vec::new(), false, None);
        let (mut pod_uid, mut leave_within) = (None, None);
        let mut args = args.into_iter();
        while let Some(option) = args.next() {
            match option.to_str() {
                Some("--state") => state = args.next(),
                Some("--node") => node = args.next().and_then(|node| node.into_string().ok()),
                Some("--cri") => {
                    sockets.push(PathBuf::from(args.next().ok_or(OptionsError::Value("--cri"))?));
                }
                Some("--pod-uid") => {
                    let uid = args.next().and_then(|uid| uid.into_string().ok());
                    pod_uid = Some(uid.ok_or(OptionsError::Value("--pod-uid"))?);
                }
                Some("--leave-millis") => {
                    let millis = args.next().and_then(|text| text.to_str()?.parse().ok());
                    leave_within =
                        Some(Duration::from_millis(millis.ok_or(OptionsError::Value("--leave-millis"))?));
                }
                Some("--standby") => standby = true,
                Some("--user") => {
                    // The largest id means «no change» to setresuid(2).
                    let id = args.next().and_then(|text| text.to_str()?.parse().ok());
                    user = Some(id.filter(|id| *id != u32::MAX).ok_or(OptionsError::Value("--user"))?);
                }
                Some("--shim") => shim.push(args.next().ok_or(OptionsError::Value("--shim"))?),
                Some("--idle-millis") => {
                    let millis = args.next().and_then(|text| text.to_str()?.parse().ok());
                    idle = Duration::from_millis(millis.ok_or(OptionsError::Value("--idle-millis"))?);
                }
                _ => return Err(OptionsError::Unknown(option)),
            }
        }
        if shim.is_empty() && sockets.is_empty() {
            return Err(OptionsError::Value("--shim"));
        }
        // Only its own pod tells a guard which of several runtimes is the kubelet's.
        if sockets.len() > 1 && pod_uid.is_none() {
            return Err(OptionsError::Value("--pod-uid"));
        }
        let mut sockets = sockets.into_iter();
        Ok(Self {
            state_folder: state.map(PathBuf::from).ok_or(OptionsError::Value("--state"))?,
            node: node.ok_or(OptionsError::Value("--node"))?,
            shim_command: shim,
            cri: sockets.next(),
            other_sockets: sockets.collect(),
            pod_uid,
            leave_within,
            standby,
            idle_after: idle,
            user,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_written_as_arguments_are_read_back() {
        let options =
            GuardOptions::new("a b/c".into(), "edge-1".into(), vec!["codeco".into(), "shim".into()]);
        assert_eq!(GuardOptions::parse(options.to_args()).unwrap(), options);
        let for_pods =
            GuardOptions { cri: Some("/run/c.sock".into()), standby: true, user: Some(7), ..options };
        assert_eq!(GuardOptions::parse(for_pods.to_args()).unwrap(), for_pods);
        let in_a_pod = GuardOptions {
            other_sockets: vec!["/run/d.sock".into()],
            pod_uid: Some("u".into()),
            leave_within: Some(Duration::from_secs(25)),
            ..for_pods
        };
        assert_eq!(GuardOptions::parse(in_a_pod.to_args()).unwrap(), in_a_pod);
        let undecidable = GuardOptions { pod_uid: None, ..in_a_pod };
        assert_eq!(GuardOptions::parse(undecidable.to_args()), Err(OptionsError::Value("--pod-uid")));
    }

    #[test]
    fn options_unknown_or_missing_are_named() {
        assert_eq!(GuardOptions::parse(["--what".into()]), Err(OptionsError::Unknown("--what".into())));
        let without_state = ["--node", "n", "--shim", "s"].map(OsString::from);
        assert_eq!(GuardOptions::parse(without_state), Err(OptionsError::Value("--state")));
    }
}
