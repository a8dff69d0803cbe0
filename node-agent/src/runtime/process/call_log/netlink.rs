//! Messages to nftables. Their numbers are those of Linux's include/uapi/linux/netfilter/nf_tables.h, and all
//! numbers in attributes are big-endian.

use std::io;
use std::os::fd::OwnedFd;

use rustix::io::Errno;
use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink};

/// `NFNL_SUBSYS_NFTABLES`.
const NFTABLES: u16 = 10;
/// The message types `NLMSG_ERROR`, `NFNL_MSG_BATCH_BEGIN` and `NFNL_MSG_BATCH_END`.
const ERROR: u16 = 2;
const BATCH_BEGIN: u16 = 16;
const BATCH_END: u16 = 17;
/// The flags `NLM_F_REQUEST`, and `NLM_F_CREATE` with `NLM_F_APPEND`.
const REQUEST: u16 = 1;
const CREATE: u16 = 0xc00;
/// The flag `NLA_F_NESTED`.
const NESTED: u16 = 0x8000;
/// `NFPROTO_IPV4`.
const IPV4: u8 = 2;
/// Bytes of `nlmsghdr` and `nfgenmsg`.
const HEADER_LEN: usize = 20;
/// `NFT_REG32_00`, the first of the registers of four bytes.
pub(crate) const REGISTER: u32 = 8;
/// The verdicts `NF_DROP` and `NF_ACCEPT`.
pub(crate) const DROP: u32 = 0;
pub(crate) const ACCEPT: u32 = 1;
/// `NFT_CMP_EQ` and `NFT_CMP_NEQ`.
pub(crate) const EQUAL: u32 = 0;
pub(crate) const UNEQUAL: u32 = 1;
/// `NFT_CMP_LTE` and `NFT_CMP_GTE`.
pub(crate) const AT_MOST: u32 = 3;
pub(crate) const AT_LEAST: u32 = 5;
/// `NFT_PAYLOAD_NETWORK_HEADER` and `NFT_PAYLOAD_TRANSPORT_HEADER`.
pub(crate) const IP_HEADER: u32 = 1;
pub(crate) const TRANSPORT_HEADER: u32 = 2;
pub(crate) const TCP: u8 = 6;
pub(crate) const UDP: u8 = 17;

/// The message types `NFT_MSG_…`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Command {
    NewTable = 0,
    NewChain = 3,
    NewRule = 6,
    DeleteRules = 8,
    NewSet = 9,
    NewElements = 12,
    GetElements = 13,
    DeleteElements = 14,
}

/// Returns an attribute, whose value must be shorter than 64 KiB.
pub(crate) fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
    let len = u16::try_from(4 + value.len()).unwrap_or(0);
    let mut attribute = [&len.to_ne_bytes()[..], &kind.to_ne_bytes(), value].concat();
    attribute.resize(attribute.len().next_multiple_of(4), 0);
    attribute
}

pub(crate) fn number(kind: u16, value: u32) -> Vec<u8> {
    attribute(kind, &value.to_be_bytes())
}

pub(crate) fn text(kind: u16, value: &str) -> Vec<u8> {
    attribute(kind, &[value.as_bytes(), &[0]].concat())
}

pub(crate) fn nested(kind: u16, attributes: &[Vec<u8>]) -> Vec<u8> {
    attribute(kind | NESTED, &attributes.concat())
}

pub(crate) fn expression(name: &str, attributes: &[Vec<u8>]) -> Vec<u8> {
    nested(1, &[text(1, name), nested(2, attributes)])
}

pub(crate) fn data(kind: u16, value: &[u8]) -> Vec<u8> {
    nested(kind, &[attribute(1, value)])
}

pub(crate) fn payload(register: u32, header: u32, offset: u32, len: u32) -> Vec<u8> {
    expression("payload", &[number(1, register), number(2, header), number(3, offset), number(4, len)])
}

pub(crate) fn compare(operation: u32, bytes: &[u8]) -> Vec<u8> {
    expression("cmp", &[number(1, REGISTER), number(2, operation), data(3, bytes)])
}

