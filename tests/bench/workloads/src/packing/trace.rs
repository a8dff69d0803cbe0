//! Reads a trace: `usage/NAME-cpu.csv`, `usage/NAME-memory.csv`, and `usage/NAME-requests.csv` if there is one.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use codeco_protocol::text::{cells, decimal, read_file};
use codeco_protocol::units::{Bytes, MilliCpu};
use codeco_protocol::usage::{MIB, Use};

const FILE_BYTES_MAX: usize = 1 << 30;
/// Maximum number of steps times services, gaps included.
const SAMPLES_MAX: usize = 1 << 27;
/// The largest amount, in millicores or mebibytes, and the last minute.
const NUMBER_MAX: u32 = 100_000_000;
const DAY_MINUTES: usize = 24 * 60;
/// Days from which the rules learn.
pub(super) const HISTORY_DAYS: usize = 7;
/// A trace without requests counts in thousandths of a nominal size, which each service requests. It gets real
/// units, because the rules have minimums in them.
const NOMINAL_MILLICORES: u32 = 4_000;
const NOMINAL_MEBIBYTES: u32 = 16 * 1_024;

/// An error in the content of a file.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// The first line is not the expected one.
    #[error("the first line must name the columns: {0}")]
    Header(&'static str),
    /// A line has more or fewer cells than the header.
    #[error("line {line} has {found} cells, and the first line has {expected}")]
    Cells {
        /// The line number, from 1.
        line: usize,
        /// Its cells.
        found: usize,
        /// The header's cells.
        expected: usize,
    },
    /// A cell is no number, or out of range.
    #[error("line {line}: {column} is {text:?}, which is not a number from 0 to {NUMBER_MAX}")]
    NoNumber {
        /// The line number, from 1.
        line: usize,
        /// The column's name.
        column: String,
        /// The cell's content.
        text: String,
    },
    /// The minutes fall, repeat, or leave their steps.
    #[error("line {0}: the minutes must rise in whole steps of one length, which divides an hour")]
    Minute(usize),
    /// There is no day to judge.
    #[error("it covers {0} whole days; a replay needs seven to learn from and one to judge")]
    Short(usize),
    /// The trace would not fit in memory.
    #[error("its steps times its services exceed {SAMPLES_MAX}")]
    Large,
    /// A service has only gaps.
    #[error("the column {0} has no value")]
    EmptyColumn(String),
    /// A name is used twice.
    #[error("the service {0} appears twice")]
    Twice(String),
    /// A service of the file of CPU is missing in another.
    #[error("it lacks the service {0}")]
    NoService(String),
    /// The files of CPU and memory cover different times.
    #[error("its first minute, its step or its number of days differs from that of the file of CPU")]
    OtherTimes,
}

/// An error in reading a trace.
#[derive(Debug, thiserror::Error)]
pub enum TraceError {
    /// A file is missing or is not text.
    #[error("{}: {source}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// A file's content is invalid.
    #[error("{}: {fault}", path.display())]
    Text {
        /// The file.
        path: PathBuf,
        /// The error in the content.
        fault: Fault,
    },
}

/// One resource of one service in each step, in millicores or mebibytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Series {
    /// A gap repeats the value before it, or the first one.
    filled: Vec<u32>,
    is_known: Vec<bool>,
}

impl Series {
    /// Returns `None` if there are only gaps.
    pub(super) fn new(samples: &[Option<u32>]) -> Option<Self> {
        let mut last = samples.iter().find_map(|sample| *sample)?;
        let fill = |sample: &Option<u32>| {
            last = sample.unwrap_or(last);
            last
        };
        let filled = samples.iter().map(fill).collect();
        Some(Self { filled, is_known: samples.iter().map(Option::is_some).collect() })
    }

    /// Returns the measurement of a step, which is all that a rule may learn from.
    pub(super) fn at(&self, step: usize) -> Option<u32> {
        self.is_known[step].then(|| self.filled[step])
    }

    /// Returns a value for every step, as the sum of a node needs one.
    pub(super) fn filled(&self, steps: Range<usize>) -> &[u32] {
        &self.filled[steps]
    }

