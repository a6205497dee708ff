//! On-disk format of check definitions in the agent's data directory. It uses Consul's keys and
//! units, so that Consul data directories can be read.

use serde_json::{Map, Value};
use syntax::{
    decoder::{Fields, Problem},
    duration::GoDuration,
};

use super::CheckDefinition;

impl CheckDefinition {
    /// Serializes the definition as JSON, with durations in nanoseconds and empty fields omitted.
    /// **Secrets in the header and body are stored in plain text**; the token is not included.
    pub fn to_stored(&self) -> Value {
        let mut map = Map::new();
        self.insert_string_fields(&mut map);
        self.insert_scalar_fields(&mut map);
        if !self.script_args.is_empty() {
            map.insert("ScriptArgs".into(), self.script_args.iter().map(|arg| &**arg).collect());
        }
        if !self.header.expose().is_empty() {
            let header = self.header.expose().iter();
            let header = header.map(|(name, values)| (name.clone(), Value::from(values.clone())));
            map.insert("Header".into(), Value::Object(header.collect()));
        }
        Value::Object(map)
    }

    fn insert_string_fields(&self, map: &mut Map<String, Value>) {
        let texts = [
            ("CheckID", &*self.id),
            ("Name", &self.name),
            ("Status", self.status.as_str()),
            ("Notes", &self.notes),
            ("ServiceID", &self.service_id),
            ("HTTP", &self.http),
            ("Method", &self.method),
            ("Body", self.body.expose()),
            ("TCP", &self.tcp),
            ("UDP", &self.udp),
            ("GRPC", &self.grpc),
            ("H2PING", &self.h2ping),
            ("DockerContainerID", &self.docker_container_id),
            ("Shell", &self.shell),
            ("AliasNode", &self.alias_node),
            ("AliasService", &self.alias_service),
            ("OSService", &self.os_service),
            ("TLSServerName", &self.tls_server_name),
            ("Partition", &self.partition),
            ("Namespace", &self.namespace),
        ];
        for (name, text) in texts {
            if !text.is_empty() {
                map.insert(name.into(), text.into());
            }
        }
    }

    fn insert_scalar_fields(&self, map: &mut Map<String, Value>) {
        let flags = [
            ("DisableRedirects", self.disable_redirects),
            ("TCPUseTLS", self.tcp_use_tls),
            ("GRPCUseTLS", self.grpc_use_tls),
            ("TLSSkipVerify", self.tls_skip_verify),
        ];
        for (name, _) in flags.iter().filter(|(_, flag)| *flag) {
            map.insert((*name).into(), true.into());
        }
        if !self.h2ping.is_empty() {
            map.insert("H2PingUseTLS".into(), self.h2ping_use_tls.into());
        }
        let numbers = [
            ("Interval", self.interval.0),
            ("Timeout", self.timeout.0),
            ("TTL", self.ttl.0),
            ("DeregisterCriticalServiceAfter", self.deregister_critical_service_after.0),
            ("SuccessBeforePassing", self.success_before_passing),
            ("FailuresBeforeWarning", self.failures_before_warning),
            ("FailuresBeforeCritical", self.failures_before_critical),
            ("OutputMaxSize", self.output_max_size),
        ];
        for (name, number) in numbers.iter().filter(|(_, number)| *number != 0) {
            map.insert((*name).into(), (*number).into());
        }
    }

    /// Parses a definition written by [`Self::to_stored`] or by Consul, ignoring unknown keys.
    ///
    /// # Errors
    /// Fails if a value has the wrong type.
    pub fn from_stored(stored: &Value) -> Result<Self, Problem> {
        let mut problems = Vec::new();
        let mut check = Self::read(&mut Fields::new("", stored, &mut problems));
        if let Some(problem) = problems.into_iter().next() {
            return Err(problem);
        }
        // Consul stores `H2PingUseTLS` for every check type. The flag is meaningful only for H2PING
        // checks.
        check.h2ping_use_tls &= !check.h2ping.is_empty();
        if check.interval < GoDuration::ZERO {
            check.interval = GoDuration::ZERO;
        }
        Ok(check)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    #[test]
    fn reads_check_persisted_by_consul() {
        let consul_file = json!({
            "CheckID": "web", "Name": "", "Status": "passing", "Notes": "", "ScriptArgs": null, "HTTP": "http://x",
            "H2PING": "", "H2PingUseTLS": false, "Header": {"A": ["b"]}, "Method": "", "Body": "",
            "DisableRedirects": false, "TCP": "", "TCPUseTLS": false, "UDP": "", "Interval": 10_000_000_000i64,
            "AliasNode": "", "AliasService": "", "DockerContainerID": "", "Shell": "", "GRPC": "",
            "GRPCUseTLS": false, "OSService": "", "TLSServerName": "", "TLSSkipVerify": false, "Timeout": 0,
            "TTL": 0, "SuccessBeforePassing": 0, "FailuresBeforeWarning": 0, "FailuresBeforeCritical": 0,
            "ProxyHTTP": "", "ProxyGRPC": "", "DeregisterCriticalServiceAfter": 0, "OutputMaxSize": 4096,
            "KeyOfAnotherVersion": {},
        });
        let check = CheckDefinition::from_stored(&consul_file).unwrap();
        assert_eq!(
            (&*check.id, &*check.http, check.interval),
            ("web", "http://x", GoDuration::from_secs(10))
        );
        assert_eq!(check.header.expose()["A"], ["b"]);
    }

    proptest! {
        #[test]
        fn stored_definition_round_trips(
            texts in prop::collection::vec("[a-z:/]{0,6}", 10),
            numbers in prop::collection::vec(0..5i64, 4),
            flags in prop::collection::vec(any::<bool>(), 5),
        ) {
            let definition = CheckDefinition::decode(&json!({
                "ID": texts[0], "Name": texts[1], "HTTP": texts[2], "TCP": texts[3], "GRPC": texts[4],
                "H2PING": texts[5], "AliasService": texts[6], "Body": texts[7], "Method": texts[8],
                "Header": {"K": [texts[9]]}, "Args": [texts[9], "x"], "Interval": numbers[0], "TTL": numbers[1],
                "FailuresBeforeCritical": numbers[2], "OutputMaxSize": numbers[3], "TCPUseTLS": flags[0],
                "GRPCUseTLS": flags[1], "TLSSkipVerify": flags[2], "DisableRedirects": flags[3],
                "H2PingUseTLS": flags[4] && !texts[5].is_empty(),
            })).unwrap();
            let stored = definition.to_stored();
            prop_assert_eq!(CheckDefinition::from_stored(&stored).unwrap(), definition);
        }
    }
}
