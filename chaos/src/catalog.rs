//! The comparison of a cluster's catalog with the views of its client agents and its peers.

use std::collections::BTreeSet;

use product_tests::mirror;
use serde_json::Value;

use crate::node::Cluster;
use crate::testbed::{Testbed, keys, rows};

/// Checks that the catalog has the services of the client agents, and that the first of them and
/// every peer return the same instances as the leader. Returns the number of instances.
pub(crate) fn compare(testbed: &Testbed, cluster: Cluster) -> Result<usize, String> {
    let server = cluster.first_server();
    for node in cluster.nodes().into_iter().filter(|node| !node.is_server) {
        let registered = testbed.get(node, "/v1/agent/services")?;
        let stored = testbed.get(server, &format!("/v1/catalog/node/{node}?consistent"))?;
        compare_names(&keys(&registered).collect(), &keys(&stored["Services"]).collect())
            .map_err(|error| format!("the catalog differs from the services of {node}: {error}"))?;
    }
    let services = testbed.get(server, "/v1/catalog/services?consistent")?;
    let names = exportable_names(&services);
    let peers = cluster.peers(testbed.has_site());
    for peer in &peers {
        let imported =
            testbed.get(peer.client(), &format!("/v1/catalog/services?peer={cluster}"))?;
        compare_names(&names, &exportable_names(&imported))
            .map_err(|error| format!("the imports of {peer} differ from {cluster}: {error}"))?;
    }
    let mut instances = 0;
    for name in names {
        let path = format!("/v1/health/service/{name}");
        let expected = testbed.get(server, &format!("{path}?consistent"))?;
        let found = testbed.get(cluster.client(), &format!("{path}?stale"))?;
        if found != expected {
            return Err(format!("{} {path}: expected {expected}, found {found}", cluster.client()));
        }
        for peer in &peers {
            let imported = testbed.get(peer.client(), &format!("{path}?stale&peer={cluster}"))?;
            mirror::compare(&expected, &imported, &cluster.to_string())
                .map_err(|error| format!("{name} of {cluster} in {peer}: {error}"))?;
        }
        instances += rows(&expected).len();
    }
    Ok(instances)
}

/// Omits the services that a wildcard does not export, and the proxies that an importer adds.
fn exportable_names(services: &Value) -> BTreeSet<&str> {
    let is_proxy = |name: &str| name == "mesh-gateway" || name.ends_with("-sidecar-proxy");
    keys(services).filter(|name| *name != "consul" && !is_proxy(name)).collect()
}

/// Fails if the sets differ. Two empty sets prove nothing, and fail too.
fn compare_names(expected: &BTreeSet<&str>, found: &BTreeSet<&str>) -> Result<(), String> {
    if expected.is_empty() {
        return Err("there are no services to compare".to_owned());
    }
    let missing: Vec<_> = expected.difference(found).collect();
    let extra: Vec<_> = found.difference(expected).collect();
    if missing.is_empty() && extra.is_empty() {
        return Ok(());
    }
    Err(format!("{missing:?} are missing, and {extra:?} are left over"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn missing_or_leftover_import_fails() {
        let exported = json!({"consul": [], "mesh-gateway": [], "api": [], "db": []});
        let check = |imported: Value| {
            compare_names(&exportable_names(&exported), &exportable_names(&imported))
        };
        assert_eq!(check(json!({"api": [], "api-sidecar-proxy": [], "db": []})), Ok(()));
        let error = check(json!({"api": [], "old": []})).unwrap_err();
        assert_eq!(error, r#"["db"] are missing, and ["old"] are left over"#);
        assert!(compare_names(&BTreeSet::new(), &BTreeSet::new()).is_err());
    }
}
