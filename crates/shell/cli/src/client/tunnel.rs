//! Tunnels HTTPS connections to third-party servers through the proxy set in `HTTPS_PROXY`.

use connector::proxy;
use http::Uri;
use hyper_util::client::proxy::matcher::Intercept;

use super::options::ClientOptions;
use crate::environment::Environment;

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

    #[test]
    fn only_remote_https_servers_are_proxied() {
        for direct in ["http://sts.example", "https://sts.internal", "https://127.0.0.1:1"] {
            assert!(proxy_for(direct).is_none(), "{direct}");
        }
        let proxy = proxy_for("https://sts.example").unwrap();
        assert_eq!(proxy_address(&proxy), Ok(("127.0.0.1", 1)));
    }
}
