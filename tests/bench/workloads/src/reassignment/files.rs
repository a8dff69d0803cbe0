//! Reads and writes the files of the ROADEF/EURO challenge 2012, which are integers separated by white space.
//! A model file describes a problem; its machines are our nodes, and its processes our replicas.

use std::fmt;
use std::path::{Path, PathBuf};

use codeco_protocol::atomic_file::{self, Durability};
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
    for index in 0..numbers.next(&"number of resources")? {
        problem.resources.push(Resource {
            transient: numbers.below(2, &format_args!("whether resource {index} is transient"))? == 1,
            weight: numbers.next(&format_args!("load weight of resource {index}"))?,
        });
    }
    let nodes = numbers.next(&"number of machines")?;
    for index in 0..nodes {
        problem.nodes.push(numbers.machine(index, problem.resources.len())?);
        for to in 0..nodes {
            let meaning = format_args!("cost of a move from machine {index} to machine {to}");
            problem.distances.push(numbers.next(&meaning)?);
        }
    }
    let services = numbers.next(&"number of services")?;
    for index in 0..services {
        let zones_min = numbers.next(&format_args!("spread of service {index}"))?;
        let mut needs = Vec::new();
        for _ in 0..numbers.next(&format_args!("number of services that service {index} depends on"))? {
            needs.push(numbers.below(services, &format_args!("a service that service {index} depends on"))?);
        }
        problem.services.push(Service { zones_min, needs, ..Service::default() });
    }
    for index in 0..numbers.next(&"number of processes")? {
        let service = numbers.below(services, &format_args!("service of process {index}"))?;
        let demand =
            numbers.row(problem.resources.len(), &format_args!("requirements of process {index}"))?;
        let move_cost = numbers.next(&format_args!("move cost of process {index}"))?;
        problem.replicas.push(Replica { service, demand, move_cost, pinned: false });
    }
    let resource_count = u32::try_from(problem.resources.len()).unwrap_or(u32::MAX);
    for index in 0..numbers.next(&"number of balance costs")? {
        problem.balances.push(Balance {
            resource: numbers
                .below(resource_count, &format_args!("first resource of balance cost {index}"))?
                as usize,
            other: numbers.below(resource_count, &format_args!("second resource of balance cost {index}"))?
                as usize,
            target: numbers.next(&format_args!("target of balance cost {index}"))?,
            weight: numbers.next(&format_args!("weight of balance cost {index}"))?,
        });
    }
    problem.replica_weight = numbers.next(&"weight of process move costs")?;
    problem.service_weight = numbers.next(&"weight of service move costs")?;
    problem.distance_weight = numbers.next(&"weight of machine move costs")?;
    numbers.expect_end()?;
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
    let read_machine = |process| numbers.below(machines, &format_args!("machine of process {process}"));
    let assignment = (0..problem.replicas.len()).map(read_machine).collect::<Result<_, _>>()?;
    numbers.expect_end()?;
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
    if path.metadata().is_ok_and(|metadata| !metadata.is_file()) {
        return std::fs::write(path, text).map_err(io);
    }
    atomic_file::replace(path, text.as_bytes(), atomic_file::ORDINARY, Durability::Unsynced)
        .map_err(|error| io(error.source))
}

/// Maximum file size. A model of 5,000 machines has 50 MB of distances.
const FILE_BYTES_MAX: usize = 1 << 30;

fn read(path: &Path) -> Result<String, FileError> {
    codeco_protocol::text::read_file(path, FILE_BYTES_MAX)
        .map_err(|error| FileError::Io { path: path.to_owned(), error })
}

/// A reader for the numbers of a file. Each method takes the meaning of the number, for error messages.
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

    fn next(&mut self, meaning: &dyn fmt::Display) -> Result<u32, FileError> {
        let word = self.next_token();
        let number = word.and_then(|word| word.parse().ok());
        number.ok_or_else(|| self.error(meaning, "a whole number from 0 to 4294967295", word))
    }

    /// Reads a number that must be less than `end`.
    fn below(&mut self, end: u32, meaning: &dyn fmt::Display) -> Result<u32, FileError> {
        let number = self.next(meaning)?;
        if number < end {
            return Ok(number);
        }
        Err(self.error(meaning, &format!("a number below {end}"), Some(&number.to_string())))
    }

    /// Reads `length` numbers.
    fn row(&mut self, length: usize, meaning: &dyn fmt::Display) -> Result<Vec<u32>, FileError> {
        (0..length).map(|_| self.next(meaning)).collect()
    }

    /// Reads one machine. The challenge's neighbourhood becomes the cluster, and its location the zone.
    fn machine(&mut self, index: u32, resource_count: usize) -> Result<Node, FileError> {
        Ok(Node {
            cluster: self.next(&format_args!("neighbourhood of machine {index}"))?,
            zone: self.next(&format_args!("location of machine {index}"))?,
            capacity: self.row(resource_count, &format_args!("capacities of machine {index}"))?,
            safe: self.row(resource_count, &format_args!("safety capacities of machine {index}"))?,
            ..Node::default()
        })
    }

    /// Fails if anything follows the last number.
    fn expect_end(&mut self) -> Result<(), FileError> {
        match self.next_token() {
            None => Ok(()),
            word => Err(self.error(&"after the last number", "the end of the file", word)),
        }
    }

    fn error(&self, meaning: &dyn fmt::Display, expected: &str, word: Option<&str>) -> FileError {
        let found = word.map_or("the end of the file".to_owned(), |word| {
            format!("{:?}", word.chars().take(40).collect::<String>())
        });
        let (path, line) = (self.path.to_owned(), self.line);
        FileError::Number { path, line, what: meaning.to_string(), expected: expected.to_owned(), found }
    }
}
