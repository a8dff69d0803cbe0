//! Reads and writes the challenge's files, which are integers separated by white space.

use std::fmt;
use std::path::{Path, PathBuf};

use codeco_solver::{Balance, Node, Problem, Replica, Resource, Service};

/// An error in reading or writing a file.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    /// The file cannot be accessed.
    #[error("{}: {error}", .path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        error: std::io::Error,
    },
    /// A number in the file is missing or invalid.
    #[error("{}, line {line}: {what}: expected {expected}, found {found}", .path.display())]
    Number {
        /// The file.
        path: PathBuf,
        /// The line number, from 1.
        line: usize,
        /// The meaning of the number.
        what: String,
        /// The content expected.
        expected: String,
        /// The content found.
        found: String,
    },
}

/// Reads a model.
///
/// # Errors
/// Fails if the file cannot be read or is not a model. The error names the first invalid number.
pub fn read_model(path: &Path) -> Result<Problem, FileError> {
    let text = read(path)?;
    let mut numbers = Numbers::new(path, &text);
    let mut problem = Problem::default();
    for of in 0..numbers.next(&"number of resources")? {
        problem.resources.push(Resource {
            transient: numbers.below(2, &format_args!("whether resource {of} is transient"))? == 1,
            weight: numbers.next(&format_args!("load weight of resource {of}"))?,
        });
    }
    let nodes = numbers.next(&"number of machines")?;
    for of in 0..nodes {
        problem.nodes.push(numbers.machine(of, problem.resources.len())?);
        for to in 0..nodes {
            let what = format_args!("cost of a move from machine {of} to machine {to}");
            problem.distances.push(numbers.next(&what)?);
        }
    }
    let services = numbers.next(&"number of services")?;
    for of in 0..services {
        let zones_min = numbers.next(&format_args!("spread of service {of}"))?;
        let mut needs = Vec::new();
        for _ in 0..numbers.next(&format_args!("number of services that service {of} depends on"))? {
            needs.push(numbers.below(services, &format_args!("a service that service {of} depends on"))?);
        }
        problem.services.push(Service { zones_min, needs, ..Service::default() });
    }
    for of in 0..numbers.next(&"number of processes")? {
        let service = numbers.below(services, &format_args!("service of process {of}"))?;
        let demand = numbers.row(problem.resources.len(), &format_args!("requirements of process {of}"))?;
        let move_cost = numbers.next(&format_args!("move cost of process {of}"))?;
        problem.replicas.push(Replica { service, demand, move_cost, pinned: false });
    }
    let kinds = u32::try_from(problem.resources.len()).unwrap_or(u32::MAX);
    for of in 0..numbers.next(&"number of balance costs")? {
        problem.balances.push(Balance {
            of: numbers.below(kinds, &format_args!("first resource of balance cost {of}"))? as usize,
            other: numbers.below(kinds, &format_args!("second resource of balance cost {of}"))? as usize,
            target: numbers.next(&format_args!("target of balance cost {of}"))?,
            weight: numbers.next(&format_args!("weight of balance cost {of}"))?,
        });
    }
    problem.replica_weight = numbers.next(&"weight of process move costs")?;
    problem.service_weight = numbers.next(&"weight of service move costs")?;
    problem.distance_weight = numbers.next(&"weight of machine move costs")?;
    numbers.end()?;
    Ok(problem)
}

/// Reads an assignment: the machine of each process of `problem`.
///
/// # Errors
/// Fails if the file cannot be read or is not an assignment.
pub fn read_assignment(path: &Path, problem: &Problem) -> Result<Vec<u32>, FileError> {
    let text = read(path)?;
    let mut numbers = Numbers::new(path, &text);
    let machines = u32::try_from(problem.nodes.len()).unwrap_or(u32::MAX);
    let one = |of| numbers.below(machines, &format_args!("machine of process {of}"));
    let assignment = (0..problem.replicas.len()).map(one).collect::<Result<_, _>>()?;
    numbers.end()?;
    Ok(assignment)
}

/// Writes an assignment atomically: a reader sees either the old or the new one in full.
///
/// # Errors
/// Fails if the file cannot be written.
pub fn write_assignment(path: &Path, assignment: &[u32]) -> Result<(), FileError> {
    let text = assignment.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ") + "\n";
    let io = |error| FileError::Io { path: path.to_owned(), error };
    // Pipes and devices cannot be replaced.
    if path.metadata().is_ok_and(|there| !there.is_file()) {
        return std::fs::write(path, text).map_err(io);
    }
    let mut beside = path.as_os_str().to_owned();
    beside.push(".part");
    std::fs::write(&beside, text).map_err(io)?;
    std::fs::rename(&beside, path).map_err(io)
}

/// Maximum file size. A model of 5,000 machines has 50 MB of distances.
const FILE_BYTES_MAX: usize = 1 << 30;

fn read(path: &Path) -> Result<String, FileError> {
    codeco_protocol::text::read_file(path, FILE_BYTES_MAX)
        .map_err(|error| FileError::Io { path: path.to_owned(), error })
}

/// A reader for the numbers of a file.
struct Numbers<'a> {
    path: &'a Path,
    lines: std::iter::Enumerate<std::str::Lines<'a>>,
    line: usize,
    words: std::str::SplitAsciiWhitespace<'a>,
}

impl<'a> Numbers<'a> {
    fn new(path: &'a Path, text: &'a str) -> Self {
        Self { path, lines: text.lines().enumerate(), line: 1, words: "".split_ascii_whitespace() }
    }

    fn next_token(&mut self) -> Option<&'a str> {
        loop {
            if let Some(word) = self.words.next() {
                return Some(word);
            }
            let (line, text) = self.lines.next()?;
            (self.line, self.words) = (line + 1, text.split_ascii_whitespace());
        }
    }

    fn next(&mut self, what: &dyn fmt::Display) -> Result<u32, FileError> {
        let word = self.next_token();
        let number = word.and_then(|word| word.parse().ok());
        number.ok_or_else(|| self.error(what, "a whole number from 0 to 4294967295", word))
    }

    fn below(&mut self, end: u32, what: &dyn fmt::Display) -> Result<u32, FileError> {
        let number = self.next(what)?;
        if number < end {
            return Ok(number);
        }
        Err(self.error(what, &format!("a number below {end}"), Some(&number.to_string())))
    }

    fn row(&mut self, length: usize, what: &dyn fmt::Display) -> Result<Vec<u32>, FileError> {
        (0..length).map(|_| self.next(what)).collect()
    }

    fn machine(&mut self, of: u32, kinds: usize) -> Result<Node, FileError> {
        Ok(Node {
            cluster: self.next(&format_args!("neighbourhood of machine {of}"))?,
            zone: self.next(&format_args!("location of machine {of}"))?,
            capacity: self.row(kinds, &format_args!("capacities of machine {of}"))?,
            safe: self.row(kinds, &format_args!("safety capacities of machine {of}"))?,
            ..Node::default()
        })
    }

    fn end(&mut self) -> Result<(), FileError> {
        match self.next_token() {
            None => Ok(()),
            word => Err(self.error(&"after the last number", "the end of the file", word)),
        }
    }

    fn error(&self, what: &dyn fmt::Display, expected: &str, word: Option<&str>) -> FileError {
        let found = word.map_or("the end of the file".to_owned(), |word| {
            format!("{:?}", word.chars().take(40).collect::<String>())
        });
        let (path, line) = (self.path.to_owned(), self.line);
        FileError::Number { path, line, what: what.to_string(), expected: expected.to_owned(), found }
    }
}
