//! Conditions that the replay waits for before certain steps. They mirror the points at which the
//! recording script waited for the other cluster to catch up.

use std::time::Duration;

use product_tests::poll::{self, WAIT_TIMEOUT};

use crate::names::NameSet;
use crate::pair::ClusterPair;
use crate::step::Cluster;

/// A condition that an endpoint's JSON response must satisfy before a step runs.
pub(crate) struct Barrier {
    before_step: &'static str,
    cluster: Cluster,
    path: &'static str,
    condition: Condition,
}

enum Condition {
    Contains(&'static str),
    /// The response must not contain the first string and must contain the second.
    Lacks(&'static str, &'static str),
}

const ACTIVE: Condition = Condition::Contains(r#""State":"ACTIVE""#);
const IMPORTED_SERVICE_PATH: &str = "/v1/health/service/backend-service?peer=cluster-01";

const BARRIERS: [Barrier; 10] = [
    barrier(
        "01 alpha GET /v1/status/leader",
        Cluster::Alpha,
        "/v1/catalog/nodes",
        Condition::Contains("\"consul-network-segment\""),
    ),
    barrier(
        "04 alpha GET /v1/peering/cluster-02",
        Cluster::Alpha,
        "/v1/peering/cluster-02",
        ACTIVE,
    ),
    barrier("04 alpha GET /v1/peering/cluster-02", Cluster::Beta, "/v1/peering/cluster-01", ACTIVE),
    barrier(
        "05 beta GET /v1/health/service/backend-service?peer=cluster-01",
        Cluster::Beta,
        IMPORTED_SERVICE_PATH,
        Condition::Contains("\"Checks\""),
    ),
    barrier(
        "07 beta GET /v1/health/service/backend-service?peer=cluster-01&passing",
        Cluster::Beta,
        IMPORTED_SERVICE_PATH,
        Condition::Lacks("\"critical\"", "\"passing\""),
    ),
    barrier(
        "08 alpha GET /v1/peerings (2)",
        Cluster::Beta,
        "/v1/peering/cluster-01",
        Condition::Lacks("BEGIN CERTIFICATE", r#""State":"TERMINATED""#),
    ),
    barrier(
        "08 alpha $ consul peering delete",
        Cluster::Beta,
        IMPORTED_SERVICE_PATH,
        Condition::Contains("\"Checks\""),
    ),
    barrier(
        "08 beta POST /v1/peering/establish (2)",
        Cluster::Beta,
        "/v1/peerings",
        Condition::Lacks("DeletedAt", "["),
    ),
    barrier(LAST_STEP, Cluster::Alpha, "/v1/peering/cluster-02", ACTIVE),
    barrier(LAST_STEP, Cluster::Beta, "/v1/peering/cluster-01", ACTIVE),
];
const LAST_STEP: &str = "08 beta GET /v1/health/service/backend-service?peer=cluster-01 (2)";

const fn barrier(
    before_step: &'static str,
    cluster: Cluster,
    path: &'static str,
    condition: Condition,
) -> Barrier {
    Barrier { before_step, cluster, path, condition }
}

impl Condition {
    fn matches(&self, json: &str) -> bool {
        match self {
            Self::Contains(expected) => json.contains(expected),
            Self::Lacks(absent, expected) => !json.contains(absent) && json.contains(expected),
        }
    }
}

/// Returns the barriers to wait for before `step`.
pub(crate) fn barriers_before(step: &str) -> impl Iterator<Item = &'static Barrier> {
    BARRIERS.iter().filter(move |barrier| barrier.before_step == step)
}

impl Barrier {
    /// Waits for the condition. On timeout, the error shows the last response.
    pub(crate) fn wait(&self, pair: &ClusterPair, names: NameSet) -> Result<(), String> {
        self.wait_at_most(WAIT_TIMEOUT, pair, names)
    }

    pub(crate) fn wait_at_most(
        &self,
        timeout: Duration,
        pair: &ClusterPair,
        names: NameSet,
    ) -> Result<(), String> {
        let path = names.translate(self.path);
        poll::until(timeout, || {
            let json = pair.get(self.cluster, &path)?.to_string();
            if self.condition.matches(&json) {
                Ok(())
            } else {
                Err(format!("{path} returned {json:.200}"))
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_barrier_refers_to_a_step() {
        let steps = crate::data::load_steps(NameSet::A).unwrap();
        for barrier in &BARRIERS {
            assert!(
                steps.iter().any(|step| step.id == barrier.before_step),
                "{}",
                barrier.before_step
            );
        }
    }
}
