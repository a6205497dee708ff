//! Connections to HTTP servers: direct or proxied, with or without TLS.

use std::io;

use connector::{HttpStream, proxy};
use http::{HeaderValue, Uri};
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use tokio::net::TcpStream;

use crate::{
    dial::{dial, tls_handshake},
    tls::TlsOptions,
};

/// Protocols offered through ALPN.
const ALPN: &[&[u8]] = &[b"h2", b"http/1.1"];

/// Connection parameters for a URL.
#[derive(Clone, Debug)]
pub(crate) struct Route {
    target: Uri,
    /// Address of the server, as `host:port`.
    address: String,
    tls: Option<TlsOptions>,
    proxy: Option<Intercept>,
}

impl Route {
    /// Selects the address, proxy and TLS settings for `uri`.
    ///
    /// # Errors
    /// Fails if the URL has no host or the proxy's scheme is not `http`.
    pub(crate) fn new(uri: &Uri, tls: &TlsOptions, proxies: &Matcher) -> Result<Self, String> {
        let tls = (uri.scheme_str() == Some("https")).then(|| tls.clone());
        let proxy = proxy::for_target(uri, proxies);
        if let Some(unsupported) =
            proxy.as_ref().filter(|proxy| proxy.uri().scheme_str() != Some("http"))
        {
            let scheme = unsupported.uri().scheme_str().unwrap_or_default();
            return Err(format!(
                "unsupported proxy scheme {scheme}:// in the environment; use http://"
            ));
        }
        let default = if tls.is_some() { 443 } else { 80 };
        let address =
            host_and_port(uri, default).ok_or_else(|| "the URL has no host".to_owned())?;
        Ok(Self { target: uri.clone(), address, tls, proxy })
    }

    /// Returns the `Proxy-Authorization` value for requests that are not tunneled.
    pub(crate) fn proxy_credentials(&self) -> Option<&HeaderValue> {
        self.proxy.as_ref().filter(|_| self.tls.is_none())?.basic_auth()
    }

    /// Connects, tunneling and negotiating TLS as needed.
    pub(crate) async fn open(self) -> io::Result<HttpStream> {
        let stream = self.connect().await.map_err(io::Error::other)?;
        let Some(tls) = &self.tls else {
            let mut stream = HttpStream::new(stream);
            stream.is_proxied = self.proxy.is_some();
            return Ok(stream);
        };
        let handshake = tls_handshake(stream, &self.address, tls, ALPN).await;
        let stream = handshake.map_err(io::Error::other)?;
        let is_http2 = stream.get_ref().1.alpn_protocol() == Some(b"h2");
        let mut stream = HttpStream::new(stream);
        stream.is_http2 = is_http2;
        Ok(stream)
    }

    async fn connect(&self) -> Result<TcpStream, String> {
        let Some(proxy) = &self.proxy else { return dial(&self.address).await };
        let proxy_address =
            host_and_port(proxy.uri(), 80).ok_or_else(|| "the proxy has no host".to_owned())?;
        let stream = dial(&proxy_address).await.map_err(|error| format!("proxy: {error}"))?;
        if self.tls.is_none() {
            return Ok(stream);
        }
        let tunnel = proxy::tunnel(stream, proxy, &self.target).await;
        tunnel.map_err(|error| format!("proxy {proxy_address}: {error}"))
    }
}

fn host_and_port(uri: &Uri, default_port: u16) -> Option<String> {
    let host = uri.host().filter(|host| !host.is_empty())?;
    Some(format!("{host}:{}", uri.port_u16().unwrap_or(default_port)))
}
