//! Reaches a peer through the forward proxy in `HTTPS_PROXY`, for servers and mesh gateways.

use std::{env, fmt, sync::Arc, time::Duration};

use http::Uri;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use tokio::{
    net::TcpStream,
    time::{Instant, timeout_at},
};

pub use crate::proxy::ProxyError;
use crate::{password_guard::PasswordGuard, proxy, tcp};

/// The values of `HTTPS_PROXY` and `NO_PROXY`. The default has no proxy.
///
/// Clones share the pause that follows a rejected password.
#[derive(Clone, Default)]
pub struct ProxySettings {
    /// May hold credentials.
    url: String,
    no_proxy: String,
    guard: Arc<PasswordGuard>,
}

impl PartialEq for ProxySettings {
    fn eq(&self, other: &Self) -> bool {
        self.expose_variables() == other.expose_variables()
    }
}

impl Eq for ProxySettings {}

impl fmt::Debug for ProxySettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ProxySettings").finish_non_exhaustive()
    }
}

impl ProxySettings {
    pub fn new(url: &str, no_proxy: &str) -> Self {
        Self { url: url.to_owned(), no_proxy: no_proxy.to_owned(), guard: Arc::default() }
    }

    pub fn from_env() -> Self {
        Self::from_variables(|name| env::var(name).ok())
    }

    pub fn from_variables(variable: impl Fn(&str) -> Option<String>) -> Self {
        let url = proxy::lookup(&variable, "HTTPS_PROXY");
        Self::new(&url, &proxy::lookup(&variable, "NO_PROXY"))
    }

    /// Permits one more attempt with a rejected password, unless that was requested too often.
    pub fn resume(&self) {
        self.guard.resume();
    }

    /// Returns the variables that pass these settings to another process, with the credentials.
    pub fn expose_variables(&self) -> [(&'static str, &str); 2] {
        [("HTTPS_PROXY", self.url.as_str()), ("NO_PROXY", self.no_proxy.as_str())]
    }

    /// Returns the proxy's `host:port`, or `None` if no proxy is set.
    ///
    /// # Errors
    /// Fails if the URL cannot be used.
    pub fn address(&self) -> Result<Option<String>, ProxyError> {
        if self.url.is_empty() {
            return Ok(None);
        }
        Ok(Some(address_of(&parse_url(&self.url).ok_or(ProxyError::InvalidUrl)?)))
    }

    /// Returns the proxy for `host` and `port`, or `None` if they are dialed directly. An invalid
    /// URL or host fails at [`ForwardProxy::connect`], so that it does not bypass the proxy.
    ///
    /// The peer chooses the host, so only `NO_PROXY` exempts one, even on loopback.
    pub fn select(&self, host: &str, port: u16) -> Option<ForwardProxy> {
        if self.url.is_empty() {
            return None;
        }
        let host = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
        let target = format!("{host}:{port}");
        let uri = format!("https://{target}").parse::<Uri>().ok();
        let guard = Arc::clone(&self.guard);
        // A host with `/` or `@` would parse as another.
        let Some(uri) = uri.filter(|uri| uri.host() == Some(host.as_str())) else {
            return Some(ForwardProxy { proxy: parse_url(&self.url), target: None, guard });
        };
        // Apply `NO_PROXY` with a placeholder, because the matcher ignores an invalid URL.
        let variable = |name: &str| match name {
            "HTTPS_PROXY" => Some("proxy".to_owned()),
            "NO_PROXY" => Some(self.no_proxy.clone()),
            _ => None,
        };
        proxy::matcher_for_port(variable, Some(port)).intercept(&uri)?;
        Some(ForwardProxy { proxy: parse_url(&self.url), target: Some(target), guard })
    }

    /// Like [`Self::select`], but loopback addresses are dialed directly, as Consul's servers do.
    pub fn select_unless_loopback(&self, host: &str, port: u16) -> Option<ForwardProxy> {
        if proxy::is_loopback(host) { None } else { self.select(host, port) }
    }
}

fn parse_url(url: &str) -> Option<Intercept> {
    let proxy =
        Matcher::builder().https(url).build_lossy().intercept(&Uri::from_static("https://a"))?;
    let uri = proxy.uri();
    let has_credentials = proxy.basic_auth().is_some();
    // Consul ignores the scheme and never uses TLS to the proxy. Do the same for `https://`,
    // unless that would expose credentials that the URL promises to encrypt.
    let is_supported = match uri.scheme_str() {
        Some("https") => !has_credentials,
        scheme => scheme == Some("http"),
    };
    // An unescaped `@`, `/`, `?` or `#` in the password would move a part of it into the address,
    // which errors show.
    let is_unambiguous = url.matches('@').count() == usize::from(has_credentials);
    let host = uri.host().filter(|host| !host.is_empty())?;
    let has_valid_port = uri.port_u16().is_some() || uri.authority()?.as_str() == host;
    (is_supported && is_unambiguous && has_valid_port).then_some(proxy)
}

fn address_of(proxy: &Intercept) -> String {
    let uri = proxy.uri();
    format!("{}:{}", uri.host().unwrap_or_default(), uri.port_u16().unwrap_or(80))
}

/// The forward proxy for one address of a peer.
#[derive(Clone, Debug)]
pub struct ForwardProxy {
    /// `None` if the URL is invalid.
    proxy: Option<Intercept>,
    /// The peer's `host:port`, or `None` if the host is invalid.
    target: Option<String>,
    guard: Arc<PasswordGuard>,
}

/// A [`ProxyError`] that is displayed with the proxy's address and the fix.
#[derive(Debug)]
pub struct ProxyFailure {
    pub address: String,
    pub error: ProxyError,
}

impl fmt::Display for ProxyFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "proxy {}: {}; {}", self.address, self.error, self.error.remedy())
    }
}