    fn scale_thousandths(&mut self, whole: u32) {
        for value in &mut self.filled {
            let scaled = (u64::from(*value) * u64::from(whole)).div_ceil(1_000);
            *value = u32::try_from(scaled).unwrap_or(u32::MAX);
        }
    }
}

/// A service with one replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Service {
    pub(super) name: String,
    pub(super) request: Use,
    pub(super) cpu: Series,
    pub(super) memory: Series,
}

/// The requests of some services, and their use over at least eight days.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Trace {
    pub(super) step_minutes: usize,
    pub(super) days: usize,
    pub(super) services: Vec<Service>,
}

pub(super) fn amounts(millicores: u32, mebibytes: u32) -> Use {
    Use { cpu: MilliCpu(millicores.into()), memory: Bytes(u64::from(mebibytes) * MIB) }
}

impl Trace {
    /// Reads the trace `name` from a folder of public data.
    ///
    /// # Errors
    /// Fails if a file is missing or invalid.
    pub fn read(data: &Path, name: &str) -> Result<Self, TraceError> {
        Self::read_with(data, name, |path| read_file(path, FILE_BYTES_MAX))
    }

    pub(super) fn read_with(
        data: &Path,
        name: &str,
        read: impl Fn(&Path) -> io::Result<String>,
    ) -> Result<Self, TraceError> {
        let path_of = |kind: &str| data.join(format!("usage/{name}-{kind}.csv"));
        let unread = |kind: &str, source| TraceError::File { path: path_of(kind), source };
        let invalid = |kind: &str, fault| TraceError::Text { path: path_of(kind), fault };
        let read_use = |kind: &str| {
            let text = read(&path_of(kind)).map_err(|source| unread(kind, source))?;
            parse_use(&text).map_err(|fault| invalid(kind, fault))
        };
        let cpu = read_use("cpu")?;
        let mut memory = read_use("memory")?;
        if cpu.times != memory.times {
            return Err(invalid("memory", Fault::OtherTimes));
        }
        let requests = match read(&path_of("requests")) {
            Ok(text) => Some(parse_requests(&text).map_err(|fault| invalid("requests", fault))?),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(source) => return Err(unread("requests", source)),
        };
        let Times { step_minutes, days, .. } = cpu.times;
        let mut services = Vec::new();
        for (name, mut cpu) in cpu.by_service {
            let missing_in = |kind: &str| invalid(kind, Fault::NoService(name.clone()));
            let mut memory = memory.by_service.remove(&name).ok_or_else(|| missing_in("memory"))?;
            let request = if let Some(requests) = &requests {
                *requests.get(&name).ok_or_else(|| missing_in("requests"))?
            } else {
                cpu.scale_thousandths(NOMINAL_MILLICORES);
                memory.scale_thousandths(NOMINAL_MEBIBYTES);
                amounts(NOMINAL_MILLICORES, NOMINAL_MEBIBYTES)
            };
            services.push(Service { name, request, cpu, memory });
        }
        match memory.by_service.into_keys().next() {
            Some(name) => Err(invalid("cpu", Fault::NoService(name))),
            None => Ok(Self { step_minutes, days, services }),
        }
    }

    /// Returns the steps of some days.
    pub(super) fn steps(&self, days: Range<usize>) -> Range<usize> {
        let day_steps = DAY_MINUTES / self.step_minutes;
        days.start * day_steps..days.end * day_steps
    }

