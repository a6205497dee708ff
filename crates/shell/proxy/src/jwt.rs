//! Verifies the JWTs of a request, for the intentions that decide it afterwards.

mod key_cache;

use std::{sync::Arc, time::UNIX_EPOCH};

use http::request::Parts;
use mesh::jwt::{Key, Provider, Token, Verified};
use model::mesh::traffic::{LastError, Reason};

use self::key_cache::KeyCache;
use crate::flows::failure;

/// The JWT providers of a filter chain, with their keys.
#[derive(Debug)]
pub(crate) struct JwtVerifier(Vec<(Provider, Arc<KeyCache>)>);

impl JwtVerifier {
    /// Returns `None` without providers. Keeps the keys that `previous` has from the same sources.
    pub(crate) fn new(providers: &[Provider], previous: Option<&Self>) -> Option<Self> {
        let with_cache = |provider: &Provider| {
            let mut earlier = previous.into_iter().flat_map(|it| &it.0);
            let same = earlier.find(|(other, _)| other.keys == provider.keys);
            (provider.clone(), same.map(|(_, cache)| Arc::clone(cache)).unwrap_or_default())
        };
        (!providers.is_empty()).then(|| Self(providers.iter().map(with_cache).collect()))
    }

    /// Stores each provider's result in the request, and edits the headers as it prescribes.
    /// Returns the failure if a token needed a key set that cannot be loaded.
    pub(crate) async fn verify(&self, head: &mut Parts) -> Option<Box<LastError>> {
        // Remove the caller's copies of the headers that carry a verified payload, because the
        // application trusts those headers.
        for name in self.0.iter().filter_map(|(provider, _)| provider.payload_header.as_deref()) {
            head.headers.remove(name);
        }
        let mut verified = Verified::default();
        let mut key_failure = None;
        for (provider, cache) in &self.0 {
            for token in provider.tokens(head) {
                let result =
                    verify_token(provider, cache, &token, head, &mut verified, &mut key_failure)
                        .await;
                if let Err(reason) = result {
                    verified.0.entry(provider.name.clone()).or_insert(Err(reason));
                    break;
                }
            }
        }
        head.extensions.insert(verified);
        key_failure
    }
}

async fn verify_token(
    provider: &Provider,
    cache: &KeyCache,
    token: &Token<'_>,
    head: &mut Parts,
    verified: &mut Verified,
    key_failure: &mut Option<Box<LastError>>,
) -> Result<(), String> {
    let now = UNIX_EPOCH.elapsed().map_err(|_| "the proxy's clock is before 1970")?;
    let jwt = provider.check(token, now.as_secs())?;
    let keys = cache.get(provider).await.inspect_err(|error| {
        let detail = format!("jwt-provider {}: {error}", provider.name);
        *key_failure = Some(Box::new(failure(Reason::KeySet, detail)));
    })?;
    let is_signed = keys.candidates(&jwt).any(|key| match key {
        Key::Public(key) => pki::is_signed_by(&jwt, key),
        Key::Hmac(secret) => pki::has_valid_hmac(&jwt, secret.expose()),
    });
    if !is_signed {
        return Err("no key matches the token's signature, key ID and algorithm".into());
    }
    provider.accept(token, &jwt, head);
    verified.0.insert(provider.name.clone(), Ok(jwt.claims));
    Ok(())
}
