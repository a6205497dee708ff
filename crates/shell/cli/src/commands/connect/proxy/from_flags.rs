//! Builds the proxy configuration from command-line flags instead of a service registration.

use std::time::Duration;

use mesh::{ApplicationAddress, HostPort, Sidecar, UpstreamSpec};
use model::{FullName, InvalidFullName, Tenancy};

const APPLICATION_TIMEOUT: Duration = Duration::from_secs(1);
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Parsed proxy flags.
#[derive(Debug)]
pub(super) struct FlagConfig {
    pub(super) service: String,
    pub(super) tenancy: Tenancy,
    pub(super) listen: Option<HostPort>,
    pub(super) application: Option<HostPort>,
    pub(super) upstreams: Vec<UpstreamSpec>,
}

/// An error from parsing an address or upstream flag.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum AddressError {
    #[error("invalid address {0:?}; expected host:port")]
    Address(String),
    #[error(
        "invalid upstream {0:?}; expected a service and a local port, such as db:9191 or \
         peer:east/db:9191"
    )]
    Upstream(String),
    #[error(
        "upstream {0:?} names a port, which needs a registered sidecar; use `consul connect run`, \
         or destination_port in a service definition"
    )]
    NamedPort(String),
    #[error("{0}, and then :PORT")]
    Name(#[from] InvalidFullName),
}

impl FlagConfig {
    pub(super) fn into_sidecar(self) -> Sidecar {
        // The application address may be unset only if there is no inbound listener, so this
        // placeholder is never dialed.
        let application =
            self.application.unwrap_or_else(|| HostPort { address: "127.0.0.1".into(), port: 0 });
        Sidecar {
            service: self.service.into(),
            tenancy: self.tenancy,
            listen: self.listen,
            application: ApplicationAddress::Tcp(application),
            application_timeout: APPLICATION_TIMEOUT,
            handshake_timeout: HANDSHAKE_TIMEOUT,
            upstreams: self.upstreams,
        }
    }
}

/// Parses `host:port`, `:port` or `port`, with `default_host` as the default host.
pub(super) fn parse_address(input: &str, default_host: &str) -> Result<HostPort, AddressError> {
    let invalid = || AddressError::Address(input.to_owned());
    let (host_part, port) = input.rsplit_once(':').unwrap_or(("", input));
    let port = port.parse().ok().filter(|port| *port != 0).ok_or_else(invalid)?;
    let parsed_host = match host_part.strip_prefix('[').map(|rest| rest.strip_suffix(']')) {
        Some(inner) => inner.ok_or_else(invalid)?,
        None if host_part.contains(':') => return Err(invalid()),
        None => host_part,
    };
    Ok(HostPort {
        address: if parsed_host.is_empty() { default_host } else { parsed_host }.into(),
        port,
    })
}

/// Like [`parse_address`], but returns `None` for an empty flag.
pub(super) fn parse_optional_address(
    input: &str,
    default_host: &str,
) -> Result<Option<HostPort>, AddressError> {
    if input.is_empty() { Ok(None) } else { parse_address(input, default_host).map(Some) }
}

/// Parses `NAME:port` or `NAME:host:port`. `tenancy` supplies what the [`FullName`] omits.
/// `NAME.query` is a prepared query, and `NAME.service` is the same as `NAME`.
pub(crate) fn parse_upstream(input: &str, tenancy: &Tenancy) -> Result<UpstreamSpec, AddressError> {
    let invalid = || AddressError::Upstream(input.to_owned());
    let (_, rest) = FullName::split_peer(input);
    let (_, addr) = rest.split_once(':').ok_or_else(invalid)?;
    let text = input.strip_suffix(addr).and_then(|it| it.strip_suffix(':')).ok_or_else(invalid)?;
    let FullName { peer, partition, namespace, name } =
        FullName::parse(text)?.or_tenancy(&tenancy.partition, &tenancy.namespace);
    let (name, is_query) = match name.strip_suffix(".query").filter(|_| peer.is_empty()) {
        Some(query) => (query, true),
        None => (name.strip_suffix(".service").unwrap_or(name), false),
    };
    if name.is_empty() || (is_query && text.contains('/')) || addr.contains('/') {
        return Err(invalid());
    }
    let listen = parse_address(addr, "127.0.0.1")?;
    Ok(UpstreamSpec {
        peer: peer.into(),
        tenancy: Tenancy {
            partition: partition.to_lowercase().into(),
            namespace: namespace.to_lowercase().into(),
        },
        is_query,
        ..UpstreamSpec::local(name, listen)
    })
}

