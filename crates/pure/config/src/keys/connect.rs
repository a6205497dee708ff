//! Keys for peering, the service mesh and its CA.

use crate::key::Kind::{Any, Bool, Duration, Float, Int, Secret, String, StringList, StringMap};
use crate::key::{Key, key};

pub(super) const KEYS: &[Key] = &[
    key(
        "peering.enabled",
        Bool,
        "Enables cluster peering. If this key is not set, peering is enabled only if the cluster \
         already has peerings.",
    )
    .dev("true"),
    key(
        "peering.datacenter_aliases",
        StringMap,
        "Maps names of formerly federated datacenters to peers, for catalog and health reads, DNS \
         and prepared query failover.",
    ),
    key(
        "peering.use_https_proxy",
        Bool,
        "On servers, dials peers through the proxy in `HTTPS_PROXY`, if that is set. With `false`, \
         they are dialed directly.",
    )
    .default("true"),
    key(
        "peering.test_allow_peer_registrations",
        Bool,
        "Allows tests to register imported services.",
    )
    .default("false")
    .unimplemented("registration of imported services; export them from a peer"),
    key("connect.enabled", Bool, "Enables the service mesh.").default("true"),
    key(
        "connect.ca_provider",
        String,
        "CA provider of a new cluster: `consul`, the built-in CA, or `vault`.",
    )
    .default("consul"),
    key(
        "connect.ca_config.cluster_id",
        String,
        "UUID of the trust domain. Generated at random by default.",
    ),
    // The following CA settings apply only when a cluster first starts. Afterwards, use `consul
    // connect ca set-config`.
    key(
        "connect.ca_config.private_key",
        Secret,
        "PEM-encoded private key of the initial root CA certificate.",
    ),
    key(
        "connect.ca_config.root_cert",
        String,
        "PEM-encoded root certificate that matches `private_key`.",
    ),
    key("connect.ca_config.leaf_cert_ttl", Duration, "Lifetime of leaf certificates.")
        .default("72h"),
    key(
        "connect.ca_config.intermediate_cert_ttl",
        Duration,
        "Lifetime of intermediate certificates, which only the `vault` provider uses.",
    )
    .default("8760h"),
    key(
        "connect.ca_config.root_cert_ttl",
        Duration,
        "Lifetime of the initial root CA certificate.",
    )
    .default("87600h"),
    key(
        "connect.ca_config.private_key_type",
        String,
        "Private key type of the initial root CA certificate: `ec` (the default) or `rsa`.",
    ),
    key(
        "connect.ca_config.private_key_bits",
        Int,
        "Key size in bits: 256 (the default), 384 or 521 for `ec`; 2048 (the default) or 4096 \
         for `rsa`.",
    ),
    key(
        "connect.ca_config.csr_max_per_second",
        Float,
        "Maximum number of leaf certificates signed per second; 0 means unlimited.",
    )
    .default("50"),
    key(
        "connect.ca_config.csr_max_concurrent",
        Int,
        "Maximum number of leaf certificates signed concurrently, if the rate is unlimited.",
    ),
    key("connect.ca_config.address", String, "URL of Vault."),
    key("connect.ca_config.token", Secret, "Vault token. Set either this or `auth_method`."),
    key("connect.ca_config.auth_method", Any, "Login to Vault: `type`, `mount_path` and `params`."),
    key(
        "connect.ca_config.namespace",
        String,
        "Vault namespace of the login, and the default for both mounts.",
    ),
    key("connect.ca_config.root_pki_path", String, "Vault PKI mount that holds the root."),
    key("connect.ca_config.root_pki_namespace", String, "Vault namespace of `root_pki_path`."),
    key(
        "connect.ca_config.intermediate_pki_path",
        String,
        "Vault PKI mount that signs leaf certificates. Each cluster needs its own.",
    ),
    key(
        "connect.ca_config.intermediate_pki_namespace",
        String,
        "Vault namespace of `intermediate_pki_path`.",
    ),
    key("connect.ca_config.ca_file", String, "File with the CAs that verify Vault's certificate."),
    key(
        "connect.ca_config.ca_path",
        String,
        "Directory with the CAs that verify Vault's certificate.",
    ),
    key("connect.ca_config.cert_file", String, "Client certificate for Vault."),
    key("connect.ca_config.key_file", String, "Private key of the client certificate for Vault."),
    key("connect.ca_config.tls_server_name", String, "Name to verify in Vault's certificate."),
    key("connect.ca_config.tls_skip_verify", Bool, "Accepts any certificate from Vault."),
    key("connect.ca_config.*", Any, "Settings for other CA providers.")
        .unimplemented("other CA settings; use those of `consul` or `vault`"),
    key(
        "connect.enable_mesh_gateway_wan_federation",
        Bool,
        "Enables WAN federation through mesh gateways.",
    )
    .default("false")
    .unimplemented("WAN federation; connect datacenters with cluster peering"),
    key(
        "connect.test_ca_leaf_root_change_spread",
        Duration,
        "Time window over which leaf certificates are renewed after a root CA rotation. Intended \
         for testing only.",
    )
    .unimplemented("a fixed renewal window; use csr_max_per_second"),
    key(
        "default_intention_policy",
        String,
        "Action for connections that match no intention: `allow` or `deny`. If this key is not \
         set, connections from peer clusters are denied unless an intention allows them, and a \
         client agent denies local ones too if its servers do.",
    ),
    key(
        "xds.allowed_cidrs",
        StringList,
        "Networks (CIDR) whose clients get xDS, and so the private keys of proxies, without an ACL \
         token or the credential that `consul connect envoy` puts in the bootstrap.",
    ),
    key("xds.update_max_per_second", Float, "Maximum xDS updates per second across all proxies.")
        .default("250")
        .reloadable()
        .unimplemented("xDS rate limiting; add servers to spread the proxies"),
    key("primary_gateways", StringList, "Mesh gateway addresses of the primary datacenter.")
        .flags(&["primary-gateway"])
        .unimplemented("WAN federation; connect datacenters with cluster peering"),
    key(
        "primary_gateways_interval",
        Duration,
        "Interval between attempts to reach the primary gateways.",
    )
    .default("30s")
    .unimplemented("WAN federation; connect datacenters with cluster peering"),
    key("agent_ca.enabled", Bool, "Renews the RPC certificates and CA in `data_dir/agent-tls`."),
    key("agent_ca.cert_ttl", Duration, "Lifetime of the agents' RPC certificates. Set on servers.")
        .default("720h"),
    key("agent_ca.ca_ttl", Duration, "Lifetime of the CA that a rotation creates. Set on servers.")
        .default("87600h"),
    key(
        "agent_ca.manage_keyring",
        Bool,
        "Distributes the gossip keys, and replaces them when a host is removed. Set on servers.",
    )
    .default("true"),
    key(
        "agent_ca.token_rotation_period",
        Duration,
        "Age at which this host replaces its ACL tokens: at least `24h`, or `0s` for never.",
    )
    .default("720h"),
    key("auto_encrypt.tls", Bool, "Requests a client TLS certificate from the servers."),
    key("auto_encrypt.allow_tls", Bool, "Allows this server to issue TLS certificates to clients."),
    key("auto_encrypt.dns_san", StringList, "Additional DNS SANs for auto-encrypt certificates."),
    key("auto_encrypt.ip_san", StringList, "Additional IP SANs for auto-encrypt certificates."),
];
