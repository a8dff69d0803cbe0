//! A fake of Kepler, the Prometheus exporter of energy counters. It serves the given counters in the real
//! one's format.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Instant;

use crate::TestError;

/// A fake Kepler server; stops on drop.
#[derive(Debug)]
pub struct FakeKepler {
    address: SocketAddr,
    should_stop: Arc<AtomicBool>,
    server: Option<JoinHandle<()>>,
}

impl FakeKepler {
    /// Starts a server that answers each request with the text that the closure returns at that time.
    ///
    /// # Errors
    /// [`TestError::File`]: no port is free.
    pub fn start(metrics: impl Fn() -> String + Send + 'static) -> Result<Self, TestError> {
        let failed = TestError::file(std::path::Path::new("a port of Kepler"));
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).map_err(failed)?;
        let failed = TestError::file(std::path::Path::new("a port of Kepler"));
        let address = listener.local_addr().map_err(failed)?;
        let should_stop = Arc::new(AtomicBool::new(false));
        let stop_flag = Arc::clone(&should_stop);
        let server = std::thread::spawn(move || {
            for stream in listener.incoming().filter_map(Result::ok) {
                if stop_flag.load(Ordering::Relaxed) {
                    return;
                }
                // The client may have disconnected.
                let _ = answer(&stream, &metrics());
            }
        });
        Ok(Self { address, should_stop, server: Some(server) })
    }

    /// Starts a server for a node that draws `watts` at full load and a quarter of that when idle, all in the
    /// CPU package. The power follows this machine's load as agents see it; constant power would imply that
    /// work costs nothing.
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub fn drawing(watts: f64) -> Result<Self, TestError> {
        let began = Instant::now();
        Self::start(move || {
            let joules = watts * (0.25 * began.elapsed().as_secs_f64() + 0.75 * busy_seconds());
            format!(
                "kepler_node_cpu_joules_total{{node_name=\"n\",path=\"\",zone=\"package\"}} {joules:.6}\n"
            )
        })
    }

    /// The port, on loopback.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.address.port()
    }

    /// URL of the metrics endpoint.
    #[must_use]
    pub fn url(&self) -> String {
        format!("http://{}/metrics", self.address)
    }
}

/// Mean busy seconds per CPU since boot, from `/proc/stat`; see proc(5).
fn busy_seconds() -> f64 {
    let stat = std::fs::read_to_string("/proc/stat").unwrap_or_default();
    // The first `cpu` line is the sum over all CPUs.
    let processors = stat.lines().filter(|line| line.starts_with("cpu")).skip(1).map(|_| 1.0).sum::<f64>();
    let fields = stat.split_whitespace().skip(1).take(8).enumerate();
    // Skip columns 3 and 4 (idle and iowait), which may decrease.
    let busy = fields
        .filter(|(column, _)| ![3, 4].contains(column))
        .filter_map(|(_, count)| count.parse::<f64>().ok());
    let jiffies_per_second = 100.0;
    busy.sum::<f64>() / jiffies_per_second / processors.max(1.0)
}

/// Reads the request head, ignores it, and replies with `text`.
fn answer(mut stream: &TcpStream, text: &str) -> std::io::Result<()> {
    let mut lines = BufReader::new(stream).lines();
    while lines.next().transpose()?.is_some_and(|line| !line.is_empty()) {}
    let length = text.len();
    write!(
        stream,
        "HTTP/1.1 200 OK\r\ncontent-type: text/plain; version=0.0.4\r\ncontent-length: {length}\r\nconnection: close\r\n\r\n{text}"
    )
}

impl Drop for FakeKepler {
    fn drop(&mut self) {
        self.should_stop.store(true, Ordering::Relaxed);
        // Connect to wake the server thread; a failure means that it has already exited.
        let _ = TcpStream::connect(self.address);
        if let Some(server) = self.server.take() {
            let _ = server.join();
        }
    }
}
