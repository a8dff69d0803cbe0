//! The intervals of a learner. They follow the length of an hour, within bounds that keep a time-lapse cheap.

use codeco_protocol::units::Micros;

/// Samples in one hour.
const SAMPLES_PER_HOUR: u64 = 60;
/// The shortest interval between samples, unless an hour is shorter.
const SAMPLE_MIN: Micros = Micros::from_millis(250);
/// The longest interval between looks at a node that has trimmed copies.
const WATCH_MAX: Micros = Micros::from_secs(2);
/// The shortest interval between the regular messages of a learner.
const SHARE_MIN: Micros = Micros::from_secs(1);

/// The intervals for one length of an hour.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pace {
    /// Length of an hour, in milliseconds.
    pub hour_ms: u32,
}

impl Pace {
    /// An hour.
    #[must_use]
    pub fn hour(self) -> Micros {
        Micros::from_millis(self.hour_ms.into())
    }

    /// The span of one sample of a profile: a minute in real time.
    #[must_use]
    pub fn sample(self) -> Micros {
        Micros(self.hour().0 / SAMPLES_PER_HOUR).max(SAMPLE_MIN).min(self.hour())
    }

    /// The interval between looks at a node that has trimmed copies.
    #[must_use]
    pub fn watch(self) -> Micros {
        self.sample().min(WATCH_MAX)
    }

    /// The interval at which profiles are sent and saved.
    #[must_use]
    pub fn share(self) -> Micros {
        self.hour().max(SHARE_MIN)
    }
}
