//! Reads the files of a trace.

use std::path::{Path, PathBuf};
use std::str::FromStr;

use crate::policies::{GPUS_MAX, Node, Pod, WHOLE_GPU};

/// The node list, which all traces share.
const NODES_FILE: &str = "traces/openb_node_list_all_node.csv";

/// The nodes of a trace, and its pods in order of arrival.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Trace {
    /// The nodes.
    pub nodes: Vec<Node>,
    /// The pods.
    pub pods: Vec<Pod>,
}

/// An error in the content of a trace file.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// The header lacks a required column.
    #[error("there is no column {0}")]
    NoColumn(&'static str),
    /// A cell is missing, is not a number, or is out of range.
    #[error("line {line}: {column} is {text:?}, which is not a whole number in its range")]
    NoNumber {
        /// The line number, from 1.
        line: usize,
        /// The column's name.
        column: &'static str,
        /// The cell's content.
        text: String,
    },
    /// The GPU count or share is impossible: too many GPUs, a share above a whole GPU, or a partial share of
    /// no or several GPUs.
    #[error("line {line}: {count} GPUs with {share} thousandths of each are not possible")]
    Gpus {
        /// The line number, from 1.
        line: usize,
        /// The number of GPUs.
        count: u8,
        /// The share of each, in thousandths.
        share: u16,
    },
    /// A pod requests a specific GPU model, which the policies do not support.
    #[error("line {0}: pods that ask for a specific GPU model are not supported")]
    Model(usize),
    /// The file has no lines after the header.
    #[error("there are no lines after the header")]
    Empty,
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
        source: std::io::Error,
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

/// Reads a trace from a folder of public data: its nodes, and the pod list `name`, such as `default` or
/// `cpu100`.
///
/// # Errors
/// Fails if a file is missing or invalid.
pub fn read(data: &Path, name: &str) -> Result<Trace, TraceError> {
    let pods = format!("traces/openb_pod_list_{name}.csv");
    Ok(Trace {
        nodes: parse_file(data.join(NODES_FILE), parse_nodes)?,
        pods: parse_file(data.join(pods), parse_pods)?,
    })
}

const FILE_BYTES_MAX: usize = 1 << 30;

/// Reads a file and parses it, adding the path to any error.
fn parse_file<T>(path: PathBuf, parse: fn(&str) -> Result<Vec<T>, Fault>) -> Result<Vec<T>, TraceError> {
    match codeco_protocol::text::read_file(&path, FILE_BYTES_MAX) {
        Ok(text) => parse(&text).map_err(|fault| TraceError::Text { path, fault }),
        Err(source) => Err(TraceError::File { path, source }),
    }
}

/// The cells of one line. Cells in these files never contain a comma.
struct Line<'a> {
    header: &'a [&'a str],
    number: usize,
    cells: Vec<&'a str>,
}

impl Line<'_> {
    fn text(&self, column: &'static str) -> Result<&str, Fault> {
        let index = self.header.iter().position(|name| *name == column).ok_or(Fault::NoColumn(column))?;
        Ok(self.cells.get(index).copied().unwrap_or_default())
    }

    fn number<N: FromStr>(&self, column: &'static str) -> Result<N, Fault> {
        let text = self.text(column)?;
        text.parse().map_err(|_| Fault::NoNumber { line: self.number, column, text: text.to_owned() })
    }
}

/// Parses each line below the header with `read`. Fails if there is none.
fn parse_lines<T>(text: &str, read: impl Fn(&Line<'_>) -> Result<T, Fault>) -> Result<Vec<T>, Fault> {
    let mut lines = text.lines();
    let header: Vec<&str> = lines.next().unwrap_or_default().split(',').collect();
    let cells = lines.map(|line| line.split(',').collect());
    // Line numbers start at 2, after the header.
    let lines = (2..).zip(cells).map(|(number, cells)| Line { header: &header, number, cells });
    let items = lines.map(|line| read(&line)).collect::<Result<Vec<T>, Fault>>()?;
    if items.is_empty() { Err(Fault::Empty) } else { Ok(items) }
}

/// Reads a list of nodes.
///
/// # Errors
/// Fails if the text is not a valid node list.
pub fn parse_nodes(text: &str) -> Result<Vec<Node>, Fault> {
    parse_lines(text, |line| {
        let gpus = line.number("gpu")?;
        if usize::from(gpus) > GPUS_MAX {
            return Err(Fault::Gpus { line: line.number, count: gpus, share: WHOLE_GPU });
        }
        Ok(Node { cpu: line.number("cpu_milli")?, memory: line.number("memory_mib")?, gpus })
    })
}

/// Reads a list of pods.
///
/// # Errors
/// Fails if the text is not a valid pod list.
pub fn parse_pods(text: &str) -> Result<Vec<Pod>, Fault> {
    parse_lines(text, |line| {
        let (count, share) = (line.number("num_gpu")?, line.number("gpu_milli")?);
        let is_possible = match count {
            0 => share == 0,
            1 => (1..=WHOLE_GPU).contains(&share),
            _ => share == WHOLE_GPU && usize::from(count) <= GPUS_MAX,
        };
        if !is_possible {
            return Err(Fault::Gpus { line: line.number, count, share });
        }
        if !line.text("gpu_spec")?.is_empty() {
            return Err(Fault::Model(line.number));
        }
        let (cpu, memory) = (line.number("cpu_milli")?, line.number("memory_mib")?);
        Ok(Pod { cpu, memory, gpus: count, gpu_share: share })
    })
}
