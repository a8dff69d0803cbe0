//! The broker of a class at one node.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use codeco_protocol::sources::Mqtt;

use crate::mdm::sources::endpoint::host_and_port;

// The ports that IANA has registered (MQTT 3.1.1, section 4.2).
const PLAIN_PORT: u16 = 1883;
const TLS_PORT: u16 = 8883;

/// The address of a broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Broker {
    /// A name, or an address without brackets.
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) is_tls: bool,
}

impl Broker {
    /// Returns the broker of a class whose label has been applied, or why there is none.
    pub(super) fn new(mqtt: &Mqtt) -> Result<Self, String> {
        let Some((host, port)) = host_and_port(&mqtt.broker) else {
            let key = mqtt.broker_label.as_deref().unwrap_or_default();
            // The value is not shown, because it may be a URL with a password.
            return Err(format!(
                "the label {key} of the node or its cluster must be HOST, HOST:PORT or HOST_PORT"
            ));
        };
        let usual_port = if mqtt.tls { TLS_PORT } else { PLAIN_PORT };
        Ok(Self { host: host.to_owned(), port: port.unwrap_or(usual_port), is_tls: mqtt.tls })
    }

    /// Returns `HOST:PORT`.
    pub(super) fn authority(&self) -> String {
        let Self { host, port, .. } = self;
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
    }

    /// Returns the address of a source.
    pub(super) fn address(&self, topic: &str) -> String {
        let scheme = if self.is_tls { "mqtts" } else { "mqtt" };
        format!("{scheme}://{}/{topic}", self.authority())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(broker: &str) -> Result<String, String> {
        let mqtt = Mqtt {
            broker: broker.to_owned(),
            broker_label: Some("broker".to_owned()),
            topic: "t".to_owned(),
            sparkplug: false,
            tls: true,
            credentials: None,
        };
        Broker::new(&mqtt).map(|broker| broker.address("t"))
    }

    #[test]
    fn broker_is_read_as_a_label_can_hold_it() {
        for (broker, expected) in [
            ("b:2", "mqtts://b:2/t"),
            ("10.0.0.9_2", "mqtts://10.0.0.9:2/t"),
            ("my_broker", "mqtts://my_broker:8883/t"),
            ("[fd00::1]:1", "mqtts://[fd00::1]:1/t"),
        ] {
            assert_eq!(address(broker).as_deref(), Ok(expected));
        }
    }

    #[test]
    fn missing_or_wrong_label_is_named_without_its_value() {
        for wrong in ["", "b:99999", "mqtt://me:hunter2@b:2"] {
            let problem = address(wrong).unwrap_err();
            assert!(problem.contains("label broker") && !problem.contains("hunter2"), "{problem}");
        }
    }
}
