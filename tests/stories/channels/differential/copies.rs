//! The two copies. The server hands its sockets to the client, so one thread plays both ends of a sequence and can
//! wait for each observation.

use std::io::{ErrorKind, IoSlice, IoSliceMut, Read as _};
use std::mem::MaybeUninit;
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::ops::Range;
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::{env, fs, thread};

use parking_lot::Mutex;
use rustix::net::sockopt::{Timeout, set_socket_timeout};
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage,
    SendFlags, recvmsg, sendmsg,
};
use serde_json::json;

use super::{LANES, PATIENCE, Transcript, datagrams, streams};

/// The first arguments of the copies. The folder of their jobs and the first port follow.
pub(super) const CLIENT: &str = "--differential-client";
pub(super) const SERVER: &str = "--differential-server";

/// Plays a copy if the arguments ask for one, and then never returns.
pub(crate) fn run_if_asked() {
    let arguments: Vec<String> = env::args().collect();
    let [_, role, folder, first_port] = &arguments[..] else { return };
    match role.as_str() {
        CLIENT => client(Path::new(folder), first_port.parse().unwrap()),
        SERVER => server(Path::new(folder), first_port.parse().unwrap()),
        _ => {}
    }
}

/// A server's sockets, and the address at which its clients call.
pub(super) struct Way {
    pub(super) listener: TcpListener,
    pub(super) tcp_address: SocketAddr,
    pub(super) socket: UdpSocket,
    pub(super) udp_address: SocketAddr,
}

impl Way {
    fn direct() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        let tcp_address = listener.local_addr().unwrap();
        let udp_address = socket.local_addr().unwrap();
        Self { listener, tcp_address, socket, udp_address }.patient()
    }

    fn through_channel(server: &UnixStream, address: SocketAddr) -> Self {
        let listener = take_descriptor(server).into();
        let socket = take_descriptor(server).into();
        Self { listener, tcp_address: address, socket, udp_address: address }.patient()
    }

    fn patient(self) -> Self {
        set_socket_timeout(&self.listener, Timeout::Recv, Some(PATIENCE)).unwrap();
        self.socket.set_read_timeout(Some(PATIENCE)).unwrap();
        self
    }

    fn play(&self, seed: u64) -> Transcript {
        let mut transcript = streams::Sequence::of(seed).play(self);
        transcript.extend(datagrams::Sequence::of(seed).play(self));
        transcript.extend(self.surplus());
        transcript
    }

    /// Describes a connection or a datagram that no sequence has asked for.
    fn surplus(&self) -> Option<String> {
        self.listener.set_nonblocking(true).unwrap();
        let connection = self.listener.accept().map(|_| "a connection too many");
        self.listener.set_nonblocking(false).unwrap();
        let datagram = rustix::net::recv(&self.socket, &mut [0; 1], RecvFlags::DONTWAIT);
        connection.ok().or(datagram.ok().map(|_| "a datagram too many")).map(str::to_owned)
    }
}

fn server(folder: &Path, first_port: u16) {
    let bind = |port: u16| {
        (TcpListener::bind(("0.0.0.0", port)).unwrap(), UdpSocket::bind(("0.0.0.0", port)).unwrap())
    };
    let lanes: Vec<_> = (first_port..first_port + LANES).map(bind).collect();
    let clients = UnixListener::bind(folder.join("sockets")).unwrap();
    let mut sockets: Vec<OwnedFd> = Vec::new();
    // The agent remembers the holder of a port from its first call, at which only this copy may have the socket.
    for (listener, socket) in lanes {
        listener.accept().unwrap();
        socket.recv(&mut [0]).unwrap();
        sockets.extend([OwnedFd::from(listener), socket.into()]);
    }
    for client in clients.incoming() {
        let client = client.unwrap();
        for socket in &sockets {
            let descriptors = [socket.as_fd()];
            let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
            let mut control = SendAncillaryBuffer::new(&mut space);
            assert!(control.push(SendAncillaryMessage::ScmRights(&descriptors)));
            sendmsg(&client, &[IoSlice::new(&[0])], &mut control, SendFlags::empty()).unwrap();
        }
    }
}

fn take_descriptor(server: &UnixStream) -> OwnedFd {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    recvmsg(server, &mut [IoSliceMut::new(&mut [0])], &mut control, RecvFlags::empty()).unwrap();
    let Some(RecvAncillaryMessage::ScmRights(mut descriptors)) = control.drain().next() else {
        panic!("the server has sent no socket")
    };
    descriptors.next().unwrap()
}

/// Waits for as long as the story runs.
fn await_found<T>(mut find: impl FnMut() -> Option<T>) -> T {
    loop {
        if let Ok(found) = codeco_tests::until("the story goes on", || find().ok_or_else(String::new)) {
            return found;
        }
    }
}

fn client(folder: &Path, first_port: u16) {
    let entrance = |port: u16| -> SocketAddr {
        let host = env::var("SERVER_CHANNEL_HOST").unwrap();
        format!("{host}:{}", env::var(format!("SERVER_CHANNEL_PORT_{port}")).unwrap()).parse().unwrap()
    };
    let entrances: Vec<_> = (first_port..first_port + LANES).map(entrance).collect();
    let server = await_found(|| UnixStream::connect(folder.join("sockets")).ok());
    for entrance in &entrances {
        TcpStream::connect(entrance).unwrap().read_to_end(&mut Vec::new()).unwrap();
        UdpSocket::bind("0.0.0.0:0").unwrap().send_to(&[0], entrance).unwrap();
    }
    let lane = |entrance| [Way::direct(), Way::through_channel(&server, entrance)];
    let lanes: Vec<[Way; 2]> = entrances.into_iter().map(lane).collect();
    let is_job = |path: &PathBuf| path.extension().is_some_and(|extension| extension == "job");
    loop {
        let job = await_found(|| fs::read_dir(folder).ok()?.flatten().map(|entry| entry.path()).find(is_job));
        let [first, end]: [u64; 2] = serde_json::from_slice(&fs::read(&job).unwrap()).unwrap();
        let Findings { alike, differences, .. } = compare(&lanes, first..end);
        let found = json!({ "done": true, "alike": alike, "differences": differences.join("\n") });
        fs::write(&job, found.to_string()).unwrap();
        fs::rename(&job, job.with_extension("out")).unwrap();
    }
}

struct Findings {
    seeds: Range<u64>,
    alike: u64,
    differences: Vec<String>,
}

impl Findings {
    fn next_seed(&mut self) -> Option<u64> {
        self.seeds.next().filter(|_| self.differences.is_empty())
    }
}

fn compare(lanes: &[[Way; 2]], seeds: Range<u64>) -> Findings {
    let findings = Mutex::new(Findings { seeds, alike: 0, differences: Vec::new() });
    let next_seed = || findings.lock().next_seed();
    let run = &|[direct, channel]: &[Way; 2]| {
        while let Some(seed) = next_seed() {
            let expected = direct.play(seed);
            let found = channel.play(seed);
            // Two calls that never return are not alike.
            let hangs = expected.iter().any(|line| line.contains(&format!("{:?}", ErrorKind::WouldBlock)));
            if found == expected && !hangs {
                findings.lock().alike += 1;
                continue;
            }
            let sequences = (streams::Sequence::of(seed), datagrams::Sequence::of(seed));
            let difference =
                format!("seed {seed}: {sequences:?}\n  direct:  {expected:?}\n  channel: {found:?}");
            findings.lock().differences.push(difference);
        }
    };
    thread::scope(|scope| {
        for lane in lanes {
            scope.spawn(move || run(lane));
        }
    });
    findings.into_inner()
}
