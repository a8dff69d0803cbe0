//! A trunk's congestion control: CUBIC (RFC 9438) between bounds that the trunk's user sets.

use std::any::Any;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Instant;

use quinn::congestion::{Controller, ControllerFactory, CubicConfig};
use quinn_proto::RttEstimator;

/// The least window: QUIC's initial one (RFC 9002 §7.2). Random loss would else shrink it to two packets.
const WINDOW_MIN: u64 = 12_000;
/// Room for one packet of any size.
const PACKET_BYTES: u64 = 1_500;

/// The bounds of a window, shared between a trunk and its controller.
#[derive(Debug)]
pub(super) struct Bounds {
    least: AtomicU64,
    most: AtomicU64,
    /// Bytes in flight at the last acknowledgement, and all sent since.
    in_flight: AtomicU64,
    /// A window that holds until the next acknowledgement.
    opened: AtomicU64,
}

impl Bounds {
    pub(super) fn new() -> Arc<Self> {
        Arc::new(Self { least: 0.into(), most: u64::MAX.into(), in_flight: 0.into(), opened: 0.into() })
    }

    pub(super) fn set(&self, least: u64, most: u64) {
        self.least.store(least, Relaxed);
        self.most.store(most, Relaxed);
    }

    /// Lets one more packet leave. After a cut the window is full of lost packets, and QUIC would wait as long
    /// again before it tries another (RFC 9002 §6.2.1). The acknowledgement of this one reveals the loss.
    pub(super) fn open(&self) {
        self.opened.store(self.in_flight.load(Relaxed) + PACKET_BYTES, Relaxed);
    }
}

/// Builds the controller of one trunk.
pub(super) struct Factory(pub(super) Arc<Bounds>);

impl ControllerFactory for Factory {
    fn build(self: Arc<Self>, now: Instant, mtu: u16) -> Box<dyn Controller> {
        let cubic = Arc::new(CubicConfig::default()).build(now, mtu);
        Box::new(Bounded { cubic, bounds: Arc::clone(&self.0) })
    }
}

struct Bounded {
    cubic: Box<dyn Controller>,
    bounds: Arc<Bounds>,
}

impl Controller for Bounded {
    fn on_sent(&mut self, now: Instant, bytes: u64, last_packet: u64) {
        self.bounds.in_flight.fetch_add(bytes, Relaxed);
        self.cubic.on_sent(now, bytes, last_packet);
    }

    fn on_ack(&mut self, now: Instant, sent: Instant, bytes: u64, app_limited: bool, rtt: &RttEstimator) {
        // A window that is not used must not grow, or it would flood the path when the bound is lifted.
        let is_capped = self.cubic.window() > self.bounds.most.load(Relaxed);
        self.cubic.on_ack(now, sent, bytes, app_limited || is_capped, rtt);
    }

    fn on_end_acks(&mut self, now: Instant, in_flight: u64, app_limited: bool, largest: Option<u64>) {
        self.bounds.in_flight.store(in_flight, Relaxed);
        self.bounds.opened.store(0, Relaxed);
        self.cubic.on_end_acks(now, in_flight, app_limited, largest);
    }

    fn on_congestion_event(&mut self, now: Instant, sent: Instant, is_persistent: bool, lost_bytes: u64) {
        self.cubic.on_congestion_event(now, sent, is_persistent, lost_bytes);
    }

    fn on_mtu_update(&mut self, mtu: u16) {
        self.cubic.on_mtu_update(mtu);
    }

    fn window(&self) -> u64 {
        let Bounds { least, most, opened, .. } = &*self.bounds;
        let least = least.load(Relaxed).max(opened.load(Relaxed)).max(WINDOW_MIN);
        self.cubic.window().min(most.load(Relaxed)).max(least)
    }

    fn clone_box(&self) -> Box<dyn Controller> {
        Box::new(Self { cubic: self.cubic.clone_box(), bounds: Arc::clone(&self.bounds) })
    }

    fn initial_window(&self) -> u64 {
        self.cubic.initial_window()
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}
