//! The peering health check behind `GET /v1/health/service/?peer=NAME`.

use http::StatusCode;
use model::{
    PeeringState,
    peering::{StoredPeering, TunnelProblem},
};

use crate::{call::peer_meta::PeeringLookup, error::HttpError};

impl PeeringLookup<'_> {
    /// Rejects the request unless the peering is active, is not suspended, and lacks no tunnel.
    ///
    /// # Errors
    /// 404 if the peering does not exist or is hidden from the caller; otherwise 503 with its state
    /// and the reason.
    pub(crate) async fn require_active(&self) -> Result<(), HttpError> {
        let peering = if self.is_visible()? { self.read().await? } else { None };
        match peering {
            None => {
                Err(HttpError::not_found(format!("Peering not found for {:?}", self.call.peer())))
            }
            Some((stored, _))
                if stored.peering.state == PeeringState::Active
                    && !is_suspended(&stored)
                    && tunnel_problem(&stored).is_none() =>
            {
                Ok(())
            }
            Some((stored, _)) => {
                Err(HttpError::new(StatusCode::SERVICE_UNAVAILABLE, status_line(&stored)))
            }
        }
    }
}

fn is_suspended(stored: &StoredPeering) -> bool {
    stored.live.as_ref().is_some_and(|live| {
        live.peer_period.suspended || live.terms.as_ref().is_some_and(|terms| terms.suspended)
    })
}

fn tunnel_problem(stored: &StoredPeering) -> Option<TunnelProblem> {
    stored.live.as_ref()?.tunnel.as_ref()?.problem
}

/// Formats the peering's state, and the reason for that state, as one line.
fn status_line(stored: &StoredPeering) -> String {
    let state = stored.peering.state;
    if let Some(problem) = tunnel_problem(stored).filter(|_| state == PeeringState::Active) {
        return format!("peering {} is {state}: {problem}", stored.peering.name);
    }
    let trouble = stored.live.as_ref().and_then(|live| live.trouble.as_deref());
    let reason = trouble.unwrap_or_else(|| match state {
        PeeringState::Pending => {
            "the peer has not used its peering token, or has not reconnected yet"
        }
        PeeringState::Establishing => "the first stream is being opened",
        PeeringState::Deleting => "it was deleted in this cluster",
        PeeringState::Terminated => "the other cluster has deleted it",
        PeeringState::Active if is_suspended(stored) => "one of the two clusters has suspended it",
        PeeringState::Active | PeeringState::Failing => "the peer is not responding",
    });
    let reason = reason.split_whitespace().collect::<Vec<_>>().join(" ");
    format!("peering {} is {state}: {reason}", stored.peering.name)
}

#[cfg(test)]
mod tests {
    use model::peering::LiveStatus;
    use serde_json::json;

    use super::*;

    #[test]
    fn stream_error_overrides_default_reason() {
        let mut stored: StoredPeering = serde_json::from_value(
            json!({"peering": {"ID": "1", "Name": "east", "State": "TERMINATED"}}),
        )
        .unwrap();
        assert_eq!(
            status_line(&stored),
            "peering east is TERMINATED: the other cluster has deleted it"
        );
        stored.peering.state = PeeringState::Failing;
        stored.live =
            Some(LiveStatus { trouble: Some("no\nanswer".into()), ..LiveStatus::default() });
        assert_eq!(status_line(&stored), "peering east is FAILING: no answer");
    }
}
