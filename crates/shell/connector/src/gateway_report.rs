//! Tells a server why its outbound-only mesh gateway could not reach a peer.
//!
//! The gateway passes TLS through, so the server asks with an extra ALPN protocol in its
//! ClientHello, which peers and earlier releases ignore. After a failure, the gateway sends one
//! line in place of the ServerHello. Neither side is authenticated, so that line is only a code:
//! it reveals no address, and a host on the way cannot put its own advice into an error.

use std::{
    fmt, io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::{forward::ProxyFailure, proxy::ProxyError};

const MAX_REPORT_BYTES: usize = 64;
const PREFIX: &str = "GATEWAY-FAILED ";

/// The fix for a TLS handshake that times out on an established connection.
pub const STALLED_FIX: &str =
    "check that the peer is not frozen, and that the path passes large packets (MTU)";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReportRequest {
    Report,
    /// Also ends the pause after a rejected password, for an operator's command.
    Retry,
}

impl ReportRequest {
    pub const fn protocol(self) -> &'static [u8] {
        match self {
            Self::Report => b"consul-gateway-report",
            Self::Retry => b"consul-gateway-retry",
        }
    }

    pub fn from_protocol(protocol: &[u8]) -> Option<Self> {
        [Self::Report, Self::Retry].into_iter().find(|it| it.protocol() == protocol)
    }
}

/// The cause of a gateway's failure. The numbers are its proxy's HTTP status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Report {
    WrongPassword(u16),
    NoPassword(u16),
    Refused(u16),
    ProxyUnreachable,
    PeerUnreachable,
    Closed,
    Stalled,
}

impl Report {
    pub fn of_dial(error: &io::Error) -> Self {
        let failure = error.get_ref().and_then(|inner| inner.downcast_ref::<ProxyFailure>());
        let Some(failure) = failure else { return Self::PeerUnreachable };
        match failure.error {
            ProxyError::Unauthorized { status, has_credentials: true } => {
                Self::WrongPassword(status)
            }
            ProxyError::Unauthorized { status, .. } => Self::NoPassword(status),
            ProxyError::Refused { status } => Self::Refused(status),
            _ => Self::ProxyUnreachable,
        }
    }

    /// Returns `true` if repeating the request cannot help.
    pub const fn is_rejection(self) -> bool {
        matches!(self, Self::WrongPassword(_) | Self::NoPassword(_) | Self::Refused(400..500))
    }

    pub fn encode(self) -> String {
        let (code, status) = match self {
            Self::WrongPassword(status) => ("wrong-password", status),
            Self::NoPassword(status) => ("no-password", status),
            Self::Refused(status) => ("refused", status),
            Self::ProxyUnreachable => ("proxy-unreachable", 0),
            Self::PeerUnreachable => ("peer-unreachable", 0),
            Self::Closed => ("closed", 0),
            Self::Stalled => ("stalled", 0),
        };
        format!("{PREFIX}{code} {status}\n")
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let line = std::str::from_utf8(bytes).ok()?;
        let status: u16 = line.trim_end().rsplit_once(' ')?.1.parse().ok()?;
        let all = [
            Self::WrongPassword(status),
            Self::NoPassword(status),
            Self::Refused(status),
            Self::ProxyUnreachable,
            Self::PeerUnreachable,
            Self::Closed,
            Self::Stalled,
        ];
        all.into_iter().find(|report| report.encode() == line)
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let at_proxy =
            |error: ProxyError| format!("its proxy responds with {error}; {}", error.remedy());
        let text = match *self {
            Self::WrongPassword(status) => {
                at_proxy(ProxyError::Unauthorized { status, has_credentials: true })
            }
            Self::NoPassword(status) => {
                at_proxy(ProxyError::Unauthorized { status, has_credentials: false })
            }
            Self::Refused(status) => at_proxy(ProxyError::Refused { status }),
            Self::ProxyUnreachable => {
                "its proxy does not respond; check the gateway's HTTPS_PROXY, \
                and that the proxy runs and reaches the peer"
                    .to_owned()
            }
            Self::PeerUnreachable => {
                "the connection failed; check that the peer runs, and whether \
                the gateway needs HTTPS_PROXY"
                    .to_owned()
            }
            Self::Closed => {
                "the connection was closed during the TLS handshake; filters on the way \
                must permit TLS server names that end in .consul, and the peer's servers must run"
                    .to_owned()
            }
            Self::Stalled => format!("the TLS handshake timed out; {STALLED_FIX}"),
        };
        f.write_str(&text)
    }
}

/// A stream that keeps its first bytes, which TLS discards if they are a report.
#[derive(Debug)]
pub struct ReportReader<S> {
    stream: S,
    head: Vec<u8>,
}

impl<S> ReportReader<S> {
    pub const fn new(stream: S) -> Self {
        Self { stream, head: Vec::new() }
    }

    pub fn report(&self) -> Option<Report> {
        Report::decode(&self.head)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ReportReader<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let start = buf.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(cx, buf))?;
        let space = MAX_REPORT_BYTES - self.head.len();
        self.head.extend(buf.filled().iter().skip(start).take(space));
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for ReportReader<S> {
    crate::delegate_io!(stream: write, flush, shutdown);
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;

    use super::*;

    async fn read(input: &str) -> Option<Report> {
        let mut reader = ReportReader::new(input.as_bytes());
        let mut passed = String::new();
        reader.read_to_string(&mut passed).await.unwrap();
        assert_eq!(passed, input);
        reader.report()
    }

    #[tokio::test]
    async fn report_has_the_status_but_no_address_or_foreign_text() {
        for (status, is_rejection) in [(403, true), (503, false)] {
            let error = ProxyError::Refused { status };
            let failure = ProxyFailure { address: "proxy.test:3128".to_owned(), error };
            let line = Report::of_dial(&io::Error::other(failure)).encode();
            assert_eq!(line, format!("GATEWAY-FAILED refused {status}\n"));
            assert_eq!(read(&line).await.unwrap().is_rejection(), is_rejection);
        }
        for input in ["HTTP/1.1 400", "GATEWAY-FAILED other advice 0\n"] {
            assert_eq!(read(input).await, None);
        }
    }
}
