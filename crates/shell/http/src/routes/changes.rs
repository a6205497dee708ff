//! The record of changes.

use model::{Timestamp, change::ObjectKind};
use state::query::ChangeList;
use syntax::{duration::GoDuration, gotime};

use crate::{call::Call, error::HttpError, response::reply::Reply};

const DEFAULT_LIMIT: u64 = 100;

/// `GET /v1/operator/changes`
pub(super) async fn list(call: Call) -> Result<Reply, HttpError> {
    let kind = call.params.get("kind");
    if !kind.is_empty() && !ObjectKind::NAMES.contains(&kind) {
        let kinds = ObjectKind::NAMES.join(", ");
        return Err(HttpError::bad_request(format!("invalid kind; use one of {kinds}")));
    }
    let since = parse_since(call.params.get("since"), call.cluster().now()).ok_or_else(|| {
        HttpError::bad_request("invalid since; use a duration such as 2h, or an RFC 3339 time")
    })?;
    let invalid = |_| HttpError::bad_request("invalid limit; use a number, or 0 for all changes");
    let limit = call.number_param("limit").map_err(invalid)?.unwrap_or(DEFAULT_LIMIT);
    let query = ChangeList {
        tenancy: call.scope().tenancy_for_list()?,
        since,
        kind: kind.into(),
        service: call.params.get("service").into(),
        peer: call.params.get("peer").into(),
        node: call.params.get("node").into(),
        limit: usize::try_from(limit).unwrap_or(usize::MAX),
    };
    let (list, meta) = call.read_non_blocking(&query).await?.into_parts();
    Ok(call.json(&list)?.with_meta(&meta))
}

fn parse_since(text: &str, now: Timestamp) -> Option<Timestamp> {
    if text.is_empty() {
        return Some(Timestamp::default());
    }
    match syntax::duration::parse_with_days(text) {
        Ok(GoDuration(age)) => (age > 0).then_some(Timestamp(now.0.saturating_sub(age))),
        Err(_) => gotime::parse_rfc3339(text).ok().map(Timestamp),
    }
}
