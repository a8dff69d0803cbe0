//! Sequences of one connection: some steps, then one side leaves, and the other reads and writes until it fails.
//!
//! Linux leaves these outcomes to timing, so a transcript does not have them. It has all others.
//!
//! 1. The number of writes that succeed after the peer has left. The first error counts.
//! 2. The share of a long, unread write that arrives before its writer's reset. The bytes must be a beginning of it,
//!    all earlier ones must arrive, and the reset must follow.
//! 3. The error of a write after the writer's own half-close, which may be the peer's reset. No sequence tries it.
//!
//! A close is a reset only if unread bytes have arrived, so the side that leaves waits for them first.

use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::{Shutdown, TcpStream};
use std::thread;
use std::time::Duration;

use fastrand::Rng;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::sockopt::{set_socket_linger, set_tcp_congestion};

use super::copies::Way;
use super::{NOISE, PATIENCE, Transcript};

/// With these bounds the short writes of a side fit the first windows of TCP, so they leave within their calls.
const STEPS_MAX: usize = 7;
const SHORT_LEN_MAX: usize = 3_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Side {
    Client,
    Server,
}

impl Side {
    fn other(self) -> Self {
        if self == Self::Client { Self::Server } else { Self::Client }
    }
}

#[derive(Debug, Clone, Copy)]
enum Step {
    /// A short write, which nobody reads yet.
    Write(usize),
    /// A long write, which the peer reads meanwhile.
    Pour(usize),
    /// Reads all that the peer has written, and its end if it has half-closed.
    Read,
    HalfClose,
}

/// The way in which one side leaves.
#[derive(Debug, Clone, Copy)]
enum Leaving {
    Close,
    Reset,
    /// Reads all, writes much and closes, while the peer reads.
    PourAndClose(usize),
    /// Writes as much as the kernel takes at once, and resets.
    FloodAndReset(usize),
    /// Answers and closes, while the peer writes without an end.
    RefuseUpload(usize),
}

/// The first thing that the remaining side does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Then {
    Read,
    Write,
}

#[derive(Debug)]
pub(super) struct Sequence {
    /// The place in the noise at which each side's bytes begin.
    offsets: [usize; 2],
    steps: Vec<(Side, Step)>,
    leaver: Side,
    leaving: Leaving,
    then: Then,
}

/// Returns a length above a socket's first window, and now and then above that of a stream between agents.
fn long_len(random: &mut Rng) -> usize {
    if random.u8(..16) == 0 { random.usize(1 << 20..3 << 19) } else { random.usize(1 << 16..1 << 18) }
}

impl Sequence {
    pub(super) fn of(seed: u64) -> Self {
        let random = &mut Rng::with_seed(seed);
        let any_side = |random: &mut Rng| if random.bool() { Side::Client } else { Side::Server };
        let mut has_ended = [false; 2];
        let mut steps = Vec::new();
        for _ in 0..random.usize(..=STEPS_MAX) {
            let side = any_side(random);
            let step = match random.u8(..16) {
                _ if has_ended[side as usize] => Step::Read,
                0..2 => Step::Write(1),
                2..9 => Step::Write(random.usize(1..=SHORT_LEN_MAX)),
                9 => Step::Pour(long_len(random)),
                10..12 => Step::HalfClose,
                _ => Step::Read,
            };
            has_ended[side as usize] |= matches!(step, Step::HalfClose);
            steps.push((side, step));
        }
        let leaver = any_side(random);
        let may_write = !has_ended[leaver as usize];
        let leaving = match random.u8(..10) {
            0 if may_write => Leaving::PourAndClose(long_len(random)),
            1 if may_write => Leaving::FloodAndReset(long_len(random)),
            2 if !has_ended[leaver.other() as usize] => {
                Leaving::RefuseUpload(if may_write { random.usize(..=SHORT_LEN_MAX) } else { 0 })
            }
            3..6 => Leaving::Reset,
            _ => Leaving::Close,
        };
        // A channel waits for seconds before it resets a side that does not read a flood.
        let one_in = if matches!(leaving, Leaving::FloodAndReset(_)) { 16 } else { 2 };
        let then = if random.u8(..one_in) == 0 { Then::Write } else { Then::Read };
        Self { offsets: [(); 2].map(|()| random.usize(..1 << 20)), steps, leaver, leaving, then }
    }

