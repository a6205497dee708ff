//! `/v1/peering/doctor/` and `/v1/peering/retry/`: diagnose a peering, and redial it immediately.
//! Both are Proconsul extensions.

use mesh::DefaultPolicy;
use model::{Str, peering::Finding};
use server::{ExaminePeerings, RetryPeering};

use super::intentions::default_policy;
use crate::{call::Call, error::Failure, response::reply::Reply};

/// `GET /v1/peering/doctor/NAME`: returns a [`model::peering::Diagnosis`], or without a name those
/// of all peerings in the partition.
pub(super) async fn examine(call: Call) -> Result<Reply, Failure> {
    let config = call.api.agent().config();
    let name: Str = call.rest.as_str().into();
    let wanted = ExaminePeerings {
        partition: call.partition()?,
        name: name.clone(),
        domain: config.dns.domain.trim_end_matches('.').into(),
        calls_are_open: matches!(default_policy(&call), DefaultPolicy::Set(true)),
    };
    let mut found = call.operate(wanted).await?;
    if name.is_empty() {
        return call.json(&found);
    }
    let one = found.pop().ok_or_else(|| Failure::internal("the leader returned no diagnosis"))?;
    let is_unknown = |finding: &Finding| matches!(finding, Finding::NoPeering { exported, .. } if exported.is_empty());
    match one.findings.iter().any(is_unknown) {
        true => Err(Failure::not_found(format!("{name}: {}", one.summary))),
        false => call.json(&one),
    }
}

/// `PUT /v1/peering/retry/NAME`: responds with 200 once the stream is connected, or 500 with the
/// reason.
pub(super) async fn retry(call: Call) -> Result<Reply, Failure> {
    let name = call.named("Must specify a name to retry.")?;
    let wanted = RetryPeering { partition: call.partition()?, name: name.clone() };
    match call.operate(wanted).await? {
        true => Ok(Reply::done()),
        false => Err(Failure::not_found(format!("Peering not found for {name:?}"))),
    }
}
