//! Fuzz target for what a broker sends to the node that watches its topics.

/// Packets of MQTT, and the payloads of Sparkplug in them.
pub(crate) mod mqtt_broker {
    use codeco_actors::mdm::sources::{broker_samples, broker_stream};

    pub(crate) fn run(data: &[u8]) {
        broker_stream(data);
    }

    pub(crate) fn seeds() -> Vec<Vec<u8>> {
        broker_samples()
    }
}
