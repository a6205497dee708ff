//! Tunnels HTTPS connections to third-party servers through the proxy set in `HTTPS_PROXY`.
//!
//! [`connector::proxy::tunnel`] is not used because its errors omit the proxy's status code, which
//! the CLI prints.

use connector::proxy;
use http::Uri;
use hyper_util::client::proxy::matcher::Intercept;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use super::options::ClientOptions;
use crate::environment::Environment;

/// Maximum length of the proxy's response to `CONNECT`, in bytes.
const MAX_RESPONSE_HEAD_BYTES: usize = 8 * 1024;

impl ClientOptions {
    /// Selects a forward proxy for an HTTPS target from `HTTPS_PROXY` and `NO_PROXY`. Loopback
    /// addresses are never proxied.
    #[must_use]
    pub(crate) fn with_proxy_from_env(mut self, environment: &Environment) -> Self {
        let proxies = proxy::matcher(|name| environment.variable(name).map(str::to_owned));
        let target = self.address.base_url().parse::<Uri>().ok();
        let target = target.filter(|uri| uri.scheme_str() == Some("https"));
        self.proxy = target.and_then(|uri| proxy::for_target(&uri, &proxies));
        self
    }
}

/// Returns the proxy's host and port.
pub(super) fn proxy_address(proxy: &Intercept) -> Result<(&str, u16), String> {
    let uri = proxy.uri();
    match (uri.scheme_str(), uri.host()) {
        (Some("http"), Some(host)) => {
            Ok((host.trim_matches(['[', ']']), uri.port_u16().unwrap_or(80)))
        }
        _ => Err("HTTPS_PROXY must name an http:// proxy".to_owned()),
    }
}

/// Opens a tunnel to `host` over a connection to the proxy.
pub(super) async fn open(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    proxy: &Intercept,
    host: &str,
    port: u16,
) -> Result<(), String> {
    let io_error = |error: std::io::Error| format!("proxy: {error}");
    let target =
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
    let credentials = proxy.basic_auth().and_then(|value| value.to_str().ok());
    let credentials = credentials.map(|value| format!("Proxy-Authorization: {value}\r\n"));
    let credentials = credentials.unwrap_or_default();
    let request = format!("CONNECT {target} HTTP/1.1\r\nHost: {target}\r\n{credentials}\r\n");
    stream.write_all(request.as_bytes()).await.map_err(io_error)?;
    // Read byte by byte, because everything after the headers belongs to the tunnel.
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        if head.len() == MAX_RESPONSE_HEAD_BYTES {
            return Err(format!("proxy: response headers exceed {MAX_RESPONSE_HEAD_BYTES} bytes"));
        }
        head.push(stream.read_u8().await.map_err(io_error)?);
    }
    match String::from_utf8_lossy(&head).split_whitespace().nth(1).unwrap_or_default() {
        "200" => Ok(()),
        status => {
            Err(format!("proxy: status {} for CONNECT {target}", model::sanitize_name(status)))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn proxy_for(url: &str) -> Option<Intercept> {
        let mut environment = Environment::from_process();
        environment.variables =
            [("https_proxy", "http://u:p@127.0.0.1:1"), ("NO_PROXY", ".internal")]
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .into();
        ClientOptions::external(url).unwrap().with_proxy_from_env(&environment).proxy
    }

    /// An in-memory pipe stands in for the proxy, so the test opens no network connection.
    #[tokio::test]
    async fn tunnels_to_remote_https_servers_with_connect() {
        for direct in ["http://sts.example", "https://sts.internal", "https://127.0.0.1:1"] {
            assert!(proxy_for(direct).is_none(), "{direct}");
        }
        let proxy = proxy_for("https://sts.example").unwrap();
        let refused = "proxy: status 407 for CONNECT sts.example:443".to_owned();
        for (status, expected) in [(200, Ok(())), (407, Err(refused))] {
            let (mut client_side, mut proxy_side) = tokio::io::duplex(MAX_RESPONSE_HEAD_BYTES);
            proxy_side.write_all(format!("HTTP/1.1 {status} x\r\n\r\nT").as_bytes()).await.unwrap();
            assert_eq!(open(&mut client_side, &proxy, "sts.example", 443).await, expected);
            assert_eq!(client_side.read_u8().await.unwrap(), b'T');
            drop(client_side);
            let mut request = String::new();
            proxy_side.read_to_string(&mut request).await.unwrap();
            assert!(request.starts_with("CONNECT sts.example:443 HTTP/1.1\r\n"), "{request}");
            assert!(request.contains("Proxy-Authorization: Basic dTpw\r\n"), "{request}");
        }
    }
}
