//! Names of a cluster's servers: DNS name, SPIFFE URI and TLS server name.

use rustls_pki_types::ServerName;

pub use model::connect::trust_domain;

/// Returns `server.<dc>.peering.<trust domain>`. Peers send this name as SNI, and it is the only
/// DNS SAN of the server certificate. Use [`trust_domain`] to derive the `trust_domain` argument
/// from the cluster ID.
pub fn peering_server_name(datacenter: &str, trust_domain: &str) -> String {
    format!("server.{datacenter}.peering.{trust_domain}")
}

/// Returns the SPIFFE URI of the servers of `datacenter`: `spiffe://<trust
/// domain>/agent/server/dc/<dc>`.
pub(crate) fn server_uri(datacenter: &str, trust_domain: &str) -> String {
    format!("spiffe://{trust_domain}/agent/server/dc/{datacenter}")
}

/// Returns the SPIFFE URI of the trust domain, used as the SAN of its roots.
pub(crate) fn trust_domain_uri(trust_domain: &str) -> String {
    format!("spiffe://{trust_domain}")
}

/// A server name that is neither a DNS name nor an IP address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{name:?} is not a valid TLS server name: use dot-separated labels of letters, digits, `-` and `_`"
)]
pub struct ServerNameError {
    /// The invalid name, truncated to 255 characters.
    pub name: String,
}

/// Parses a peering token's `ServerName`. Underscores are allowed, because datacenter names may
/// contain them. An IP address is accepted but not sent as SNI.
pub fn parse_server_name(name: &str) -> Result<ServerName<'static>, ServerNameError> {
    ServerName::try_from(name.to_owned()).map_err(|_| {
        // Truncate the name, because it comes from an untrusted token and could be megabytes long.
        ServerNameError { name: name.chars().take(255).collect() }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_match_consul() {
        let domain = trust_domain("5090D317-eb97-c17c-debe-b4d8243f97f6");
        assert_eq!(domain, "5090d317-eb97-c17c-debe-b4d8243f97f6.consul");
        assert_eq!(
            peering_server_name("dc1", &domain),
            "server.dc1.peering.5090d317-eb97-c17c-debe-b4d8243f97f6.consul"
        );
        assert_eq!(
            server_uri("dc1", &domain),
            "spiffe://5090d317-eb97-c17c-debe-b4d8243f97f6.consul/agent/server/dc/dc1"
        );
    }

    /// Covers `peering/I-34` in `tests/inventory/peering.md`.
    #[test]
    fn server_names_may_contain_underscores() {
        let name = parse_server_name("server.eu_west_1.peering.5090d317-eb97.consul").unwrap();
        assert_eq!(name.to_str(), "server.eu_west_1.peering.5090d317-eb97.consul");
    }

    #[test]
    fn invalid_server_name_error_includes_name() {
        for bad in ["", "a b", "server..consul", "x/y", "ä.consul"] {
            let error = parse_server_name(bad).unwrap_err();
            assert!(error.to_string().starts_with(&format!("{bad:?} is not a valid")), "{error}");
        }
    }
}
