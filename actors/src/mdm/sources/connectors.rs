//! The connector of each kind of class.

use codeco_protocol::sources::Connector;

use super::job::Job;

/// Watches the job's class until the future is dropped.
///
/// # Errors
/// The reason why the connector cannot go on, for users.
pub(super) async fn run(job: Job) -> Result<(), String> {
    match job.class.connector.clone() {
        Connector::Sysfs(_) | Connector::Folder | Connector::Resource(_) | Connector::Labels(_) => {
            Err("this agent has no such connector".to_owned())
        }

        Connector::Mqtt(mqtt) => super::mqtt::run(job, mqtt).await,
        Connector::Probe(probe) => super::probe::run(job, probe).await,
    }
}
