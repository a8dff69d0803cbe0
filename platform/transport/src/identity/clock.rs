//! The clock used to validate certificates and tokens.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use codeco_protocol::units::WallTime;
use parking_lot::Mutex;
use rustls::pki_types::UnixTime;

use super::files::{self, FileError};

/// A wall clock that shows a time before 2026 is known to be wrong.
const EARLIEST: WallTime = WallTime(1_767_225_600_000);
/// Interval between writes of the current time to disk.
const PERSIST_EVERY: Duration = Duration::from_secs(300);

/// A wall clock that never goes back before the last persisted time.
///
/// An edge node without a clock battery may boot in 1970, when expired certificates would look valid. This
/// clock therefore has a floor: a time that is known to have passed, such as the last persisted one.
///
/// While the wall clock is behind the floor, this clock returns the floor, advanced by the monotonic clock.
/// [`TrustClock::is_behind`] is then true («clock unknown»), and the real time is later than this clock's,
/// never earlier.
#[derive(Clone)]
pub struct TrustClock {
    wall: Arc<dyn Fn() -> WallTime + Send + Sync>,
    floor: Arc<Mutex<Floor>>,
    /// True if the floor advances with the monotonic clock.
    floor_advances: bool,
}

#[derive(Clone, Copy)]
struct Floor {
    at: WallTime,
    since: Instant,
}

impl TrustClock {
    /// Creates a clock over the system's wall clock, with the floor at the start of 2026.
    #[must_use]
    pub fn system() -> Self {
        Self::system_off_by(0)
    }

    /// Like `system`, but with the wall clock offset by `seconds`. For fault injection and tests.
    #[must_use]
    pub fn system_off_by(seconds: i64) -> Self {
        let clock = Self::with_source(move || {
            let since_1970 = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
            let millis = i64::try_from(since_1970.as_millis()).unwrap_or(i64::MAX);
            let shown = millis.saturating_add(seconds.saturating_mul(1_000));
            WallTime(u64::try_from(shown).unwrap_or(0))
        });
        clock.raise_floor(EARLIEST);
        Self { floor_advances: true, ..clock }
    }

    /// Creates a clock over any time source, for tests and simulators. Its floor does not advance.
    pub fn with_source(wall: impl Fn() -> WallTime + Send + Sync + 'static) -> Self {
        let floor = Floor { at: WallTime(0), since: Instant::now() };
        Self { wall: Arc::new(wall), floor: Arc::new(Mutex::new(floor)), floor_advances: false }
    }

    /// Raises the floor to `time`, so that no earlier time is returned from now on. Never lowers it.
    pub fn raise_floor(&self, time: WallTime) {
        let mut floor = self.floor.lock();
        if time > self.advanced(*floor) {
            *floor = Floor { at: time, since: Instant::now() };
        }
    }

    /// Returns the floor, advanced by the time elapsed since it was set.
    fn advanced(&self, floor: Floor) -> WallTime {
        let elapsed = if self.floor_advances { floor.since.elapsed() } else { Duration::ZERO };
        WallTime(floor.at.0.saturating_add(u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX)))
    }

    fn floor(&self) -> Floor {
        *self.floor.lock()
    }

    /// Returns the current time.
    #[must_use]
    pub fn now(&self) -> WallTime {
        // The wall clock is compared with the floor as it was set, not as advanced, so that drift between two
        // correct clocks has no effect.
        let (wall, floor) = ((self.wall)(), self.floor());
        if wall >= floor.at { wall } else { self.advanced(floor) }
    }

    /// Returns `true` if the wall clock is before the floor, so that the real time is unknown.
    #[must_use]
    pub fn is_behind(&self) -> bool {
        (self.wall)() < self.floor().at
    }

    /// Returns the time at which to validate a certificate that is valid from `not_before`. While the wall
    /// clock is behind the floor, `not_before` is assumed to have passed, because a trusted authority signed
    /// it.
    pub(super) fn validation_time(&self, not_before: WallTime) -> WallTime {
        let now = self.now();
        if self.is_behind() { now.max(not_before) } else { now }
    }
}

/// Converts a time to the type that rustls verifiers take.
pub(super) fn unix(time: WallTime) -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_millis(time.0))
}

impl Default for TrustClock {
    fn default() -> Self {
        Self::system()
    }
}

impl fmt::Debug for TrustClock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TrustClock({} ms)", self.now().0)
    }
}

/// A file that persists the current time for the next start.
#[derive(Debug)]
pub struct ClockFile {
    path: PathBuf,
    clock: TrustClock,
    began: WallTime,
    persisted: Mutex<WallTime>,
}

