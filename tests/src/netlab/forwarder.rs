//! Impairs a machine's outgoing link: packets enter a TUN device, are delayed as [`Shaper`] decides, and are
//! then routed on.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tun_tap::{Iface, Mode};

use super::shaper::{DelayQueue, Impairment, PacketStats, Shaper};
use super::tools::{NamespaceGuard, ip, script};
use crate::TestError;

/// Name of the TUN device in the machine's namespace.
const DEVICE: &str = "slow";
/// Routing table for packets that leave the device.
const TABLE: &str = "77";
/// Buffer size; larger than any packet in the lab.
const PACKET_MAX: usize = 2_048;

/// A packet with its departure time.
type ScheduledPacket = (Duration, Vec<u8>);

/// A TUN device with one thread that reads packets and one that releases them. All end on drop.
#[derive(Debug)]
pub struct Forwarder {
    namespace: String,
    shaper: Arc<Mutex<Shaper>>,
    threads: Vec<JoinHandle<()>>,
}

impl Forwarder {
    /// Impairs the packets that the machine in `namespace`, with address `own_address`, sends to `peers` in
    /// the network `net`.
    ///
    /// # Errors
    /// [`TestError::Tool`].
    pub fn start(
        namespace: &str,
        own_address: &str,
        net: &str,
        peers: &[String],
        impairment: Impairment,
        seed: u64,
    ) -> Result<Self, TestError> {
        let device = Arc::new(open(namespace)?);
        let shaper = Arc::new(Mutex::new(Shaper::new(impairment, seed)));
        let (sender, receiver) = channel();
        let began = Instant::now();
        let (reader_device, reader_shaper) = (Arc::clone(&device), Arc::clone(&shaper));
        let threads = vec![
            std::thread::spawn(move || read_packets(&reader_device, &reader_shaper, began, &sender)),
            std::thread::spawn(move || release_packets(&device, began, &receiver)),
        ];
        // Construct the value first, so that its `Drop` cleans up if a later step fails.
        let forwarder = Self { namespace: namespace.to_owned(), shaper, threads };
        // Packets that leave the device carry the machine's own source address, so the kernel's source checks
        // are turned off. They are then forwarded to `uplink`, the machine's real interface.
        script(
            namespace,
            &format!(
                "cd /proc/sys/net/ipv4 && echo 1 >ip_forward && echo 0 >conf/all/rp_filter && \
                 echo 0 >conf/{DEVICE}/rp_filter && echo 1 >conf/{DEVICE}/accept_local"
            ),
        )?;
        ip(&format!("-n {namespace} link set {DEVICE} up"))?;
        ip(&format!("-n {namespace} rule add iif {DEVICE} lookup {TABLE}"))?;
        ip(&format!("-n {namespace} route add {net} dev uplink table {TABLE}"))?;
        for peer in peers {
            ip(&format!("-n {namespace} route add {peer}/32 dev {DEVICE} src {own_address}"))?;
        }
        Ok(forwarder)
    }

    /// Packet counters so far.
    #[must_use]
    pub fn stats(&self) -> PacketStats {
        self.shaper.lock().stats()
    }
}

impl Drop for Forwarder {
    fn drop(&mut self) {
        let namespace = &self.namespace;
        // Deleting the device also removes its routes and wakes the reader thread.
        let _ = ip(&format!("-n {namespace} link delete {DEVICE}"));
        let _ = ip(&format!("-n {namespace} rule delete iif {DEVICE} lookup {TABLE}"));
        let _ = ip(&format!("-n {namespace} route flush table {TABLE}"));
        for thread in self.threads.drain(..) {
            let _ = thread.join();
        }
    }
}

/// Opens the device from a helper thread that enters the namespace.
fn open(namespace: &str) -> Result<Iface, TestError> {
    let failed =
        |said: String| TestError::Tool { command: format!("opening a TUN device in {namespace}"), said };
    let opened = std::thread::scope(|scope| {
        let opening = scope.spawn(|| {
            let entered = NamespaceGuard::new(namespace)?;
            let device = Iface::without_packet_info(DEVICE, Mode::Tun);
            drop(entered);
            device.map_err(|e| failed(e.to_string()))
        });
        opening.join()
    });
    opened.unwrap_or_else(|_| Err(failed("the thread failed".into())))
}

/// Reads packets from the device, and passes each to the writer thread with its departure times.
fn read_packets(device: &Iface, shaper: &Mutex<Shaper>, began: Instant, to_writer: &Sender<ScheduledPacket>) {
    let mut packet = vec![0; PACKET_MAX];
    loop {
        let length = match device.recv(&mut packet) {
            Ok(length) => length,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            // The device was deleted.
            Err(_) => return,
        };
        let times = shaper.lock().schedule(began.elapsed());
        for departure in times {
            if to_writer.send((departure, packet[..length].to_vec())).is_err() {
                return;
            }
        }
    }
}

/// Queues packets, and writes each back to the device at its departure time.
fn release_packets(device: &Iface, began: Instant, from_reader: &Receiver<ScheduledPacket>) {
    let mut queue = DelayQueue::default();
    loop {
        let pause = queue.next().map_or(Duration::from_secs(1), |next| next.saturating_sub(began.elapsed()));
        match from_reader.recv_timeout(pause) {
            // Drop the packet if the queue is full.
            Ok((departure, packet)) => drop(queue.put(departure, packet)),
            Err(RecvTimeoutError::Timeout) => {}
            // Queued packets are lost when the link is removed.
            Err(RecvTimeoutError::Disconnected) => return,
        }
        while let Some(packet) = queue.take(began.elapsed()) {
            // A failed send is just packet loss.
            let _ = device.send(&packet);
        }
    }
}
