//! `tls`: certificates, client verification, protocol versions and cipher suites.

use std::path::PathBuf;

use crate::error::{ConfigError, TlsSettingError};
use crate::read::is_enabled;
use crate::settings::Settings;
use crate::warning::Warning;

use super::auto_encrypt::AutoEncrypt;
use super::listeners::Ports;

/// The `tls` sections, with unset keys inherited from `tls.defaults`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsConfig {
    /// `tls.https`: the HTTPS API.
    pub https: TlsSection,
    /// `tls.grpc`: gRPC connections, except those that request the peering server name through SNI.
    pub grpc: TlsSection,
    /// `tls.internal_rpc`: RPC between agents.
    pub internal_rpc: TlsSection,
    /// Dials servers with TLS. Implies that `internal_rpc.authority` is set.
    pub verify_outgoing: bool,
    /// Requires the name `server.<datacenter>.<domain>` in the certificates of servers.
    pub verify_server_hostname: bool,
    pub auto_encrypt: AutoEncrypt,
}

/// TLS settings of one listener. Only file paths are stored; this crate does not read the files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsSection {
    /// Certificate and private key, from `cert_file` and `key_file`.
    pub identity: Option<TlsIdentity>,
    /// Trusted CA certificates, from `ca_file` or, if that is unset, `ca_path`.
    pub authority: Option<TlsAuthority>,
    /// `verify_incoming`: requires client certificates signed by the CA. Implies that `authority`
    /// is set.
    pub verify_incoming: bool,
    /// Minimum TLS version, from `tls_min_version`.
    pub min_version: TlsVersion,
    /// `tls_cipher_suites`: TLS 1.2 cipher suites to offer. If empty, all supported suites are
    /// offered.
    pub cipher_suites: Vec<&'static str>,
}

/// A certificate and its private key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsIdentity {
    /// PEM certificate, followed by its intermediates.
    pub certificate: TlsFile,
    /// PEM private key.
    pub key: TlsFile,
}

/// Location of the trusted CA certificates.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TlsAuthority {
    /// One PEM file.
    File(TlsFile),
    /// All files in a directory, recursively.
    Directory(TlsFile),
}

/// A file path and the configuration key that set it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsFile {
    pub key: &'static str,
    pub path: PathBuf,
}

/// Minimum TLS version of a listener.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TlsVersion {
    V1_2,
    V1_3,
}

/// The two dotted paths of a TLS setting: one in a specific section, and its fallback in
/// `tls.defaults`.
#[derive(Clone, Copy)]
struct KeyPaths {
    own: &'static str,
    default: &'static str,
}

/// The dotted key paths of one `tls` section, together with the section's name.
struct SectionKeys {
    section: &'static str,
    ca_file: KeyPaths,
    ca_path: KeyPaths,
    cert_file: KeyPaths,
    key_file: KeyPaths,
    verify_incoming: KeyPaths,
    verify_outgoing: KeyPaths,
    tls_min_version: KeyPaths,
    tls_cipher_suites: KeyPaths,
}

macro_rules! names {
    ($section:literal, $($key:ident)*) => {
        SectionKeys {
            section: $section,
            $($key: KeyPaths {
                own: concat!($section, ".", stringify!($key)),
                default: concat!("tls.defaults.", stringify!($key)),
            },)*
        }
    };
    ($section:literal) => {
        names!(
            $section,
            ca_file ca_path cert_file key_file verify_incoming verify_outgoing tls_min_version tls_cipher_suites
        )
    };
}

const HTTPS_KEYS: SectionKeys = names!("tls.https");
const GRPC_KEYS: SectionKeys = names!("tls.grpc");
const INTERNAL_RPC_KEYS: SectionKeys = names!("tls.internal_rpc");

/// The subset of Consul's cipher suites that is supported.
const SUPPORTED_SUITES: &[&str] = &[
    "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
    "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256",
    "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384",
    "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256",
];
/// Consul's CBC cipher suites, which are not supported.
const CBC_SUITES: &[&str] = &[
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA",
];

/// Rejects keys that are not valid in their section, regardless of value.
pub(super) fn check_key_placement(settings: &Settings) -> Result<(), ConfigError> {
    let is_set = |section: &str, key: &str| settings.is_explicit(&format!("tls.{section}.{key}"));
    if is_set("grpc", "verify_outgoing") {
        return Err(TlsSettingError::VerifyOutgoingInGrpc.into());
    }
    if ["grpc", "https"].iter().any(|section| is_set(section, "verify_server_hostname")) {
        return Err(TlsSettingError::MisplacedVerifyServerHostname.into());
    }
    if ["defaults", "https", "internal_rpc"].iter().any(|section| is_set(section, "use_auto_cert"))
    {
        return Err(TlsSettingError::MisplacedUseAutoCert.into());
    }
    Ok(())
}

