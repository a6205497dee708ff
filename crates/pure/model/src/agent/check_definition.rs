//! Check definitions, from a service's `Check` and `Checks` fields, a `check/register` request or a
//! `check` block.

use std::collections::BTreeMap;

use serde_json::Value;
use syntax::{
    decoder::{Fields, Problem, decode},
    duration::GoDuration,
};

use crate::{Secret, StoredStatus, Str};

/// A user-supplied check definition. Any field may be empty or zero; [`CheckDefinition::validate`]
/// checks consistency and [`CheckDefinition::kind`] derives the check type.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct CheckDefinition {
    /// Check ID, unique per node. If empty, the ID is derived from the service ID or the check
    /// name.
    pub id: Str,
    pub name: Str,
    /// Initial status. Empty means critical.
    pub status: StoredStatus,
    pub notes: Str,
    /// ID of the associated service instance, for standalone checks.
    pub service_id: Str,
    /// ACL token used for registration. Empty if none was given.
    pub token: Secret<String>,
    /// Command and arguments of a script check.
    pub script_args: Vec<Str>,
    /// URL of an HTTP check.
    pub http: Str,
    /// HTTP request headers. May contain credentials.
    pub header: Secret<BTreeMap<String, Vec<String>>>,
    /// HTTP method. Empty means `GET`.
    pub method: Str,
    /// HTTP request body. May contain credentials.
    pub body: Secret<String>,
    /// Treats a redirect as the final response instead of following it.
    pub disable_redirects: bool,
    /// Address (`host:port`) that a TCP check connects to.
    pub tcp: Str,
    pub tcp_use_tls: bool,
    /// Address (`host:port`) that a UDP check sends a datagram to.
    pub udp: Str,
    /// Target of a gRPC check, as `host:port[/service]`.
    pub grpc: Str,
    pub grpc_use_tls: bool,
    /// Address (`host:port`) that an H2PING check pings over HTTP/2.
    pub h2ping: Str,
    /// Enables TLS for an H2PING check. Defaults to `true` when `h2ping` is set.
    pub h2ping_use_tls: bool,
    /// ID of the Docker container in which the script runs.
    pub docker_container_id: Str,
    /// Shell to use in the container.
    pub shell: Str,
    /// Node whose health an alias check mirrors.
    pub alias_node: Str,
    /// Service instance whose health an alias check mirrors.
    pub alias_service: Str,
    /// Name of the OS service to check.
    pub os_service: Str,
    /// Server name for SNI and certificate verification.
    pub tls_server_name: Str,
    /// Disables certificate verification.
    pub tls_skip_verify: bool,
    /// Time between runs.
    pub interval: GoDuration,
    /// Timeout for one execution of the check. Zero selects the default for the check type.
    pub timeout: GoDuration,
    /// Time without an update after which the check becomes critical.
    pub ttl: GoDuration,
    /// Number of consecutive successes after which the check becomes passing.
    pub success_before_passing: i64,
    /// Number of consecutive failures after which the check enters the warning state. Zero defaults
    /// to [`Self::failures_before_critical`].
    pub failures_before_warning: i64,
    /// Number of consecutive failures after which the check becomes critical.
    pub failures_before_critical: i64,
    /// Time that the check may stay critical before its service is deregistered. Zero disables
    /// deregistration.
    pub deregister_critical_service_after: GoDuration,
    /// Maximum size of the stored output, in bytes. Zero selects the agent's limit.
    pub output_max_size: i64,
    /// Partition of the check. An empty string means `default`.
    pub partition: Str,
    /// Namespace of the check. An empty string means `default`.
    pub namespace: Str,
}

impl CheckDefinition {
    /// Decodes a request body or `check` block.
    ///
    /// # Errors
    /// Returns the first unknown key or type mismatch.
    pub fn decode(json: &Value) -> Result<Self, Problem> {
        decode(json, Self::read)
    }

