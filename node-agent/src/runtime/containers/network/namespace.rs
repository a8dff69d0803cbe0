//! The network namespace of a copy, and the two ends of its link. All of this may block.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsFd as _;
use std::path::Path;

use rustix::mount::{UnmountFlags, mount_bind, unmount};
use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType};
use rustix::thread::{LinkNameSpaceType, UnshareFlags, move_into_link_name_space};

use crate::guard::{on_own_thread, unshare};
use crate::runtime::process::call_log::netlink::{attribute, text};

/// `NSFS_MAGIC` of linux/magic.h.
const NAMESPACE_MAGIC: rustix::fs::FsWord = 0x6e73_6673;
/// The flag `IFF_UP`.
const UP: u32 = 1;
/// The message types `RTM_SETLINK` and `RTM_NEWROUTE`.
const SET_LINK: u16 = 19;
const NEW_ROUTE: u16 = 24;

/// Makes a namespace that lasts as long as its mount at `path`.
pub(super) fn create(path: &Path) -> io::Result<()> {
    if let Some(folder) = path.parent() {
        fs::create_dir_all(folder)?;
    }
    File::create(path)?;
    on_own_thread(|| {
        unshare(UnshareFlags::NEWNET)?;
        mount_bind("/proc/thread-self/ns/net", path)?;
        enable_loopback()?;
        // Any user may take a low port and ping, as in a pod of containerd 2. Without these only that is lost.
        let _ = fs::write("/proc/sys/net/ipv4/ip_unprivileged_port_start", "0");
        let _ = fs::write("/proc/sys/net/ipv4/ping_group_range", "0 2147483647");
        Ok(())
    })
}

pub(super) fn is_mounted(path: &Path) -> bool {
    rustix::fs::statfs(path).is_ok_and(|found| found.f_type == NAMESPACE_MAGIC)
}

pub(super) fn remove(path: &Path) -> io::Result<()> {
    if is_mounted(path) {
        unmount(path, UnmountFlags::DETACH)?;
    }
    fs::remove_file(path)
}

/// Runs `work` inside the namespace. The sockets that it makes stay there.
pub(super) fn inside<T: Send>(path: &Path, work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    let namespace = File::open(path)?;
    on_own_thread(|| {
        move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))?;
        work()
    })
}

/// Puts the node's end of a link under the firewall's rules for `group`. It gets no IPv6, which those do not cover.
pub(super) fn guard_link(interface: &str, group: u32) -> io::Result<()> {
    // The attribute `IFLA_GROUP`.
    set_link(interface, 0, &attribute(27, &group.to_ne_bytes()))?;
    match fs::write(format!("/proc/sys/net/ipv6/conf/{interface}/disable_ipv6"), "1") {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        written => written,
    }
}

pub(crate) fn enable_loopback() -> io::Result<()> {
    set_link("lo", UP, &[])
}

/// Does what `ip route add local default dev lo` does.
pub(crate) fn route_all_to_loopback() -> io::Result<()> {
    // An `rtmsg` of `AF_INET` without a prefix: `RT_TABLE_MAIN`, `RTPROT_BOOT`, `RT_SCOPE_HOST`, `RTN_LOCAL`.
    let route = [2, 0, 0, 0, 254, 3, 254, 2, 0, 0, 0, 0];
    // `RTA_OIF`. Loopback is interface 1 of every namespace.
    let interface = attribute(4, &1_u32.to_ne_bytes());
    request(NEW_ROUTE, &[&route[..], &interface].concat())
}

/// Sets flags and attributes of an interface (rtnetlink(7)).
fn set_link(interface: &str, flags: u32, attributes: &[u8]) -> io::Result<()> {
    // An `ifinfomsg` without an index, with the flags and their mask; then `IFLA_IFNAME`.
    let body =
        [&[0; 8][..], &flags.to_ne_bytes(), &flags.to_ne_bytes(), &text(3, interface), attributes].concat();
    request(SET_LINK, &body)
}

fn request(message_type: u16, body: &[u8]) -> io::Result<()> {
    let len = u32::try_from(16 + body.len()).map_err(io::Error::other)?;
    // The flags are `NLM_F_REQUEST`, `NLM_F_ACK` and `NLM_F_CREATE`.
    let request =
        [&len.to_ne_bytes()[..], &message_type.to_ne_bytes(), &0x405_u16.to_ne_bytes(), &[0; 8], body]
            .concat();
    let socket =
        rustix::net::socket_with(AddressFamily::NETLINK, SocketType::DGRAM, SocketFlags::CLOEXEC, None)?;
    rustix::net::send(&socket, &request, SendFlags::empty())?;
    let mut answer = [0; 256];
    // The kernel has answered by the time that `send` returns, with zero or a negated error number.
    rustix::net::recv(&socket, &mut answer, RecvFlags::DONTWAIT)?;
    match i32::from_ne_bytes([answer[16], answer[17], answer[18], answer[19]]) {
        0 => Ok(()),
        negated => Err(io::Error::from_raw_os_error(negated.saturating_neg())),
    }
}
