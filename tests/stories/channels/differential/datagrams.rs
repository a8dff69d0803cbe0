//! Sequences of datagrams between several sockets and a server. Each is received before the next is sent, so no
//! buffer overflows, and Linux leaves nothing open.

use std::io;
use std::net::{SocketAddr, UdpSocket};

use fastrand::Rng;

use super::copies::Way;
use super::{NOISE, PATIENCE, Transcript};

/// The longest payload over IPv4.
const LEN_MAX: usize = 65_507;

#[derive(Debug, Clone, Copy)]
enum Step {
    /// The socket with this index sends.
    Send(usize),
    /// The server sends to the address at which it has last seen that socket.
    Answer(usize),
    /// A new socket sends, and is closed at once.
    SendAndClose,
}

#[derive(Debug)]
pub(super) struct Sequence {
    sockets: usize,
    /// Each step with the place of its datagram in the noise.
    steps: Vec<(Step, std::ops::Range<usize>)>,
}

impl Sequence {
    pub(super) fn of(seed: u64) -> Self {
        let mut random = Rng::with_seed(!seed);
        let sockets = random.usize(1..=3);
        let mut has_sent = vec![false; sockets];
        let mut steps = Vec::new();
        for _ in 0..random.usize(1..=6) {
            let socket = random.usize(..sockets);
            let step = match random.u8(..8) {
                0 => Step::SendAndClose,
                1..5 if has_sent[socket] => Step::Answer(socket),
                _ => Step::Send(socket),
            };
            has_sent[socket] |= matches!(step, Step::Send(_));
            let len = match random.u8(..16) {
                0..2 => 0,
                2 => LEN_MAX,
                3 => random.usize(..LEN_MAX),
                // About the size of a packet between agents.
                4..7 => random.usize(1_100..1_500),
                _ => random.usize(1..512),
            };
            let start = random.usize(..1 << 20);
            steps.push((step, start..start + len));
        }
        Self { sockets, steps }
    }

    pub(super) fn play(&self, way: &Way) -> Transcript {
        let mut transcript = Vec::new();
        if let Err(error) = self.run(way, &mut transcript) {
            transcript.push(format!("the datagrams have stopped at {:?}", error.kind()));
        }
        transcript
    }

    fn run(&self, way: &Way, transcript: &mut Transcript) -> io::Result<()> {
        let open = || UdpSocket::bind("0.0.0.0:0");
        let sockets = (0..self.sockets).map(|_| open()).collect::<io::Result<Vec<_>>>()?;
        // The others take answers from any address.
        sockets[0].connect(way.udp_address)?;
        let mut seen_at: Vec<Option<SocketAddr>> = vec![None; self.sockets];
        for (step, place) in &self.steps {
            let payload = &NOISE[place.clone()];
            match *step {
                Step::Send(index) => {
                    sockets[index].send_to(payload, way.udp_address)?;
                    let from = receive(&way.socket, payload, transcript)?;
                    let known = seen_at.iter().position(|address| *address == Some(from));
                    transcript.push(format!("from the address of socket {known:?}"));
                    seen_at[index] = Some(from);
                }
                Step::Answer(index) => {
                    way.socket.send_to(payload, seen_at[index].unwrap())?;
                    sockets[index].set_read_timeout(Some(PATIENCE))?;
                    let from = receive(&sockets[index], payload, transcript)?;
                    transcript.push(format!("from the server's address: {}", from == way.udp_address));
                }
                Step::SendAndClose => {
                    open()?.send_to(payload, way.udp_address)?;
                    receive(&way.socket, payload, transcript)?;
                }
            }
        }
        Ok(())
    }
}

fn receive(socket: &UdpSocket, sent: &[u8], transcript: &mut Transcript) -> io::Result<SocketAddr> {
    let mut buffer = vec![0; sent.len() + 1];
    let (len, from) = socket.recv_from(&mut buffer)?;
    transcript.push(format!("a datagram of {len} bytes, as sent: {}", buffer[..len] == *sent));
    Ok(from)
}
