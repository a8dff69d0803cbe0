//! The body of a remote write 1.0: a protocol buffer, compressed with Snappy's block format
//! (prometheus.io/docs/specs/prw/remote_write_spec).

use std::collections::BTreeMap;

use codeco_protocol::units::WallTime;
use prost::Message as _;

use super::backlog::{Labels, Row};

/// The NaN that ends a series («Stale Markers»). Without it, queries see the last value for five more minutes.
const STALE_MARKER: f64 = f64::from_bits(0x7ff0_0000_0000_0002);

/// One value of one series, or its end.
#[derive(Debug, Clone, Copy)]
pub(super) struct Point<'a> {
    labels: &'a Labels,
    at: WallTime,
    /// `None` ends the series.
    pub(super) value: Option<f64>,
}

/// Returns the points of a row, always in the same order.
pub(super) fn points_of(row: &Row) -> impl Iterator<Item = Point<'_>> {
    let values = row.series.iter().zip(row.values.iter().copied().map(Some));
    let ends = row.ended.iter().map(|labels| (labels, None));
    values.chain(ends).map(|(labels, value)| Point { labels, at: row.at, value })
}

#[derive(prost::Message)]
struct WriteRequest {
    #[prost(message, repeated, tag = "1")]
    timeseries: Vec<TimeSeries>,
}

#[derive(prost::Message)]
struct TimeSeries {
    #[prost(message, repeated, tag = "1")]
    labels: Vec<Label>,
    #[prost(message, repeated, tag = "2")]
    samples: Vec<Sample>,
}

#[derive(prost::Message)]
struct Label {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    value: String,
}

#[derive(prost::Message)]
struct Sample {
    #[prost(double, tag = "1")]
    value: f64,
    #[prost(int64, tag = "2")]
    timestamp: i64,
}

/// Encodes the points. The specification demands labels in order of name, and no empty ones.
pub(super) fn encode(points: &[Point<'_>]) -> Result<Vec<u8>, snap::Error> {
    let mut by_labels = BTreeMap::<_, Vec<Sample>>::new();
    for point in points {
        let timestamp = i64::try_from(point.at.0).unwrap_or(i64::MAX);
        let value = point.value.unwrap_or(STALE_MARKER);
        by_labels.entry(point.labels).or_default().push(Sample { value, timestamp });
    }
    let timeseries = by_labels.into_iter().map(|(labels, mut samples)| {
        samples.sort_by_key(|sample| sample.timestamp);
        let labels = labels.iter().filter(|(_, value)| !value.is_empty());
        let labels = labels.map(|(name, value)| Label { name: name.clone(), value: value.clone() }).collect();
        TimeSeries { labels, samples }
    });
    snap::raw::Encoder::new().compress_vec(&WriteRequest { timeseries: timeseries.collect() }.encode_to_vec())
}

/// Returns the labels, the time and the value of each sample in a body.
#[cfg(test)]
pub(super) fn decode(body: &[u8]) -> Vec<(Labels, u64, f64)> {
    let bytes = snap::raw::Decoder::new().decompress_vec(body).unwrap();
    let mut all = Vec::new();
    for series in WriteRequest::decode(&bytes[..]).unwrap().timeseries {
        let labels: Labels = series.labels.into_iter().map(|label| (label.name, label.value)).collect();
        all.extend(series.samples.iter().map(|it| (labels.clone(), it.timestamp.unsigned_abs(), it.value)));
    }
    all
}
