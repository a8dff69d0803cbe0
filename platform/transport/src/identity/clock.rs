//! The clock used to validate certificates and tokens.
//!
//! An edge machine may boot with any date. Its wall clock alone therefore neither revives an expired certificate nor
//! expires a valid one: expiry is checked against a *floor*, a time that is known to have passed. The floor advances
//! with the monotonic clock, and follows a jump of the wall clock only once a hub and a node agree on the time.

use std::fmt;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use codeco_protocol::units::WallTime;
use parking_lot::Mutex;
use rustls::pki_types::UnixTime;

use super::ca::Validity;
use super::files::{self, FileError};

/// A wall clock that shows a time before 2026 is known to be wrong.
const EARLIEST: WallTime = WallTime(1_767_225_600_000);
/// Interval between writes of the floor to disk.
const PERSIST_EVERY_MS: u64 = 300_000;
/// Largest difference at which two clocks agree. It exceeds the write interval, so that a reboot is no jump.
const TOLERANCE_MS: u64 = 600_000;

/// A wall clock that never goes back before its floor. While the wall clock is behind, it returns the floor.
#[derive(Clone)]
pub struct TrustClock {
    wall: Arc<dyn Fn() -> WallTime + Send + Sync>,
    state: Arc<Mutex<State>>,
    /// True if readings advance with the monotonic clock.
    is_monotonic: bool,
}

#[derive(Clone, Copy)]
struct State {
    floor: Reading,
    /// True if the floor was kept from an earlier start. Otherwise there is nothing to measure a jump against.
    is_floor_kept: bool,
    /// The clock of the last peer that can confirm ours: a hub for a node, and a node for a hub.
    witness: Option<(Reading, Witness)>,
}

/// A time, and the moment at which it was read.
#[derive(Clone, Copy)]
struct Reading {
    at: WallTime,
    since: Instant,
}

impl Reading {
    fn of(at: WallTime) -> Self {
        Self { at, since: Instant::now() }
    }
}

