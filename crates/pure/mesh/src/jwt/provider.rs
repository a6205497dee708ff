//! A `jwt-provider` entry in the form that proxies apply: validated, and with its defaults.

use std::fmt;

use base64::{Engine, engine::general_purpose::STANDARD};
use model::{
    Str, Tenancy,
    config_entry::{Entries, JwtIssuer, JwtProvider, JwtRequirement},
};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{
    keys::usable_keys,
    location::{Location, header_name},
    remote::RemoteKeys,
};

/// Maximum number of segments in the path of a claim. Envoy limits the depth of a rule.
const MAX_PATH_SEGMENTS: usize = 16;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Provider {
    pub name: Str,
    /// The required value of a token's `iss` claim. Never empty.
    pub issuer: Str,
    /// If empty, the audience is not checked.
    pub audiences: Vec<Str>,
    pub keys: Keys,
    /// The parts of a request that are searched for tokens. Sorted, and never empty.
    pub locations: Vec<Location>,
    /// `true` if a verified token stays in the request that is forwarded to the application.
    pub forwards_token: bool,
    /// The header that gives the application the verified payload, in lowercase.
    pub payload_header: Option<Str>,
    pub pads_payload: bool,
    /// Tolerance for a token's times. At least 1, because Envoy replaces 0 with its default of 60.
    pub clock_skew_seconds: u32,
}

/// The source of a key set.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Keys {
    /// A JWKS with only usable keys.
    Inline(Str),
    /// A path on the proxy's host.
    File(Str),
    Remote(Box<RemoteKeys>),
}

/// Returns the providers that `requirements` name, in the order of their first mention. Proxies
/// try them in that order.
///
/// # Errors
/// Returns the reason that a requirement cannot be enforced, with the fix.
pub fn providers(
    entries: &impl Entries,
    partition: &str,
    requirements: &[&JwtRequirement],
) -> Result<Vec<Provider>, String> {
    requirements.iter().copied().try_for_each(check_claim_paths)?;
    let mut providers: Vec<Provider> = Vec::new();
    for required in requirements.iter().flat_map(|requirement| &requirement.providers) {
        let name = &required.name;
        if providers.iter().all(|provider| provider.name != *name) {
            let entry = entries.entry_as::<JwtIssuer>(&Tenancy::of_partition(partition), name);
            let entry = entry.ok_or_else(|| "it does not exist; write its config entry".to_owned());
            let provider = entry.and_then(Provider::new);
            let provider = provider
                .map_err(|reason| format!("JWT provider {name:?} is unusable: {reason}"))?;
            // Name the provider as the requirement spells it, because the verified claims are later
            // looked up by that spelling.
            providers.push(Provider { name: name.clone(), ..provider });
        }
    }
    Ok(providers)
}

/// Rejects a claim whose condition would be nested too deeply for Envoy.
pub(crate) fn check_claim_paths(requirement: &JwtRequirement) -> Result<(), String> {
    for JwtProvider { name, verify_claims } in &requirement.providers {
        if verify_claims.iter().any(|claim| claim.path.len() > MAX_PATH_SEGMENTS) {
            return Err(format!(
                "the Path of a claim for JWT provider {name:?} is too long; use at most \
                 {MAX_PATH_SEGMENTS} segments"
            ));
        }
    }
    Ok(())
}

impl Provider {
    /// # Errors
    /// Returns the reason that proxies cannot apply the entry, with the fix.
    pub fn new(entry: &JwtIssuer) -> Result<Self, String> {
        // Reject an empty `Issuer`. Consul compares a token's `iss` claim even with an empty one,
        // so the provider would accept no real token there either.
        if entry.issuer.is_empty() {
            return Err("it has no Issuer; set it to the iss claim of the tokens".into());
        }
        let forwarding = entry.forwarding.as_ref();
        // Envoy has a single setting for forwarding tokens, whatever their location. Like Consul,
        // take it from the last header location.
        let last_header = entry.locations.iter().rev().find_map(|it| it.header.as_ref());
        Ok(Self {
            name: entry.name.clone(),
            issuer: entry.issuer.clone(),
            audiences: entry.audiences.clone(),
            keys: Keys::new(entry)?,
            locations: Location::all(&entry.locations)?,
            forwards_token: last_header.is_some_and(|header| header.forward),
            payload_header: forwarding.map(|it| header_name(&it.header_name)).transpose()?,
            pads_payload: forwarding.is_some_and(|it| it.pad_forward_payload_header),
            clock_skew_seconds: u32::try_from(entry.clock_skew_seconds.max(1)).unwrap_or(u32::MAX),
        })
    }
}

impl Keys {
    fn new(entry: &JwtIssuer) -> Result<Self, String> {
        let sources = entry.key_set.clone().unwrap_or_default();
        if let Some(remote) = &sources.remote {
            return Ok(Self::Remote(Box::new(RemoteKeys::new(remote)?)));
        }
        let local = sources.local.unwrap_or_default();
        if !local.filename.is_empty() {
            return Ok(Self::File(local.filename));
        }
        let keys = usable_keys(&STANDARD.decode(&*local.jwks).unwrap_or_default())
            .map_err(|reason| format!("{reason}; correct JSONWebKeySet.Local.JWKS"))?;
        Ok(Self::Inline(json!({"keys": keys}).to_string().into()))
    }
}

impl fmt::Debug for Keys {
    /// Omits inline keys, which may be HMAC secrets, and the path and query of a URI.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Inline(_) => f.write_str("the config entry"),
            Self::File(path) => write!(f, "file {path:?}"),
            Self::Remote(remote) => write!(f, "{} port {}", remote.host, remote.port),
        }
    }
}
