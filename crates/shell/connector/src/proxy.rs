//! Forward proxy support, configured by `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY`.

use std::{env, error::Error, fmt, io, net::IpAddr, sync::OnceLock};

use http::Uri;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// Maximum length of the proxy's response to `CONNECT`, in bytes.
const MAX_RESPONSE_HEAD_BYTES: usize = 8 * 1024;

/// The cause of a failure to connect through a proxy. It never holds credentials, or text that the
/// proxy has sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProxyError {
    /// The URL is malformed, or needs SOCKS or TLS.
    InvalidUrl,
    /// The host to reach is neither a name nor an IP address.
    InvalidHost,
    /// There is no TCP connection to the proxy, for this reason.
    Unreachable(String),
    /// Status 407, or 401, which tinyproxy sends for a wrong password.
    Unauthorized { status: u16, has_credentials: bool },
    /// Any other status but 200.
    Refused { status: u16 },
    /// The response is missing or is not HTTP.
    NoResponse(&'static str),
}

impl ProxyError {
    pub const fn remedy(&self) -> &'static str {
        match self {
            Self::InvalidUrl => {
                "write it as http://USER:PASSWORD@HOST:PORT, and percent-encode the password"
            }
            Self::InvalidHost => "ask the peer to correct its address",
            Self::Unreachable(_) => "check the proxy's address, and that it runs",
            Self::Unauthorized { has_credentials: false, .. } => {
                "add USER:PASSWORD@ to HTTPS_PROXY; only Basic authentication is supported"
            }
            Self::Unauthorized { has_credentials: true, .. } => {
                "dialing is paused: correct the credentials in HTTPS_PROXY (Basic authentication \
                 only), or repair the account or allow it the address, and run consul peering \
                 retry (after 4 failures, once in 30 minutes)"
            }
            Self::Refused { status: 500 | 502..=504 } | Self::NoResponse(_) => {
                "check that the proxy can reach the address"
            }
            Self::Refused { .. } => "allow the address there, or add it to NO_PROXY",
        }
    }
}

impl fmt::Display for ProxyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::InvalidUrl => f.write_str("invalid or unsupported URL"),
            Self::InvalidHost => f.write_str("the peer's address has an invalid host"),
            Self::Unreachable(cause) => f.write_str(cause),
            Self::Unauthorized { status, .. } | Self::Refused { status } => {
                write!(f, "status {status}")
            }
            Self::NoResponse(cause) => f.write_str(cause),
        }
    }
}

impl Error for ProxyError {}

impl From<ProxyError> for io::Error {
    fn from(error: ProxyError) -> Self {
        Self::other(error)
    }
}

/// Returns the proxy settings of this process, which are read from the environment on first use.
pub fn from_env() -> &'static Matcher {
    static PROXIES: OnceLock<Matcher> = OnceLock::new();
    PROXIES.get_or_init(|| matcher(|name| env::var(name).ok()))
}

/// Builds a proxy matcher from environment variables as Go does: upper-case names take precedence,
/// and `ALL_PROXY` is ignored.
pub fn matcher(variable: impl Fn(&str) -> Option<String>) -> Matcher {
    matcher_for_port(variable, None)
}

/// Like [`matcher`], but also applies the `host:port` entries of `NO_PROXY` that have this port.
pub fn matcher_for_port(variable: impl Fn(&str) -> Option<String>, port: Option<u16>) -> Matcher {
    let value = |name| lookup(&variable, name);
    let no_proxy = value("NO_PROXY");
    let exceptions: Vec<&str> = no_proxy.split(',').map(|it| exception(it.trim(), port)).collect();
    let proxies = Matcher::builder().http(value("HTTP_PROXY")).https(value("HTTPS_PROXY"));
    proxies.no(exceptions.join(",")).build_lossy()
}

/// Returns the value of the variable `name`, or else that of its lower-case form.
pub(crate) fn lookup(variable: &impl Fn(&str) -> Option<String>, name: &str) -> String {
    let non_empty = |name: &str| variable(name).filter(|value| !value.is_empty());
    non_empty(name).or_else(|| non_empty(&name.to_lowercase())).unwrap_or_default()
}

/// Rewrites the entries of `NO_PROXY` that Go understands and [`Matcher`] does not.
fn exception(entry: &str, port: Option<u16>) -> &str {
    if entry == "*" {
        return "*,0.0.0.0/0,::/0";
    }
    let host = match entry.rsplit_once(':') {
        // A bare IPv6 address can also end in a colon and digits.
        Some((host, suffix))
            if port.is_some()
                && suffix.parse::<u16>().ok() == port
                && entry.parse::<IpAddr>().is_err() =>
        {
            host.trim_matches(['[', ']'])
        }
        _ => entry,
    };
    host.strip_prefix('*').filter(|domain| domain.starts_with('.')).unwrap_or(host)
}

/// Selects the proxy for `uri`. Loopback addresses are never proxied.
pub fn for_target(uri: &Uri, proxies: &Matcher) -> Option<Intercept> {
    let host = uri.host()?.trim_matches(['[', ']']);
    if is_loopback(host) { None } else { proxies.intercept(uri) }
}

pub(crate) fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost")
        || host.parse::<IpAddr>().is_ok_and(|ip| ip.to_canonical().is_loopback())
}

