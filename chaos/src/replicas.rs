//! The comparison of the servers' state, which the leader carries out on request.

use serde_json::Value;

use crate::node::{Cluster, Node};
use crate::testbed::{Testbed, rows};

#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    Equal,
    Different,
    Incomplete,
}

/// Waits for a comparison in which all servers are equal. A difference fails at once, because the
/// server would have repaired itself before another attempt.
pub(crate) fn require_equal(testbed: &Testbed, cluster: Cluster) -> Result<(), String> {
    testbed.wait(&format!("a complete comparison of the servers of {cluster}"), || {
        let comparison = compare(testbed, cluster.first_server())?;
        match evaluate(&comparison, cluster) {
            Verdict::Equal => Ok(Ok(())),
            Verdict::Different => Ok(Err(describe_difference(cluster, &comparison))),
            Verdict::Incomplete => Err(comparison.to_string()),
        }
    })?
}

/// Requests one comparison through `node` during an upgrade, when it may fail or be incomplete.
pub(crate) fn require_no_difference(testbed: &Testbed, node: Node) -> Result<(), String> {
    match compare(testbed, node) {
        Ok(comparison) if evaluate(&comparison, node.cluster) == Verdict::Different => {
            Err(describe_difference(node.cluster, &comparison))
        }
        _ => Ok(()),
    }
}

fn compare(testbed: &Testbed, node: Node) -> Result<Value, String> {
    testbed.operate(node, "PUT", "/v1/operator/raft/compare", "")
}

fn evaluate(comparison: &Value, cluster: Cluster) -> Verdict {
    let servers = rows(&comparison["Servers"]);
    let count = |status: &str| servers.iter().filter(|server| server["Status"] == status).count();
    if comparison["Status"] == "different" || count("different") > 0 {
        Verdict::Different
    } else if comparison["Status"] == "equal" && count("equal") == cluster.servers().len() {
        Verdict::Equal
    } else {
        Verdict::Incomplete
    }
}

fn describe_difference(cluster: Cluster, comparison: &Value) -> String {
    format!("the servers of {cluster} should have equal state, but the comparison is {comparison}")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_comparison_of_all_servers_is_equal() {
        for (status, servers, expected) in [
            ("equal", "equal equal equal", Verdict::Equal),
            ("equal", "equal equal", Verdict::Incomplete),
            ("incomplete", "equal equal unknown", Verdict::Incomplete),
            ("different", "unknown unknown unknown", Verdict::Different),
            ("incomplete", "equal different unknown", Verdict::Different),
        ] {
            let servers: Vec<_> = servers.split(' ').map(|it| json!({"Status": it})).collect();
            let comparison = json!({"Status": status, "Servers": servers});
            assert_eq!(evaluate(&comparison, Cluster::East), expected, "{comparison}");
        }
        assert_eq!(evaluate(&Value::Null, Cluster::East), Verdict::Incomplete);
    }
}
