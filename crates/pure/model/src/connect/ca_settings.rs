//! Settings of the CA, from `connect.ca_config` on the first server or from
//! `/v1/connect/ca/configuration`.

use std::{collections::BTreeMap, str::FromStr};

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use syntax::{
    decoder::{Fields, Problem, is_spelling_of, read_object},
    duration::GoDuration,
};

use super::vault::{KEY_PLACEHOLDER, VaultSettings};
use crate::{Secret, Str, stored_times::duration_text};

/// Config key whose value the API returns as the provider's `State`, as in Consul. The built-in CA
/// has no other provider state.
pub const PROVIDER_STATE_KEY: &str = "test_state";

const MAX_PER_SECOND_KEY: &str = "CSRMaxPerSecond";
const MAX_CONCURRENT_KEY: &str = "CSRMaxConcurrent";
/// Consul's default for `CSRMaxPerSecond`.
const DEFAULT_MAX_PER_SECOND: f64 = 50.0;

const SECS_PER_HOUR: i64 = 3600;
/// Minimum and maximum leaf certificate TTL.
const LEAF_TTL_RANGE: [GoDuration; 2] =
    [GoDuration::from_secs(SECS_PER_HOUR), GoDuration::from_secs(8760 * SECS_PER_HOUR)];
const MIN_INTERMEDIATE_TTL: GoDuration = GoDuration::from_secs(3 * SECS_PER_HOUR);

/// Key algorithm and size of a root.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CaKeyKind {
    /// ECDSA on P-256, the default.
    P256,
    /// ECDSA on P-384.
    P384,
    /// ECDSA on P-521.
    P521,
    /// RSA with 2048 bits, the default for RSA.
    Rsa2048,
    /// RSA with 4096 bits.
    Rsa4096,
}

/// CA settings, with Consul's defaults for unset values.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CaSettings {
    /// `LeafCertTTL`: lifetime of server and service certificates.
    #[serde(with = "duration_text")]
    pub leaf_cert_ttl: GoDuration,
    /// `IntermediateCertTTL`: lifetime of intermediate certificates. The built-in CA of a primary
    /// datacenter issues no intermediates.
    #[serde(with = "duration_text")]
    pub intermediate_cert_ttl: GoDuration,
    /// `RootCertTTL`: lifetime of a generated root.
    #[serde(with = "duration_text")]
    pub root_cert_ttl: GoDuration,
    /// Algorithm and size of a generated key, from `PrivateKeyType` and `PrivateKeyBits`.
    pub key_kind: CaKeyKind,
    /// The `PrivateKey` setting: an operator-supplied PEM key, or [`KEY_PLACEHOLDER`].
    pub private_key: Option<Secret<String>>,
    /// `RootCert`: the PEM certificate for the operator-supplied key.
    pub root_cert: Option<String>,
    /// The configuration as it is stored and returned by the API. It holds the operator's values
    /// under their canonical key names, with [`KEY_PLACEHOLDER`] in place of a private key.
    pub config: BTreeMap<Str, Value>,
    /// The Vault provider's own settings, which `config` omits. `None` for the built-in provider.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub vault: Option<Box<VaultSettings>>,
}

/// Rate or concurrency limit for signing leaf certificates.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum SigningLimit {
    /// No limit on signing.
    None,
    /// Maximum number of signatures per second. Signatures are evenly spaced.
    PerSecond(f64),
    /// Maximum number of concurrent signing operations.
    Concurrent(u32),
}

