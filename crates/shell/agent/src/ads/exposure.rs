//! Finds the listeners at which other machines get private keys without any credential.

use std::net::SocketAddr;

use config::{AgentConfig, ListenAddr, TlsConfig};

/// Returns the addresses at which other machines reach the HTTP API without a client certificate.
pub(crate) fn open_api_addresses(config: &AgentConfig, tls: &TlsConfig) -> Vec<String> {
    let listeners = &config.listeners;
    let https = listeners.https.iter().filter(|_| !tls.https.verify_incoming);
    listeners.http.iter().chain(https).filter_map(non_loopback).map(ToString::to_string).collect()
}

fn non_loopback(address: &ListenAddr) -> Option<&SocketAddr> {
    match address {
        ListenAddr::Tcp(address) if !address.ip().to_canonical().is_loopback() => Some(address),
        _ => None,
    }
}

/// Returns the addresses at which other machines get xDS without any credential. `config` is the
/// configuration at startup, and `tls` the current settings.
pub(crate) fn open_xds_addresses(config: &AgentConfig, tls: &TlsConfig) -> Vec<String> {
    if config.acl.enabled || !config.connect.enabled || !config.connect.has_xds_networks() {
        return Vec::new();
    }
    config.remote_xds_addresses(tls)
}

/// Returns a warning if other machines can fetch the proxies' private keys without any credential.
pub(crate) fn exposure_warning(config: &AgentConfig) -> Option<String> {
    let addresses = open_xds_addresses(config, &config.tls).join(", ");
    (!addresses.is_empty()).then(|| {
        format!(
            "xDS listens on {addresses} without access control: any client in xds.allowed_cidrs \
             gets the private keys of all proxies; enable ACLs, or remove that setting"
        )
    })
}

#[cfg(test)]
mod tests {
    use config::{AgentArgs, Environment, SourceRef, assemble};

    use super::*;

    #[test]
    fn warns_only_if_other_machines_need_no_credential() {
        const SERVER: &str = r#"server = true  data_dir = "d"  client_addr = "192.0.2.1""#;
        const PLAINTEXT: &str = "ports { grpc = 8502 }";
        const FILES: &str = r#"tls { grpc { cert_file = "c"  key_file = "k"  ca_file = "a" } }"#;
        const VERIFY: &str = "tls { grpc { verify_incoming = true } }";
        const OPEN: &str = r#"xds { allowed_cidrs = ["0.0.0.0/0"] }"#;
        for (settings, is_exposed) in [
            (&[OPEN][..], false),
            (&[PLAINTEXT], false),
            (&[OPEN, PLAINTEXT], true),
            (&[OPEN, PLAINTEXT, r#"addresses { grpc = "127.0.0.1" }"#], false),
            (&[OPEN, PLAINTEXT, "acl { enabled = true }"], false),
            (&[OPEN, FILES], true),
            (&[OPEN, FILES, VERIFY], false),
            (&[OPEN, FILES, VERIFY, PLAINTEXT], true),
        ] {
            let sources = [SERVER].iter().chain(settings).map(|hcl| SourceRef::Hcl((*hcl).into()));
            let args = AgentArgs { sources: sources.collect(), ..AgentArgs::default() };
            let (merged, _) = assemble(&args, &[]).unwrap();
            let (config, _) = AgentConfig::build(merged, &Environment::example()).unwrap();
            assert_eq!(exposure_warning(&config).is_some(), is_exposed, "{settings:?}");
        }
    }
}
