//! What an operator may set of the built-in CA: `connect.ca_config` of the first server's
//! configuration, and `/v1/connect/ca/configuration`.

use std::{collections::BTreeMap, str::FromStr};

use serde::{Deserialize, Serialize};
use serde_json::Value;
use syntax::{
    decoder::{Fields, Problem, read_object},
    duration::GoDuration,
};

use crate::{Secret, Str, stored_times::duration_text};

/// Shown in place of the operator's own private key. When it is sent back, the stored key is kept.
pub const KEPT_KEY: &str = "(kept)";

/// What a CA keeps for itself is shown as its `State`. The built-in one has nothing to keep, but
/// gives back what stands under this name, as officially.
pub const CA_STATE: &str = "test_state";

const MAX_PER_SECOND: &str = "CSRMaxPerSecond";
const MAX_CONCURRENT: &str = "CSRMaxConcurrent";
/// The official default of `CSRMaxPerSecond`.
const USUAL_RATE: f64 = 50.0;

const HOUR: i64 = 3600;
/// The shortest and the longest life of a leaf.
const LEAF_TTL: [GoDuration; 2] = [GoDuration::from_secs(HOUR), GoDuration::from_secs(8760 * HOUR)];
const MIN_INTERMEDIATE_TTL: GoDuration = GoDuration::from_secs(3 * HOUR);

/// The kinds of key that a root may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CaKeyKind {
    /// ECDSA on P-256, the default.
    P256,
    /// ECDSA on P-384.
    P384,
    /// ECDSA on P-521.
    P521,
    /// RSA with 2048 bits, the default of its type.
    Rsa2048,
    /// RSA with 4096 bits.
    Rsa4096,
}

/// The settings, with the official defaults for what is not given.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CaSettings {
    /// `LeafCertTTL`: how long certificates of servers and services hold.
    #[serde(with = "duration_text")]
    pub leaf_cert_ttl: GoDuration,
    /// `IntermediateCertTTL`; the built-in CA of a primary datacenter has no intermediates.
    #[serde(with = "duration_text")]
    pub intermediate_cert_ttl: GoDuration,
    /// `RootCertTTL`: how long a root holds that is made here.
    #[serde(with = "duration_text")]
    pub root_cert_ttl: GoDuration,
    /// `PrivateKeyType` and `PrivateKeyBits`: of a key that is made here.
    pub key_kind: CaKeyKind,
    /// `PrivateKey`: an own key, PEM, or [`KEPT_KEY`].
    pub private_key: Option<Secret<String>>,
    /// `RootCert`: the own key's own certificate, PEM.
    pub root_cert: Option<String>,
    /// What is stored and shown of it: values as they were given, under their official names, and
    /// [`KEPT_KEY`] for a key.
    pub config: BTreeMap<Str, Value>,
}

/// How fast certificates of services are signed.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum SigningLimit {
    /// As fast as it goes.
    None,
    /// This many in a second, evenly.
    PerSecond(f64),
    /// This many at the same time.
    AtATime(u32),
}

/// Settings that cannot be.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CaSettingsError {
    /// A key is unknown, or its value of the wrong kind.
    #[error("{0}")]
    Field(#[from] Problem),
    /// A certificate alone cannot sign.
    #[error("must provide a private key when providing a root cert: set PrivateKey as well")]
    RootWithoutKey,
    /// `LeafCertTTL` is out of range.
    #[error("LeafCertTTL is {0}: it must be from 1h to 8760h")]
    LeafTtl(GoDuration),
    /// `IntermediateCertTTL` is too short.
    #[error(
        "IntermediateCertTTL is {0}: it must be at least 3h, and three times LeafCertTTL ({1})"
    )]
    IntermediateTtl(GoDuration, GoDuration),
    /// `RootCertTTL` is too short.
    #[error("RootCertTTL is {0}: it must be at least IntermediateCertTTL ({1})")]
    RootTtl(GoDuration, GoDuration),
    /// No such key.
    #[error("PrivateKeyType {0:?} with PrivateKeyBits {1} is not possible: {2}")]
    KeyKind(Str, u32, &'static str),
}

