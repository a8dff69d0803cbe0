//! Debian's Mosquitto on loopback, and publishers for it.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::Duration;

use codeco_console::local::free_address;

use crate::{Daemon, WAIT_TIMEOUT, host, until};

/// Debian installs the broker off the path of ordinary users.
const PROGRAM: &str = "/usr/sbin/mosquitto";
/// The time between two messages of a [`Sensor`].
const SENSOR_PERIOD: Duration = Duration::from_millis(200);

pub(crate) fn missing_mosquitto() -> Option<String> {
    (!Path::new(PROGRAM).exists()).then(|| "mosquitto: apt-get install mosquitto".to_owned())
}

/// A broker that stores nothing across a restart, and is killed on drop.
#[derive(Debug)]
pub struct Mosquitto {
    /// The listener that takes anybody, without TLS.
    pub open: SocketAddr,
    /// The listener that demands TLS, the client certificate and the password.
    pub guarded: SocketAddr,
    /// Its certificate as PEM, which is its own authority.
    pub certificate: String,
    folder: PathBuf,
    process: Option<Daemon>,
}

impl Mosquitto {
    /// Starts a broker with one user. Its files are in `folder`, which it creates.
    ///
    /// # Panics
    /// If it does not start.
    #[must_use]
    pub fn start(folder: &Path, user: &str, password: &str) -> Self {
        let ip = host();
        let [open, guarded] = [(); 2].map(|()| SocketAddr::new(ip, free_address().expect("a port").port()));
        let own = rcgen::generate_simple_self_signed([ip.to_string()]).expect("a certificate");
        let at = folder.display();
        // Started by root, it would become a user who cannot read the folder.
        let config = format!(
            "user root\nper_listener_settings true\nlog_type all\n\
             listener {} {ip}\nallow_anonymous true\n\
             listener {} {ip}\npassword_file {at}/passwords\ncertfile {at}/own.crt\nkeyfile {at}/own.key\n\
             require_certificate true\ncafile {at}/client.crt\n",
            open.port(),
            guarded.port()
        );
        std::fs::create_dir_all(folder).expect("a folder");
        for (name, text) in [
            ("mosquitto.conf", config),
            ("client.crt", Self::client_files()[0].clone()),
            ("own.crt", own.cert.pem()),
            ("own.key", own.signing_key.serialize_pem()),
            ("passwords", format!("{user}:{password}\n")),
        ] {
            std::fs::write(folder.join(name), text).expect("a file");
        }
        let hashed = Command::new("mosquitto_passwd").arg("-U").arg(folder.join("passwords")).status();
        assert!(hashed.expect("mosquitto_passwd").success());
        let mut broker =
            Self { open, guarded, certificate: own.cert.pem(), folder: folder.to_owned(), process: None };
        broker.restart();
        broker
    }

    /// Returns the certificate and the key of the client that every broker accepts, as PEM.
    #[must_use]
    pub fn client_files() -> &'static [String; 2] {
        static FILES: std::sync::LazyLock<[String; 2]> = std::sync::LazyLock::new(|| {
            let client = rcgen::generate_simple_self_signed(["client".to_owned()]).expect("a certificate");
            [client.cert.pem(), client.signing_key.serialize_pem()]
        });
        &FILES
    }

    /// Kills the broker.
    pub fn kill(&mut self) {
        self.process = None;
    }

    /// Starts the broker again with an empty log, and waits until it listens.
    ///
    /// # Panics
    /// If it does not start.
    pub fn restart(&mut self) {
        self.kill();
        let log = self.folder.join("log");
        std::fs::write(&log, "").expect("a log");
        self.process =
            Some(Daemon::start(PROGRAM, &format!("-c {}/mosquitto.conf", self.folder.display()), &log));
        until("Mosquitto listens", || TcpStream::connect(self.open).map_err(|error| error.to_string()))
            .expect("a broker");
    }

    /// Returns the number of lines with `text` in the log.
    #[must_use]
    pub fn count_in_log(&self, text: &str) -> usize {
        let log = std::fs::read_to_string(self.folder.join("log")).unwrap_or_default();
        log.lines().filter(|line| line.contains(text)).count()
    }

    /// Publishes one message, and returns once the broker has handled it.
    ///
    /// # Panics
    /// If the broker is down.
    pub fn publish(&self, topic: &str, payload: &[u8], retain: Retain) {
        let mut client = Client::connect(self.open).expect("a connection");
        client.publish(topic, payload, retain).expect("a message");
    }
}

/// The broker's treatment of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Retain {
    /// It only passes it on.
    No = 0,
    /// It also keeps it for later subscribers.
    Yes = 1,
}

/// A client of MQTT 3.1.1 that shares no code with the product's.
struct Client(TcpStream);

impl Client {
    fn connect(broker: SocketAddr) -> std::io::Result<Self> {
        let mut stream = TcpStream::connect(broker)?;
        stream.set_read_timeout(Some(WAIT_TIMEOUT))?;
        // CONNECT with a clean session, no keep-alive and no client id.
        stream.write_all(b"\x10\x0c\0\x04MQTT\x04\x02\0\0\0\0")?;
        stream.read_exact(&mut [0; 4])?;
        Ok(Self(stream))
    }

    /// Publishes with QoS 1, and waits for the acknowledgement.
    fn publish(&mut self, topic: &str, payload: &[u8], retain: Retain) -> std::io::Result<()> {
        let topic_length = u16::try_from(topic.len()).map_err(std::io::Error::other)?;
        let body = [&topic_length.to_be_bytes()[..], topic.as_bytes(), &[0, 1], payload].concat();
        let mut packet = vec![0x32 | retain as u8];
        let mut length = body.len();
        while length > 0 {
            let digit = length.to_le_bytes()[0] & 0x7f;
            length >>= 7;
            packet.push(if length > 0 { digit | 0x80 } else { digit });
        }
        packet.extend(body);
        self.0.write_all(&packet)?;
        self.0.read_exact(&mut [0; 4])
    }
}

/// A publisher that repeats a retained message until it is dropped, and reconnects by itself.
#[derive(Debug)]
pub struct Sensor {
    stop: mpsc::Sender<()>,
    thread: Option<JoinHandle<()>>,
}

impl Sensor {
    /// Starts to publish.
    #[must_use]
    pub fn start(broker: &Mosquitto, topic: &'static str, payload: &'static str) -> Self {
        let (stop, stopped) = mpsc::channel();
        let address = broker.open;
        let thread = std::thread::spawn(move || {
            let mut connection = None;
            while stopped.recv_timeout(SENSOR_PERIOD) == Err(RecvTimeoutError::Timeout) {
                connection = connection.or_else(|| Client::connect(address).ok()).and_then(|mut client| {
                    client.publish(topic, payload.as_bytes(), Retain::Yes).ok().map(|()| client)
                });
            }
        });
        Self { stop, thread: Some(thread) }
    }
}

impl Drop for Sensor {
    fn drop(&mut self) {
        // Both fail only if the thread has ended already.
        let _ = self.stop.send(());
        let _ = self.thread.take().map(JoinHandle::join);
    }
}