/// Splits `UPSTREAM:PORTNAME`, if it starts with an upstream.
pub(crate) fn split_port_name(input: &str) -> Option<(&str, &str)> {
    let (upstream, name) = input.rsplit_once(':')?;
    let is_split = !name.is_empty() && parse_upstream(upstream, &Tenancy::default()).is_ok();
    is_split.then_some((upstream, name))
}

/// Like [`parse_upstream`], but explains that a proxy without a registration has no named ports.
pub(super) fn parse_own_upstream(
    input: &str,
    tenancy: &Tenancy,
) -> Result<UpstreamSpec, AddressError> {
    parse_upstream(input, tenancy).map_err(|error| match split_port_name(input) {
        Some(_) => AddressError::NamedPort(input.to_owned()),
        None => error,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_host_is_optional() {
        let text = |input| parse_address(input, "0.0.0.0").map(|addr| addr.to_string());
        assert_eq!(text(":20000").as_deref(), Ok("0.0.0.0:20000"));
        assert_eq!(text("20000").as_deref(), Ok("0.0.0.0:20000"));
        assert_eq!(text("[::1]:7").as_deref(), Ok("[::1]:7"));
        for invalid in ["", "x", "a:0", "::1:7", "[::1:7", "1.2.3.4:"] {
            assert!(text(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn parses_local_and_peer_upstreams() {
        let text = |input| {
            let parsed = parse_upstream(input, &Tenancy::default())?;
            Ok::<_, AddressError>(format!("{parsed} on {}", parsed.listen))
        };
        assert_eq!(text("db:9191").as_deref(), Ok("db on 127.0.0.1:9191"));
        assert_eq!(text("db:0.0.0.0:9191").as_deref(), Ok("db on 0.0.0.0:9191"));
        assert_eq!(text("peer:east/db:9191").as_deref(), Ok("db at peer east on 127.0.0.1:9191"));
        assert_eq!(text("peer:9191").as_deref(), Ok("peer on 127.0.0.1:9191"));
        for invalid in ["db", ":9191", "db:x", "peer:/db:1", "peer:e/p/n/db:1", "n/q.query:1"] {
            assert!(text(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn port_name_is_explained_and_an_address_is_not_taken_for_one() {
        let parse = |input| parse_own_upstream(input, &Tenancy::default());
        for input in ["db:9191:admin", "peer:east/db:[::1]:9191:admin"] {
            assert_eq!(parse(input).err(), Some(AddressError::NamedPort(input.to_owned())));
        }
        assert_eq!(parse("db:0:9191").unwrap().listen.to_string(), "0:9191");
        assert_eq!(parse("db:1:9191").unwrap().listen.to_string(), "1:9191");
    }

    #[test]
    fn upstream_inherits_only_the_omitted_tenancy() {
        let own = Tenancy { partition: "finance".into(), namespace: "shop".into() };
        for (input, expected) in [
            ("peer:east/api:1", "finance/shop"),
            ("peer:east/default/api:1", "finance/default"),
            ("billing/api:[::1]:1", "finance/billing"),
            ("default/billing/api:1", "default/billing"),
        ] {
            let parsed = parse_upstream(input, &own).unwrap();
            assert_eq!(format!("{} {}", parsed.tenancy, parsed.name), format!("{expected} api"));
        }
    }

    #[test]
    fn suffix_selects_upstream_type() {
        let read = |input| {
            parse_upstream(input, &Tenancy::default()).map(|parsed| (parsed.name, parsed.is_query))
        };
        assert_eq!(read("best-db.query:1"), Ok(("best-db".into(), true)));
        assert_eq!(read("db.service:1"), Ok(("db".into(), false)));
        assert!(read(".query:1").is_err());
    }
}