impl CaKeyKind {
    fn of(kind: &Str, bits: u32) -> Result<Self, CaSettingsError> {
        let refused = |why| Err(CaSettingsError::KeyKind(kind.clone(), bits, why));
        match (&**kind, bits) {
            ("" | "ec", 0 | 256) => Ok(Self::P256),
            ("" | "ec", 384) => Ok(Self::P384),
            ("" | "ec", 521) => Ok(Self::P521),
            // Official builds take it, and nobody who follows RFC 8446 can verify with it.
            ("" | "ec", 224) => refused("TLS 1.3 has no P-224; use 256, 384 or 521"),
            ("" | "ec", _) => refused("an \"ec\" key has 256, 384 or 521 bits"),
            ("rsa", 0 | 2048) => Ok(Self::Rsa2048),
            ("rsa", 4096) => Ok(Self::Rsa4096),
            ("rsa", _) => refused("an \"rsa\" key has 2048 or 4096 bits"),
            _ => refused("the type is \"ec\" or \"rsa\""),
        }
    }

    /// `ec` or `rsa`, and the bits, as a root's description has them.
    pub const fn describe(self) -> (&'static str, u32) {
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
        let hours = |hours| GoDuration::from_secs(hours * HOUR);
        Self {
            leaf_cert_ttl: hours(72),
            intermediate_cert_ttl: hours(8760),
            root_cert_ttl: hours(87_600),
            key_kind: CaKeyKind::P256,
            private_key: None,
            root_cert: None,
            config: default_config(),
        }
    }
}

impl CaSettings {
    /// Reads and checks the object at `path`, in any official spelling of its keys.
    ///
    /// # Errors
    /// The first thing that is wrong with it. No text repeats a key.
    pub fn read(path: &str, config: &Value) -> Result<Self, CaSettingsError> {
        let mut problems = Vec::new();
        let (settings, kind, bits) = read_object(path, config, &mut problems, |fields| {
            // These mean nothing to official builds either, and stand in older settings.
            fields.ignore(&["RotationPeriod", "SkipValidate", CA_STATE]);
            // Read for their problems only: `signing_limit` takes them from what is shown.
            let _: (f64, u32) = (fields.number(MAX_PER_SECOND), fields.number(MAX_CONCURRENT));
            let Self { leaf_cert_ttl, intermediate_cert_ttl, root_cert_ttl, key_kind, .. } =
                Self::default();
            let settings = Self {
                leaf_cert_ttl: fields.duration("LeafCertTTL").unwrap_or(leaf_cert_ttl),
                intermediate_cert_ttl: fields
                    .duration("IntermediateCertTTL")
                    .unwrap_or(intermediate_cert_ttl),
                root_cert_ttl: fields.duration("RootCertTTL").unwrap_or(root_cert_ttl),
                key_kind,
                private_key: text(fields, "PrivateKey").map(Secret::new),
                root_cert: text(fields, "RootCert").map(|text| first_certificate(&text).to_owned()),
                config: BTreeMap::new(),
            };
            (settings, fields.text("PrivateKeyType"), fields.number::<u32>("PrivateKeyBits"))
        });
        if let Some(problem) = problems.into_iter().next() {
            return Err(problem.into());
        }
        let config = shown(config, &settings);
        Self { key_kind: CaKeyKind::of(&kind, bits)?, config, ..settings }.checked()
    }

    /// How fast certificates of services are signed: by `CSRMaxPerSecond` or, where that is 0, by
    /// `CSRMaxConcurrent`.
    pub fn signing_limit(&self) -> SigningLimit {
        let rate = self.number(MAX_PER_SECOND).unwrap_or(USUAL_RATE);
        match self.number(MAX_CONCURRENT) {
            _ if rate > 0.0 => SigningLimit::PerSecond(rate),
            Some(places @ 1..) => SigningLimit::AtATime(places),
            _ => SigningLimit::None,
        }
    }

