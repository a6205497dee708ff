//! `ui_config.metrics_proxy`: proxies the UI's requests to a metrics backend that browsers cannot
//! reach directly.

use model::Secret;

use crate::error::ConfigError;
use crate::settings::Settings;

/// Prometheus query endpoints; the default allowlist for the `prometheus` provider.
const PROMETHEUS_PATHS: [&str; 2] = ["/api/v1/query", "/api/v1/query_range"];

/// Settings from `ui_config.metrics_proxy`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct MetricsProxy {
    /// `base_url`: prefix of every proxied URL; `None` disables the proxy. May contain a password.
    pub base_url: Option<Secret<String>>,
    /// `add_headers`, as name-value pairs.
    pub add_headers: Secret<Vec<(String, String)>>,
    /// `path_allowlist`: paths that may be proxied, each including the path prefix of `base_url`.
    /// An empty list allows every path under `base_url`.
    pub path_allowlist: Vec<String>,
}

impl MetricsProxy {
    pub(super) fn build(settings: &Settings) -> Result<Self, ConfigError> {
        let base_url = settings.text("ui_config.metrics_proxy.base_url");
        if base_url.is_some_and(|url| !is_http_url(url)) {
            return Err(ConfigError::MetricsProxyUrl);
        }
        let headers =
            settings.blocks_with_origin("ui_config.metrics_proxy.add_headers").into_iter();
        let headers = headers.map(|(block, _)| {
            let text = |name: &str| {
                let found = block.iter().find(|(key, _)| key.eq_ignore_ascii_case(name));
                found.and_then(|(_, value)| value.as_str()).unwrap_or_default().to_owned()
            };
            (text("name"), text("value"))
        });
        let mut paths = settings.strings("ui_config.metrics_proxy.path_allowlist");
        if let Some(path) = paths.iter().find(|path| !is_absolute_path(path)) {
            return Err(ConfigError::MetricsProxyPath((*path).to_owned()));
        }
        if paths.is_empty() && settings.text("ui_config.metrics_provider") == Some("prometheus") {
            paths.extend(PROMETHEUS_PATHS);
        }
        Ok(Self {
            base_url: base_url.map(|url| Secret::new(url.to_owned())),
            add_headers: Secret::new(headers.collect()),
            path_allowlist: paths.into_iter().map(str::to_owned).collect(),
        })
    }
}

/// Returns `true` for an HTTP(S) URL with a valid host and port, and no query or fragment.
fn is_http_url(url: &str) -> bool {
    let rest = url.strip_prefix("http://").or_else(|| url.strip_prefix("https://"));
    let Some(rest) = rest.filter(|rest| !rest.contains(['?', '#'])) else { return false };
    let host = rest.split('/').next().unwrap_or_default();
    let host = host.rsplit_once('@').map_or(host, |(_, host)| host);
    // Colons inside brackets belong to an IPv6 address, not a port.
    let port = host.rsplit_once(':').map(|(_, port)| port).filter(|port| !port.ends_with(']'));
    !host.is_empty() && port.is_none_or(|port| port.parse::<u16>().is_ok())
}

fn is_absolute_path(path: &str) -> bool {
    path.starts_with('/') && !path.contains(['?', '#', '%'])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_only_http_urls_and_absolute_paths() {
        for good in ["http://prometheus:9090", "https://me:secret@[::1]/prefix/"] {
            assert!(is_http_url(good), "{good}");
        }
        for bad in [
            "prometheus:9090",
            "file:///etc/passwd",
            "http://",
            "http:///x",
            "http://a/?b",
            "http://a:99999",
        ] {
            assert!(!is_http_url(bad), "{bad}");
        }
        assert!(
            is_absolute_path("/api/v1/query")
                && !is_absolute_path("api")
                && !is_absolute_path("/a?b")
        );
    }
}
