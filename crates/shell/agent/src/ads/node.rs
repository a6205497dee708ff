//! Identifies the proxy behind a stream from the node in its first request.

use std::time::Duration;

use model::{
    Tenancy,
    acl::{RequestTenancy, Subject},
    agent::ScopedId,
};
use prost_types::value::Kind;
use proxy_config::{CatalogProxy, ProxySource};
use tonic::Status;
use xds::{Feature, NodeExtensions, Release, bootstrap::DRAIN_TIME_KEY, proto::Node};

use crate::xds_access::ProxyDigest;

/// Maximum length of a name from the node, in bytes. The names reach the log.
const MAX_NAME_BYTES: usize = 1_024;
/// The default of `--drain-time-s`, which is assumed unless the node reports its own.
const ENVOY_DRAIN_SECONDS: u32 = 600;

#[derive(Debug)]
pub(super) struct ConnectedProxy {
    pub(super) id: ScopedId,
    pub(super) digest: ProxyDigest,
    pub(super) source: ProxySource,
    pub(super) software: String,
    pub(super) release: Release,
    pub(super) drain_time: Duration,
    /// Envoy's minor version, if it has the extensions that it needs to report its calls.
    pub(super) reporting_minor: Option<u32>,
}

/// Interprets the node. `agent` is this agent's own, and `resolve` completes the proxy's tenancy.
pub(super) fn identify(
    node: Option<Node>,
    agent: &model::Node,
    resolve: impl FnOnce(&RequestTenancy<'_>) -> Tenancy,
) -> Result<ConnectedProxy, Status> {
    let node = node.filter(|node| !node.id.is_empty()).ok_or_else(|| {
        Status::invalid_argument("the first request has no node ID; set node.id to the proxy's ID")
    })?;
    let metadata = |key: &str| match node.metadata.as_ref()?.fields.get(key)?.kind.as_ref()? {
        Kind::StringValue(text) if !text.is_empty() => Some(text.as_str()),
        _ => None,
    };
    // Without a node name the proxy is this agent's, whatever its partition: Consul's bootstrap
    // says `default` if none was named.
    let (node_name, partition): (&str, Option<&str>) = match metadata("node_name") {
        Some(name) => (name, metadata("partition")),
        None => (agent.node.as_str(), Some(&*agent.partition)),
    };
    let tenancy = resolve(&RequestTenancy {
        subject: Subject::SERVICES,
        partition,
        namespace: metadata("namespace"),
        agent_partition: &agent.partition,
    });
    let partition = &*tenancy.partition;
    let namespace = &*tenancy.namespace;
    let names = [&*node.id, &node.user_agent_name, namespace, node_name, partition];
    if names.iter().any(|name| name.len() > MAX_NAME_BYTES || name.contains(char::is_control)) {
        return Err(Status::invalid_argument(format!(
            "a name in the node has a control character or more than {MAX_NAME_BYTES} bytes"
        )));
    }
    let id = ScopedId::new(namespace, &node.id);
    let mut software = node.user_agent_name.clone();
    let mut release = Release::default();
    let mut reporting_minor = None;
    if let Some(version) = node.user_agent_build_version.as_ref().and_then(|build| build.version) {
        let major = version.major_number;
        let minor = version.minor_number;
        // The version of another xDS client says nothing about Envoy's features.
        if node.user_agent_name == "envoy" {
            release = Release(major, minor);
        }
        let can_report =
            release.has(Feature::CallReports) && node.extensions == Some(NodeExtensions::ALL);
        reporting_minor = (major == 1 && can_report).then_some(minor);
        software = format!("{software} {major}.{minor}.{}", version.patch);
    }
    let is_local = agent.node.matches_ascii(node_name) && partition == &*agent.partition;
    let source = if is_local {
        ProxySource::Local(id.clone())
    } else {
        ProxySource::Catalog(CatalogProxy::new(partition, node_name, id.clone()))
    };
    let seconds = metadata(DRAIN_TIME_KEY).and_then(|text| text.parse().ok());
    let drain_time = Duration::from_secs(seconds.unwrap_or(ENVOY_DRAIN_SECONDS).into());
    let digest = ProxyDigest::new(partition, node_name, &id);
    Ok(ConnectedProxy { id, digest, source, software, release, drain_time, reporting_minor })
}

#[cfg(test)]
mod tests {
    use xds::proto::{BuildVersion, SemanticVersion};

    use super::*;

    fn identify_envoy(id: &str, minor_number: u32, on: &str) -> Result<ConnectedProxy, Status> {
        let agent = serde_json::json!({"Node": "here", "Address": "127.0.0.1"});
        let version = SemanticVersion { major_number: 1, minor_number, patch: 2 };
        let node = Node {
            id: id.into(),
            metadata: Some(prost_types::Struct {
                fields: [("node_name".into(), on.into())].into(),
            }),
            user_agent_name: "envoy".into(),
            user_agent_build_version: Some(BuildVersion { version: Some(version) }),
            extensions: Some(NodeExtensions::ALL),
            ..Node::default()
        };
        identify(Some(node), &serde_json::from_value(agent).unwrap(), |it| it.fallback())
    }

    #[test]
    fn token_supplies_the_namespace_but_not_the_partition_of_a_local_proxy() {
        let agent = serde_json::json!({"Node": "here", "Address": "::1", "Partition": "finance"});
        let node = Node { id: "p".into(), ..Node::default() };
        let proxy = identify(Some(node), &serde_json::from_value(agent).unwrap(), |request| {
            assert_eq!((request.partition, request.namespace), (Some("finance"), None));
            Tenancy { namespace: "billing".into(), ..request.fallback() }
        });
        let expected = ScopedId::new("billing", "p");
        assert!(matches!(proxy.unwrap().source, ProxySource::Local(id) if id == expected));
    }

    #[test]
    fn envoy_reports_its_calls_from_1_28() {
        let old = identify_envoy("p", 27, "").unwrap();
        assert_eq!((old.release, old.reporting_minor), (Release(1, 27), None));
        assert_eq!(identify_envoy("p", 28, "").unwrap().reporting_minor, Some(28));
        assert_eq!(identify_envoy("p", 28, "").unwrap().software, "envoy 1.28.2");
        assert_eq!(identify_envoy("p", 999, "").unwrap().software, "envoy 1.999.2");
    }

    #[test]
    fn a_node_name_selects_the_catalog_and_bad_names_are_rejected() {
        let is_local =
            |on| matches!(identify_envoy("p", 40, on).unwrap().source, ProxySource::Local(_));
        assert_eq!(["", "HERE", "there"].map(is_local), [true, true, false]);
        for id in ["", "a\nb", &"a".repeat(2_000)] {
            assert_eq!(
                identify_envoy(id, 40, "").unwrap_err().code(),
                tonic::Code::InvalidArgument
            );
        }
    }
}
