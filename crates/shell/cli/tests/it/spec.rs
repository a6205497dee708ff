//! Checks that every command accepts the same flags as in Consul.

use std::collections::BTreeSet;

use crate::run::CliRunner;

const CLIENT_FLAGS: &str =
    "http-addr token token-file ca-file ca-path client-cert client-key tls-server-name";
const SERVER_FLAGS: &str = "datacenter stale";
const TENANCY_FLAGS: &str = "namespace partition";

/// Expected flags of each command, as `(command path, shared flag groups, command-specific flags)`.
/// The group letters are `C` (client), `S` (server), `M` (namespace and partition) and `P`
/// (partition only).
const EXPECTED_FLAGS: &[(&str, &str, &str)] = &[
    (
        "acl auth-method create",
        "CSM",
        "meta type name display-name description max-token-ttl token-locality token-name-format namespace-rule-bind-namespace namespace-rule-selector kubernetes-host kubernetes-ca-cert kubernetes-service-account-jwt config format",
    ),
    ("acl auth-method delete", "CSM", "name"),
    ("acl auth-method list", "CSM", "meta format"),
    ("acl auth-method read", "CSM", "meta name format"),
    (
        "acl auth-method update",
        "CSM",
        "meta name display-name description max-token-ttl token-locality token-name-format namespace-rule-bind-namespace namespace-rule-selector config kubernetes-host kubernetes-ca-cert kubernetes-service-account-jwt no-merge format",
    ),
    (
        "acl binding-rule create",
        "CSM",
        "meta method description selector bind-type bind-vars bind-name format",
    ),
    ("acl binding-rule delete", "CSM", "id"),
    ("acl binding-rule list", "CSM", "meta method format"),
    ("acl binding-rule read", "CSM", "meta id format"),
    (
        "acl binding-rule update",
        "CSM",
        "meta id description selector bind-type bind-name no-merge bind-vars format",
    ),
    ("acl bootstrap", "CS", "format"),
    ("acl policy create", "CSM", "meta name description valid-datacenter rules format"),
    ("acl policy delete", "CSM", "id name"),
    ("acl policy list", "CSM", "meta format"),
    ("acl policy read", "CSM", "meta id name format"),
    ("acl policy update", "CSM", "meta id name description valid-datacenter rules no-merge format"),
    (
        "acl role create",
        "CSM",
        "meta name description policy-id policy-name service-identity node-identity var templated-policy templated-policy-file format",
    ),
    ("acl role delete", "CSM", "id name"),
    ("acl role list", "CSM", "meta format"),
    ("acl role read", "CSM", "meta id name format"),
    (
        "acl role update",
        "CSM",
        "meta id name description policy-id policy-name service-identity node-identity no-merge var append-templated-policy replace-templated-policy append-templated-policy-file replace-templated-policy-file format",
    ),
    ("acl set-agent-token", "CS", ""),
    ("acl templated-policy list", "CSM", "format"),
    ("acl templated-policy preview", "CSM", "var name file format"),
    ("acl templated-policy read", "CSM", "name meta format"),
    ("acl token clone", "CSM", "accessor-id description id format"),
    (
        "acl token create",
        "CSM",
        "accessor secret meta local description policy-id policy-name role-id role-name service-identity node-identity expires-ttl var templated-policy templated-policy-file format",
    ),
    ("acl token delete", "CSM", "accessor-id id"),
    ("acl token list", "CSM", "meta format"),
    ("acl token read", "CSM", "meta self expanded accessor-id id format"),
    (
        "acl token update",
        "CSM",
        "meta accessor-id description policy-id append-policy-id policy-name append-policy-name role-id role-name append-role-id append-role-name service-identity append-service-identity node-identity append-node-identity var append-templated-policy replace-templated-policy append-templated-policy-file replace-templated-policy-file id merge-policies merge-roles merge-service-identities merge-node-identities format",
    ),
    ("catalog datacenters", "CS", ""),
    ("catalog nodes", "CSP", "filter detailed near node-meta service"),
    ("catalog services", "CSM", "node node-meta tags"),
    (
        "cluster init",
        "",
        "datacenter servers service restore node bind gateway https foreground timeout dry-run format",
    ),
    ("cluster join", "", "token-file node bind gateway https foreground timeout dry-run format"),
    ("cluster leave", "", "force token-file foreground dry-run format"),
    ("cluster login", "", "dry-run format"),
    ("cluster rotate-ca", "CS", "dry-run format timeout"),
    ("cluster rotate-tokens", "CP", "dry-run format timeout"),
    ("config delete", "CSM", "filename kind name cas modify-index dry-run format"),
    ("config history", "CSM", "kind name purge format"),
    ("config rollback", "CSM", "kind name version dry-run format"),
    ("config list", "CSM", "kind filter"),
    ("config read", "CSM", "kind name"),
    ("config write", "CSM", "cas modify-index dry-run format"),
    ("connect ca get-config", "CS", ""),
    ("connect ca set-config", "CS", "config-file force-without-cross-signing"),
    (
        "connect envoy",
        "CM",
        "proxy-id node-name mesh-gateway gateway sidecar-for envoy-binary admin-access-log-path admin-bind bootstrap no-central-config grpc-addr grpc-ca-file grpc-ca-path envoy-version register address envoy-ready-bind-address envoy-ready-bind-port wan-address bind-address service expose-servers deregister-after-critical omit-deprecated-tags prometheus-backend-port prometheus-scrape-path prometheus-ca-file prometheus-ca-path prometheus-cert-file prometheus-key-file ignore-envoy-compatibility enable-config-gen-logging",
    ),
    (
        "connect run",
        "CM",
        "port address check-path no-check protocol upstream replace log-level dry-run format \
         caller-header",
    ),
    (
        "connect install",
        "CM",
        "port address check-path protocol upstream remove-upstream join-token foreground replace \
         no-check caller-header log-level dry-run format",
    ),
    ("connect reload", "", "pid"),
    ("connect list", "", "foreground format"),
    ("connect uninstall", "CM", "foreground dry-run format"),
    ("connect expose", "CS", "ingress-gateway service port protocol host"),
    (
        "connect redirect-traffic",
        "CM",
        "node-name consul-dns-ip consul-dns-port proxy-uid proxy-id proxy-inbound-port proxy-outbound-port exclude-inbound-port exclude-outbound-port exclude-outbound-cidr exclude-uid exclude-ipv6 netns",
    ),
    (
        "connect proxy",
        "CSM",
        "listen log-json log-level pprof-addr proxy-id register register-id service service-addr sidecar-for take-over upstream \
         prometheus-addr concurrency gateway mesh-gateway address wan-address bind-address expose-servers \
         deregister-after-critical",
    ),
    // Proconsul omits Consul's `-since` flag, which runs an external program.
    ("debug", "C", "archive capture duration interval output"),
    // `doctor` exists only in Proconsul.
    ("doctor", "C", "format all strict"),
    ("status", "C", "format"),
    ("cluster status", "C", "format"),
    ("event", "C", "name node service tag"),
    ("exec", "CS", "node service tag prefix shell wait wait-repl verbose"),
    ("force-leave", "CP", "prune wan"),
    ("info", "C", ""),
    ("intention check", "CSM", "method path header"),
    ("intention create", "CSM", "allow deny file replace meta dry-run format"),
    ("intention delete", "CSM", "dry-run format"),
    ("intention explain", "CSM", "method path header"),
    ("intention get", "CSM", ""),
    ("intention list", "CSM", ""),
    ("intention match", "CSM", "source destination"),
    ("join", "CP", "wan"),
    ("keygen", "", ""),
    ("keyring", "C", "install use remove list list-primary relay-factor local-only"),
    ("kv delete", "CSM", "cas modify-index recurse"),
    ("kv export", "CSM", ""),
    ("kv get", "CSM", "base64 detailed keys recurse separator"),
    ("kv import", "CSM", "prefix"),
    ("kv put", "CSM", "cas flags base64 modify-index session acquire release"),
    ("leave", "C", "force"),
    ("lock", "CS", "child-exit-code n monitor-retry name pass-stdin shell timeout try verbose"),
    (
        "login",
        "CSM",
        "method type bearer-token-file token-sink-file meta oidc-callback-listen-addr aws-auto-bearer-token aws-include-entity aws-sts-endpoint aws-region aws-server-id-header-value aws-access-key-id aws-secret-access-key aws-session-token",
    ),
    ("logout", "CS", ""),
    ("maint", "C", "enable disable reason service"),
    ("members", "CP", "detailed wan status segment filter"),
    ("migrate check", "C", "config-dir server-http-addr format"),
    ("migrate import", "", "data-dir"),
    (
        "migrate rollback",
        "C",
        "exec install timeout consul-version omit-unsupported cancel dry-run",
    ),
    ("migrate run", "C", "exec install timeout config-dir server-http-addr max-pause"),
    ("migrate status", "C", "format"),
    ("monitor", "C", "log-level log-json"),
    // The namespace flags follow the Consul 1.22 documentation, except that the ACL flags are
    // omitted.
    ("namespace create", "CSP", "name description meta format show-meta"),
    ("namespace delete", "CSP", ""),
    ("namespace list", "CSP", "format meta"),
    ("namespace read", "CSP", "format meta"),
    ("namespace update", "CSP", "name description meta merge-meta format show-meta"),
    ("namespace write", "CSP", "format show-meta"),
    ("operator autopilot get-config", "CS", ""),
    (
        "operator autopilot set-config",
        "CS",
        "cleanup-dead-servers max-trailing-logs min-quorum last-contact-threshold server-stabilization-time redundancy-zone-tag disable-upgrade-migration upgrade-version-tag",
    ),
    ("operator autopilot state", "CS", "format"),
    ("operator raft approve-peer", "CS", "address"),
    ("operator raft compare", "CS", "format"),
    ("operator raft list-peers", "CS", ""),
    ("operator raft recover", "", "data-dir keep skip-entry yes"),
    ("operator raft remove-peer", "CS", "address id"),
    ("operator raft transfer-leader", "CS", "id"),
    ("operator usage instances", "CS", "billable connect all-datacenters by-partition"),
    ("partition bootstrap", "CS", "format"),
    ("partition create", "CS", "name description format show-meta"),
    ("partition delete", "CS", ""),
    ("partition list", "CS", "format show-meta"),
    ("partition read", "CS", "format meta"),
    ("partition update", "CS", "name description format show-meta"),
    ("partition write", "CS", "format show-meta"),
    ("peering delete", "CP", "name dry-run format"),
    // `peering doctor` exists only in Proconsul.
    ("peering doctor", "CP", "name format"),
    ("peering establish", "CP", "name peering-token meta export allow one-way group"),
    ("peering exported-services", "CP", "name format"),
    // `-export`, `-allow`, `-dry-run`, `-expires-in` and `-namespace` exist only in Proconsul.
    (
        "peering generate-token",
        "CM",
        "name meta server-external-addresses format export allow dry-run expires-in group",
    ),
    ("peering addresses", "CP", "format require"),
    ("peering list", "CP", "format detailed"),
    ("cluster hosts", "CP", "format"),
    ("cluster remove", "CP", "dry-run format force strict keep-connections wait"),
    ("cluster token create", "CP", "dry-run format role description ttl uses service gateway"),
    ("cluster token list", "CP", "format"),
    ("cluster token revoke", "CP", "dry-run format"),
    // `peering quota` exists only in Proconsul.
    ("peering quota list", "CP", "format"),
    ("peering quota read", "C", "format"),
    ("peering quota set", "CP", "name default total max-instances max-bytes max-bytes-per-second"),
    ("peering read", "CP", "name format wait timeout"),
    // `peering retry` exists only in Proconsul.
    ("peering retry", "CP", "name"),
    // Terms exist only in Proconsul.
    ("peering resume", "CP", "name dry-run format"),
    ("peering suspend", "CP", "name dry-run format"),
    ("peering terms delete", "CP", "name dry-run format"),
    ("peering terms list", "CP", "format"),
    ("peering terms read", "CP", "name format"),
    (
        "peering terms set",
        "CP",
        "name group ends import import-add import-all import-none hide-instances \
         max-rate max-connections dry-run format",
    ),
    ("reload", "C", ""),
    ("rtt", "C", "wan"),
    ("services deregister", "CSM", "id"),
    ("services export", "CM", "name consumer-peers consumer-partitions dry-run format"),
    ("services exported-services", "CSP", "filter format"),
    // Consul added `services imported-services` after 1.22.
    ("services imported-services", "CSP", "format"),
    ("services unexport", "CM", "name consumer-peers consumer-partitions dry-run format"),
    ("services register", "CSM", "id name address port socket meta tag tagged-address kind"),
    ("snapshot decode", "", ""),
    ("snapshot inspect", "", "kvdetails kvdepth kvfilter format"),
    ("snapshot restore", "CS", "node-grace omit-dialing-peerings dry-run"),
    ("snapshot save", "CS", "append-filename format consul-version omit-unsupported"),
    (
        "tls ca create",
        "",
        "days name-constraint domain cluster-id common-name additional-name-constraint",
    ),
    (
        "tls cert create",
        "",
        "ca key server client node cli days dc domain additional-dnsname additional-ipaddress",
    ),
    // `troubleshoot call` and `troubleshoot proxies` exist only in Proconsul.
    ("troubleshoot call", "CM", "peer node dns path port format"),
    ("troubleshoot changes", "CSM", "since kind service peer node limit format"),
    ("troubleshoot proxies", "CSM", "service format"),
    ("troubleshoot traffic", "CSM", "service source destination peer failing format"),
    ("troubleshoot ports", "", "host ports"),
    // Proconsul adds the tenancy flags, `-proxy-id` and `-sidecar-for` to the next two commands.
    (
        "troubleshoot proxy",
        "CSM",
        "upstream-envoy-id upstream-ip envoy-admin-endpoint proxy-id sidecar-for",
    ),
    ("troubleshoot upstreams", "CSM", "envoy-admin-endpoint proxy-id sidecar-for"),
    ("validate", "", "config-format quiet"),
    ("version", "", "format"),
    ("watch", "CSM", "type key prefix service tag passingonly shell state name filter"),
];

