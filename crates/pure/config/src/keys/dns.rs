//! DNS keys.

use crate::key::Kind::{Bool, Duration, Int, String, StringList, StringMap};
use crate::key::{Key, key};

/// Reason why the cache keys have no effect.
const LOCAL_STORE_REASON: &str = "DNS is always served from the server's store, or from results that a client agent keeps up to \
     date";

pub(super) const KEYS: &[Key] = &[
    key("domain", String, "DNS domain that this agent is authoritative for.")
        .default("consul.")
        .flags(&["domain"]),
    key("alt_domain", String, "Additional DNS domain, served in the same way as the main domain.")
        .flags(&["alt-domain"]),
    key("recursors", StringList, "Upstream DNS servers for names outside the Consul domain.")
        .templated()
        .flags(&["recursor"])
        .reloadable(),
    key(
        "dns_config.recursor_strategy",
        String,
        "Order in which recursors are queried: `sequential` or `random`.",
    )
    .default("sequential")
    .reloadable(),
    key("dns_config.recursor_timeout", Duration, "Timeout for a query to one upstream DNS server.")
        .default("2s")
        .reloadable(),
    key(
        "dns_config.allow_stale",
        Bool,
        "Allows any server, not only the leader, to answer DNS queries.",
    )
    .default("true")
    .reloadable(),
    key(
        "dns_config.max_stale",
        Duration,
        "Maximum staleness of results when `allow_stale` is enabled.",
    )
    .default("87600h")
    .reloadable(),
    key("dns_config.node_ttl", Duration, "TTL for node lookups.").default("0s").reloadable(),
    key(
        "dns_config.service_ttl",
        StringMap,
        "TTL for service lookups, by service name. Supports `*` and `prefix*` wildcards.",
    )
    .reloadable(),
    key(
        "dns_config.only_passing",
        Bool,
        "Excludes service instances with health checks in the `warning` state from DNS results.",
    )
    .default("false")
    .reloadable(),
    key(
        "dns_config.a_record_limit",
        Int,
        "Maximum number of A or AAAA records in a response; 0 means unlimited.",
    )
    .default("0")
    .reloadable(),
    key(
        "dns_config.udp_answer_limit",
        Int,
        "Maximum number of records in a UDP response without EDNS.",
    )
    .default("3")
    .reloadable(),
    key(
        "dns_config.enable_truncate",
        Bool,
        "Sets the truncation (TC) flag when records are omitted from a DNS response.",
    )
    .default("false")
    .reloadable(),
    key("dns_config.disable_compression", Bool, "Disables DNS name compression.")
        .default("false")
        .reloadable(),
    key(
        "dns_config.enable_additional_node_meta_txt",
        Bool,
        "Includes node metadata as TXT records in the additional section.",
    )
    .default("true")
    .reloadable(),
    key("dns_config.use_cache", Bool, "Serves DNS queries from the agent cache.")
        .default("false")
        .reloadable()
        .no_op(LOCAL_STORE_REASON),
    key("dns_config.cache_max_age", Duration, "Maximum age of cached results; 0s means unlimited.")
        .default("0s")
        .reloadable()
        .no_op(LOCAL_STORE_REASON),
    key("dns_config.soa.refresh", Int, "SOA refresh interval, in seconds.")
        .default("3600")
        .reloadable(),
    key("dns_config.soa.retry", Int, "SOA retry interval, in seconds.").default("600").reloadable(),
    key("dns_config.soa.expire", Int, "SOA expiry time, in seconds.").default("86400").reloadable(),
    key("dns_config.soa.min_ttl", Int, "SOA minimum TTL, used for negative caching, in seconds.")
        .default("0")
        .reloadable(),
    key(
        "dns_config.prefer_namespace",
        Bool,
        "Interprets an ambiguous label in a DNS query as a namespace rather than a datacenter.",
    )
    .enterprise("dns_config.prefer_namespace"),
];
