//! Keeps the agent's listening sockets open while it restarts, so that new connections wait in their backlogs.
//!
//! The *shelf* is a pair of unix sockets that the guard lends to each agent. The agent's listeners lie in its queue as
//! unread `SCM_RIGHTS` (unix(7)), so they take none of the descriptors that the guard needs for containers. The shelf
//! has a socket and a thread of its own: it never delays a lease, and agents and guards without it still fit.

use std::collections::BTreeMap;
use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::thread;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::{
    AddressFamily, RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, SocketFlags, SocketType,
};

use super::socket;

/// The socket in the guard's folder at which an agent gets the shelf.
pub(crate) const SOCKET_FILE: &str = "shelf.sock";
/// Time for which listeners outlast their agent. A client is then better off with a refusal, and another node.
const KEPT_FOR: Timespec = Timespec { tv_sec: 10, tv_nsec: 0 };
/// Pause after a failure, whose usual cause is a lack of memory or descriptors.
const FAILURE_PAUSE: Duration = Duration::from_millis(100);
/// Maximum number of descriptors in a message. The kernel takes 253.
const BATCH_MAX: usize = 128;
/// Maximum bytes of a listener's name, with the end of its line.
const NAME_LEN_MAX: usize = 128;

/// A queue of listeners, each with a name of one line.
#[derive(Debug)]
pub(crate) struct Shelf {
    input: OwnedFd,
    output: OwnedFd,
}

impl Shelf {
    fn new() -> io::Result<Self> {
        let (input, output) =
            rustix::net::socketpair(AddressFamily::UNIX, SocketType::SEQPACKET, SocketFlags::CLOEXEC, None)?;
        Ok(Self { input, output })
    }

    /// Reads the shelf from a connection to [`SOCKET_FILE`], without blocking.
    pub(crate) fn receive(guard: BorrowedFd<'_>) -> io::Result<Self> {
        let (_, ends) = receive(guard)?;
        let [input, output] = <[OwnedFd; 2]>::try_from(ends).map_err(|_| io::ErrorKind::InvalidData)?;
        Ok(Self { input, output })
    }

    /// Empties the shelf, and returns its listeners by their names.
    pub(crate) fn take_all(&self) -> BTreeMap<String, OwnedFd> {
        let mut all = BTreeMap::new();
        while let Ok((names, listeners)) = receive(self.output.as_fd()) {
            all.extend(names.lines().map(str::to_owned).zip(listeners));
        }
        all
    }

    /// Replaces all listeners.
    ///
    /// # Errors
    /// Some are not on the shelf. Its queue holds a few thousand.
    pub(crate) fn replace(&self, listeners: &[(&str, BorrowedFd<'_>)]) -> io::Result<()> {
        // The kernel closes the descriptors of a message that is read without room for them.
        while let Ok((1.., _)) = rustix::net::recv(&self.output, &mut [0_u8; 1], RecvFlags::DONTWAIT) {}
        for batch in listeners.chunks(BATCH_MAX) {
            let (names, descriptors): (Vec<_>, Vec<_>) = batch.iter().copied().unzip();
            send(self.input.as_fd(), &names.join("\n"), &descriptors)?;
        }
        Ok(())
    }
}

pub(super) fn send(socket: BorrowedFd<'_>, text: &str, descriptors: &[BorrowedFd<'_>]) -> io::Result<()> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(BATCH_MAX))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    if !control.push(SendAncillaryMessage::ScmRights(descriptors)) {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    let flags = SendFlags::DONTWAIT | SendFlags::NOSIGNAL;
    rustix::net::sendmsg(socket, &[IoSlice::new(text.as_bytes())], &mut control, flags)?;
    Ok(())
}

pub(super) fn receive(socket: BorrowedFd<'_>) -> io::Result<(String, Vec<OwnedFd>)> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(BATCH_MAX))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let mut text = vec![0; BATCH_MAX * NAME_LEN_MAX];
    let flags = RecvFlags::DONTWAIT | RecvFlags::CMSG_CLOEXEC;
    let len = rustix::net::recvmsg(socket, &mut [IoSliceMut::new(&mut text)], &mut control, flags)?.bytes;
    if len == 0 {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    let mut descriptors = Vec::new();
    for message in control.drain() {
        if let RecvAncillaryMessage::ScmRights(rights) = message {
            descriptors.extend(rights);
        }
    }
    Ok((String::from_utf8_lossy(&text[..len]).into_owned(), descriptors))
}

/// Lends the shelf to one agent after the other, until the process ends. The caller must hold the folder's lock.
pub(super) fn offer(folder: &Path) -> io::Result<()> {
    let agents = socket::listen_at(folder, SOCKET_FILE)?;
    thread::Builder::new().name("shelf".to_owned()).spawn(move || {
        let mut shelf = None;
        loop {
            if let Err(error) = serve_next(&agents, &mut shelf) {
                guard_log!("the agent's listening sockets cannot be kept: {error}");
                thread::sleep(FAILURE_PAUSE);
            }
        }
    })?;
    Ok(())
}

/// Lends the shelf to the next agent until that has gone, or drops it if none comes in time.
fn serve_next(agents: &UnixListener, shelf: &mut Option<Shelf>) -> io::Result<()> {
    let patience = shelf.is_some().then_some(&KEPT_FOR);
    if poll(&mut [PollFd::new(agents, PollFlags::IN)], patience)? == 0 {
        *shelf = None;
        return Ok(());
    }
    let (mut agent, _) = agents.accept()?;
    if !socket::peer_is_trusted(&agent) {
        return Err(io::ErrorKind::PermissionDenied.into());
    }
    let Shelf { input, output } = match shelf {
        Some(shelf) => shelf,
        None => shelf.insert(Shelf::new()?),
    };
    send(agent.as_fd(), "shelf", &[input.as_fd(), output.as_fd()])?;
    // The agent sends nothing. A reset also means that it has gone.
    let _ = io::copy(&mut agent, &mut io::sink());
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn listener_takes_connections_for_as_long_as_it_is_on_the_shelf() {
        let shelf = Shelf::new().unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let names: Vec<_> = (0..=BATCH_MAX).map(|number| number.to_string()).collect();
        let all: Vec<_> = names.iter().map(|name| (name.as_str(), listener.as_fd())).collect();
        shelf.replace(&[("replaced", listener.as_fd())]).unwrap();
        shelf.replace(&all).unwrap();
        drop(listener);

        let waiting = TcpStream::connect(address).unwrap();
        let mut taken = shelf.take_all();
        assert_eq!(taken.len(), names.len());
        let listener = TcpListener::from(taken.remove(&BATCH_MAX.to_string()).unwrap());
        assert_eq!(listener.accept().unwrap().1, waiting.local_addr().unwrap());
        assert!(shelf.take_all().is_empty());
    }
}