impl TlsConfig {
    pub(super) fn build(
        settings: &Settings,
        ports: &Ports,
        warnings: &mut Vec<Warning>,
    ) -> Result<Self, ConfigError> {
        let verify_hostname = effective_key(
            settings,
            KeyPaths {
                own: "tls.internal_rpc.verify_server_hostname",
                default: "tls.defaults.verify_server_hostname",
            },
        );
        // `verify_server_hostname` implies `verify_outgoing`.
        let verify_hostname = settings.bool(verify_hostname).unwrap_or(false);
        let outgoing = |names: &SectionKeys| {
            settings.bool(effective_key(settings, names.verify_outgoing)).unwrap_or(false)
        };
        let auto_encrypt = AutoEncrypt::build(settings)?;
        let mut section = |names: &SectionKeys, verify_outgoing| {
            TlsSection::build(settings, names, verify_outgoing, auto_encrypt.tls, warnings)
        };
        let https = section(&HTTPS_KEYS, outgoing(&HTTPS_KEYS))?;
        let grpc = section(&GRPC_KEYS, false)?;
        let verify_outgoing = verify_hostname || outgoing(&INTERNAL_RPC_KEYS);
        let internal_rpc = section(&INTERNAL_RPC_KEYS, verify_outgoing)?;
        let config = Self {
            https,
            grpc,
            // Servers that share this setting would reject each other's plaintext connections.
            verify_outgoing: verify_outgoing || internal_rpc.verify_incoming || auto_encrypt.tls,
            verify_server_hostname: verify_hostname,
            internal_rpc,
            auto_encrypt,
        };
        config.check_internal_rpc(settings, warnings)?;
        let is_configured = |section| {
            let files = ["ca_file", "ca_path", "cert_file", "key_file"];
            settings.bool(&format!("{section}.verify_incoming")).unwrap_or(false)
                || files.iter().any(|key| settings.text(&format!("{section}.{key}")).is_some())
        };
        if ports.https.is_none() {
            let sections = ["tls.https", "tls.defaults"].into_iter();
            let unused = sections.filter(|section| is_configured(*section));
            warnings.extend(unused.map(|section| Warning::HttpsDisabled { section }));
        } else if config.https.identity.is_none() && !config.auto_encrypt.tls {
            warnings.push(Warning::HttpsWithoutCertificate);
        }
        Ok(config)
    }

    fn check_internal_rpc(
        &self,
        settings: &Settings,
        warnings: &mut Vec<Warning>,
    ) -> Result<(), TlsSettingError> {
        let TlsSection { identity, authority, verify_incoming, .. } = &self.internal_rpc;
        let is_server = is_enabled(settings, "server");
        if is_enabled(settings, "auto_encrypt.tls") && authority.is_none() {
            return Err(TlsSettingError::AutoEncryptWithoutCa);
        }
        if self.auto_encrypt.allow_tls && identity.is_none() {
            return Err(TlsSettingError::AllowTlsWithoutCertificate);
        }
        if is_server && (self.verify_outgoing || self.auto_encrypt.issues_certificates) {
            let missing = match (verify_incoming, self.verify_server_hostname) {
                (false, _) => "verify_incoming",
                (true, false) => "verify_server_hostname",
                (true, true) => return Ok(()),
            };
            warnings.push(Warning::UnverifiedServers { missing });
        }
        Ok(())
    }
}

impl TlsSection {
    fn build(
        settings: &Settings,
        names: &SectionKeys,
        verify_outgoing: bool,
        has_auto_certificate: bool,
        warnings: &mut Vec<Warning>,
    ) -> Result<Self, TlsSettingError> {
        let section = names.section;
        let identity = identity(settings, names)?;
        let authority = (read_tls_file(settings, names.ca_file).map(TlsAuthority::File))
            .or_else(|| read_tls_file(settings, names.ca_path).map(TlsAuthority::Directory));
        let verify_incoming =
            settings.bool(effective_key(settings, names.verify_incoming)).unwrap_or(false);
        if verify_incoming && authority.is_none() {
            return Err(TlsSettingError::IncomingWithoutCa { section });
        }
        if verify_incoming && identity.is_none() && !has_auto_certificate {
            return Err(TlsSettingError::IncomingWithoutCertificate { section });
        }
        if verify_outgoing && authority.is_none() {
            return Err(TlsSettingError::OutgoingWithoutCa { section });
        }
        let min_version = min_version(settings, names, warnings)?;
        let cipher_suites = cipher_suites(settings, names, min_version, warnings)?;
        Ok(Self { identity, authority, verify_incoming, min_version, cipher_suites })
    }
}

