//! The settings with which a proxy fetches a key set.

use std::time::Duration;

use base64::{Engine, engine::general_purpose::STANDARD};
use http::Uri;
use model::{
    Str,
    config_entry::{RemoteKeySet, TlsCertificates},
};
use serde::{Deserialize, Serialize};
use syntax::duration::GoDuration;

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(5);
const DEFAULT_CACHE_DURATION: Duration = Duration::from_secs(300);
const DEFAULT_BACKOFF: Duration = Duration::from_secs(1);
/// Minimum of the configurable durations, because Envoy rejects shorter ones.
const MIN_DURATION: Duration = Duration::from_millis(1);
const MAX_DURATION: Duration = Duration::from_secs(365 * 24 * 3600);
/// Maximum number of retries of one fetch of the keys. It is limited because requests wait until
/// the fetch ends.
const MAX_RETRIES: u32 = 10;
const MAX_HOST_BYTES: usize = 255;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RemoteKeys {
    pub uri: Str,
    /// Host name or IP address of the key server. An IPv6 address has no brackets.
    pub host: Str,
    pub port: u16,
    /// The roots that verify the server; `None` for plain HTTP.
    pub roots: Option<Roots>,
    pub connect_timeout: Duration,
    /// Timeout of a fetch, including its retries.
    pub timeout: Duration,
    /// Time after which keys are no longer used, even if the next fetch fails.
    pub cache_duration: Duration,
    pub retries: u32,
    pub base_backoff: Duration,
    pub max_backoff: Duration,
}

/// The source of PEM certificates on the proxy's host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Roots {
    System,
    Inline(Str),
    File(Str),
    Variable(Str),
}

impl RemoteKeys {
    pub(super) fn new(remote: &RemoteKeySet) -> Result<Self, &'static str> {
        let (uri, host, port) = parse_uri(&remote.uri)
            .ok_or("its URI is invalid; use http(s)://HOST[:PORT]/PATH, without a user")?;
        let cluster = remote.cluster.clone().unwrap_or_default();
        let is_tls = uri.scheme_str() == Some("https");
        let retry = remote.retry_policy.clone().unwrap_or_default();
        let backoff = retry.back_off.unwrap_or_default();
        let base_backoff = duration(backoff.base_interval, DEFAULT_BACKOFF);
        let timeout = u64::try_from(remote.request_timeout_ms).ok().filter(|millis| *millis > 0);
        Ok(Self {
            uri: uri.to_string().into(),
            host,
            port,
            roots: is_tls.then(|| Roots::new(cluster.tls_certificates.as_ref())).transpose()?,
            connect_timeout: duration(cluster.connect_timeout, DEFAULT_TIMEOUT),
            timeout: timeout.map_or(DEFAULT_TIMEOUT, Duration::from_millis).min(MAX_DURATION),
            cache_duration: duration(remote.cache_duration, DEFAULT_CACHE_DURATION),
            retries: u32::try_from(retry.num_retries.min(MAX_RETRIES.into())).unwrap_or(0),
            base_backoff,
            max_backoff: duration(backoff.max_interval, base_backoff * 10).max(base_backoff),
        })
    }
}

fn duration(configured: GoDuration, default: Duration) -> Duration {
    let positive = configured.to_std().filter(|it| !it.is_zero());
    positive.unwrap_or(default).clamp(MIN_DURATION, MAX_DURATION)
}

/// Returns the URI with its host and port, if Envoy accepts it too.
fn parse_uri(text: &str) -> Option<(Uri, Str, u16)> {
    let uri: Uri = text.parse().ok().filter(|_| text.is_ascii())?;
    let default_port = match uri.scheme_str()? {
        "http" => 80,
        "https" => 443,
        _ => return None,
    };
    let port = match uri.authority()?.as_str().strip_prefix(uri.host()?)? {
        "" => default_port,
        rest => rest.strip_prefix(':').filter(|it| !it.starts_with('+'))?.parse().ok()?,
    };
    let host = Str::from(uri.host()?.trim_matches(['[', ']']));
    let is_name = !uri.host()?.starts_with('[')
        && (1..=MAX_HOST_BYTES).contains(&host.len())
        && host.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c));
    (is_name || host.parse::<std::net::Ipv6Addr>().is_ok()).then_some((uri, host, port))
}

impl Roots {
    fn new(certificates: Option<&TlsCertificates>) -> Result<Self, &'static str> {
        let Some(certificates) = certificates else { return Ok(Self::System) };
        let Some(ca) = &certificates.trusted_ca else {
            return Err("no proxy implements CaCertificateProviderInstance; use TrustedCA");
        };
        if !ca.filename.is_empty() {
            return Ok(Self::File(ca.filename.clone()));
        }
        if !ca.environment_variable.is_empty() {
            return Ok(Self::Variable(ca.environment_variable.clone()));
        }
        // At most one of the two inline forms is set, so their concatenation is the configured
        // text.
        let bytes = STANDARD.decode(&*ca.inline_bytes).unwrap_or_default();
        let pem = format!("{}{}", ca.inline_string, String::from_utf8_lossy(&bytes));
        if !pem.contains("-----BEGIN CERTIFICATE-----") {
            return Err("its TrustedCA has no certificate; give one in PEM format");
        }
        Ok(Self::Inline(pem.into()))
    }
}
