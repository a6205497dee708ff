//! Forward proxy support, configured by `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY`.

use std::{env, error::Error, net::IpAddr, sync::OnceLock};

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

use crate::once::once;

/// Returns the proxy settings of this process, which are read from the environment on first use.
pub fn from_env() -> &'static Matcher {
    static PROXIES: OnceLock<Matcher> = OnceLock::new();
    PROXIES.get_or_init(|| matcher(|name| env::var(name).ok()))
}

/// Builds a proxy matcher from environment variables as Go does: upper-case names take precedence,
/// and `ALL_PROXY` is ignored.
pub fn matcher(variable: impl Fn(&str) -> Option<String>) -> Matcher {
    let non_empty = |name: &str| variable(name).filter(|value| !value.is_empty());
    let lookup = |name: &str| {
        non_empty(name).or_else(|| non_empty(&name.to_lowercase())).unwrap_or_default()
    };
    let proxies = Matcher::builder().http(lookup("HTTP_PROXY")).https(lookup("HTTPS_PROXY"));
    proxies.no(lookup("NO_PROXY")).build()
}

/// Selects the proxy for `uri`. Loopback addresses are never proxied.
pub fn for_target(uri: &Uri, proxies: &Matcher) -> Option<Intercept> {
    let host = uri.host()?.trim_matches(['[', ']']);
    let is_loopback = host.eq_ignore_ascii_case("localhost")
        || host.parse::<IpAddr>().is_ok_and(|ip| ip.to_canonical().is_loopback());
    if is_loopback { None } else { proxies.intercept(uri) }
}

/// Opens a `CONNECT` tunnel to the host of `target` over `stream`, an existing connection to
/// `proxy`.
///
/// # Errors
///
/// Fails if the proxy rejects the tunnel or closes the connection.
pub async fn tunnel(
    stream: TcpStream,
    proxy: &Intercept,
    target: &Uri,
) -> Result<TcpStream, Box<dyn Error + Send + Sync>> {
    let mut tunnel = Tunnel::new(proxy.uri().clone(), once(stream));
    if let Some(credentials) = proxy.basic_auth() {
        tunnel = tunnel.with_auth(credentials.clone());
    }
    Ok(TokioIo::into_inner(tunnel.oneshot(target.clone()).await?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_and_no_proxy_hosts_bypass_proxy() {
        let proxies = Matcher::builder()
            .http("http://proxy.example:3128")
            .no("10.0.0.0/8,.internal.example")
            .build();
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
}