/// Commands exempt from the flag check. Command groups have no flags, and the flags of `agent` are
/// defined by the `config` crate.
const FLAG_CHECK_EXEMPTIONS: &[&str] = &[
    "acl",
    "acl auth-method",
    "acl binding-rule",
    "acl policy",
    "acl role",
    "acl templated-policy",
    "acl token",
    "agent",
    "catalog",
    "cluster",
    "cluster token",
    "config",
    "connect",
    "connect ca",
    "intention",
    "kv",
    "migrate",
    "namespace",
    "operator",
    "operator autopilot",
    "operator raft",
    "operator usage",
    "partition",
    "peering",
    "peering quota",
    "peering terms",
    "services",
    "snapshot",
    "tls",
    "tls ca",
    "tls cert",
    "troubleshoot",
];

#[test]
fn every_command_has_consul_flags() {
    for (path, groups, command_flags) in EXPECTED_FLAGS {
        let mut expected: BTreeSet<&str> =
            command_flags.split(' ').filter(|name| !name.is_empty()).collect();
        for group in groups.chars() {
            expected.extend(match group {
                'C' => CLIENT_FLAGS.split(' ').collect::<Vec<_>>(),
                'S' => SERVER_FLAGS.split(' ').collect(),
                'M' => TENANCY_FLAGS.split(' ').collect(),
                _ => vec!["partition"],
            });
        }
        let mut line: Vec<&str> = path.split(' ').collect();
        line.push("-h");
        let page = CliRunner::default().consul(&line).stdout;
        let flags: BTreeSet<&str> = page
            .lines()
            .filter_map(|line| line.strip_prefix("  -"))
            .filter(|flags| flags.split(" -").all(|flag| !flag.contains(' ')))
            .flat_map(|flags| flags.split(" -"))
            .map(|flag| flag.split('=').next().unwrap())
            .collect();
        assert_eq!(flags, expected, "{path}");
    }
}

#[test]
fn flag_table_covers_every_command() {
    let covered: BTreeSet<&str> = EXPECTED_FLAGS
        .iter()
        .map(|(path, ..)| *path)
        .chain(FLAG_CHECK_EXEMPTIONS.iter().copied())
        .collect();
    assert_eq!(cli::command_paths().into_iter().collect::<BTreeSet<_>>(), covered);
}
