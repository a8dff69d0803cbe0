//! The body of a remote write 1.0: a protocol buffer, compressed with Snappy's block format
//! (prometheus.io/docs/specs/prw/remote_write_spec).

use std::collections::BTreeMap;

use prost::Message as _;

use super::backlog::Row;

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

/// Encodes the rows. The specification demands labels in order of name, and no empty ones.
pub(super) fn encode(rows: &[Row]) -> Result<Vec<u8>, snap::Error> {
    let mut by_labels = BTreeMap::<_, Vec<Sample>>::new();
    for row in rows {
        let timestamp = i64::try_from(row.at.0).unwrap_or(i64::MAX);
        for (labels, value) in row.series.iter().zip(&row.values) {
            by_labels.entry(labels).or_default().push(Sample { value: *value, timestamp });
        }
    }
    let timeseries = by_labels.into_iter().map(|(labels, mut samples)| {
        samples.sort_by_key(|sample| sample.timestamp);
        let labels = labels.iter().filter(|(_, value)| !value.is_empty());
        let labels = labels.map(|(name, value)| Label { name: name.clone(), value: value.clone() }).collect();
        TimeSeries { labels, samples }
    });
    snap::raw::Encoder::new().compress_vec(&WriteRequest { timeseries: timeseries.collect() }.encode_to_vec())
}