/// A validation error in the CA settings.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CaSettingsError {
    /// An unknown key or a type mismatch.
    #[error("{0}")]
    Field(#[from] Problem),
    /// `RootCert` is set without `PrivateKey`.
    #[error("must provide a private key when providing a root cert: set PrivateKey as well")]
    RootWithoutKey,
    /// `LeafCertTTL` is out of range.
    #[error("LeafCertTTL is {0}: it must be between 1h and 8760h")]
    LeafTtl(GoDuration),
    /// `IntermediateCertTTL` is too short.
    #[error(
        "IntermediateCertTTL is {0}: it must be at least 3h and at least three times \
         LeafCertTTL ({1})"
    )]
    IntermediateTtl(GoDuration, GoDuration),
    /// `RootCertTTL` is too short.
    #[error("RootCertTTL is {0}: it must be at least IntermediateCertTTL ({1})")]
    RootTtl(GoDuration, GoDuration),
    /// Unsupported key type or size.
    #[error("PrivateKeyType {0:?} with PrivateKeyBits {1} is not supported: {2}")]
    KeyKind(Str, u32, &'static str),
    #[error("invalid settings for Vault: {0}")]
    Vault(&'static str),
}

impl CaSettingsError {
    /// Returns the key of `config` that causes this error.
    fn culprit(&self, config: &Map<String, Value>) -> Option<String> {
        let suspects: &[&str] = match self {
            Self::Field(Problem::Conflict { second, .. }) => return Some(second.clone()),
            Self::Field(_) => {
                let found = config.iter().find(|(name, value)| {
                    let alone = json!({ (name.as_str()): value });
                    matches!(CaSettings::read("", &alone), Err(Self::Field(_)))
                });
                return found.map(|(name, _)| name.clone());
            }
            Self::RootWithoutKey => &["RootCert"],
            Self::LeafTtl(_) => &["LeafCertTTL"],
            Self::IntermediateTtl(..) => &["IntermediateCertTTL", "LeafCertTTL"],
            Self::RootTtl(..) => &["RootCertTTL", "IntermediateCertTTL"],
            Self::KeyKind(..) => &["PrivateKeyBits", "PrivateKeyType"],
            Self::Vault(_) => &[],
        };
        let find = |suspect: &&str| config.keys().find(|name| is_spelling_of(name, suspect));
        suspects.iter().find_map(find).cloned()
    }
}

impl CaKeyKind {
    fn parse(kind: &Str, bits: u32) -> Result<Self, CaSettingsError> {
        let unsupported = |reason| Err(CaSettingsError::KeyKind(kind.clone(), bits, reason));
        match (&**kind, bits) {
            ("" | "ec", 0 | 256) => Ok(Self::P256),
            ("" | "ec", 384) => Ok(Self::P384),
            ("" | "ec", 521) => Ok(Self::P521),
            // Consul accepts P-224, but TLS 1.3 (RFC 8446) defines no signature scheme for that
            // curve.
            ("" | "ec", 224) => {
                unsupported("P-224 cannot be used with TLS 1.3; use 256, 384 or 521")
            }
            ("" | "ec", _) => unsupported("an \"ec\" key must have 256, 384 or 521 bits"),
            ("rsa", 0 | 2048) => Ok(Self::Rsa2048),
            ("rsa", 4096) => Ok(Self::Rsa4096),
            ("rsa", _) => unsupported("an \"rsa\" key must have 2048 or 4096 bits"),
            _ => unsupported("the type must be \"ec\" or \"rsa\""),
        }
    }

    /// Returns the key type (`ec` or `rsa`) and size in bits, as reported for a root.
    pub const fn type_and_bits(self) -> (&'static str, u32) {
        match self {
            Self::P256 => ("ec", 256),
            Self::P384 => ("ec", 384),
            Self::P521 => ("ec", 521),
            Self::Rsa2048 => ("rsa", 2048),
            Self::Rsa4096 => ("rsa", 4096),
        }
    }
}

impl Default for CaSettings {
    fn default() -> Self {
        let hours = |hours| GoDuration::from_secs(hours * SECS_PER_HOUR);
        Self {
            leaf_cert_ttl: hours(72),
            intermediate_cert_ttl: hours(8760),
            root_cert_ttl: hours(87_600),
            key_kind: CaKeyKind::P256,
            private_key: None,
            root_cert: None,
            config: default_config(),
            vault: None,
        }
    }
}

impl CaSettings {
    /// Decodes and validates the object at `path`, in any key spelling that Consul accepts.
    ///
    /// # Errors
    /// Returns the first problem. Messages never include the private key.
    pub fn read(path: &str, config: &Value) -> Result<Self, CaSettingsError> {
        Self::read_for_provider(path, config, false)
    }

    /// Decodes a stored configuration, which Consul or a newer release may have written. Each key
    /// that this release rejects is left out, and returned by name, so that the others still apply.
    pub fn read_stored(config: &BTreeMap<Str, Value>) -> (Self, Vec<Str>) {
        let mut accepted: Map<String, Value> =
            config.iter().map(|(name, value)| (name.to_string(), value.clone())).collect();
        let settings = loop {
            let error = match Self::read("", &Value::Object(accepted.clone())) {
                Ok(settings) => break settings,
                Err(error) => error,
            };
            if error.culprit(&accepted).and_then(|name| accepted.remove(&name)).is_none() {
                accepted.clear();
                break Self::default();
            }
        };
        (settings, config.keys().filter(|name| !accepted.contains_key(&***name)).cloned().collect())
    }

    /// Splits a Vault configuration that Consul has stored into [`Self::config`] and
    /// [`Self::vault`]. Nothing is validated, because a restore must keep the CA in any case.
    pub fn split_vault_config(config: &Value) -> (BTreeMap<Str, Value>, VaultSettings) {
        let vault = VaultSettings::read(&mut Fields::new("", config, &mut Vec::new()));
        (redacted_config(config, &Self::default()), vault)
    }

    /// Decodes like [`Self::read`], for either provider.
    pub fn read_for_provider(
        path: &str,
        config: &Value,
        uses_vault: bool,
    ) -> Result<Self, CaSettingsError> {
        let mut problems = Vec::new();
        let (settings, kind, bits) = read_object(path, config, &mut problems, |fields| {
            // These keys appear in older configurations. They have no effect on the CA, in Consul
            // or in Proconsul.
            fields.ignore(&["RotationPeriod", "SkipValidate", PROVIDER_STATE_KEY]);
            // These two settings are read only for type checking. `signing_limit` reads their
            // values from `config` later, and takes a negative one for no limit, as Consul does.
            let _: (f64, i64) =
                (fields.number(MAX_PER_SECOND_KEY), fields.number(MAX_CONCURRENT_KEY));
            let Self { leaf_cert_ttl, intermediate_cert_ttl, root_cert_ttl, key_kind, .. } =
                Self::default();
            let settings = Self {
                leaf_cert_ttl: fields.duration("LeafCertTTL").unwrap_or(leaf_cert_ttl),
                intermediate_cert_ttl: fields
                    .duration("IntermediateCertTTL")
                    .unwrap_or(intermediate_cert_ttl),
                root_cert_ttl: fields.duration("RootCertTTL").unwrap_or(root_cert_ttl),
                key_kind,
                private_key: read_non_empty_string(fields, "PrivateKey").map(Secret::new),
                root_cert: read_non_empty_string(fields, "RootCert")
                    .map(|pem| first_certificate(&pem).to_owned()),
                config: BTreeMap::new(),
                vault: uses_vault.then(|| Box::new(VaultSettings::read(fields))),
            };
            (settings, fields.text("PrivateKeyType"), fields.number::<u32>("PrivateKeyBits"))
        });
        if let Some(problem) = problems.into_iter().next() {
            return Err(problem.into());
        }
        let config = redacted_config(config, &settings);
        Self { key_kind: CaKeyKind::parse(&kind, bits)?, config, ..settings }.validated()
    }

    /// Returns the signing limit. `CSRMaxPerSecond` applies if it is positive. Otherwise
    /// `CSRMaxConcurrent` applies if it is positive, and otherwise signing is unlimited.
    pub fn signing_limit(&self) -> SigningLimit {
        let rate = self.numeric_setting(MAX_PER_SECOND_KEY).unwrap_or(DEFAULT_MAX_PER_SECOND);
        match self.numeric_setting(MAX_CONCURRENT_KEY) {
            _ if rate > 0.0 => SigningLimit::PerSecond(rate),
            Some(limit @ 1..) => SigningLimit::Concurrent(limit),
            _ => SigningLimit::None,
        }
    }

    /// Parses a numeric setting, which may have been given as a string.
    fn numeric_setting<N: FromStr>(&self, name: &str) -> Option<N> {
        match self.config.get(name)? {
            Value::String(string) => string.parse().ok(),
            other => other.to_string().parse().ok(),
        }
    }

    /// Returns how long a rotated-out root stays trusted: twice the leaf TTL.
    pub const fn root_overlap(&self) -> GoDuration {
        GoDuration(self.leaf_cert_ttl.0.saturating_mul(2))
    }

    /// Returns the configuration with defaults filled in. `key` is the type and size of the active
    /// root's key.
    pub fn effective_config(&self, key: (&str, u32)) -> BTreeMap<Str, Value> {
        let mut config = self.config.clone();
        let ttls = [
            ("IntermediateCertTTL", self.intermediate_cert_ttl),
            ("LeafCertTTL", self.leaf_cert_ttl),
            ("RootCertTTL", self.root_cert_ttl),
        ];
        for (name, ttl) in ttls {
            config.entry(name.into()).or_insert_with(|| ttl.to_string().into());
        }
        // The key type settings do not apply to an operator-supplied key.
        if self.private_key.is_none() {
            config.entry("PrivateKeyType".into()).or_insert_with(|| key.0.into());
            config.entry("PrivateKeyBits".into()).or_insert_with(|| key.1.into());
        }
        config
    }

    fn validated(self) -> Result<Self, CaSettingsError> {
        let leaf = self.leaf_cert_ttl;
        let intermediate = self.intermediate_cert_ttl;
        if let Some(vault) = &self.vault {
            vault.validate().map_err(CaSettingsError::Vault)?;
            if self.private_key.is_some() || self.root_cert.is_some() {
                return Err(CaSettingsError::Vault("remove PrivateKey and RootCert"));
            }
        }
        if self.private_key.is_none() && self.root_cert.is_some() {
            return Err(CaSettingsError::RootWithoutKey);
        }
        if leaf < LEAF_TTL_RANGE[0] || leaf > LEAF_TTL_RANGE[1] {
            return Err(CaSettingsError::LeafTtl(leaf));
        }
        if intermediate < MIN_INTERMEDIATE_TTL || intermediate.0 < 3 * leaf.0 {
            return Err(CaSettingsError::IntermediateTtl(intermediate, leaf));
        }
        if self.root_cert_ttl < intermediate {
            return Err(CaSettingsError::RootTtl(self.root_cert_ttl, intermediate));
        }
        Ok(self)
    }
}

/// Returns the first certificate block in a PEM string, or an empty string if there is none. The
/// input may also contain a private key.
pub(super) fn first_certificate(pem: &str) -> &str {
    const END: &str = "-----END CERTIFICATE-----";
    let block = pem.find("-----BEGIN CERTIFICATE-----").and_then(|begin| pem.get(begin..));
    let end = |block: &str| Some(block.find(END)? + END.len());
    block.and_then(|block| block.get(..end(block)?)).unwrap_or_default()
}

/// Reads a string, treating an empty one as absent.
fn read_non_empty_string(fields: &mut Fields<'_, '_>, name: &'static str) -> Option<String> {
    let value = fields.text(name);
    (!value.is_empty()).then(|| value.to_string())
}

/// The keys of [`CaSettings::config`].
pub(super) const STORED_KEYS: [&str; 11] = [
    MAX_CONCURRENT_KEY,
    MAX_PER_SECOND_KEY,
    "IntermediateCertTTL",
    "LeafCertTTL",
    "PrivateKey",
    "PrivateKeyBits",
    "PrivateKeyType",
    "RootCert",
    "RootCertTTL",
    "RotationPeriod",
    PROVIDER_STATE_KEY,
];

fn redacted_config(config: &Value, settings: &CaSettings) -> BTreeMap<Str, Value> {
    let mut problems = Vec::new();
    let mut fields = Fields::new("", config, &mut problems);
    let mut redacted = BTreeMap::new();
    for name in STORED_KEYS {
        let Some((_, value)) = fields.take(name) else { continue };
        let value = match name {
            "PrivateKey" => settings.private_key.as_ref().map_or("", |_| KEY_PLACEHOLDER).into(),
            "RootCert" => settings.root_cert.as_deref().unwrap_or_default().into(),
            _ => value.clone(),
        };
        redacted.insert(name.into(), value);
    }
    redacted
}

/// Returns the stored configuration of a cluster with default CA settings.
pub(super) fn default_config() -> BTreeMap<Str, Value> {
    let ttls =
        [("IntermediateCertTTL", "8760h"), ("LeafCertTTL", "72h"), ("RootCertTTL", "87600h")];
    ttls.into_iter().map(|(name, ttl)| (name.into(), ttl.into())).collect()
}

#[cfg(test)]
mod tests;
