//! TLS configuration errors. Messages start with Consul's wording where it has an equivalent.

/// An invalid setting in the `tls` sections.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TlsSettingError {
    /// `verify_outgoing` is set in `tls.grpc`.
    #[error("verify_outgoing is not valid in the tls.grpc stanza")]
    VerifyOutgoingInGrpc,
    /// `verify_server_hostname` is set in `tls.https` or `tls.grpc`.
    #[error(
        "verify_server_hostname is only valid in the tls.defaults and tls.internal_rpc stanzas"
    )]
    MisplacedVerifyServerHostname,
    /// `use_auto_cert` is set outside `tls.grpc`.
    #[error("use_auto_cert is only valid in the tls.grpc stanza")]
    MisplacedUseAutoCert,
    #[error("auto_encrypt.tls can only be used on a client; set auto_encrypt.allow_tls instead")]
    AutoEncryptOnServer,
    #[error("auto_encrypt.allow_tls can only be used on a server; set auto_encrypt.tls instead")]
    AllowTlsOnClient,
    #[error(
        "auto_encrypt.tls would send the agent token to an unverified server: set tls.internal_rpc.ca_file to the CA of the servers' certificates"
    )]
    AutoEncryptWithoutCa,
    #[error(
        "auto_encrypt.allow_tls requires a server certificate: set tls.internal_rpc.cert_file and tls.internal_rpc.key_file"
    )]
    AllowTlsWithoutCertificate,
    #[error("agent_ca.enabled requires {0}; set that, or disable agent_ca to use your own PKI")]
    AgentCaRequires(String),
    /// An unknown TLS version.
    #[error(
        "{key}: invalid TLS version: no matching TLS version found for {text}, please specify one of [TLS_AUTO, TLSv1_2, TLSv1_3]"
    )]
    UnknownVersion { key: &'static str, text: String },
    /// The minimum version is TLS 1.0 or 1.1, which are not supported.
    #[error(
        "{key}: {text} is not supported: the minimum version is TLSv1_2; use TLSv1_2 or TLSv1_3"
    )]
    UnsupportedVersion { key: &'static str, text: String },
    /// Cipher suites are configured although the minimum version is TLS 1.3.
    #[error("{key}: TLS 1.3 cipher suites are not configurable")]
    SuitesWithTls13 { key: &'static str },
    /// Unknown cipher suite names.
    #[error(
        "{key}: invalid TLS cipher suites: no matching Consul Agent TLS cipher suite found for {unknown}"
    )]
    UnknownCipherSuites {
        key: &'static str,
        /// The unknown names, comma-separated.
        unknown: String,
    },
    /// Only unsupported CBC cipher suites are configured.
    #[error(
        "{key}: none of these cipher suites is supported, because this version has no CBC suites; add a GCM or CHACHA20_POLY1305 suite"
    )]
    OnlyCbcSuites { key: &'static str },
    /// A certificate without a key, or a key without a certificate.
    #[error("{section}: {present} is set and {missing} is not: a certificate needs both")]
    IncompleteKeyPair {
        section: &'static str,
        /// Full path of the setting that is present.
        present: &'static str,
        /// Name of the missing setting.
        missing: &'static str,
    },
    /// `verify_incoming` is set, but no CA is configured.
    #[error(
        "VerifyIncoming set but no CA certificates were provided: set {section}.ca_file, or verify_incoming = false in {section}"
    )]
    IncomingWithoutCa { section: &'static str },
    /// `verify_incoming` is set, but no certificate is configured.
    #[error(
        "VerifyIncoming requires a Cert and Key pair in the configuration file: set {section}.cert_file and {section}.key_file, or verify_incoming = false in {section}"
    )]
    IncomingWithoutCertificate { section: &'static str },
    /// `verify_outgoing` is set, but no CA is configured.
    #[error(
        "VerifyOutgoing set but no CA certificates were provided: set {section}.ca_file, or verify_outgoing = false in {section}"
    )]
    OutgoingWithoutCa { section: &'static str },
}
