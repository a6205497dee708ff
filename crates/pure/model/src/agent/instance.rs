//! Conversion of a service definition into its catalog instance and checks.

use std::net::IpAddr;

use super::{CheckDefinition, RawWeights, ServiceDefinition, check_row::name_or_default};
use crate::{
    HealthCheck, NodeService,
    catalog::{ServiceAddress, Weights},
};

/// A check to be registered: its initial row and its definition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedCheck {
    pub row: HealthCheck,
    pub definition: CheckDefinition,
}

impl ServiceDefinition {
    /// Returns the instance ID, which defaults to the service name.
    pub(crate) fn instance_id(&self) -> &crate::Str {
        if self.id.is_empty() { self.name.as_shared() } else { &self.id }
    }

    /// Builds the instance's catalog row, filling in the default ID, weights and tagged addresses
    /// such as `lan_ipv4`. The definition must be valid; out-of-range weights are clamped.
    pub fn instance(&self) -> NodeService {
        let mut row = NodeService::new(self.instance_id().clone(), self.name.clone());
        row.kind = self.kind.clone();
        row.tags = self.tags.clone().into();
        row.address = self.address.clone();
        row.tagged_addresses = self.tagged_addresses.clone();
        row.meta = self.meta.clone();
        row.port = self.port;
        row.ports = self.ports.clone();
        row.socket_path = self.socket_path.clone();
        row.weights = self.weights.map(clamp_weights).unwrap_or_default();
        row.enable_tag_override = self.enable_tag_override;
        row.locality = self.locality.clone();
        row.proxy = self.proxy.clone();
        row.connect.native = self.connect.native;
        row.partition = name_or_default(&self.partition);
        row.namespace = name_or_default(&self.namespace);
        add_default_tagged_addresses(&mut row);
        row
    }

    /// Returns the checks embedded in this definition, with their initial rows on `node`.
    /// `instance` must be the result of [`Self::instance`].
    pub fn planned_checks(&self, node: &str, instance: &NodeService) -> Vec<PlannedCheck> {
        plan_checks(&self.checks, node, instance)
    }
}

/// Builds the initial rows of `checks`. If there is more than one check, each default check ID gets
/// a numeric suffix.
pub(super) fn plan_checks(
    checks: &[CheckDefinition],
    node: &str,
    instance: &NodeService,
) -> Vec<PlannedCheck> {
    let has_multiple_checks = checks.len() > 1;
    let plan = |(index, check): (usize, &CheckDefinition)| PlannedCheck {
        row: check.embedded_row(node, instance, has_multiple_checks.then_some(index + 1)),
        definition: check.clone(),
    };
    checks.iter().enumerate().map(plan).collect()
}

fn clamp_weights(weights: RawWeights) -> Weights {
    let clamp = |weight: i64| u16::try_from(weight.max(0)).unwrap_or(u16::MAX);
    Weights { passing: clamp(weights.passing), warning: clamp(weights.warning) }
}

/// If the instance's address is an IP address, copies it to the LAN and WAN tagged addresses of
/// that IP family. Existing tagged addresses are kept.
fn add_default_tagged_addresses(row: &mut NodeService) {
    let Ok(ip) = row.address.parse::<IpAddr>() else { return };
    let tags = if ip.to_canonical().is_ipv4() {
        ["lan_ipv4", "wan_ipv4"]
    } else {
        ["lan_ipv6", "wan_ipv6"]
    };
    for tag in tags {
        let default_address = || ServiceAddress { address: row.address.clone(), port: row.port };
        row.tagged_addresses.entry(tag.into()).or_insert_with(default_address);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::agent::ServiceDefinition;

    #[test]
    fn addresses_are_tagged_by_family() {
        let tags = |address: &str| {
            let definition =
                ServiceDefinition::decode(&json!({"Name": "a", "Address": address, "Port": 7}))
                    .unwrap();
            let row = definition.instance();
            row.tagged_addresses.keys().map(|tag| tag.to_string()).collect::<Vec<_>>()
        };
        assert_eq!(tags("10.0.0.1"), ["lan_ipv4", "wan_ipv4"]);
        assert_eq!(tags("fd00::1"), ["lan_ipv6", "wan_ipv6"]);
        assert!(tags("").is_empty() && tags("host.example").is_empty());
    }

    #[test]
    fn keeps_explicit_tagged_addresses() {
        let json = json!({"Name": "a", "Address": "10.0.0.1", "Port": 7,
                          "TaggedAddresses": {"wan_ipv4": {"Address": "1.2.3.4", "Port": 8}}});
        let row = ServiceDefinition::decode(&json).unwrap().instance();
        assert_eq!(&*row.tagged_addresses["wan_ipv4"].address, "1.2.3.4");
        assert_eq!(row.tagged_addresses["lan_ipv4"].port, 7);
    }

    #[test]
    fn several_checks_are_numbered() {
        let json = json!({"Name": "foo", "Tags": ["t"], "Check": {"TTL": "15s"},
                          "Checks": [{"CheckID": "own", "TTL": "1s", "Name": "n"}, {"TTL": "30s"}]});
        let definition = ServiceDefinition::decode(&json).unwrap();
        let checks = definition.planned_checks("node", &definition.instance());
        let ids: Vec<_> = checks.iter().map(|check| &*check.row.check_id).collect();
        assert_eq!(ids, ["service:foo:1", "own", "service:foo:3"]);
        assert_eq!(&*checks[1].row.name, "n");
        assert_eq!(&*checks[2].row.name, "Service 'foo' check");
        assert_eq!(&*checks[2].row.service_tags[0], "t");
    }
}