impl std::error::Error for ProxyFailure {}

impl ForwardProxy {
    /// Returns the proxy's `host:port`, without its credentials.
    pub fn address(&self) -> String {
        self.proxy.as_ref().map_or_else(|| "URL".to_owned(), address_of)
    }

    /// Opens a connection to the peer with `CONNECT`. The proxy resolves the peer's name.
    ///
    /// # Errors
    /// Fails unless the proxy has accepted the request within `timeout`. During the pause after a
    /// rejected password, repeats that error without dialing.
    pub async fn connect(&self, timeout: Duration) -> Result<TcpStream, ProxyError> {
        let proxy = self.proxy.as_ref().ok_or(ProxyError::InvalidUrl)?;
        let target = self.target.as_deref().ok_or(ProxyError::InvalidHost)?;
        self.guard.check(target)?;
        let deadline = Instant::now() + timeout;
        let dial = async {
            let stream = tcp::connect(address_of(proxy)).await?;
            stream.set_nodelay(true).map(|()| stream)
        };
        let dialed = timeout_at(deadline, Box::pin(dial)).await;
        let dialed = dialed.map_err(|_| ProxyError::Unreachable("timed out".to_owned()))?;
        let mut stream = dialed.map_err(|error| ProxyError::Unreachable(error.to_string()))?;
        let request = async {
            let handshake = proxy::handshake(&mut stream, proxy, target);
            if proxy.basic_auth().is_some() {
                self.guard.send(target, handshake).await
            } else {
                handshake.await
            }
        };
        let accepted = timeout_at(deadline, Box::pin(request));
        accepted.await.map_err(|_| ProxyError::NoResponse("no response"))??;
        Ok(stream)
    }
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpListener,
    };

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(300);

    fn select(host: &str, url: &str) -> Option<ForwardProxy> {
        ProxySettings::new(url, "direct.example").select(host, 8503)
    }

    #[tokio::test]
    async fn connects_to_the_peer_or_names_the_cause() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let url = format!("http://user:secret@{address}");
        let proxy = select("2001:db8::1", &url).unwrap();
        assert_eq!(proxy.address(), address);
        assert!(!format!("{proxy:?} {:?}", ProxySettings::new(&url, "")).contains("secret"));
        let unauthorized = |status| ProxyError::Unauthorized { status, has_credentials: true };
        for (response, error) in [
            ("HTTP/1.1 200 x\r\n\r\n", None),
            ("HTTP/1.1 403 x\r\n\r\n", Some(ProxyError::Refused { status: 403 })),
            ("HTTP/1.1 407 x\r\n\r\n", Some(unauthorized(407))),
            ("HTTP/1.1 401 x\r\n\r\n", Some(unauthorized(401))),
            ("HTTP/1.1 200", Some(ProxyError::NoResponse("connection closed"))),
        ] {
            proxy.guard.resume();
            let respond = async {
                let (mut stream, _) = listener.accept().await.unwrap();
                let mut request = Vec::new();
                while !request.ends_with(b"\r\n\r\n") {
                    request.push(stream.read_u8().await.unwrap());
                }
                stream.write_all(response.as_bytes()).await.unwrap();
                request
            };
            let (result, request) = tokio::join!(proxy.connect(TIMEOUT), respond);
            assert!(request.starts_with(b"CONNECT [2001:db8::1]:8503 HTTP/1.1\r\n"));
            assert_eq!(result.err(), error);
        }
    }

    #[tokio::test]
    async fn closed_port_is_unreachable() {
        // A bound socket that does not listen keeps the port from other tests.
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let proxy = select("peer.example", &socket.local_addr().unwrap().to_string()).unwrap();
        assert!(matches!(proxy.connect(TIMEOUT).await, Err(ProxyError::Unreachable(_))));
    }

    #[tokio::test]
    async fn unusable_url_fails_without_revealing_credentials() {
        for url in [
            "socks5://127.0.0.1:1",
            "ftp://127.0.0.1:1",
            "https://user:secret@127.0.0.1:1",
            "http://user:1234/secret@127.0.0.1:1",
            "http://user:a@secret/b@127.0.0.1:1",
            "http://user:a secret@127.0.0.1:1",
            "http://user:secret",
        ] {
            assert_eq!(ProxySettings::new(url, "").address(), Err(ProxyError::InvalidUrl), "{url}");
            let proxy = select("peer.example", url).unwrap();
            assert_eq!(proxy.address(), "URL");
            assert_eq!(proxy.connect(TIMEOUT).await.err(), Some(ProxyError::InvalidUrl));
            assert!(select("direct.example", url).is_none());
        }
    }

    #[test]
    fn only_no_proxy_exempts_an_address_of_a_peer() {
        let settings = |no_proxy: &str| ProxySettings::new("http://proxy.example", no_proxy);
        for host in ["127.0.0.1", "::1", "::ffff:127.0.0.1", "localhost"] {
            assert!(settings("").select(host, 443).is_some(), "{host}");
            assert!(settings("").select_unless_loopback(host, 443).is_none(), "{host}");
        }
        assert!(settings("127.0.0.1:443").select("127.0.0.1", 443).is_none());
        assert!(settings("127.0.0.1:443").select("127.0.0.1", 8500).is_some());
        assert!(settings("").select_unless_loopback("a.example", 443).is_some());
        assert!(select("a.example", "").is_none());
    }

    #[test]
    fn leading_dot_in_no_proxy_also_exempts_the_domain_itself() {
        let settings = ProxySettings::new("http://proxy.example", ".hub.test");
        let hosts = ["a.hub.test", "hub.test", "myhub.test"];
        assert_eq!(hosts.map(|host| settings.select(host, 443).is_none()), [true, true, false]);
    }

    #[tokio::test]
    async fn malformed_host_is_not_dialed() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = listener.local_addr().unwrap().to_string();
        for host in ["a.example/b", "a@direct.example", "a\r\nb"] {
            let proxy = select(host, &url).unwrap();
            assert_eq!(proxy.connect(TIMEOUT).await.err(), Some(ProxyError::InvalidHost), "{host}");
        }
    }
}
