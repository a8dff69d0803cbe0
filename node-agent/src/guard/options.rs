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
        "{0:?} is not an option of the guard; expected --state, --node, --idle-millis, --cri, --standby, --user or --shim"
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
        Self { state_folder, node, shim_command, cri: None, standby: false, idle_after, user: None }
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
        if let Some(socket) = &self.cri {
            args.extend(["--cri".into(), socket.clone().into()]);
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

    /// Reads `--state DIR --node NAME [--idle-millis N] [--standby] [--user ID]`, then `--cri SOCKET` or
    /// `--shim PROGRAM [--shim ARG]…`.
    ///
    /// # Errors
    /// [`OptionsError`] names the option.
    pub fn parse(args: impl IntoIterator<Item = OsString>) -> Result<Self, OptionsError> {
        let (mut state, mut node, mut idle, mut shim) = (None, None, Duration::from_secs(10), Vec::new());
        let (mut cri, mut standby, mut user) = (None, false, None);
        let mut args = args.into_iter();
        while let Some(option) = args.next() {
            match option.to_str() {
                Some("--state") => state = args.next(),
                Some("--node") => node = args.next().and_then(|node| node.into_string().ok()),
                Some("--cri") => cri = Some(args.next().ok_or(OptionsError::Value("--cri"))?.into()),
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
        if shim.is_empty() && cri.is_none() {
            return Err(OptionsError::Value("--shim"));
        }
        Ok(Self {
            state_folder: state.map(PathBuf::from).ok_or(OptionsError::Value("--state"))?,
            node: node.ok_or(OptionsError::Value("--node"))?,
            shim_command: shim,
            cri,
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
    }

    #[test]
    fn options_unknown_or_missing_are_named() {
        assert_eq!(GuardOptions::parse(["--what".into()]), Err(OptionsError::Unknown("--what".into())));
        let without_state = ["--node", "n", "--shim", "s"].map(OsString::from);
        assert_eq!(GuardOptions::parse(without_state), Err(OptionsError::Value("--state")));
    }
}