impl ClockFile {
    /// Reads the time stored at `path`, if any, raises the clock's floor to it, and stores the current time.
    /// Each life of a process therefore begins later than the previous one, regardless of the wall clock.
    ///
    /// # Errors
    /// [`FileError`] if the file cannot be read or written. A file without a valid number is treated as
    /// absent.
    pub fn open(path: &Path, clock: &TrustClock) -> Result<Self, FileError> {
        match files::read_private(path, 64) {
            Ok(content) => {
                let text = String::from_utf8_lossy(&content);
                match text.trim().parse::<u64>() {
                    // One millisecond more, so that this life begins after the stored time.
                    Ok(millis) => clock.raise_floor(WallTime(millis.saturating_add(1))),
                    Err(_) => tracing::warn!(path = %path.display(), "holds no valid time; it is rewritten"),
                }
            }
            Err(error) if error.is_not_found() => {}
            Err(error) => return Err(error),
        }
        let (path, clock, began) = (path.to_owned(), clock.clone(), clock.now());
        let file = Self { path, clock, began, persisted: Mutex::new(WallTime(0)) };
        file.write(began)?;
        Ok(file)
    }

    /// Returns the start time of the current life, which is later than that of any earlier one.
    #[must_use]
    pub fn began(&self) -> WallTime {
        self.began
    }

    /// Persists the current time, if a write is due.
    ///
    /// # Errors
    /// [`FileError`].
    pub fn persist_if_due(&self) -> Result<(), FileError> {
        let now = self.clock.now();
        let persisted_at = *self.persisted.lock();
        let interval = u64::try_from(PERSIST_EVERY.as_millis()).unwrap_or(u64::MAX);
        if now.0 >= persisted_at.0.saturating_add(interval) { self.write(now) } else { Ok(()) }
    }

    fn write(&self, now: WallTime) -> Result<(), FileError> {
        files::write_private(&self.path, now.0.to_string().as_bytes())?;
        *self.persisted.lock() = now;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clock_behind_its_floor_returns_the_floor() {
        let clock = TrustClock::with_source(|| WallTime(1_000));
        assert_eq!((clock.now(), clock.is_behind()), (WallTime(1_000), false));
        clock.raise_floor(WallTime(5_000));
        clock.raise_floor(WallTime(2_000));
        assert_eq!((clock.now(), clock.is_behind()), (WallTime(5_000), true));
        assert_eq!(unix(clock.now()).as_secs(), 5);
    }

    #[test]
    fn clock_in_1970_advances_from_its_floor_and_trusts_signed_dates() {
        // An offset of 127 years puts the wall clock at its minimum, 1970.
        let clock = TrustClock::system_off_by(-4_000_000_000);
        assert!(clock.is_behind());
        let first = clock.now();
        assert!(first >= EARLIEST);
        while clock.now() == first {
            std::thread::yield_now();
        }
        assert!(clock.now() > first, "time passes");
        let not_before = WallTime(EARLIEST.0 + 1_000_000_000);
        assert_eq!(clock.validation_time(not_before), not_before);
        let correct = TrustClock::with_source(|| WallTime(1_000));
        assert_eq!(
            correct.validation_time(not_before),
            WallTime(1_000),
            "a known clock is not put forward by anybody"
        );
    }

    #[test]
    fn life_with_a_slow_start_still_precedes_the_next() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("time");
        let first = TrustClock::with_source({
            let ticks = std::sync::atomic::AtomicU64::new(9_000);
            move || WallTime(ticks.fetch_add(100, std::sync::atomic::Ordering::Relaxed))
        });
        let first = ClockFile::open(&path, &first).unwrap();
        let second = ClockFile::open(&path, &TrustClock::with_source(|| WallTime(10))).unwrap();
        assert!(first.began() < second.began(), "{:?} {:?}", first.began(), second.began());
    }

    #[test]
    fn lives_begin_in_order_regardless_of_the_wall_clock() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("time");
        let first = TrustClock::with_source(|| WallTime(9_000));
        ClockFile::open(&path, &first).unwrap();
        let second = TrustClock::with_source(|| WallTime(10));
        ClockFile::open(&path, &second).unwrap();
        assert_eq!(second.now(), WallTime(9_001));
        assert!(second.is_behind());
        files::write_private(&path, b"nonsense").unwrap();
        let third = TrustClock::with_source(|| WallTime(20));
        ClockFile::open(&path, &third).unwrap();
        assert_eq!(third.now(), WallTime(20), "what is no time is told and noted anew");
    }
}
