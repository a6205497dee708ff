//! Evidence that an xDS client without an ACL token can also reach the HTTP API.
//!
//! Both xDS and the HTTP API hand out the proxies' private keys, but the gRPC port is often open to
//! peers while a firewall protects the API. `consul connect envoy` therefore fetches a credential
//! over HTTP: an HMAC of the proxy's ID under a key that outlasts restarts. Consul's version of
//! that command fetches none, and is recognized by the address from which it read the proxy's
//! registration.

use std::{collections::VecDeque, net::IpAddr, path::PathBuf, sync::Arc};

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use config::{AgentConfig, ConnectConfig};
use model::{
    NodeName, Secret, Str,
    acl::{fingerprint, hmac},
    agent::ScopedId,
};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::{StartError, storage::small_file};

const KEY_FILE: &str = "xds-key";
const READERS_FILE: &str = "xds-readers.json";
/// Maximum number of pairs of an address and a proxy. The oldest is dropped first.
const MAX_READERS: usize = 4_096;
/// Approximate size of one such pair, in bytes.
const READER_BYTES: usize = 128;

/// The credentials and client addresses that admit an xDS client from another machine without an
/// ACL token.
#[derive(Debug)]
pub struct XdsAccess {
    config: ConnectConfig,
    key: Arc<Key>,
    readers: Arc<Readers>,
}

/// A digest of the names that identify a proxy in the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProxyDigest(Str);

impl ProxyDigest {
    pub fn new(partition: &str, node: &str, proxy: &ScopedId) -> Self {
        let names =
            serde_json::json!([partition, NodeName::of(node).key(), proxy.namespace, proxy.id]);
        Self(fingerprint(&names.to_string()))
    }
}

#[derive(Debug)]
struct Readers {
    /// The file's path; `None` in dev mode. It is locked during a write, so that the last write has
    /// the latest entries.
    path: Mutex<Option<PathBuf>>,
    entries: Mutex<VecDeque<Reader>>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Reader {
    address: IpAddr,
    proxy: ProxyDigest,
    /// `true` once the reader has opened an xDS stream. Only such entries are persisted, because a
    /// running Envoy reconnects without reading the registration again.
    has_connected: bool,
}

/// The key of all credentials. It is created on first use, so that it cannot fail a startup.
#[derive(Debug)]
struct Key {
    /// `None` in dev mode.
    path: Option<PathBuf>,
    value: Mutex<Option<Secret<String>>>,
}

impl XdsAccess {
    pub(crate) fn new(config: &AgentConfig) -> Self {
        let path = config.state_dir().map(|directory| directory.join(KEY_FILE));
        let key = Arc::new(Key { path, value: Mutex::default() });
        let readers = Readers::open(config.state_dir().map(|it| it.join(READERS_FILE)));
        Self { config: config.connect.clone(), key, readers: Arc::new(readers) }
    }

    /// Returns the xDS credential of a proxy. The address of `client` then no longer admits a
    /// stream for that proxy, because other clients may share the address.
    ///
    /// # Errors
    /// Fails if the key cannot be read or stored.
    pub async fn issue(
        &self,
        client: Option<IpAddr>,
        proxy: &ProxyDigest,
    ) -> Result<Secret<String>, String> {
        let credential = self.credential(proxy).await?;
        let reader = client.and_then(|ip| take(&mut self.readers.entries.lock(), ip, proxy));
        if reader.is_some_and(|reader| reader.has_connected) {
            self.save_readers().await;
        }
        Ok(credential)
    }

    /// Records that `client` has read the registration of a proxy over HTTP.
    pub fn record_reader(&self, client: Option<IpAddr>, proxy: ProxyDigest) {
        let Some(ip) = client.map(|ip| ip.to_canonical()).filter(|ip| !ip.is_loopback()) else {
            return;
        };
        let mut entries = self.readers.entries.lock();
        let has_connected = take(&mut entries, ip, &proxy).is_some_and(|it| it.has_connected);
        if entries.len() >= MAX_READERS {
            let oldest = entries.iter().position(|it| !it.has_connected).unwrap_or(0);
            entries.remove(oldest);
        }
        entries.push_back(Reader { address: ip, proxy, has_connected });
    }

    pub(crate) async fn admits(
        &self,
        client: IpAddr,
        proxy: &ProxyDigest,
        presented: Option<Secret<String>>,
    ) -> bool {
        if self.config.allows_xds_from(client) {
            return true;
        }
        if let Some(had_connected) = self.readers.mark_connected(client, proxy) {
            if !had_connected {
                self.save_readers().await;
            }
            return true;
        }
        let Some(presented) = presented else { return false };
        self.credential(proxy).await.is_ok_and(|expected| expected.constant_time_eq(&presented))
    }

    pub(crate) fn readers_size(&self) -> metrics::CacheSize {
        let entries = self.readers.entries.lock().len();
        metrics::CacheSize { entries, bytes: entries * READER_BYTES }
    }

