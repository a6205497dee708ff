//! UDP sockets that reply from the address at which a query arrived. This matters on multi-homed
//! hosts, because resolvers drop replies from any other address (RFC 2181 section 4.1).

use std::{
    io::{self, IoSlice, IoSliceMut},
    net::{IpAddr, Ipv6Addr, SocketAddr, UdpSocket},
    os::fd::AsRawFd,
};

use nix::{
    libc::{in_addr, in_pktinfo, in6_addr, in6_pktinfo},
    sys::socket::{
        ControlMessage, ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, sendmsg,
        setsockopt, sockopt,
    },
};

/// A bound, blocking UDP socket.
#[derive(Debug)]
pub(crate) struct DatagramSocket {
    socket: UdpSocket,
    /// `true` if bound to a wildcard address, which requires packet info to learn the destination.
    is_wildcard: bool,
}

/// Source and local destination address of a query.
#[derive(Clone, Copy, Debug)]
pub(super) struct Client {
    pub(super) address: SocketAddr,
    local_addr: Option<LocalAddr>,
}

/// Local destination address, from the packet info.
#[derive(Clone, Copy, Debug)]
enum LocalAddr {
    V4(in_addr),
    V6(in6_addr, u32),
}

impl DatagramSocket {
    /// Wraps `socket`, enabling packet info if it is bound to a wildcard address.
    pub(super) fn new(socket: UdpSocket) -> io::Result<Self> {
        let address = socket.local_addr()?;
        let is_wildcard = address.ip().is_unspecified();
        if is_wildcard && address.is_ipv4() {
            setsockopt(&socket, sockopt::Ipv4PacketInfo, &true)?;
        } else if is_wildcard {
            // This option also covers IPv4 packets, which arrive with IPv4-mapped addresses.
            setsockopt(&socket, sockopt::Ipv6RecvPacketInfo, &true)?;
        }
        Ok(Self { socket, is_wildcard })
    }

    pub(super) const fn socket(&self) -> &UdpSocket {
        &self.socket
    }

    /// Receives a datagram into `buffer`. Returns its length and sender.
    pub(super) fn receive(&self, buffer: &mut [u8]) -> io::Result<(usize, Client)> {
        if !self.is_wildcard {
            let (length, address) = self.socket.recv_from(buffer)?;
            return Ok((length, Client { address, local_addr: None }));
        }
        let mut buffers = [IoSliceMut::new(buffer)];
        let mut control = nix::cmsg_space!(in6_pktinfo);
        let fd = self.socket.as_raw_fd();
        let received =
            recvmsg::<SockaddrStorage>(fd, &mut buffers, Some(&mut control), MsgFlags::empty())?;
        let local_addr = received.cmsgs()?.find_map(|message| match message {
            ControlMessageOwned::Ipv4PacketInfo(info) => Some(LocalAddr::V4(info.ipi_spec_dst)),
            ControlMessageOwned::Ipv6PacketInfo(info) => {
                Some(LocalAddr::V6(info.ipi6_addr, info.ipi6_ifindex))
            }
            _ => None,
        });
        let address = received.address.as_ref().and_then(socket_address);
        let address = address.ok_or_else(|| io::Error::other("datagram has no source address"))?;
        Ok((received.bytes, Client { address, local_addr }))
    }

    /// Sends a reply from the address at which the query arrived.
    pub(super) fn send(&self, reply: &[u8], client: &Client) -> io::Result<()> {
        let sent =
            client.local_addr.map(|local_addr| self.send_from(local_addr, reply, client.address));
        match sent {
            Some(Ok(_)) => Ok(()),
            // Without a usable source address, let the kernel choose one. For example, a broadcast
            // or multicast destination cannot be used as a source.
            Some(Err(_)) | None => self.socket.send_to(reply, client.address).map(|_| ()),
        }
    }

    fn send_from(&self, local_addr: LocalAddr, reply: &[u8], to: SocketAddr) -> nix::Result<usize> {
        let buffers = [IoSlice::new(reply)];
        let to = SockaddrStorage::from(to);
        let send = |control| {
            let fd = self.socket.as_raw_fd();
            sendmsg(fd, &buffers, &[control], MsgFlags::empty(), Some(&to))
        };
        match local_addr {
            LocalAddr::V4(ipi_spec_dst) => {
                let ipi_addr = in_addr { s_addr: 0 };
                let info = in_pktinfo { ipi_ifindex: 0, ipi_spec_dst, ipi_addr };
                send(ControlMessage::Ipv4PacketInfo(&info))
            }
            LocalAddr::V6(ipi6_addr, interface) => {
                // Only link-local addresses need the interface; otherwise the routing table
                // decides.
                let is_link_local = Ipv6Addr::from(ipi6_addr.s6_addr).is_unicast_link_local();
                let ipi6_ifindex = if is_link_local { interface } else { 0 };
                send(ControlMessage::Ipv6PacketInfo(&in6_pktinfo { ipi6_addr, ipi6_ifindex }))
            }
        }
    }
}

/// Formats IPv4-mapped addresses as IPv4.
impl std::fmt::Display for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let ip: IpAddr = self.address.ip().to_canonical();
        SocketAddr::new(ip, self.address.port()).fmt(f)
    }
}

fn socket_address(address: &SockaddrStorage) -> Option<SocketAddr> {
    let v4 = address.as_sockaddr_in().map(|v4| SocketAddr::V4((*v4).into()));
    v4.or_else(|| address.as_sockaddr_in6().map(|v6| SocketAddr::V6((*v6).into())))
}
