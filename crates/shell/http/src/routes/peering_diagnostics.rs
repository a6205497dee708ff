//! `/v1/peering/doctor/` and `/v1/peering/retry/`: diagnose a peering, and redial it immediately.
//! Both are Proconsul extensions.

use model::{Str, peering::Finding};
use server::RetryPeering;

use crate::{call::Call, error::HttpError, peering_doctor, response::reply::Reply};

/// `GET /v1/peering/doctor/NAME`: returns the peering's [`model::peering::Diagnosis`]. Without a
/// name, returns the diagnoses of all peerings in the partition.
pub(super) async fn diagnose(call: Call) -> Result<Reply, HttpError> {
    let name: Str = call.path_suffix.as_str().into();
    let request =
        peering_doctor::request(call.api.agent(), call.partition()?, name.clone().into()).await;
    let mut diagnoses = call.operate(request).await?;
    if name.is_empty() {
        return call.json(&diagnoses);
    }
    let diagnosis =
        diagnoses.pop().ok_or_else(|| HttpError::internal("the leader returned no diagnosis"))?;
    let is_unknown = |finding: &Finding| matches!(finding, Finding::ExportedToUnknownPeer { exported, .. } if exported.is_empty());
    if diagnosis.findings.iter().any(is_unknown) {
        Err(HttpError::not_found(format!("{name}: {}", diagnosis.summary)))
    } else {
        call.json(&diagnosis)
    }
}

/// `PUT /v1/peering/retry/NAME`: responds with 200 once the stream is connected, or 500 with the
/// reason.
pub(super) async fn retry(call: Call) -> Result<Reply, HttpError> {
    let name = call.required_suffix("Must specify a name to retry.")?;
    let request = RetryPeering { partition: call.partition()?, name: name.clone().into() };
    if call.operate(request).await? {
        Ok(Reply::empty_ok())
    } else {
        Err(HttpError::not_found(format!("Peering not found for {name:?}")))
    }
}