    async fn save_readers(&self) {
        let readers = Arc::clone(&self.readers);
        if let Ok(Err(error)) = tokio::task::spawn_blocking(move || readers.save()).await {
            tracing::warn!(%error, "the addresses of xDS clients will be outdated after a restart");
        }
    }

    async fn credential(&self, proxy: &ProxyDigest) -> Result<Secret<String>, String> {
        let key = Arc::clone(&self.key);
        let load = move || key.load().map_err(|error| error.to_string());
        let key = tokio::task::spawn_blocking(load).await.map_err(|error| error.to_string())??;
        Ok(Secret::new(URL_SAFE_NO_PAD.encode(hmac(key.expose().as_bytes(), proxy.0.as_bytes()))))
    }
}

impl Readers {
    /// Loads the persisted readers. An unreadable file counts as empty, and so admits no client.
    fn open(path: Option<PathBuf>) -> Self {
        let text = path.as_deref().and_then(|path| small_file::read(path).ok());
        let entries = text.and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default();
        Self { path: Mutex::new(path), entries: Mutex::new(entries) }
    }

    /// Returns the previous value of [`Reader::has_connected`], or `None` without an entry.
    fn mark_connected(&self, client: IpAddr, proxy: &ProxyDigest) -> Option<bool> {
        let mut entries = self.entries.lock();
        let reader = take(&mut entries, client, proxy)?;
        let had_connected = reader.has_connected;
        entries.push_back(Reader { has_connected: true, ..reader });
        Some(had_connected)
    }

    fn save(&self) -> Result<(), StartError> {
        let guard = self.path.lock();
        let Some(path) = guard.as_deref() else { return Ok(()) };
        let connected: Vec<Reader> =
            self.entries.lock().iter().filter(|it| it.has_connected).cloned().collect();
        small_file::replace_secret(path, &serde_json::json!(connected).to_string())
    }
}

fn take(entries: &mut VecDeque<Reader>, client: IpAddr, proxy: &ProxyDigest) -> Option<Reader> {
    let address = client.to_canonical();
    let index = entries.iter().position(|it| it.address == address && it.proxy == *proxy)?;
    entries.remove(index)
}

impl Key {
    fn load(&self) -> Result<Secret<String>, StartError> {
        let mut value = self.value.lock();
        if let Some(key) = &*value {
            return Ok(key.clone());
        }
        let mut key = URL_SAFE_NO_PAD.encode(rand::random::<[u8; 32]>());
        if let Some(path) = &self.path {
            let stored = small_file::read(path)?;
            // Replace a missing or truncated key, because a short key could be guessed.
            if stored.trim().len() < key.len() {
                small_file::replace_secret(path, &key)?;
            } else {
                stored.trim().clone_into(&mut key);
            }
        }
        Ok(value.insert(Secret::new(key)).clone())
    }
}

#[cfg(test)]
mod tests {
    use std::{net::Ipv4Addr, path::Path};

    use config::{AgentArgs, Environment, SourceRef, assemble};

    use super::*;

    const CLIENT: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 2));

    fn digest(node: &str, id: &str) -> ProxyDigest {
        ProxyDigest::new("default", node, &ScopedId::new("default", id))
    }

    fn open(directory: &Path) -> XdsAccess {
        let sources = vec![SourceRef::Hcl(format!("data_dir = {directory:?}"))];
        let (merged, _) = assemble(&AgentArgs { sources, ..AgentArgs::default() }, &[]).unwrap();
        XdsAccess::new(&AgentConfig::build(merged, &Environment::example()).unwrap().0)
    }

    #[tokio::test]
    async fn credential_outlasts_a_restart_and_is_for_one_proxy_at_one_agent() {
        let [own, other] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let web = digest("here", "web");
        let credential = open(own.path()).issue(None, &web).await.ok();
        let restarted = open(own.path());
        assert!(restarted.admits(CLIENT, &web, credential.clone()).await);
        for proxy in [digest("here", "db"), digest("there", "web")] {
            assert!(!restarted.admits(CLIENT, &proxy, credential.clone()).await);
        }
        assert!(!restarted.admits(CLIENT, &web, Some(Secret::new(String::new()))).await);
        assert!(!open(other.path()).admits(CLIENT, &web, credential).await);
    }

    #[tokio::test]
    async fn reader_is_admitted_until_it_gets_a_credential_or_is_displaced() {
        let directory = tempfile::tempdir().unwrap();
        let access = open(directory.path());
        let proxy = |number: usize| digest("here", &number.to_string());
        for number in 0..=MAX_READERS {
            access.record_reader("::ffff:192.0.2.2".parse().ok(), proxy(number));
        }
        assert!(!access.admits(CLIENT, &proxy(0), None).await);
        assert!(access.admits(CLIENT, &proxy(1), None).await);
        let restarted = open(directory.path());
        assert!(restarted.admits(CLIENT, &proxy(1), None).await);
        assert!(!restarted.admits(CLIENT, &proxy(2), None).await, "it never connected");
        restarted.issue(Some(CLIENT), &proxy(1)).await.unwrap();
        assert!(!open(directory.path()).admits(CLIENT, &proxy(1), None).await);
    }
}
