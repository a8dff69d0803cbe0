//! Tests that malicious or broken clients do not disturb other clients.

use std::io::{Read, Write};
use std::time::Duration;

use codeco_hub::api::{ApiRole, Limits, RefusalReason};
use codeco_protocol::ids::Role;

use super::fixture::Fixture;
use crate::failure::ExitClass;

/// The short timeout used in tests of slow clients.
const SHORT_TIMEOUT: Duration = Duration::from_millis(200);

/// Asserts that the server still serves a normal client.
fn assert_healthy(fixture: &Fixture) {
    let output = fixture.run(&["get", "nodes"]);
    assert_eq!(output.class, ExitClass::Done, "{}", output.stderr);
}

fn with_limits(change: impl FnOnce(&mut Limits)) -> Fixture {
    let mut limits = Limits::default();
    change(&mut limits);
    Fixture::with(limits, Role::Hub)
}

#[test]
fn garbage_on_the_port_is_refused_counted_and_reported_once() {
    let mut fixture = Fixture::new();
    // Plain HTTP, zeros, a TLS record header with an oversized length, and a single byte.
    for garbage in [&b"GET / HTTP/1.0\r\n\r\n"[..], &[0; 4096], b"\x16\x03\x01\xff\xff", b"x"] {
        let mut stream = fixture.tcp();
        let _ = stream.write_all(garbage);
        stream.shutdown(std::net::Shutdown::Write).unwrap();
        let mut answer = Vec::new();
        let _ = stream.read_to_end(&mut answer);
        assert!(!String::from_utf8_lossy(&answer).contains("HTTP"), "no HTTP response without TLS");
    }
    let report = fixture.next_report();
    assert_eq!(report.reason, RefusalReason::Handshake);
    assert!(report.peer.is_loopback() && !report.route.is_empty(), "{report:?}");
    assert_healthy(&fixture);
    assert!(fixture.reports.try_recv().is_err(), "reported once");
}

#[test]
fn garbage_inside_tls_is_refused_and_counted() {
    let mut fixture = Fixture::new();
    fixture.raw(b"\x00\x01\x02 garbage\r\n\r\n");
    assert_eq!(fixture.next_report().reason, RefusalReason::BadHttp);
    assert_healthy(&fixture);
}

#[test]
fn headers_too_many_or_too_large_are_refused() {
    let fixture = Fixture::new();
    let many: String = (0..200).map(|n| format!("x-{n}: 1\r\n")).collect();
    let large = format!("x-large: {}\r\n", "a".repeat(64 << 10));
    for headers in [many, large] {
        let answer = fixture.raw(format!("GET /api/v1/apps HTTP/1.1\r\nhost: h\r\n{headers}\r\n").as_bytes());
        // 431 is "Request Header Fields Too Large". The server may also just close the connection.
        assert!(answer.is_empty() || answer.starts_with("HTTP/1.1 431"), "{answer}");
    }
    assert_healthy(&fixture);
}

#[test]
fn body_too_large_is_refused_before_or_while_it_is_read() {
    let fixture = with_limits(|limits| limits.body_bytes_max = 4 << 10);
    let head = |extra_headers: &str| {
        let token = fixture.token_of(ApiRole::Operator);
        format!(
            "POST /api/v1/apps HTTP/1.1\r\nhost: h\r\nauthorization: Bearer {token}\r\n{extra_headers}\r\n\r\n"
        )
    };
    let announced = fixture.raw(head("content-length: 1000000000\r\nconnection: close").as_bytes());
    // One chunk of 0x2000 bytes, twice the limit, and then the empty last chunk.
    let body = format!("2000\r\n{}\r\n0\r\n\r\n", "a".repeat(0x2000));
    let chunked = fixture.raw((head("transfer-encoding: chunked\r\nconnection: close") + &body).as_bytes());
    for answer in [announced, chunked] {
        assert!(answer.starts_with("HTTP/1.1 413") && answer.contains("too-large"), "{answer}");
    }
    assert_eq!(fixture.refusal_count(RefusalReason::BodyTooLarge), 2);
    assert!(fixture.fleet.calls().is_empty());
    assert_healthy(&fixture);
}

#[test]
fn silent_connections_do_not_block_other_clients() {
    let fixture = Fixture::new();
    let silent: Vec<_> = (0..40).map(|_| fixture.tcp()).collect();
    assert_healthy(&fixture);
    drop(silent);
}

#[test]
fn headers_that_take_too_long_end_the_connection() {
    let fixture = with_limits(|limits| limits.headers = SHORT_TIMEOUT);
    let answer = fixture.raw(b"GET /api/v1/apps HT");
    assert!(answer.is_empty() || answer.starts_with("HTTP/1.1 408"), "{answer}");
}

#[test]
fn body_that_takes_too_long_is_refused() {
    let mut fixture = with_limits(|limits| limits.body = SHORT_TIMEOUT);
    let token = fixture.token_of(ApiRole::Operator);
    let head = "POST /api/v1/apps HTTP/1.1\r\nhost: h\r\ncontent-length: 10\r\nconnection: close";
    let answer = fixture.raw(format!("{head}\r\nauthorization: Bearer {token}\r\n\r\nabc").as_bytes());
    assert!(answer.starts_with("HTTP/1.1 408") && answer.contains("body-timeout"), "{answer}");
    assert_eq!(fixture.next_report().reason, RefusalReason::BodyTooSlow);
}

#[test]
fn handshake_that_takes_too_long_is_cut_off() {
    let mut fixture = with_limits(|limits| limits.handshake = SHORT_TIMEOUT);
    let mut silent = fixture.tcp();
    // A read of zero bytes, or an error, means that the connection is closed.
    assert_eq!(silent.read(&mut [0; 10]).unwrap_or(0), 0, "closed by the server");
    assert_eq!(fixture.next_report().reason, RefusalReason::HandshakeTooSlow);
}

#[test]
fn connection_over_the_per_address_limit_is_closed_at_once() {
    let mut fixture = with_limits(|limits| limits.connections_per_peer_max = 2);
    let (first, second) = (fixture.tcp(), fixture.tcp());
    let mut third = fixture.tcp();
    assert_eq!(third.read(&mut [0; 10]).unwrap_or(0), 0);
    assert_eq!(fixture.next_report().reason, RefusalReason::TooManyConnections);
    drop((first, second));
}
