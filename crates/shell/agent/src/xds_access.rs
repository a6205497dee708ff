//! Evidence that an xDS client without an ACL token also reaches the HTTP API.
//!
//! Both hand out the proxies' private keys, but the gRPC port is often open to peers while a
//! firewall protects the API. `consul connect envoy` therefore fetches a credential over HTTP: an
//! HMAC of the proxy's ID under a key that outlasts restarts. Consul's version of that command
//! fetches none, and is recognized by the address from which it read the proxy's registration.

use std::{collections::VecDeque, net::IpAddr, path::PathBuf, sync::Arc};

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use config::{AgentConfig, ConnectConfig};
use model::{Secret, acl::hmac, agent::ScopedId};
use parking_lot::Mutex;

use crate::{StartError, storage::small_file};

const KEY_FILE: &str = "xds-key";
/// Maximum number of pairs of an address and a proxy. The oldest is dropped first.
const MAX_READERS: usize = 4_096;

/// The credentials and addresses with which other machines get xDS.
#[derive(Debug)]
pub struct XdsAccess {
    config: ConnectConfig,
    key: Arc<Key>,
    readers: Mutex<VecDeque<(IpAddr, ScopedId)>>,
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
        Self { config: config.connect.clone(), key, readers: Mutex::default() }
    }

    /// Returns the credential of a proxy. The address of `client`, which others may share, then no
    /// longer counts as evidence.
    ///
    /// # Errors
    /// Fails if the key cannot be read or stored.
    pub async fn issue(
        &self,
        client: Option<IpAddr>,
        proxy: &ScopedId,
    ) -> Result<Secret<String>, String> {
        let credential = self.credential(proxy).await?;
        let client = client.map(|ip| ip.to_canonical());
        self.readers.lock().retain(|(ip, id)| Some(*ip) != client || id != proxy);
        Ok(credential)
    }

    /// Records that `client` has read the registration of a proxy over HTTP.
    pub fn record_reader(&self, client: Option<IpAddr>, proxy: ScopedId) {
        let Some(ip) = client.map(|ip| ip.to_canonical()).filter(|ip| !ip.is_loopback()) else {
            return;
        };
        let reader = (ip, proxy);
        let mut readers = self.readers.lock();
        readers.retain(|other| *other != reader);
        if readers.len() == MAX_READERS {
            readers.pop_front();
        }
        readers.push_back(reader);
    }

    pub(crate) async fn admits(
        &self,
        client: IpAddr,
        proxy: &ScopedId,
        presented: Option<Secret<String>>,
    ) -> bool {
        let reader = (client.to_canonical(), proxy.clone());
        if self.config.allows_xds_from(client) || self.readers.lock().contains(&reader) {
            return true;
        }
        let Some(presented) = presented else { return false };
        self.credential(proxy).await.is_ok_and(|expected| expected.constant_time_eq(&presented))
    }

    async fn credential(&self, proxy: &ScopedId) -> Result<Secret<String>, String> {
        let key = Arc::clone(&self.key);
        let load = move || key.load().map_err(|error| error.to_string());
        let key = tokio::task::spawn_blocking(load).await.map_err(|error| error.to_string())??;
        let message = format!("{}:{}{}", proxy.namespace.len(), proxy.namespace, proxy.id);
        Ok(Secret::new(URL_SAFE_NO_PAD.encode(hmac(key.expose().as_bytes(), message.as_bytes()))))
    }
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
            // A truncated key could be guessed.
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

    fn open(directory: &Path) -> XdsAccess {
        let sources = vec![SourceRef::Hcl(format!("data_dir = {directory:?}"))];
        let (merged, _) = assemble(&AgentArgs { sources, ..AgentArgs::default() }, &[]).unwrap();
        XdsAccess::new(&AgentConfig::build(merged, &Environment::example()).unwrap().0)
    }

    #[tokio::test]
    async fn credential_outlasts_a_restart_and_is_for_one_proxy_at_one_agent() {
        let [own, other] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let web = ScopedId::new("default", "web");
        let credential = open(own.path()).issue(None, &web).await.ok();
        let restarted = open(own.path());
        assert!(restarted.admits(CLIENT, &web, credential.clone()).await);
        for proxy in [ScopedId::new("default", "db"), ScopedId::new("defaultw", "eb")] {
            assert!(!restarted.admits(CLIENT, &proxy, credential.clone()).await);
        }
        assert!(!restarted.admits(CLIENT, &web, Some(Secret::new(String::new()))).await);
        assert!(!open(other.path()).admits(CLIENT, &web, credential).await);
    }

    #[tokio::test]
    async fn reader_is_admitted_until_it_gets_a_credential_or_is_displaced() {
        let directory = tempfile::tempdir().unwrap();
        let access = open(directory.path());
        let proxy = |number: usize| ScopedId::new("default", &number.to_string());
        for number in 0..=MAX_READERS {
            access.record_reader("::ffff:192.0.2.2".parse().ok(), proxy(number));
        }
        assert!(!access.admits(CLIENT, &proxy(0), None).await);
        assert!(access.admits(CLIENT, &proxy(1), None).await);
        access.issue(Some(CLIENT), &proxy(1)).await.unwrap();
        assert!(!access.admits(CLIENT, &proxy(1), None).await);
    }
}