/// Opens a `CONNECT` tunnel to the host of `target` over `stream`, an existing connection to
/// `proxy`.
///
/// # Errors
///
/// Fails if the proxy closes the connection or rejects the tunnel. The error has the status code of
/// a rejection, but none of the proxy's text.
pub async fn tunnel<S: AsyncRead + AsyncWrite + Unpin>(
    mut stream: S,
    proxy: &Intercept,
    target: &Uri,
) -> io::Result<S> {
    let host = target.host().ok_or_else(|| io::Error::other("the URL has no host"))?;
    let target = format!("{host}:{}", target.port_u16().unwrap_or(443));
    let accepted = handshake(&mut stream, proxy, &target).await;
    accepted.map_err(|error| io::Error::other(format!("{error} for CONNECT {target}")))?;
    Ok(stream)
}

/// Sends `CONNECT` for the `host:port` in `target`, and reads the response.
pub(crate) async fn handshake<S: AsyncRead + AsyncWrite + Unpin>(
    stream: &mut S,
    proxy: &Intercept,
    target: &str,
) -> Result<(), ProxyError> {
    let credentials = proxy.basic_auth().and_then(|value| value.to_str().ok());
    let credentials = credentials.map(|value| format!("Proxy-Authorization: {value}\r\n"));
    let credentials = credentials.unwrap_or_default();
    let request = format!("CONNECT {target} HTTP/1.1\r\nHost: {target}\r\n{credentials}\r\n");
    let closed = |_: io::Error| ProxyError::NoResponse("connection closed");
    stream.write_all(request.as_bytes()).await.map_err(closed)?;
    // Read byte by byte, because everything after the headers belongs to the tunnel.
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        if head.len() == MAX_RESPONSE_HEAD_BYTES {
            return Err(ProxyError::NoResponse("oversized response"));
        }
        head.push(stream.read_u8().await.map_err(closed)?);
    }
    let head = String::from_utf8_lossy(&head);
    let status = head.strip_prefix("HTTP/1.").and_then(|rest| rest.split_whitespace().nth(1));
    match status.and_then(|status| status.parse::<u16>().ok()) {
        Some(200) => Ok(()),
        Some(status @ (401 | 407)) => {
            Err(ProxyError::Unauthorized { status, has_credentials: !credentials.is_empty() })
        }
        Some(status) => Err(ProxyError::Refused { status }),
        None => Err(ProxyError::NoResponse("malformed response")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_and_no_proxy_hosts_bypass_proxy() {
        let proxies = Matcher::builder()
            .http("http://proxy.example:3128")
            .no("10.0.0.0/8,.internal.example")
            .build_lossy();
        let is_proxied = |uri: &'static str| for_target(&Uri::from_static(uri), &proxies).is_some();
        assert!(is_proxied("http://a.example/") && is_proxied("http://192.168.1.1:80/"));
        for direct in [
            "http://localhost:1/",
            "http://127.0.0.9/",
            "http://[::1]:8080/",
            "http://10.1.2.3/",
            "http://db.internal.example/",
            "https://a.example/",
        ] {
            assert!(!is_proxied(direct), "{direct}");
        }
    }

    #[test]
    fn reads_no_proxy_as_go_does() {
        for (no_proxy, host, is_direct) in [
            ("*", "192.0.2.1", true),
            ("*", "[2001:db8::1]", true),
            ("*", "a.example", true),
            ("*.example", "a.example", true),
            ("b, 192.0.2.1:8503", "192.0.2.1", true),
            ("192.0.2.1:443", "192.0.2.1", false),
            ("[2001:db8::1]:8503", "[2001:db8::1]", true),
            ("2001:db8::1:8503", "[2001:db8::1]", false),
            ("example:8503", "a.example", true),
            ("", "a.example", false),
        ] {
            let variable = |name: &str| match name {
                "HTTPS_PROXY" => Some("proxy.example:3128".to_owned()),
                "no_proxy" => Some(no_proxy.to_owned()),
                _ => None,
            };
            let uri: Uri = format!("https://{host}:8503").parse().unwrap();
            let proxy = for_target(&uri, &matcher_for_port(variable, Some(8503)));
            assert_eq!(proxy.is_none(), is_direct, "{no_proxy} {host}");
        }
    }

    #[tokio::test]
    async fn tunnel_sends_credentials_and_reports_the_status() {
        let target = Uri::from_static("https://sts.example");
        let proxies = Matcher::builder().https("http://u:p@proxy.example:1").build_lossy();
        let proxy = for_target(&target, &proxies).unwrap();
        for (line, error) in [
            ("HTTP/1.1 200 x", None),
            ("HTTP/1.0 407 x", Some("status 407 for CONNECT sts.example:443")),
            ("SSH-2.0 200", Some("malformed response for CONNECT sts.example:443")),
        ] {
            let (mut client, mut server) = tokio::io::duplex(MAX_RESPONSE_HEAD_BYTES);
            server.write_all(format!("{line}\r\n\r\nT").as_bytes()).await.unwrap();
            let result = tunnel(&mut client, &proxy, &target).await;
            assert_eq!(result.err().map(|error| error.to_string()).as_deref(), error);
            assert_eq!(client.read_u8().await.unwrap(), b'T');
            drop(client);
            let mut request = String::new();
            server.read_to_string(&mut request).await.unwrap();
            assert!(request.starts_with("CONNECT sts.example:443 HTTP/1.1\r\n"), "{request}");
            assert!(request.contains("Proxy-Authorization: Basic dTpw\r\n"), "{request}");
        }
    }
}
