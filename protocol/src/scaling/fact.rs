//! The fact in which a lead tells of its scalers. It has no loads, and changes only with a problem or at zero.

use crate::api::{ScalingFault, ScalingProblem};
use crate::channels::ServiceKey;
use crate::extension::{Content, numbers};
use crate::splitmix;

/// Maximum number of services of one cluster that may go to zero, and of the problems that its lead lists.
pub const SERVICES_LISTED_MAX: usize = 256;
/// Maximum number of problems that are listed with their message.
const MESSAGES_MAX: usize = 16;
/// Maximum length of such a message, in characters.
const MESSAGE_CHARS_MAX: usize = 300;

/// The services at zero and the problems of a lead's scalers. Each service is named by a hash.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ScalersFact {
    #[prost(fixed64, repeated, tag = "1")]
    asleep: Vec<u64>,
    #[prost(message, repeated, tag = "2")]
    problems: Vec<Listed>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
struct Listed {
    #[prost(fixed64, tag = "1")]
    service: u64,
    #[prost(enumeration = "ScalingFault", tag = "2")]
    reason: i32,
    #[prost(string, tag = "3")]
    message: String,
}

impl Content for ScalersFact {
    const NUMBER: u16 = numbers::SCALERS;
}

/// Returns a hash that is the same in every version.
#[must_use]
pub fn fingerprint(text: &str) -> u64 {
    text.bytes().fold(0, |hash, byte| splitmix::draw(&mut (hash ^ u64::from(byte))))
}

fn name_of(service: &ServiceKey) -> u64 {
    fingerprint(&format!("{}/{service}", service.namespace))
}

impl ScalersFact {
    /// Lists a service that has no ready copy in the cluster, and that a channel may wake.
    pub fn add_asleep(&mut self, service: &ServiceKey) {
        if self.asleep.len() < SERVICES_LISTED_MAX {
            self.asleep.push(name_of(service));
        }
    }

    /// Lists the problem of a service.
    pub fn add_problem(&mut self, service: &ServiceKey, problem: &ScalingProblem) {
        let chars = if self.problems.len() < MESSAGES_MAX { MESSAGE_CHARS_MAX } else { 0 };
        let message = problem.message.chars().take(chars).collect();
        if self.problems.len() < SERVICES_LISTED_MAX {
            self.problems.push(Listed { service: name_of(service), reason: problem.reason.into(), message });
        }
    }

    /// Returns `true` if any service waits to be woken.
    #[must_use]
    pub fn has_asleep(&self) -> bool {
        !self.asleep.is_empty()
    }

    /// Returns `true` if the lead wakes this service for a channel.
    #[must_use]
    pub fn is_asleep(&self, service: &ServiceKey) -> bool {
        self.asleep.contains(&name_of(service))
    }

    /// Returns the problem of a service, if it has one.
    #[must_use]
    pub fn problem_of(&self, service: &ServiceKey) -> Option<ScalingProblem> {
        let name = name_of(service);
        let listed = self.problems.iter().find(|listed| listed.service == name)?;
        let message = match listed.message.as_str() {
            "" => "`codeco get scalers` has the cause".to_owned(),
            text => text.chars().take(MESSAGE_CHARS_MAX).collect(),
        };
        Some(ScalingFault::try_from(listed.reason).unwrap_or(ScalingFault::Other).because(message))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn service(number: usize) -> ServiceKey {
        ServiceKey {
            namespace: "shop".parse().unwrap(),
            app: format!("app-{number}").parse().unwrap(),
            service: "web".parse().unwrap(),
        }
    }

    #[test]
    fn many_problems_keep_their_reasons_and_the_fact_stays_small() {
        let mut fact = ScalersFact::default();
        let problem = ScalingFault::SignalStale.because("x".repeat(5_000));
        for number in 0..SERVICES_LISTED_MAX {
            fact.add_asleep(&service(number));
            fact.add_problem(&service(number), &problem);
        }
        assert!(prost::Message::encoded_len(&fact) < 12 << 10);
        let last = service(SERVICES_LISTED_MAX - 1);
        assert!(fact.is_asleep(&last) && !fact.is_asleep(&service(SERVICES_LISTED_MAX)));
        assert_eq!(fact.problem_of(&last).unwrap().reason, ScalingFault::SignalStale);
        assert_eq!(fact.problem_of(&service(SERVICES_LISTED_MAX)), None);
    }
}
