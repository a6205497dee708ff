//! The forward proxy named by `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY`.

use std::{env, future::ready, io, net::IpAddr, sync::OnceLock};

use http::Uri;
use hyper_util::{
    client::{
        legacy::connect::proxy::Tunnel,
        proxy::matcher::{Intercept, Matcher},
    },
    rt::TokioIo,
};
use tokio::net::TcpStream;
use tower::ServiceExt;

use crate::dial;

/// Chooses the proxy for a URL; `None` connects directly.
pub(super) type ChooseProxy<'p> = &'p (dyn Fn(&Uri) -> Option<Intercept> + Sync);

/// The proxy that the process's environment names for `uri`.
pub(super) fn of_environment(uri: &Uri) -> Option<Intercept> {
    static PROXIES: OnceLock<Matcher> = OnceLock::new();
    for_target(uri, PROXIES.get_or_init(|| matcher(|name| env::var(name).ok())))
}

/// Reads the variables as Go does: upper case first, and no `ALL_PROXY`.
pub(super) fn matcher(variable: impl Fn(&str) -> Option<String>) -> Matcher {
    let set = |name: &str| variable(name).filter(|value| !value.is_empty());
    let named = |name: &str| set(name).or_else(|| set(&name.to_lowercase())).unwrap_or_default();
    let proxies = Matcher::builder().http(named("HTTP_PROXY")).https(named("HTTPS_PROXY"));
    proxies.no(named("NO_PROXY")).build()
}

/// Loopback addresses are never proxied.
pub(super) fn for_target(uri: &Uri, proxies: &Matcher) -> Option<Intercept> {
    let host = uri.host()?.trim_matches(['[', ']']);
    let is_loopback = host.eq_ignore_ascii_case("localhost")
        || host.parse::<IpAddr>().is_ok_and(|ip| ip.to_canonical().is_loopback());
    if is_loopback { None } else { proxies.intercept(uri) }
}

/// Connects to the proxy itself.
pub(super) async fn connect(proxy: &Intercept) -> Result<TcpStream, String> {
    let uri = proxy.uri();
    if uri.scheme_str() != Some("http") {
        return Err("HTTP_PROXY and HTTPS_PROXY must name an http:// proxy".to_owned());
    }
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    let port = uri.port_u16().unwrap_or(80);
    dial::connect((host, port)).await.map_err(|error| format!("proxy {host}:{port}: {error}"))
}

/// Opens a `CONNECT` tunnel to the host of `target`.
pub(super) async fn tunnel(proxy: &Intercept, target: &Uri) -> Result<TcpStream, String> {
    let mut stream = Some(TokioIo::new(connect(proxy).await?));
    let connector = tower::service_fn(move |_: Uri| {
        ready(stream.take().ok_or_else(|| io::Error::from(io::ErrorKind::NotConnected)))
    });
    let mut tunnel = Tunnel::new(proxy.uri().clone(), connector);
    if let Some(credentials) = proxy.basic_auth() {
        tunnel = tunnel.with_auth(credentials.clone());
    }
    let stream = tunnel.oneshot(target.clone()).await;
    stream.map(TokioIo::into_inner).map_err(|error| format!("proxy: {error}"))
}