pub(crate) fn verdict(code: u32) -> Vec<u8> {
    expression("immediate", &[number(1, 0), nested(2, &[nested(2, &[number(1, code)])])])
}

/// Returns the value of the first attribute of this kind.
pub(crate) fn value_among(mut attributes: &[u8], kind: u16) -> Option<&[u8]> {
    loop {
        let [len_0, len_1, kind_0, kind_1] = *attributes.first_chunk::<4>()?;
        let len = usize::from(u16::from_ne_bytes([len_0, len_1]));
        let value = attributes.get(4..len)?;
        if u16::from_ne_bytes([kind_0, kind_1]) & !NESTED == kind {
            return Some(value);
        }
        attributes = attributes.get(len.next_multiple_of(4)..)?;
    }
}

fn framed(message_type: u16, flags: u16, attributes: &[u8]) -> Vec<u8> {
    let len = u32::try_from(HEADER_LEN + attributes.len()).unwrap_or(0);
    // No sequence number and no sender; then the family, version 0 and the subsystem.
    let rest = [&[0; 8][..], &[IPV4, 0], &NFTABLES.to_be_bytes()].concat();
    [&len.to_ne_bytes()[..], &message_type.to_ne_bytes(), &flags.to_ne_bytes(), &rest, attributes].concat()
}

pub(crate) fn message(command: Command, attributes: &[Vec<u8>]) -> Vec<u8> {
    let creates = !matches!(command, Command::GetElements | Command::DeleteElements | Command::DeleteRules);
    let flags = if creates { REQUEST | CREATE } else { REQUEST };
    framed((NFTABLES << 8) | command as u16, flags, &attributes.concat())
}

/// A socket to nftables. The kernel has answered by the time that a message is sent.
#[derive(Debug)]
pub(crate) struct Netfilter(OwnedFd);

impl Netfilter {
    pub(crate) fn open() -> io::Result<Self> {
        let family = Some(netlink::NETFILTER);
        let socket = rustix::net::socket_with(
            AddressFamily::NETLINK,
            SocketType::DGRAM,
            SocketFlags::CLOEXEC,
            family,
        )?;
        Ok(Self(socket))
    }

    /// Makes all changes or none. This may block. After an error the socket may have further answers queued.
    pub(crate) fn change(&self, messages: &[Vec<u8>]) -> io::Result<()> {
        let batch = [framed(BATCH_BEGIN, REQUEST, &[]), messages.concat(), framed(BATCH_END, REQUEST, &[])];
        let batch = batch.concat();
        // A batch must fit the socket's buffer. Without the right to enlarge that, the kernel refuses the batch too.
        let _ = rustix::net::sockopt::set_socket_send_buffer_size_force(&self.0, batch.len() + 4_096);
        match self.ask(&batch) {
            // Only failures are answered.
            Err(error) if error.kind() != io::ErrorKind::WouldBlock => Err(error),
            _ => Ok(()),
        }
    }

    /// Returns the attributes of the answer.
    pub(crate) fn ask(&self, message: &[u8]) -> io::Result<Vec<u8>> {
        rustix::net::send(&self.0, message, SendFlags::empty())?;
        let mut answer = [0; 512];
        let (len, _) = rustix::net::recv(&self.0, &mut answer, RecvFlags::DONTWAIT)?;
        if answer[4..6] == ERROR.to_ne_bytes() {
            let negated = i32::from_ne_bytes([answer[16], answer[17], answer[18], answer[19]]);
            return Err(io::Error::from_raw_os_error(negated.saturating_neg()));
        }
        Ok(answer.get(HEADER_LEN..len).ok_or(Errno::BADMSG)?.to_vec())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attribute_is_found_behind_padding_and_not_in_a_cut_list() {
        let list = [text(1, "ab"), nested(3, &[number(5, 7)])].concat();
        let inner = value_among(&list, 3).unwrap();
        assert_eq!(value_among(inner, 5), Some(&[0, 0, 0, 7][..]));
        assert_eq!(value_among(&list, 2), None);
        assert!((0..list.len()).all(|len| value_among(&list[..len], 3).is_none()));
    }
}
