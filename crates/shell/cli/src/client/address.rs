//! Parsing of the agent's HTTP address.

use std::path::PathBuf;

use super::error::ClientError;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Address {
    pub(super) endpoint: Endpoint,
    pub(super) tls: bool,
    /// Host used in the `Host` header and in error messages, such as `127.0.0.1:8500`. For a Unix
    /// socket, the host is `localhost`.
    pub(super) host: String,
    /// Path prefix before `/v1/…`: empty or `/prefix`.
    pub(super) prefix: String,
}

/// The socket address to dial.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Endpoint {
    /// Host name or IP address (without brackets), and port.
    Tcp(String, u16),
    Unix(PathBuf),
}

impl Address {
    /// Parses `host:port`, `http://…`, `https://…` or `unix://…`. If `tls` is `true` (from
    /// `CONSUL_HTTP_SSL`), HTTPS is used whatever the scheme.
    pub(super) fn parse(text: &str, tls: bool) -> Result<Self, ClientError> {
        let (scheme, rest) = text.split_once("://").unwrap_or(("http", text));
        let tls = match scheme {
            "http" => tls,
            "https" => true,
            "unix" => {
                let endpoint = Endpoint::Unix(PathBuf::from(rest));
                let (host, prefix) = ("localhost".to_owned(), String::new());
                return Ok(Self { endpoint, tls, host, prefix });
            }
            scheme => return Err(ClientError::UnknownScheme(scheme.to_owned())),
        };
        // Look for credentials before splitting off the path, because a password may contain a
        // slash.
        if rest.contains('@') {
            return Err(ClientError::CredentialsInAddress);
        }
        let (host, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let invalid_address = || ClientError::BadAddress(text.to_owned());
        if host.bytes().all(|byte| byte.is_ascii_digit()) && host.parse::<u16>().is_ok() {
            return Err(ClientError::MissingHost(host.to_owned()));
        }
        let (name, port) = split_port(host).ok_or_else(invalid_address)?;
        let port = match port {
            Some(port) => port.parse().map_err(|_| invalid_address())?,
            None if tls => 443,
            None => 80,
        };
        let name = if name.is_empty() { "localhost" } else { name };
        let prefix = prefix.trim_end_matches('/');
        Ok(Self {
            endpoint: Endpoint::Tcp(name.to_owned(), port),
            tls,
            host: host.to_owned(),
            prefix: if prefix.is_empty() { String::new() } else { format!("/{prefix}") },
        })
    }

    /// Returns the base URL, including the path prefix.
    pub(super) fn base_url(&self) -> String {
        let scheme = if self.tls { "https" } else { "http" };
        format!("{scheme}://{}{}", self.host, self.prefix)
    }
}

/// Splits an authority into the host, without brackets, and an optional port.
fn split_port(host: &str) -> Option<(&str, Option<&str>)> {
    if let Some(rest) = host.strip_prefix('[') {
        let (name, rest) = rest.split_once(']')?;
        return match rest.strip_prefix(':') {
            Some(port) => Some((name, Some(port))),
            None => rest.is_empty().then_some((name, None)),
        };
    }
    match host.split_once(':') {
        None => (!host.is_empty()).then_some((host, None)),
        Some((name, port)) => (!port.contains(':')).then_some((name, Some(port))),
    }
}

#[cfg(test)]
mod tests {
    use super::{Address, ClientError, Endpoint};

    fn parse_tcp(text: &str, tls: bool) -> (String, u16, String) {
        let address = Address::parse(text, tls).unwrap();
        let Endpoint::Tcp(host, port) = &address.endpoint else { panic!("not TCP") };
        (host.clone(), *port, address.base_url())
    }

    #[test]
    fn parses_tcp_address_forms() {
        for (text, tls, host, port, base_url) in [
            ("127.0.0.1:8500", false, "127.0.0.1", 8500, "http://127.0.0.1:8500"),
            ("http://consul:80", false, "consul", 80, "http://consul:80"),
            ("consul", false, "consul", 80, "http://consul"),
            (":8500", false, "localhost", 8500, "http://:8500"),
            ("[::1]:8500", false, "::1", 8500, "http://[::1]:8500"),
            ("https://c.example/proxy/", false, "c.example", 443, "https://c.example/proxy"),
            ("http://c.example:1/a/b", false, "c.example", 1, "http://c.example:1/a/b"),
            ("http://c.example:1", true, "c.example", 1, "https://c.example:1"),
            ("c.example", true, "c.example", 443, "https://c.example"),
        ] {
            assert_eq!(parse_tcp(text, tls), (host.into(), port, base_url.into()), "{text}");
        }
    }

    #[test]
    fn parses_unix_socket_address() {
        let address = Address::parse("unix:///run/consul.sock", false).unwrap();
        assert_eq!(address.endpoint, Endpoint::Unix("/run/consul.sock".into()));
        assert_eq!(address.base_url(), "http://localhost");
    }

    #[test]
    fn rejects_invalid_addresses() {
        assert_eq!(
            Address::parse("ftp://x", false).unwrap_err().to_string(),
            "Unknown protocol scheme: ftp"
        );
        for text in ["8500", "http://8500", "https://8500/x"] {
            let error = Address::parse(text, false).unwrap_err().to_string();
            assert_eq!(
                error, "8500 is only a port; use host:port, such as 127.0.0.1:8500",
                "{text}"
            );
        }
        for text in ["", "x:y", "a:1:2", "[::1", "[::1]x", "http://x:99999"] {
            assert!(
                matches!(Address::parse(text, false), Err(ClientError::BadAddress(_))),
                "{text}"
            );
        }
        for secret in ["http://me:hunter2@x:1", "me:hunter/2@x:1"] {
            let error = Address::parse(secret, false).unwrap_err().to_string();
            assert!(!error.contains("hunter"), "{error}");
        }
    }
}
