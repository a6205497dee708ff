//! `/v1/operator/import-quota`: the limits on what peers can store in this cluster.

use http::Method;
use model::import_quota::ImportQuotaConfig;
use state::{Command, query::ImportQuotaGet};

use crate::{call::Call, error::HttpError, response::reply::Reply};

/// `GET`, `PUT /v1/operator/import-quota`
pub(super) async fn configuration(call: Call) -> Result<Reply, HttpError> {
    call.require_datacenter()?;
    if call.method == Method::PUT {
        return replace(&call).await;
    }
    let (overview, _) = call.read_non_blocking(&ImportQuotaGet).await?.into_parts();
    call.json(&overview)
}

async fn replace(call: &Call) -> Result<Reply, HttpError> {
    let config = call.decode_body("Error parsing import quota: ", ImportQuotaConfig::read)?;
    // Reject a body of `null`. The decoder reads it as an empty object, which would remove every
    // limit.
    if call.body_bytes()?.trim_ascii_start().starts_with(b"null") {
        return Err(HttpError::bad_request(
            "the import quota is null; send {} to restore the defaults",
        ));
    }
    config.validate().map_err(|error| HttpError::bad_request(error.to_string()))?;
    let invalid = |_| HttpError::bad_request("invalid ?cas: expected the quota's ModifyIndex");
    let cas = call.number_param("cas").map_err(invalid)?;
    let is_written =
        call.apply_command(Command::ImportQuotaPut { config, cas }).await?.is_success();
    let reply = call.json(&is_written)?;
    // Read the quota back for its warnings. The write is already committed, so a failure of this
    // read must not fail the request.
    let warning = match call.read_non_blocking(&ImportQuotaGet).await {
        Ok(read) => read.into_parts().0.warning(),
        Err(_) => Some("the overrides were not checked; run `consul peering quota read`".into()),
    };
    Ok(warning.iter().fold(reply, |reply, warning| reply.with_warning(warning)))
}