/// Returns the name of the setting that applies: the section's own if it is set, even to an empty
/// value, and otherwise the one in `tls.defaults`.
fn effective_key(settings: &Settings, paths: KeyPaths) -> &'static str {
    if settings.get(paths.own).is_some() { paths.own } else { paths.default }
}

fn read_tls_file(settings: &Settings, paths: KeyPaths) -> Option<TlsFile> {
    let key = effective_key(settings, paths);
    settings.text(key).map(|path| TlsFile { key, path: PathBuf::from(path) })
}

fn identity(
    settings: &Settings,
    names: &SectionKeys,
) -> Result<Option<TlsIdentity>, TlsSettingError> {
    let section = names.section;
    let incomplete_error = |present: TlsFile, missing| {
        Err(TlsSettingError::IncompleteKeyPair { section, present: present.key, missing })
    };
    match (read_tls_file(settings, names.cert_file), read_tls_file(settings, names.key_file)) {
        (Some(certificate), Some(key)) => Ok(Some(TlsIdentity { certificate, key })),
        (None, None) => Ok(None),
        (Some(certificate), None) => incomplete_error(certificate, "key_file"),
        (None, Some(key)) => incomplete_error(key, "cert_file"),
    }
}

fn min_version(
    settings: &Settings,
    names: &SectionKeys,
    warnings: &mut Vec<Warning>,
) -> Result<TlsVersion, TlsSettingError> {
    let key = effective_key(settings, names.tls_min_version);
    let Some(text) = settings.text(key) else { return Ok(TlsVersion::V1_2) };
    let mut warn_deprecated = |new| {
        let warning = Warning::DeprecatedTlsVersion { old: text.to_owned(), new };
        if !warnings.contains(&warning) {
            warnings.push(warning);
        }
    };
    match text {
        "TLS_AUTO" | "TLSv1_2" => Ok(TlsVersion::V1_2),
        "TLSv1_3" => Ok(TlsVersion::V1_3),
        "tls12" => {
            warn_deprecated("TLSv1_2");
            Ok(TlsVersion::V1_2)
        }
        "tls13" => {
            warn_deprecated("TLSv1_3");
            Ok(TlsVersion::V1_3)
        }
        "TLSv1_0" | "TLSv1_1" | "tls10" | "tls11" => {
            Err(TlsSettingError::UnsupportedVersion { key, text: text.to_owned() })
        }
        _ => Err(TlsSettingError::UnknownVersion { key, text: text.to_owned() }),
    }
}

fn cipher_suites(
    settings: &Settings,
    names: &SectionKeys,
    min_version: TlsVersion,
    warnings: &mut Vec<Warning>,
) -> Result<Vec<&'static str>, TlsSettingError> {
    let key = effective_key(settings, names.tls_cipher_suites);
    let Some(text) = settings.get(key).and_then(|setting| setting.value.as_str()) else {
        return Ok(Vec::new());
    };
    if min_version == TlsVersion::V1_3 {
        // Cipher suites inherited from `tls.defaults` may be intended for other sections, so they
        // conflict only if `tls.defaults` itself requires TLS 1.3.
        let conflicts_with_tls13 = key == names.tls_cipher_suites.own
            || effective_key(settings, names.tls_min_version) == names.tls_min_version.default;
        return if conflicts_with_tls13 {
            Err(TlsSettingError::SuitesWithTls13 { key })
        } else {
            Ok(Vec::new())
        };
    }
    let mut suites = Vec::new();
    let mut unsupported = Vec::new();
    let mut unknown = Vec::new();
    for suite_name in text.split(',').map(str::trim).filter(|_| !text.trim().is_empty()) {
        if let Some(suite) = SUPPORTED_SUITES.iter().find(|suite| **suite == suite_name) {
            suites.push(*suite);
        } else if CBC_SUITES.contains(&suite_name) {
            unsupported.push(suite_name);
        } else {
            unknown.push(suite_name);
        }
    }
    if !unknown.is_empty() {
        return Err(TlsSettingError::UnknownCipherSuites { key, unknown: unknown.join(",") });
    }
    if !unsupported.is_empty() {
        if suites.is_empty() {
            return Err(TlsSettingError::OnlyCbcSuites { key });
        }
        let warning = Warning::CipherSuitesIgnored { key, suites: unsupported.join(",") };
        if !warnings.contains(&warning) {
            warnings.push(warning);
        }
    }
    Ok(suites)
}