    /// Returns the same services as if they neither requested nor used memory.
    pub(super) fn without_memory(&self) -> Self {
        let mut trace = self.clone();
        for service in &mut trace.services {
            service.request.memory = Bytes(0);
            service.memory.filled.fill(0);
        }
        trace
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Times {
    first_minute: usize,
    step_minutes: usize,
    days: usize,
}

/// The content of a file of use.
struct UseFile {
    times: Times,
    by_service: BTreeMap<String, Series>,
}

/// Returns the cells of each line that has any, with its number.
fn lines(text: &str) -> impl Iterator<Item = (usize, Vec<&str>)> {
    (1..).zip(text.lines().map(cells)).filter(|(_, cells)| cells.iter().any(|cell| !cell.is_empty()))
}

fn check_width(line: usize, cells: &[&str], header: &[&str]) -> Result<(), Fault> {
    if cells.len() == header.len() {
        return Ok(());
    }
    Err(Fault::Cells { line, found: cells.len(), expected: header.len() })
}

/// Parses a cell, and rounds it up.
// The range is checked before the cast.
#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
fn number(line: usize, column: &str, text: &str) -> Result<u32, Fault> {
    let number = decimal(text).filter(|number| (0.0..=f64::from(NUMBER_MAX)).contains(number));
    let fault = || Fault::NoNumber { line, column: column.to_owned(), text: text.to_owned() };
    number.map(|number| number.ceil() as u32).ok_or_else(fault)
}

/// One line of a file of use.
struct Step {
    line: usize,
    minute: usize,
    samples: Vec<Option<u32>>,
}

/// Parses a file of use. An empty cell and a missing line are gaps.
fn parse_use(text: &str) -> Result<UseFile, Fault> {
    let mut lines = lines(text);
    let header = lines.next().map_or_default(|(_, cells)| cells);
    let names = match &header[..] {
        ["minute", names @ ..] if !names.is_empty() => names,
        _ => return Err(Fault::Header("minute, and one for each service")),
    };
    let mut steps = Vec::new();
    for (line, cells) in lines {
        check_width(line, &cells, &header)?;
        let sample =
            |(cell, name): (&&str, &&str)| (!cell.is_empty()).then(|| number(line, name, cell)).transpose();
        let samples = cells[1..].iter().zip(names).map(sample).collect::<Result<_, _>>()?;
        steps.push(Step { line, minute: number(line, "minute", cells[0])? as usize, samples });
    }
    let times = times_of(&steps)?;
    let step_count = times.days * DAY_MINUTES / times.step_minutes;
    if step_count.saturating_mul(names.len()) > SAMPLES_MAX {
        return Err(Fault::Large);
    }
    let mut by_service = BTreeMap::new();
    for (column, name) in names.iter().map(|name| (*name).to_owned()).enumerate() {
        let mut samples = vec![None; step_count];
        for step in &steps {
            // The rest of an unfinished last day is not replayed.
            if let Some(sample) = samples.get_mut((step.minute - times.first_minute) / times.step_minutes) {
                *sample = step.samples[column];
            }
        }
        let series = Series::new(&samples).ok_or_else(|| Fault::EmptyColumn(name.clone()))?;
        if by_service.insert(name.clone(), series).is_some() {
            return Err(Fault::Twice(name));
        }
    }
    Ok(UseFile { times, by_service })
}

/// Finds the length of a step, which is the shortest time between two lines.
fn times_of(steps: &[Step]) -> Result<Times, Fault> {
    let rises = || steps.windows(2).map(|pair| (pair[1].minute.saturating_sub(pair[0].minute), pair[1].line));
    let (step_minutes, line) = rises().min().ok_or(Fault::Short(0))?;
    if !60_usize.is_multiple_of(step_minutes) {
        return Err(Fault::Minute(line));
    }
    if let Some((_, line)) = rises().find(|(rise, _)| !rise.is_multiple_of(step_minutes)) {
        return Err(Fault::Minute(line));
    }
    let days = (rises().map(|(rise, _)| rise).sum::<usize>() + step_minutes) / DAY_MINUTES;
    if days <= HISTORY_DAYS {
        return Err(Fault::Short(days));
    }
    Ok(Times { first_minute: steps[0].minute, step_minutes, days })
}

fn parse_requests(text: &str) -> Result<BTreeMap<String, Use>, Fault> {
    const HEADER: [&str; 3] = ["name", "cpu_milli", "memory_mib"];
    let mut lines = lines(text);
    if lines.next().is_none_or(|(_, header)| header != HEADER) {
        return Err(Fault::Header("name, cpu_milli and memory_mib"));
    }
    let mut requests = BTreeMap::new();
    for (line, cells) in lines {
        check_width(line, &cells, &HEADER)?;
        let request = amounts(number(line, HEADER[1], cells[1])?, number(line, HEADER[2], cells[2])?);
        if requests.insert(cells[0].to_owned(), request).is_some() {
            return Err(Fault::Twice(cells[0].to_owned()));
        }
    }
    Ok(requests)
}
