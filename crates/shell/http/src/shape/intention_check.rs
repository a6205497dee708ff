//! The response of `/v1/connect/intentions/check`.

use mesh::{Decision, InboundPolicy};
use model::intention::Caller;
use serde::Serialize;

/// The result of an intention check.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct IntentionCheckResponse {
    allowed: bool,
    /// The reason for the decision. Present only if the request has `?explain`.
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
    /// The intentions that match the source, in precedence order. The first intention determines
    /// the result, provided that the source is known to this cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    intentions: Option<Vec<String>>,
}

impl IntentionCheckResponse {
    pub(crate) const fn new(decision: &Decision) -> Self {
        Self { allowed: decision.allowed, reason: None, intentions: None }
    }

    pub(crate) fn with_explanation(
        decision: Decision,
        caller: &Caller,
        callers: &InboundPolicy,
    ) -> Self {
        let matching = callers.rules.iter().filter(|rule| rule.matches_caller(caller));
        Self {
            allowed: decision.allowed,
            reason: Some(decision.reason),
            intentions: Some(matching.map(ToString::to_string).collect()),
        }
    }
}
