//! Loads a JWT provider's key set when a request needs it.
//!
//! Expired keys are never used, so a provider whose keys cannot be loaded admits no token.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use connector::client::{FetchError, FetchPolicy, fetch};
use http::{Request, StatusCode};
use http_body_util::Full;
use mesh::jwt::{KeySet, Keys, Provider, RemoteKeys, Roots};
use tokio::{
    fs::File,
    io::AsyncReadExt,
    sync::Mutex,
    time::{Instant, sleep, timeout},
};

/// Time for which a failure is cached, so that requests do not overload a failing server.
const FAILURE_TTL: Duration = Duration::from_secs(1);
/// Time after which a local key set is read again.
const LOCAL_TTL: Duration = Duration::from_secs(5);

type Loaded = Result<Arc<KeySet>, String>;

/// The last result, and its expiry. The lock is held during a load, so requests share one fetch.
#[derive(Debug, Default)]
pub(super) struct KeyCache(Mutex<Option<(Loaded, Instant)>>);

impl KeyCache {
    pub(super) async fn get(&self, Provider { name, keys, .. }: &Provider) -> Loaded {
        let mut cached = self.0.lock().await;
        if let Some((result, _)) = cached.as_ref().filter(|(_, expiry)| Instant::now() < *expiry) {
            return result.clone();
        }
        let result = Box::pin(load(keys)).await;
        let result = result.map_err(|cause| format!("cannot load keys from {keys:?}: {cause}"));
        match (&result, matches!(*cached, Some((Err(_), _)))) {
            (Err(error), false) => tracing::warn!("JWT provider {name:?} admits no token: {error}"),
            (Ok(_), true) => tracing::info!("loaded the keys of JWT provider {name:?}"),
            _ => {}
        }
        let ttl = match keys {
            _ if result.is_err() => FAILURE_TTL,
            Keys::Remote(remote) => remote.cache_duration,
            Keys::Inline(_) | Keys::File(_) => LOCAL_TTL,
        };
        *cached = Some((result.clone(), Instant::now() + ttl));
        result
    }
}

async fn load(keys: &Keys) -> Loaded {
    let set = match keys {
        Keys::Inline(jwks) => KeySet::parse(jwks.as_bytes()),
        Keys::File(path) => KeySet::parse(read_file(path).await?.as_bytes()),
        Keys::Remote(remote) => {
            let body = timeout(remote.timeout, fetch_with_retries(remote)).await;
            KeySet::parse(&body.map_err(|_| format!("no response within {:?}", remote.timeout))??)
        }
    };
    Ok(Arc::new(set?))
}

async fn read_file(path: &str) -> Result<String, String> {
    let mut text = String::new();
    let file = File::open(path).await.map_err(|error| error.to_string())?;
    let mut limited = file.take(KeySet::MAX_BYTES as u64 + 1);
    limited.read_to_string(&mut text).await.map_err(|error| error.to_string())?;
    if text.len() > KeySet::MAX_BYTES { Err("the file exceeds 1 MiB".into()) } else { Ok(text) }
}

async fn fetch_with_retries(remote: &RemoteKeys) -> Result<Bytes, String> {
    let roots = trusted_pem(remote).await.map_err(|cause| format!("TrustedCA: {cause}"))?;
    let mut backoff = remote.base_backoff;
    for _ in 0..remote.retries {
        if let Ok(body) = fetch_once(&remote.uri, &roots).await {
            return Ok(body);
        }
        sleep(backoff.mul_f64(rand::random())).await;
        backoff = backoff.saturating_mul(2).min(remote.max_backoff);
    }
    fetch_once(&remote.uri, &roots).await
}

/// Returns the configured roots, or an empty string for those of the system.
async fn trusted_pem(remote: &RemoteKeys) -> Result<String, String> {
    let pem = match &remote.roots {
        None | Some(Roots::System) => return Ok(String::new()),
        Some(Roots::Inline(pem)) => pem.to_string(),
        Some(Roots::File(path)) => read_file(path).await?,
        Some(Roots::Variable(name)) => std::env::var(&**name).unwrap_or_default(),
    };
    if pem.is_empty() { Err("it is empty or not set".into()) } else { Ok(pem) }
}

/// Fetches the key set. Like Envoy, it uses no forward proxy and follows no redirect.
async fn fetch_once(uri: &str, roots: &str) -> Result<Bytes, String> {
    let request = Request::get(uri).body(Full::default()).map_err(|error| error.to_string())?;
    let system_roots = connector::system_roots;
    let tls = || pki::https_client_config(roots, system_roots).map_err(|error| error.to_string());
    let max_body_bytes = KeySet::MAX_BYTES;
    let policy = FetchPolicy { proxy: None, tls: &tls, server_name: None, max_body_bytes };
    match fetch(request, policy).await {
        Ok(response) if response.status() == StatusCode::OK => Ok(response.into_body()),
        Ok(response) => Err(format!("the server responded with {}", response.status())),
        Err(FetchError::Body(_)) => Err("the response is incomplete or exceeds 1 MiB".into()),
        Err(FetchError::ProxyUnreachable { cause, .. }) => Err(cause.to_string()),
        Err(FetchError::Other(cause)) => Err(cause),
    }
}