    pub(super) fn play(&self, way: &Way) -> Transcript {
        let mut play = Play { way, ends: self.offsets.map(End::at), transcript: Vec::new() };
        let mut run = || {
            play.ends[Side::Client as usize].socket = Some(prepared(TcpStream::connect(way.tcp_address)?)?);
            for (side, step) in &self.steps {
                play.step(*side, *step)?;
            }
            play.leave(self.leaver, self.leaving, self.then)
        };
        if let Err(error) = run() {
            play.transcript.push(format!("the sequence has stopped at {:?}", error.kind()));
        }
        play.transcript
    }
}

fn prepared(socket: TcpStream) -> io::Result<TcpStream> {
    socket.set_read_timeout(Some(PATIENCE))?;
    socket.set_write_timeout(Some(PATIENCE))?;
    socket.set_nodelay(true)?;
    // BBR paces, and so may keep a short write back until a reset discards it.
    set_tcp_congestion(&socket, "reno")?;
    Ok(socket)
}

struct End {
    /// The server accepts only when it first acts, so a client may have left by then.
    socket: Option<TcpStream>,
    /// The places in the noise up to which this side has written, and its peer has read that.
    written: usize,
    taken: usize,
    has_ended: bool,
}

impl End {
    fn at(offset: usize) -> Self {
        Self { socket: None, written: offset, taken: offset, has_ended: false }
    }

    /// Returns the next bytes to write.
    fn next(&mut self, len: usize) -> &'static [u8] {
        self.written += len;
        &NOISE[self.written - len..self.written]
    }

    /// Returns the bytes that the peer has yet to read, and counts them as read.
    fn unread(&mut self) -> &'static [u8] {
        &NOISE[std::mem::replace(&mut self.taken, self.written)..self.written]
    }
}

/// Reads until `expected` has come, or the connection is over. Returns the number of bytes, and what ended them.
fn read(mut socket: &TcpStream, expected: &[u8]) -> (usize, String) {
    let mut buffer = vec![0; expected.len().min(1 << 16)];
    let mut count = 0;
    while count < expected.len() {
        let room = buffer.len().min(expected.len() - count);
        match socket.read(&mut buffer[..room]) {
            Ok(0) => return (count, "the end".to_owned()),
            Ok(len) if buffer[..len] == expected[count..count + len] => count += len,
            Ok(_) => return (count, "wrong bytes".to_owned()),
            Err(error) => return (count, format!("{:?}", error.kind())),
        }
    }
    (count, "no more".to_owned())
}

/// Like [`read`], but reads on to whatever follows the bytes.
fn read_on(socket: &TcpStream, expected: &[u8]) -> (usize, String) {
    match read(socket, expected) {
        (count, _) if count == expected.len() => match read(socket, &[0]) {
            (0, last) => (count, last),
            _ => (count, "wrong bytes".to_owned()),
        },
        short => short,
    }
}

/// Writes one byte, and if that succeeds, another once the connection has failed. Returns the error.
fn write_until_error(mut socket: &TcpStream) -> Option<ErrorKind> {
    let written = socket.write(&[0]).and_then(|_| {
        // A poll for no event still ends at an error.
        poll(&mut [PollFd::new(socket, PollFlags::empty())], Some(&Timespec::try_from(PATIENCE).unwrap()))?;
        socket.write(&[0])
    });
    written.err().map(|error| error.kind())
}

fn reset(socket: TcpStream) -> io::Result<()> {
    set_socket_linger(&socket, Some(Duration::ZERO))?;
    drop(socket);
    Ok(())
}