    /// A number as it was given, perhaps as text.
    fn number<N: FromStr>(&self, name: &str) -> Option<N> {
        match self.config.get(name)? {
            Value::String(text) => text.parse().ok(),
            other => other.to_string().parse().ok(),
        }
    }

    /// How long a root that was replaced stays among the trusted ones: until the last leaf that it
    /// signed has been gone for as long as it lived.
    pub const fn overlap(&self) -> GoDuration {
        GoDuration(self.leaf_cert_ttl.0.saturating_mul(2))
    }

    /// What is shown of the settings, with the defaults of those that were not given. `key` is the
    /// kind and size of the active root's.
    pub fn in_force(&self, key: (&str, u32)) -> BTreeMap<Str, Value> {
        let mut config = self.config.clone();
        let ttls = [
            ("IntermediateCertTTL", self.intermediate_cert_ttl),
            ("LeafCertTTL", self.leaf_cert_ttl),
            ("RootCertTTL", self.root_cert_ttl),
        ];
        for (name, ttl) in ttls {
            config.entry(name.into()).or_insert_with(|| ttl.to_string().into());
        }
        // An own key is what it is.
        if self.private_key.is_none() {
            config.entry("PrivateKeyType".into()).or_insert_with(|| key.0.into());
            config.entry("PrivateKeyBits".into()).or_insert_with(|| key.1.into());
        }
        config
    }

    fn checked(self) -> Result<Self, CaSettingsError> {
        let (leaf, intermediate) = (self.leaf_cert_ttl, self.intermediate_cert_ttl);
        if self.private_key.is_none() && self.root_cert.is_some() {
            return Err(CaSettingsError::RootWithoutKey);
        }
        if leaf < LEAF_TTL[0] || leaf > LEAF_TTL[1] {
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

/// The first certificate's block of a PEM text that may hold other things, such as a key; empty
/// when there is none.
fn first_certificate(text: &str) -> &str {
    const END: &str = "-----END CERTIFICATE-----";
    let block = text.find("-----BEGIN CERTIFICATE-----").and_then(|begin| text.get(begin..));
    let end = |block: &str| Some(block.find(END)? + END.len());
    block.and_then(|block| block.get(..end(block)?)).unwrap_or_default()
}

/// An empty text is the same as none.
fn text(fields: &mut Fields<'_, '_>, name: &'static str) -> Option<String> {
    let text = fields.text(name);
    (!text.is_empty()).then(|| text.to_string())
}

fn shown(config: &Value, settings: &CaSettings) -> BTreeMap<Str, Value> {
    const NAMES: [&str; 11] = [
        MAX_CONCURRENT,
        MAX_PER_SECOND,
        "IntermediateCertTTL",
        "LeafCertTTL",
        "PrivateKey",
        "PrivateKeyBits",
        "PrivateKeyType",
        "RootCert",
        "RootCertTTL",
        "RotationPeriod",
        CA_STATE,
    ];
    let mut problems = Vec::new();
    let mut fields = Fields::of("", config, &mut problems);
    let mut shown = BTreeMap::new();
    for name in NAMES {
        let Some((_, value)) = fields.take(name) else { continue };
        let value = match name {
            "PrivateKey" => settings.private_key.as_ref().map_or("", |_| KEPT_KEY).into(),
            "RootCert" => settings.root_cert.as_deref().unwrap_or_default().into(),
            _ => value.clone(),
        };
        shown.insert(name.into(), value);
    }
    shown
}

/// The settings of a cluster that nobody set anything for, as they are shown.
pub(super) fn default_config() -> BTreeMap<Str, Value> {
    let ttls =
        [("IntermediateCertTTL", "8760h"), ("LeafCertTTL", "72h"), ("RootCertTTL", "87600h")];
    ttls.into_iter().map(|(name, ttl)| (name.into(), ttl.into())).collect()
}

#[cfg(test)]
mod tests;
