//! The messages of OTLP that an exporter of spans needs. Their numbers are those of opentelemetry-proto:
//! `collector/trace/v1/trace_service.proto`, `trace/v1/trace.proto`, `common/v1/common.proto` and
//! `resource/v1/resource.proto`.

use codeco_protocol::units::BootTime;
use prost::Message as _;

use crate::traces::span::{self, Outcome, Value, keys};

const SPAN_KIND_INTERNAL: i32 = 1;
const STATUS_CODE_ERROR: i32 = 2;
/// The trace flag «sampled» of W3C Trace Context.
const SAMPLED: u32 = 1;

#[derive(prost::Message)]
struct ExportTraceServiceRequest {
    #[prost(message, repeated, tag = "1")]
    resource_spans: Vec<ResourceSpans>,
}

#[derive(prost::Message)]
struct ResourceSpans {
    #[prost(message, optional, tag = "1")]
    resource: Option<Resource>,
    #[prost(message, repeated, tag = "2")]
    scope_spans: Vec<ScopeSpans>,
}

#[derive(prost::Message)]
struct Resource {
    #[prost(message, repeated, tag = "1")]
    attributes: Vec<KeyValue>,
}

#[derive(prost::Message)]
struct ScopeSpans {
    #[prost(message, optional, tag = "1")]
    scope: Option<InstrumentationScope>,
    #[prost(message, repeated, tag = "2")]
    spans: Vec<Span>,
}

#[derive(prost::Message)]
struct InstrumentationScope {
    #[prost(string, tag = "1")]
    name: String,
}

#[derive(prost::Message)]
struct Span {
    #[prost(bytes = "vec", tag = "1")]
    trace_id: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    span_id: Vec<u8>,
    #[prost(bytes = "vec", tag = "4")]
    parent_span_id: Vec<u8>,
    #[prost(string, tag = "5")]
    name: String,
    #[prost(int32, tag = "6")]
    kind: i32,
    #[prost(fixed64, tag = "7")]
    start_time_unix_nano: u64,
    #[prost(fixed64, tag = "8")]
    end_time_unix_nano: u64,
    #[prost(message, repeated, tag = "9")]
    attributes: Vec<KeyValue>,
    #[prost(message, optional, tag = "15")]
    status: Option<Status>,
    #[prost(fixed32, tag = "16")]
    flags: u32,
}

#[derive(prost::Message)]
struct Status {
    #[prost(string, tag = "2")]
    message: String,
    #[prost(int32, tag = "3")]
    code: i32,
}

#[derive(prost::Message)]
struct KeyValue {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(message, optional, tag = "2")]
    value: Option<AnyValue>,
}

/// Two cases of a `oneof`, which has the bytes of optional fields.
#[derive(prost::Message)]
struct AnyValue {
    #[prost(string, optional, tag = "1")]
    string_value: Option<String>,
    #[prost(int64, optional, tag = "3")]
    int_value: Option<i64>,
}

/// The body of a success.
#[derive(prost::Message)]
pub(super) struct ExportTraceServiceResponse {
    #[prost(message, optional, tag = "1")]
    pub(super) partial_success: Option<ExportTracePartialSuccess>,
}

#[derive(prost::Message)]
pub(super) struct ExportTracePartialSuccess {
    #[prost(int64, tag = "1")]
    pub(super) rejected_spans: i64,
    #[prost(string, tag = "2")]
    pub(super) error_message: String,
}

/// The body of a failure: `google.rpc.Status`.
#[derive(prost::Message)]
pub(super) struct RpcStatus {
    #[prost(string, tag = "2")]
    pub(super) message: String,
}

fn key_value((key, value): (&'static str, Value)) -> KeyValue {
    let value = match value {
        Value::Text(text) => AnyValue { string_value: Some(text), int_value: None },
        Value::Number(number) => {
            AnyValue { string_value: None, int_value: Some(i64::try_from(number).unwrap_or(i64::MAX)) }
        }
    };
    KeyValue { key: key.to_owned(), value: Some(value) }
}

/// Encodes a request. `booted_us` is the wall time of the boot clock's zero, in microseconds since 1970.
pub(super) fn encode(resource: &[(&'static str, Value)], spans: Vec<span::Span>, booted_us: u64) -> Vec<u8> {
    let unix_nanos = |time: BootTime| booted_us.saturating_add(time.0).saturating_mul(1_000);
    let convert = |span::Span { trace, id, parent, mut step }: span::Span| {
        if let Outcome::Unknown(reason) = step.outcome {
            step.set_text(keys::UNFINISHED, reason);
        }
        Span {
            trace_id: trace.to_bytes(),
            span_id: id.to_bytes(),
            parent_span_id: parent.map_or_default(crate::traces::ids::SpanId::to_bytes),
            name: step.name.to_owned(),
            kind: SPAN_KIND_INTERNAL,
            start_time_unix_nano: unix_nanos(step.start),
            end_time_unix_nano: unix_nanos(step.end),
            attributes: step.attributes.into_iter().map(key_value).collect(),
            status: match step.outcome {
                Outcome::Failed(message) => Some(Status { message, code: STATUS_CODE_ERROR }),
                Outcome::Done | Outcome::Unknown(_) => None,
            },
            flags: SAMPLED,
        }
    };
    let scope = Some(InstrumentationScope { name: "codeco.placement".to_owned() });
    let spans = ResourceSpans {
        resource: Some(Resource { attributes: resource.iter().cloned().map(key_value).collect() }),
        scope_spans: vec![ScopeSpans { scope, spans: spans.into_iter().map(convert).collect() }],
    };
    ExportTraceServiceRequest { resource_spans: vec![spans] }.encode_to_vec()
}