/// The place of a peer that tells its time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Witness {
    /// It shares our wall clock, so it cannot confirm a jump ahead.
    SameMachine,
    /// It has its own clock.
    OtherMachine,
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
        Self { is_monotonic: true, ..clock }
    }

    /// Creates a clock over any time source, for tests and simulators. Its floor does not advance.
    pub fn with_source(wall: impl Fn() -> WallTime + Send + Sync + 'static) -> Self {
        let state = State { floor: Reading::of(WallTime(0)), is_floor_kept: false, witness: None };
        Self { wall: Arc::new(wall), state: Arc::new(Mutex::new(state)), is_monotonic: false }
    }

    /// Raises the floor to `time`. Never lowers it.
    pub fn raise_floor(&self, time: WallTime) {
        let mut state = self.state.lock();
        if time > self.advanced(state.floor) {
            state.floor = Reading::of(time);
        }
    }

    /// Takes the start of this member's own certificate as the floor, if the wall clock is of no use. Otherwise it is
    /// only the claim of one clock, the issuer's.
    pub fn note_certificate(&self, validity: Validity) {
        if self.is_behind() {
            self.raise_floor(validity.not_before);
        }
    }

    fn advanced(&self, reading: Reading) -> WallTime {
        let elapsed = if self.is_monotonic { reading.since.elapsed() } else { Duration::ZERO };
        WallTime(reading.at.0.saturating_add(u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX)))
    }

    fn state(&self) -> State {
        *self.state.lock()
    }

    /// Returns the current time. It is wrong while the wall clock is ahead.
    #[must_use]
    pub fn now(&self) -> WallTime {
        // The wall clock is compared with the floor as it was set, not as advanced, so that drift between two
        // correct clocks has no effect.
        let (wall, floor) = ((self.wall)(), self.state().floor);
        if wall >= floor.at { wall } else { self.advanced(floor) }
    }

    /// Returns the latest time that is known to have passed. A certificate has expired if it ends before that.
    #[must_use]
    pub fn passed(&self) -> WallTime {
        let (now, state) = (self.now(), self.state());
        let floor = self.advanced(state.floor);
        let has_jumped = state.is_floor_kept && now.0 > floor.0.saturating_add(TOLERANCE_MS);
        if has_jumped { floor } else { now }
    }

    /// Returns `true` if the wall clock is before the floor, so that the real time is unknown.
    #[must_use]
    pub fn is_behind(&self) -> bool {
        (self.wall)() < self.state().floor.at
    }

    /// Returns the time by the witness's clock, if there is a witness.
    #[must_use]
    pub fn witnessed(&self) -> Option<WallTime> {
        self.state().witness.map(|(reading, _)| self.advanced(reading))
    }

    /// Returns the milliseconds by which the wall clock is ahead of the witness's, or behind if negative. `None` if
    /// they agree.
    #[must_use]
    pub fn skew_ms(&self) -> Option<i64> {
        let skew = (self.wall)().0.checked_signed_diff(self.witnessed()?.0)?;
        (skew.unsigned_abs() > TOLERANCE_MS).then_some(skew)
    }

    /// Returns `true` if a certificate begins well after `time`, because its issuer's clock was ahead.
    #[must_use]
    pub fn is_postdated(validity: Validity, time: WallTime) -> bool {
        validity.not_before.0 > time.0.saturating_add(TOLERANCE_MS)
    }

    /// Notes the wall clock of a peer.
    pub fn compare(&self, time: WallTime, witness: Witness) {
        self.state.lock().witness = Some((Reading::of(time), witness));
        self.follow_agreement();
    }

    /// Moves the floor to the wall clock if the witness agrees with it. That also lowers a floor that was wrong.
    fn follow_agreement(&self) {
        let (wall, state) = ((self.wall)(), self.state());
        let Some((_, witness)) = state.witness else { return };
        let floor = self.advanced(state.floor);
        let is_trusted = wall >= EARLIEST && (wall < floor || witness == Witness::OtherMachine);
        if is_trusted && self.skew_ms().is_none() && wall.0.abs_diff(floor.0) > TOLERANCE_MS {
            self.state.lock().floor = Reading::of(wall);
        }
    }

    /// Returns the time by the wall clock alone.
    pub(crate) fn wall(&self) -> WallTime {
        (self.wall)()
    }

    /// Returns the time at which to validate a chain. Its start is taken to have passed, because a trusted authority has
    /// signed it and our clock may be slow.
    pub(super) fn validation_time(&self, validity: Validity) -> WallTime {
        self.passed().max(validity.not_before)
    }

    /// Like `validation_time`, for a hub. Its chain also counts if it is valid by the wall clock, because only a hub can
    /// correct a floor that is too late.
    pub(super) fn validation_time_of_hub(&self, validity: Validity) -> WallTime {
        let wall = self.wall();
        if (validity.not_before..=validity.not_after).contains(&wall) {
            wall
        } else {
            self.validation_time(validity)
        }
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

/// The files that keep a clock's floor, and the start of the process's life, for the next start.
#[derive(Debug)]
pub struct ClockFile {
    floor_path: PathBuf,
    clock: TrustClock,
    began: WallTime,
    persisted: Mutex<WallTime>,
}

impl ClockFile {
    /// Restores the clock's floor, and stores the start of this life at `path`. Each life of a process begins later
    /// than the previous one, regardless of the wall clock.
    ///
    /// # Errors
    /// [`FileError`] if a file cannot be read, or the start cannot be written. A file without a valid number is
    /// treated as absent.
    pub fn open(path: &Path, clock: &TrustClock) -> Result<Self, FileError> {
        let floor_path = path.with_extension("floor");
        let last_life = read_time(path)?;
        // Release 0.3.0 keeps both in one file.
        let floor = read_time(&floor_path)?.or(last_life);
        clock.raise_floor(floor.unwrap_or_else(|| clock.now()));
        clock.state.lock().is_floor_kept = true;
        let began = clock.now().max(WallTime(last_life.map_or(0, |time| time.0.saturating_add(1))));
        let file = Self { floor_path, clock: clock.clone(), began, persisted: Mutex::new(WallTime(0)) };
        file.persist_if_due();
        write_time(path, began)?;
        Ok(file)
    }

    /// Returns the start time of the current life, which is later than that of any earlier one.
    #[must_use]
    pub fn began(&self) -> WallTime {
        self.began
    }

    /// Persists the floor, if a write is due. After a failure, the next start only has an earlier floor.
    pub fn persist_if_due(&self) {
        self.clock.follow_agreement();
        let (passed, mut persisted) = (self.clock.passed(), self.persisted.lock());
        if passed.0.abs_diff(persisted.0) < PERSIST_EVERY_MS {
            return;
        }
        *persisted = passed;
        if let Err(error) = write_time(&self.floor_path, passed) {
            tracing::warn!(%error, "the time is not saved");
        }
    }
}

fn read_time(path: &Path) -> Result<Option<WallTime>, FileError> {
    let content = match files::read_private(path, 64) {
        Err(error) if error.is_not_found() => return Ok(None),
        content => content?,
    };
    let time = String::from_utf8_lossy(&content).trim().parse().map(WallTime);
    Ok(time
        .inspect_err(|_| tracing::warn!(path = %path.display(), "holds no valid time; it is rewritten"))
        .ok())
}

/// Replaces the file. On a full disk it is overwritten, which needs no new block.
fn write_time(path: &Path, time: WallTime) -> Result<(), FileError> {
    let text = time.0.to_string();
    let overwrite = || {
        let mut file = std::fs::OpenOptions::new().write(true).open(path)?;
        file.write_all(text.as_bytes())?;
        file.set_len(text.len() as u64)?;
        file.sync_all()
    };
    files::write_private(path, text.as_bytes()).or_else(|error| overwrite().map_err(|_| error))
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
        let validity = Validity { not_before, not_after: WallTime(not_before.0 + DAY) };
        assert_eq!(clock.validation_time(validity), not_before);
    }

    const DAY: u64 = 86_400_000;

    fn day(number: u64) -> WallTime {
        WallTime(EARLIEST.0 + number * DAY)
    }

    fn boot(folder: &tempfile::TempDir, wall: WallTime) -> (TrustClock, ClockFile) {
        let clock = TrustClock::with_source(move || wall);
        let file = ClockFile::open(&folder.path().join("time"), &clock).unwrap();
        (clock, file)
    }

    #[test]
    fn jump_ahead_counts_only_once_another_machine_agrees() {
        let folder = tempfile::tempdir().unwrap();
        boot(&folder, day(1));
        let (clock, file) = boot(&folder, day(30));
        assert_eq!((clock.now(), clock.passed()), (day(30), day(1)));
        clock.compare(day(2), Witness::OtherMachine);
        assert_eq!(clock.skew_ms(), Some(i64::try_from(28 * DAY).unwrap()));
        clock.compare(day(30), Witness::SameMachine);
        file.persist_if_due();

        let (clock, later) = boot(&folder, day(3));
        assert_eq!((clock.is_behind(), clock.passed()), (false, day(1)));
        assert!(later.began() > file.began());
        clock.compare(day(3), Witness::OtherMachine);
        later.persist_if_due();
        assert_eq!((clock.passed(), clock.skew_ms()), (day(3), None));
        assert_eq!(boot(&folder, WallTime(0)).0.passed(), day(3));
    }

    #[test]
    fn only_a_hub_corrects_a_floor_that_an_earlier_release_has_stored_too_late() {
        let folder = tempfile::tempdir().unwrap();
        write_time(&folder.path().join("time"), day(30)).unwrap();
        let (clock, _file) = boot(&folder, day(2));
        let validity = Validity { not_before: day(1), not_after: day(3) };
        assert_eq!(clock.validation_time(validity), day(30));
        assert_eq!(clock.validation_time_of_hub(validity), day(2));
        clock.compare(day(2), Witness::SameMachine);
        assert_eq!((clock.is_behind(), clock.passed()), (false, day(2)));
    }

    #[test]
    fn two_clocks_in_1970_do_not_lower_the_floor() {
        let folder = tempfile::tempdir().unwrap();
        boot(&folder, day(5));
        let (clock, _file) = boot(&folder, WallTime(9));
        clock.compare(WallTime(9), Witness::OtherMachine);
        assert_eq!(clock.validation_time_of_hub(Validity { not_before: day(1), not_after: day(2) }), day(5));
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
        assert_eq!(ClockFile::open(&path, &second).unwrap().began(), WallTime(9_001));
        assert!(second.is_behind());
        files::write_private(&path, b"nonsense").unwrap();
        let third = TrustClock::with_source(|| WallTime(20));
        ClockFile::open(&path, &third).unwrap();
        assert_eq!(third.now(), WallTime(20), "what is no time is told and noted anew");
    }
}
