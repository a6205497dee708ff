//! The messages between a supervisor and a worker: one JSON packet each, with at most one socket.
//!
//! A supervisor starts the workers of all later releases, so these must keep reading this format.

use std::collections::BTreeMap;
use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use model::Str;
use rustix::net::{
    AddressFamily, RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, ReturnFlags,
    SendAncillaryBuffer, SendAncillaryMessage, SendFlags, SocketFlags, SocketType, recvmsg,
    sendmsg, socketpair,
};
use serde::{Deserialize, Serialize};
use tokio::{io::Interest, net::UnixStream};

const MAX_MESSAGE_BYTES: usize = 16 << 10;

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Message {
    /// Requests an [`Inheritance`], which is sent as the next four messages.
    Share,
    Begin {
        proxy_id: String,
    },
    Socket {
        name: String,
    },
    Tunnels {
        peering_id: Str,
        gateways: u32,
    },
    End,
    /// These three request an `Obstacle`.
    CheckAgent,
    CheckPorts,
    CheckTunnels,
    Obstacle(Option<String>),
    /// These three change the worker's stage, and are then echoed.
    Activate,
    Yield,
    Retire,
    /// Has no response.
    Stop,
    /// The number of the proxy's processes besides the receiver. Has no response.
    OtherProcesses(usize),
}

/// The state that a new process gets from the one that it replaces.
#[derive(Debug, Default)]
pub(super) struct Inheritance {
    /// Empty for a proxy that is configured by flags.
    pub(super) proxy_id: String,
    pub(super) sockets: BTreeMap<String, OwnedFd>,
    /// The peerings that have a tunnel. At a site, with the number of gateways that it has met.
    pub(super) tunnels: BTreeMap<Str, u32>,
}

/// A packet socket. tokio has no type for one, so the stream only provides its readiness.
#[derive(Debug)]
pub(super) struct Channel(UnixStream);

impl Channel {
    /// Returns the supervisor's end, and the socket of the worker's.
    pub(super) fn pair() -> io::Result<(Self, OwnedFd)> {
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        let (own, other) = socketpair(AddressFamily::UNIX, SocketType::SEQPACKET, flags, None)?;
        Ok((Self::new(own)?, other))
    }

    pub(super) fn new(socket: OwnedFd) -> io::Result<Self> {
        if rustix::net::sockopt::socket_type(&socket)? != SocketType::SEQPACKET {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        UnixStream::from_std(socket.into()).map(Self)
    }

    pub(super) async fn send(&self, message: &Message) -> io::Result<()> {
        self.send_with(message, &[]).await
    }

    async fn send_with(&self, message: &Message, sockets: &[BorrowedFd<'_>]) -> io::Result<()> {
        let bytes = serde_json::to_vec(message)?;
        let send = || {
            let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
            let mut control = SendAncillaryBuffer::new(&mut space);
            control.push(SendAncillaryMessage::ScmRights(sockets));
            sendmsg(&self.0, &[IoSlice::new(&bytes)], &mut control, SendFlags::NOSIGNAL)?;
            Ok(())
        };
        self.0.async_io(Interest::WRITABLE, send).await
    }

    /// Omits the socket if this process has no free descriptor. This method is cancel safe.
    pub(super) async fn receive(&self) -> io::Result<(Message, Option<OwnedFd>)> {
        let receive = || {
            let mut bytes = vec![0; MAX_MESSAGE_BYTES];
            let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
            let mut control = RecvAncillaryBuffer::new(&mut space);
            let buffers = &mut [IoSliceMut::new(&mut bytes)];
            let read = recvmsg(&self.0, buffers, &mut control, RecvFlags::CMSG_CLOEXEC)?;
            if read.bytes == 0 || read.flags.contains(ReturnFlags::TRUNC) {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            bytes.truncate(read.bytes);
            let socket = control.drain().find_map(|message| match message {
                RecvAncillaryMessage::ScmRights(mut sockets) => sockets.next(),
                _ => None,
            });
            Ok((serde_json::from_slice(&bytes)?, socket))
        };
        self.0.async_io(Interest::READABLE, receive).await
    }

    pub(super) async fn send_inheritance(
        &self,
        proxy_id: String,
        sockets: impl IntoIterator<Item = (String, impl AsFd)>,
        tunnels: BTreeMap<Str, u32>,
    ) -> io::Result<()> {
        self.send(&Message::Begin { proxy_id }).await?;
        for (name, socket) in sockets {
            self.send_with(&Message::Socket { name }, &[socket.as_fd()]).await?;
        }
        for (peering_id, gateways) in tunnels {
            self.send(&Message::Tunnels { peering_id, gateways }).await?;
        }
        self.send(&Message::End).await
    }

    /// Skips everything before `Begin`, which belongs to a request that has failed.
    pub(super) async fn receive_inheritance(&self) -> io::Result<Inheritance> {
        let mut inheritance = loop {
            if let (Message::Begin { proxy_id }, _) = self.receive().await? {
                break Inheritance { proxy_id, ..Inheritance::default() };
            }
        };
        loop {
            match self.receive().await? {
                (Message::Socket { name }, socket) => {
                    inheritance.sockets.insert(name, socket.ok_or(rustix::io::Errno::MFILE)?);
                }
                (Message::Tunnels { peering_id, gateways }, _) => {
                    inheritance.tunnels.insert(peering_id, gateways);
                }
                (Message::End, _) => return Ok(inheritance),
                _ => return Err(io::ErrorKind::InvalidData.into()),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn format_stays_readable_for_running_supervisors() {
        let text = concat!(
            r#"["Share",{"Begin":{"proxy_id":"p"}},{"Socket":{"name":"127.0.0.1:80"}},"#,
            r#"{"Tunnels":{"peering_id":"i","gateways":2}},"End","CheckPorts","CheckTunnels","#,
            r#"{"Obstacle":null},"Activate","Yield","Retire","Stop",{"OtherProcesses":1},"#,
            r#""CheckAgent"]"#,
        );
        let messages: Vec<Message> = serde_json::from_str(text).unwrap();
        assert_eq!(serde_json::to_string(&messages).unwrap(), text);
    }
}
