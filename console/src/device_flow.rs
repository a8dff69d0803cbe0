//! The device flow as `codeco login` and the console use it: at the provider, or through a hub that holds the
//! client's secret.

use std::time::Duration;

use codeco_api::{DeviceProgress, DevicePrompt, SignInView};
use codeco_fabric::clock::wall_now;
use codeco_hub::oidc;
use codeco_protocol::api::codes;

use crate::client::Client;
use crate::failure::{ExitClass, Failure};

/// The growth of the pause between two polls when the provider asks for it (RFC 8628, section 3.5).
pub(crate) const SLOW_DOWN_STEP: Duration = Duration::from_secs(5);
/// Longest pause after polls without an answer.
const BACKOFF_MAX: Duration = Duration::from_secs(60);

/// The way to the fleet's identity provider. All calls block.
pub(crate) enum DeviceFlow {
    Direct(oidc::DeviceFlow),
    ViaHub(Client),
}

/// The pauses between the polls of one flow (RFC 8628, section 3.5).
pub(crate) struct Pace {
    /// The shortest pause that the provider allows.
    interval: Duration,
    /// The pause before the next poll.
    pub(crate) pause: Duration,
}

impl Pace {
    pub(crate) fn new(interval: Duration) -> Self {
        Self { interval, pause: interval }
    }

    pub(crate) fn note(&mut self, progress: &DeviceProgress) {
        if *progress == DeviceProgress::SlowDown {
            self.interval += SLOW_DOWN_STEP;
        }
        self.pause = match progress {
            DeviceProgress::Unanswered { .. } => (self.pause * 2).min(BACKOFF_MAX).max(self.interval),
            _ => self.interval,
        };
    }
}

pub(crate) fn failed(message: impl Into<String>) -> Failure {
    Failure::new(ExitClass::Refused, codes::SIGN_IN_FAILED, message).next("no context was changed")
}

/// Asks a hub for its identity provider, with a client that has no token. Returns `None` if it has none.
pub(crate) fn settings_of(hub: &Client) -> Result<Option<SignInView>, Failure> {
    match hub.sign_in_settings() {
        Err(error) if error.body.code == codes::UNAUTHENTICATED.as_str() => Ok(None),
        answer => answer.map(Some),
    }
}

/// Returns the error for a hub without an identity provider.
pub(crate) fn not_offered() -> Failure {
    failed("this hub offers no sign-in").next("an admin adds `signIn` to the fleet's rules")
}

impl DeviceFlow {
    /// Chooses the way that `settings` name. `hub` is the hub that has given them.
    pub(crate) fn discover(settings: SignInView, hub: Client) -> Result<Self, Failure> {
        if settings.via_hub {
            return Ok(Self::ViaHub(hub));
        }
        oidc::DeviceFlow::discover(settings, None).map(Self::Direct).map_err(failed)
    }

    pub(crate) fn begin(&self) -> Result<DevicePrompt, Failure> {
        match self {
            Self::Direct(provider) => provider.begin(wall_now()).map_err(|why| {
                failed(why)
                    .next("try again, or get an ID token with another tool and pass it with --id-token")
            }),
            Self::ViaHub(hub) => hub.begin_device_flow(),
        }
    }

    pub(crate) fn poll(&self, flow: &str) -> Result<DeviceProgress, Failure> {
        match self {
            Self::Direct(provider) => provider.poll(flow, wall_now()).map_err(failed),
            Self::ViaHub(hub) => match hub.poll_device_flow(flow) {
                Err(failure) if matches!(failure.class, ExitClass::Unreachable | ExitClass::Timeout) => {
                    Ok(DeviceProgress::Unanswered { reason: failure.body.message })
                }
                answer => answer,
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pause_doubles_without_an_answer_and_stays_longer_after_slow_down() {
        use DeviceProgress::{Pending, SlowDown};
        let silent = || DeviceProgress::Unanswered { reason: String::new() };
        let mut pace = Pace::new(Duration::from_secs(5));
        let polls = [Pending, silent(), silent(), silent(), silent(), Pending, SlowDown, Pending, silent()];
        let pauses = polls.map(|progress| {
            pace.note(&progress);
            pace.pause.as_secs()
        });
        assert_eq!(pauses, [5, 10, 20, 40, 60, 5, 10, 10, 20]);
    }
}