    /// Reads a check definition from `fields`, accepting every key spelling that Consul accepts.
    pub fn read(fields: &mut Fields<'_, '_>) -> Self {
        // Consul agents set these keys when a proxy exposes a check. Ignore them, because clients
        // may send them back.
        fields.ignore(&["ProxyHTTP", "ProxyGRPC"]);
        let h2ping = fields.text("H2PING");
        Self {
            id: non_empty_or(fields.text("ID"), || fields.text("CheckID")),
            name: fields.text("Name"),
            status: fields.text("Status").into(),
            notes: fields.text("Notes"),
            service_id: fields.text("ServiceID"),
            token: Secret::new(fields.text("Token").to_string()),
            script_args: read_script_args(fields),
            http: fields.text("HTTP"),
            header: Secret::new(fields.string_list_map("Header")),
            method: fields.text("Method"),
            body: Secret::new(fields.text("Body").to_string()),
            disable_redirects: fields.flag("DisableRedirects").unwrap_or_default(),
            tcp: fields.text("TCP"),
            tcp_use_tls: fields.flag("TCPUseTLS").unwrap_or_default(),
            udp: fields.text("UDP"),
            grpc: fields.text("GRPC"),
            grpc_use_tls: fields.flag("GRPCUseTLS").unwrap_or_default(),
            h2ping_use_tls: fields.flag("H2PingUseTLS").unwrap_or(!h2ping.is_empty()),
            h2ping,
            docker_container_id: fields.text("DockerContainerID"),
            shell: fields.text("Shell"),
            alias_node: fields.text("AliasNode"),
            alias_service: fields.text("AliasService"),
            os_service: fields.text("OSService"),
            tls_server_name: fields.text("TLSServerName"),
            tls_skip_verify: fields.flag("TLSSkipVerify").unwrap_or_default(),
            interval: fields.duration("Interval").unwrap_or_default(),
            timeout: fields.duration("Timeout").unwrap_or_default(),
            ttl: fields.duration("TTL").unwrap_or_default(),
            success_before_passing: fields.number("SuccessBeforePassing"),
            failures_before_warning: fields.number("FailuresBeforeWarning"),
            failures_before_critical: fields.number("FailuresBeforeCritical"),
            deregister_critical_service_after: fields
                .duration("DeregisterCriticalServiceAfter")
                .unwrap_or_default(),
            output_max_size: fields.number("OutputMaxSize"),
            partition: fields.text("Partition"),
            namespace: fields.text("Namespace"),
        }
    }
}

fn non_empty_or(value: Str, fallback: impl FnOnce() -> Str) -> Str {
    let fallback = fallback();
    if value.is_empty() { fallback } else { value }
}

fn read_script_args(fields: &mut Fields<'_, '_>) -> Vec<Str> {
    let long = fields.strings("ScriptArgs");
    let short = fields.strings("Args");
    if long.is_empty() { short } else { long }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn accepts_camel_and_snake_case_keys() {
        let camel = json!({
            "ID": "c", "Args": ["a"], "DockerContainerID": "d", "TLSServerName": "n", "TLSSkipVerify": true,
            "TCPUseTLS": true, "GRPCUseTLS": true, "ServiceID": "s", "DisableRedirects": true,
            "DeregisterCriticalServiceAfter": "90m", "Header": {"A": ["x", "y"]},
        });
        let snake = json!({
            "check_id": "c", "script_args": ["a"], "docker_container_id": "d", "tls_server_name": "n",
            "tls_skip_verify": true, "tcp_use_tls": true, "grpc_use_tls": true, "service_id": "s",
            "disable_redirects": true, "deregister_critical_service_after": 5_400_000_000_000i64,
            "header": {"A": ["x", "y"]},
        });
        let camel = CheckDefinition::decode(&camel).unwrap();
        assert_eq!(camel, CheckDefinition::decode(&snake).unwrap());
        assert_eq!(camel.header.expose()["A"], ["x", "y"]);
        assert_eq!(camel.deregister_critical_service_after, GoDuration::from_secs(5400));
    }

    #[test]
    fn empty_duration_is_unset() {
        for name in ["Interval", "Timeout", "TTL", "DeregisterCriticalServiceAfter"] {
            assert_eq!(CheckDefinition::decode(&json!({name: ""})), Ok(CheckDefinition::default()));
            assert!(CheckDefinition::decode(&json!({name: " "})).is_err());
        }
    }

    #[test]
    fn h2ping_defaults_to_tls() {
        let read = |json| CheckDefinition::decode(&json).unwrap().h2ping_use_tls;
        assert!(read(json!({"H2PING": "a:1"})));
        assert!(!read(json!({"H2PING": "a:1", "h2ping_use_tls": false})));
        assert!(!read(json!({"TTL": "1s"})));
    }

    #[test]
    fn debug_omits_secrets() {
        let json =
            json!({"Token": "t0ken", "Header": {"Authorization": ["b3arer"]}, "Body": "passw0rd"});
        let text = format!("{:?}", CheckDefinition::decode(&json).unwrap());
        assert!(!text.contains("t0ken") && !text.contains("b3arer") && !text.contains("passw0rd"));
    }
}
