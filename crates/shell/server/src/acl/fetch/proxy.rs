//! Connections to identity providers through a forward proxy.

use connector::proxy;
use http::Uri;
use hyper_util::client::proxy::matcher::Intercept;
use tokio::net::TcpStream;

/// A function that selects the proxy for a URL, or returns `None` to connect directly.
pub(super) type ProxySelector<'p> = &'p (dyn Fn(&Uri) -> Option<Intercept> + Sync);

/// Returns the proxy that the environment configures for `uri`.
pub(super) fn from_environment(uri: &Uri) -> Option<Intercept> {
    proxy::for_target(uri, proxy::from_env())
}

/// Opens a TCP connection to the proxy.
pub(super) async fn connect(proxy: &Intercept) -> Result<TcpStream, String> {
    let uri = proxy.uri();
    if uri.scheme_str() != Some("http") {
        return Err("HTTP_PROXY and HTTPS_PROXY must name an http:// proxy".to_owned());
    }
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    let port = uri.port_u16().unwrap_or(80);
    connector::connect((host, port)).await.map_err(|error| format!("proxy {host}:{port}: {error}"))
}

/// Opens a `CONNECT` tunnel to the host of `target`.
pub(super) async fn tunnel(proxy: &Intercept, target: &Uri) -> Result<TcpStream, String> {
    let tunnel = proxy::tunnel(connect(proxy).await?, proxy, target).await;
    tunnel.map_err(|error| format!("proxy: {error}"))
}
