//! `/v1/peering/doctor/` and `/v1/peering/retry/`: diagnose a peering, and redial it immediately.
//! Both are Proconsul extensions.

use mesh::DefaultPolicy;
use model::{Scope, Str, peering::Finding, tenancy::default_name};
use server::{DiagnosePeerings, RetryPeering, RpcError};

use super::intentions::default_policy;
use crate::{call::Call, error::HttpError, response::reply::Reply};

/// `GET /v1/peering/doctor/NAME`: returns the peering's [`model::peering::Diagnosis`]. Without a
/// name, returns the diagnoses of all peerings in the partition.
pub(super) async fn diagnose(call: Call) -> Result<Reply, HttpError> {
    let config = call.api.agent().config();
    let name: Str = call.path_suffix.as_str().into();
    let partition = call.partition()?;
    let request = DiagnosePeerings {
        is_dns_denied: !config.listeners.dns.is_empty() && is_dns_denied(&call, &partition).await,
        partition,
        name: name.clone(),
        domain: config.dns.domain.trim_end_matches('.').into(),
        default_allow: matches!(default_policy(&call), DefaultPolicy::Explicit(true)),
    };
    let mut diagnoses = call.operate(request).await?;
    if name.is_empty() {
        return call.json(&diagnoses);
    }
    let diagnosis =
        diagnoses.pop().ok_or_else(|| HttpError::internal("the leader returned no diagnosis"))?;
    let is_unknown = |finding: &Finding| matches!(finding, Finding::ExportedToUnknownPeer { exported, .. } if exported.is_empty());
    match diagnosis.findings.iter().any(is_unknown) {
        true => Err(HttpError::not_found(format!("{name}: {}", diagnosis.summary))),
        false => call.json(&diagnosis),
    }
}

/// Returns `true` if the agent's DNS token is unknown or may not read imported services. That
/// permission depends on neither the peer nor the name.
async fn is_dns_denied(call: &Call, partition: &str) -> bool {
    let (cluster, dns) = (call.api.agent().cluster(), call.api.agent().agent_tokens().dns_caller());
    cluster.prepare(&dns).await;
    let (scope, any) = (Scope::peer(partition, "peer"), default_name());
    match cluster.identify(&dns) {
        Ok(token) => {
            !token.can_read_service(&scope, &any, &any) || !token.can_read_node(&scope, &any)
        }
        Err(error) => matches!(error, RpcError::TokenNotFound { .. }),
    }
}

/// `PUT /v1/peering/retry/NAME`: responds with 200 once the stream is connected, or 500 with the
/// reason.
pub(super) async fn retry(call: Call) -> Result<Reply, HttpError> {
    let name = call.required_suffix("Must specify a name to retry.")?;
    let request = RetryPeering { partition: call.partition()?, name: name.clone() };
    match call.operate(request).await? {
        true => Ok(Reply::empty_ok()),
        false => Err(HttpError::not_found(format!("Peering not found for {name:?}"))),
    }
}