struct Play<'a> {
    way: &'a Way,
    ends: [End; 2],
    transcript: Transcript,
}

impl Play<'_> {
    fn end(&mut self, side: Side) -> &mut End {
        &mut self.ends[side as usize]
    }

    fn take_socket(&mut self, side: Side) -> io::Result<TcpStream> {
        self.end(side).socket.take().map_or_else(|| prepared(self.way.listener.accept()?.0), Ok)
    }

    /// Returns another descriptor of a side's socket, for one step.
    fn socket(&mut self, side: Side) -> io::Result<TcpStream> {
        let socket = self.take_socket(side)?;
        self.end(side).socket.insert(socket).try_clone()
    }

    fn note(&mut self, side: Side, (count, last): (usize, String)) {
        self.transcript.push(format!("{side:?} reads {count} bytes and {last}"));
    }

    fn step(&mut self, side: Side, step: Step) -> io::Result<()> {
        let mut socket = self.socket(side)?;
        match step {
            Step::Write(len) => socket.write_all(self.end(side).next(len)),
            Step::Pour(len) => {
                let bytes = self.end(side).next(len);
                let writer = thread::spawn(move || socket.write_all(bytes));
                self.step(side.other(), Step::Read)?;
                writer.join().unwrap()
            }
            Step::Read => {
                let peer = self.end(side.other());
                let expected = peer.unread();
                let seen = if peer.has_ended { read_on(&socket, expected) } else { read(&socket, expected) };
                self.note(side, seen);
                Ok(())
            }
            Step::HalfClose => {
                self.end(side).has_ended = true;
                socket.shutdown(Shutdown::Write)
            }
        }
    }

    fn leave(&mut self, leaver: Side, leaving: Leaving, mut then: Then) -> io::Result<()> {
        let stayer = leaver.other();
        if matches!(leaving, Leaving::PourAndClose(_)) {
            self.step(leaver, Step::Read)?;
        }
        let mut socket = self.take_socket(leaver)?;
        if !self.end(stayer).unread().is_empty() {
            socket.peek(&mut [0])?;
        }
        // The number of last bytes that need not arrive.
        let mut open_len = 0;
        let mut writer = None;
        match leaving {
            Leaving::Close => drop(socket),
            Leaving::Reset => reset(socket)?,
            Leaving::PourAndClose(len) => {
                let bytes = self.end(leaver).next(len);
                writer = Some(thread::spawn(move || socket.write_all(bytes)));
                // A write of the peer would make a reset of the close.
                then = Then::Read;
            }
            Leaving::FloodAndReset(len) => {
                open_len = len;
                socket.set_nonblocking(true)?;
                let _ = socket.write_all(self.end(leaver).next(len));
                reset(socket)?;
            }
            Leaving::RefuseUpload(len) => {
                let mut uploader = self.socket(stayer)?;
                let upload = thread::spawn(move || io::copy(&mut io::repeat(0), &mut uploader));
                socket.peek(&mut [0])?;
                socket.write_all(self.end(leaver).next(len))?;
                drop(socket);
                let error = upload.join().unwrap().err().map(|error| error.kind());
                self.transcript.push(format!("{stayer:?} uploads until {error:?}"));
            }
        }
        let socket = self.take_socket(stayer)?;
        if then == Then::Write {
            self.write_last(stayer, &socket);
        }
        let expected = self.end(leaver).unread();
        let (count, last) = read_on(&socket, expected);
        self.note(stayer, (count.min(expected.len() - open_len), last));
        self.note(stayer, read_on(&socket, &[]));
        self.write_last(stayer, &socket);
        writer.map_or(Ok(()), |writer| writer.join().unwrap())
    }

    fn write_last(&mut self, side: Side, socket: &TcpStream) {
        if !self.end(side).has_ended {
            self.transcript.push(format!("{side:?} writes until {:?}", write_until_error(socket)));
        }
    }
}
