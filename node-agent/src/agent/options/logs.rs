//! The options for the logs of containers.

use codeco_fabric::process::ConfigError;
use codeco_protocol::api::Quantity as _;
use codeco_protocol::units::Bytes;

use super::values::invalid_value;
use super::{AgentOptions, RuntimeKind};
use crate::guard::logs::LogSettings;

pub(super) fn settings(options: &AgentOptions) -> Result<LogSettings, ConfigError> {
    let text = options.log_size.as_deref().unwrap_or("4Mi");
    let size = Bytes::parse_quantity(text).ok().filter(|size| (64 << 10..=256 << 20).contains(&size.0));
    let size = size.ok_or_else(|| invalid_value("log-size", text, "64Ki to 256Mi"))?;
    if options.runtime == Some(RuntimeKind::Kubernetes) {
        if options.log_size.is_some() {
            return Err(invalid_value("log-size", text, "none, because the kubelet keeps the logs of pods"));
        }
        if options.log_to_journald {
            return Err(invalid_value(
                "log-to-journald",
                "true",
                "false, because the kubelet keeps the logs of pods",
            ));
        }
    }
    let socket = || options.journald_socket.clone().unwrap_or_else(|| "/run/systemd/journal/socket".into());
    Ok(LogSettings { size_bytes: size.0, journald: options.log_to_journald.then(socket) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn size_out_of_range_or_for_pods_is_refused() {
        let size_of = |text: &str, runtime| {
            let options =
                AgentOptions { log_size: Some(text.to_owned()), runtime, ..AgentOptions::default() };
            settings(&options).ok().map(|settings| settings.size_bytes)
        };
        assert_eq!(size_of("10Mi", None), Some(10 << 20));
        assert_eq!([size_of("10", None), size_of("1Gi", None), size_of("much", None)], [None; 3]);
        assert_eq!(size_of("10Mi", Some(RuntimeKind::Kubernetes)), None);
    }
}
