//! Proxy configuration given by flags rather than by a registration.

use std::time::Duration;

use mesh::{Application, Listen, Sidecar, Wanted};
use model::Tenancy;

const APPLICATION_TIMEOUT: Duration = Duration::from_secs(1);
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Parsed proxy flags.
#[derive(Debug)]
pub(super) struct Described {
    pub(super) service: String,
    pub(super) tenancy: Tenancy,
    pub(super) listen: Option<Listen>,
    pub(super) application: Option<Listen>,
    pub(super) upstreams: Vec<Wanted>,
}

/// An invalid address or upstream flag.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum AddressError {
    #[error("{0:?} is not host:port")]
    Address(String),
    #[error("{0:?} is not a service with a local port, such as db:9191 or peer:east/db:9191")]
    Upstream(String),
}

impl Described {
    pub(super) fn sidecar(self) -> Sidecar {
        // Without a listener there are no inbound connections, so the address is unused.
        let application =
            self.application.unwrap_or_else(|| Listen { address: "127.0.0.1".into(), port: 0 });
        Sidecar {
            service: self.service.into(),
            tenancy: self.tenancy,
            listen: self.listen,
            application: Application::Tcp(application),
            application_timeout: APPLICATION_TIMEOUT,
            handshake_timeout: HANDSHAKE_TIMEOUT,
            upstreams: self.upstreams,
        }
    }
}

/// Parses `host:port`, `:port` or `port`, with `host` as the default host.
pub(super) fn address(typed: &str, host: &str) -> Result<Listen, AddressError> {
    let wrong = || AddressError::Address(typed.to_owned());
    let (before, port) = typed.rsplit_once(':').unwrap_or(("", typed));
    let port = port.parse().ok().filter(|port| *port != 0).ok_or_else(wrong)?;
    let named = match before.strip_prefix('[').map(|rest| rest.strip_suffix(']')) {
        Some(inner) => inner.ok_or_else(wrong)?,
        None if before.contains(':') => return Err(wrong()),
        None => before,
    };
    Ok(Listen { address: if named.is_empty() { host } else { named }.into(), port })
}

/// Like [`address`], but returns `None` for an empty flag.
pub(super) fn optional(typed: &str, host: &str) -> Result<Option<Listen>, AddressError> {
    if typed.is_empty() { Ok(None) } else { address(typed, host).map(Some) }
}

/// Parses `SERVICE:port` or `SERVICE:host:port`, optionally prefixed with `peer:NAME/`.
/// `NAME.query` is a prepared query, and `NAME.service` is the same as `NAME`.
pub(super) fn upstream(typed: &str, home: &Tenancy) -> Result<Wanted, AddressError> {
    let wrong = || AddressError::Upstream(typed.to_owned());
    let (peer, rest) = match typed.strip_prefix("peer:") {
        Some(rest) if rest.contains('/') => rest.split_once('/').ok_or_else(wrong)?,
        _ => ("", typed),
    };
    let (name, at) = rest.split_once(':').ok_or_else(wrong)?;
    let (name, is_query) = match name.strip_suffix(".query").filter(|_| peer.is_empty()) {
        Some(query) => (query, true),
        None => (name.strip_suffix(".service").unwrap_or(name), false),
    };
    if name.is_empty() || (peer.is_empty() && typed.contains('/')) {
        return Err(wrong());
    }
    let listen = address(at, "127.0.0.1")?;
    Ok(Wanted { peer: peer.into(), tenancy: home.clone(), is_query, ..Wanted::plain(name, listen) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_host_is_optional() {
        let text = |typed| address(typed, "0.0.0.0").map(|at| at.to_string());
        assert_eq!(text(":20000").as_deref(), Ok("0.0.0.0:20000"));
        assert_eq!(text("20000").as_deref(), Ok("0.0.0.0:20000"));
        assert_eq!(text("[::1]:7").as_deref(), Ok("[::1]:7"));
        for wrong in ["", "x", "a:0", "::1:7", "[::1:7", "1.2.3.4:"] {
            assert!(text(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn parses_local_and_peer_upstreams() {
        let text = |typed| {
            let wanted = upstream(typed, &Tenancy::default())?;
            Ok::<_, AddressError>(format!("{wanted} on {}", wanted.listen))
        };
        assert_eq!(text("db:9191").as_deref(), Ok("db on 127.0.0.1:9191"));
        assert_eq!(text("db:0.0.0.0:9191").as_deref(), Ok("db on 0.0.0.0:9191"));
        assert_eq!(text("peer:east/db:9191").as_deref(), Ok("db at peer east on 127.0.0.1:9191"));
        assert_eq!(text("peer:9191").as_deref(), Ok("peer on 127.0.0.1:9191"));
        for wrong in ["db", ":9191", "db:x", "peer:/db:1", "a/db:9191"] {
            assert!(text(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn suffix_selects_upstream_type() {
        let read = |typed| upstream(typed, &Tenancy::default()).map(|one| (one.name, one.is_query));
        assert_eq!(read("best-db.query:1"), Ok(("best-db".into(), true)));
        assert_eq!(read("db.service:1"), Ok(("db".into(), false)));
        assert!(read(".query:1").is_err());
    }
}
