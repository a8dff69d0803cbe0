//! Reads one metric from Prometheus' text format (prometheus.io/docs/instrumenting/exposition_formats, «Text-based
//! format»), and from OpenMetrics 1.0, which differs in the name of a counter's family and in its timestamps.

use std::net::SocketAddr;
use std::time::Duration;

use codeco_protocol::units::WallTime;

use crate::http::client;

/// Maximum size of a page of metrics, in bytes.
const PAGE_BYTES_MAX: u64 = 4 << 20;
/// The ends of the names of the series that only rise: those of counters, histograms and summaries.
const COUNTER_SUFFIXES: [&str; 3] = ["_total", "_count", "_sum"];
/// Timestamps below this count seconds, as in OpenMetrics. In milliseconds it is a day of 1973.
const SECONDS_BELOW: f64 = 1e11;

/// The sum of a metric's series.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Exposed {
    /// The sum. It is finite.
    pub value: f64,
    /// True if the metric only rises, so that its rate is the load.
    pub is_counter: bool,
    /// The latest timestamp, if its series have any.
    pub at: Option<WallTime>,
}

/// The reason why a page gives no value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ExpositionError {
    /// The page was not received.
    #[error("{0}")]
    Unserved(String),
    /// The page has no series of that name.
    #[error("the page lacks it")]
    Absent,
    /// This line of the metric is malformed. Lines count from 1.
    #[error("line {0} is not in Prometheus' text format")]
    Malformed(usize),
    /// A value, or the sum, is NaN or infinite.
    #[error("its value is not a finite number")]
    NotFinite,
}

/// Fetches a page of metrics over HTTP, and reads one of them. It blocks for at most `deadline`.
///
/// # Errors
/// [`ExpositionError`]. Its text has nothing of the page, which may be no reader's business.
pub fn scrape(
    address: SocketAddr,
    path: &str,
    name: &str,
    deadline: Duration,
) -> Result<Exposed, ExpositionError> {
    let unserved = |error: ureq::Error| ExpositionError::Unserved(error.to_string());
    // Any other start would make a part of the path the host.
    if !path.starts_with('/') {
        return Err(ExpositionError::Unserved("the path does not begin with '/'".to_owned()));
    }
    let agent = client::config(deadline).build().new_agent();
    let request = agent.get(format!("http://{address}{path}")).header("accept", "text/plain;version=0.0.4");
    let mut response = request.call().map_err(unserved)?;
    if !response.status().is_success() {
        return Err(ExpositionError::Unserved(format!("it answers {}", response.status())));
    }
    let page = response.body_mut().with_config().limit(PAGE_BYTES_MAX).read_to_vec().map_err(unserved)?;
    read_metric(&String::from_utf8_lossy(&page), name)
}

/// Adds up the series of the metric `name`. The lines of other metrics are not checked.
///
/// # Errors
/// [`ExpositionError`].
pub fn read_metric(page: &str, name: &str) -> Result<Exposed, ExpositionError> {
    let mut is_counter = COUNTER_SUFFIXES.iter().any(|suffix| name.ends_with(suffix));
    let mut sum = None;
    let mut at: Option<WallTime> = None;
    for (index, line) in page.lines().map(str::trim).enumerate() {
        if let Some(comment) = line.strip_prefix('#') {
            let mut words = comment.split_ascii_whitespace();
            if words.next() == Some("TYPE") && words.next() == Some(name) {
                match words.next() {
                    Some("counter") => is_counter = true,
                    Some("gauge") => is_counter = false,
                    _ => {}
                }
            }
            continue;
        }
        let is_whole_name = |rest: &&str| rest.is_empty() || rest.starts_with(['{', ' ', '\t']);
        let Some(rest) = line.strip_prefix(name).filter(is_whole_name) else { continue };
        let (value, time) = read_sample(rest).ok_or(ExpositionError::Malformed(index + 1))?;
        *sum.get_or_insert(0.0) += value;
        at = at.max(time);
    }
    let value: f64 = sum.ok_or(ExpositionError::Absent)?;
    if value.is_finite() { Ok(Exposed { value, is_counter, at }) } else { Err(ExpositionError::NotFinite) }
}

/// Reads `[{LABELS}] VALUE [TIMESTAMP] [# EXEMPLAR]`.
#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
fn read_sample(text: &str) -> Option<(f64, Option<WallTime>)> {
    let text = text.trim_start();
    let numbers = text.strip_prefix('{').map_or(Some(text), after_labels)?;
    let mut words = numbers.split_ascii_whitespace().take_while(|word| !word.starts_with('#'));
    let value = words.next()?.parse().ok()?;
    let time = words.next().map(str::parse::<f64>).transpose().ok()?;
    let time = time.map(|time| WallTime(if time < SECONDS_BELOW { time * 1e3 } else { time } as u64));
    words.next().is_none().then_some((value, time))
}

/// Returns the text behind the brace that closes the labels. A value may hold braces, and quotes after a backslash.
fn after_labels(text: &str) -> Option<&str> {
    let mut is_quoted = false;
    let mut bytes = text.bytes().enumerate();
    while let Some((position, byte)) = bytes.next() {
        match byte {
            b'"' => is_quoted = !is_quoted,
            b'\\' if is_quoted => drop(bytes.next()),
            b'}' if !is_quoted => return text.get(position + 1..),
            _ => {}
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(page: &str, name: &str) -> Result<(f64, bool), ExpositionError> {
        read_metric(page, name).map(|exposed| (exposed.value, exposed.is_counter))
    }

    #[test]
    fn series_of_one_name_are_added_up_whatever_their_labels_hold() {
        let page = "# HELP hits_total Hits.\r\n# TYPE hits counter\r\n\
                    hits_total{path=\"/a} 9\",quote=\"\\\"} 9\\\\\"} 1.5e1\r\n\
                    hits_total {path=\"/b\",} 2 # {trace_id=\"7\"} 1.0\n\
                    hits_total_created 1700000000\nbroken{ line\n  hits_total\t3\n# EOF\n";
        assert_eq!(read(page, "hits_total"), Ok((20.0, true)));
        assert_eq!(read(page, "hits"), Err(ExpositionError::Absent));
    }

    #[test]
    fn declared_type_outweighs_the_end_of_the_name() {
        assert_eq!(read("# TYPE jobs_count gauge\njobs_count 4", "jobs_count"), Ok((4.0, false)));
        assert_eq!(read("# TYPE hits counter\nhits 4", "hits"), Ok((4.0, true)));
        assert_eq!(read("# TYPE wait histogram\nwait_count 4", "wait_count"), Ok((4.0, true)));
        assert_eq!(read("queue 4", "queue"), Ok((4.0, false)));
    }

    #[test]
    fn timestamps_count_milliseconds_or_seconds() {
        for page in ["a 1 1700000000500", "a 1 1700000000.5"] {
            assert_eq!(read_metric(page, "a").unwrap().at, Some(WallTime(1_700_000_000_500)));
        }
    }

    #[test]
    fn malformed_or_endless_value_gives_no_partial_sum() {
        for line in ["a", "a{b=\"c} 1", "a one", "a 1 2 3", "a 1,5"] {
            assert_eq!(read(&format!("a 1\n{line}"), "a"), Err(ExpositionError::Malformed(2)), "{line}");
        }
        for page in ["a NaN", "a +Inf", "a 1e308\na 1e308"] {
            assert_eq!(read(page, "a"), Err(ExpositionError::NotFinite), "{page}");
        }
    }
}
