//! Begins and continues the rotation of a host's ACL tokens; see [`model::join::CurrentTokens`].

use std::time::Duration;

use model::{
    NodeName, Secret, Str, Tenancy,
    acl::{Access::Write, Permission, Required, Resource},
    join::{
        CurrentTokens, DEFAULT_ROTATION_PERIOD, HostToken, RotationStatus, RotationStep,
        TokenPurpose,
    },
};
use serde::{Deserialize, Serialize};
use state::{Command, Reader, RequestId, query::host_tokens};
use uuid::Uuid;

use crate::{RpcError, error::invalid_request, replica::Replica};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RotateHostTokens {
    pub partition: Str,
    pub node: NodeName,
    pub action: RotationAction,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum RotationAction {
    /// An operator reads the status.
    Inspect,
    /// An operator makes the tokens due, unless the agent token is being rotated already.
    Begin,
    /// The host's agent asks for the successors that are due, and deletes saved predecessors.
    Continue {
        /// The current agent token, which is the request's only credential.
        agent_token: Secret<String>,
        managed: Vec<TokenPurpose>,
        retired: Vec<Str>,
        /// The host's rotation period. The default applies without it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        period_secs: Option<u64>,
    },
}

impl RotateHostTokens {
    pub(super) fn required_permissions(&self) -> Required {
        match self.action {
            RotationAction::Continue { .. } => Required::Nothing,
            RotationAction::Inspect | RotationAction::Begin => {
                Permission::unnamed(Resource::Acl, Write, &Tenancy::of_partition(&self.partition))
            }
        }
    }

    pub(super) async fn run(
        self,
        replica: &Replica,
        request: RequestId,
    ) -> Result<RotationStatus, RpcError> {
        let Self { partition, node, action } = self;
        replica.wait_ready().await?;
        let read =
            || host_tokens(&Reader::new(&replica.store()), &partition, &node).unwrap_or_default();
        let tokens = read();
        let now = replica.cluster_time().estimate;
        let (due, retired) = match action {
            RotationAction::Continue { agent_token, managed, retired, period_secs } => {
                let agent = tokens.agent().map(|it| &it.token.secret_id);
                if !agent.is_some_and(|secret| secret.constant_time_eq(&agent_token)) {
                    let text = "Permission denied: this is not the host's current agent token";
                    return Err(RpcError::PermissionDenied(text.to_owned()));
                }
                let period = period_secs.map_or(DEFAULT_ROTATION_PERIOD, Duration::from_secs);
                (tokens.due(&managed, Some(period), now), predecessors_among(&tokens, &retired))
            }
            _ if tokens.agent().is_none() => {
                return Err(invalid_request(
                    "no host of that name has a valid agent token; see `consul cluster hosts`",
                ));
            }
            RotationAction::Begin if tokens.agent().is_some_and(|it| it.predecessor.is_none()) => {
                (vec![TokenPurpose::Agent], Vec::new())
            }
            RotationAction::Begin | RotationAction::Inspect => (Vec::new(), Vec::new()),
        };
        if due.is_empty() && retired.is_empty() {
            return Ok(tokens.status());
        }
        let begun = due.len();
        let finished = retired.len();
        let generate = |purpose| HostToken {
            purpose,
            accessor_id: Uuid::new_v4().to_string().into(),
            secret_id: Secret::new(Uuid::new_v4().to_string()),
        };
        let step = RotationStep {
            partition: partition.clone(),
            node: node.clone(),
            successors: due.into_iter().map(generate).collect(),
            created: tokens.successor_time(now),
            retired,
        };
        replica.commit(request, Command::HostTokensRotate(step)).await?;
        tracing::info!(%node, created = begun, deleted = finished, "rotated ACL tokens of a host");
        Ok(read().status())
    }
}

/// Returns those of the accessor IDs that name a predecessor, so that a host cannot cause writes
/// that change nothing.
fn predecessors_among(tokens: &CurrentTokens, accessors: &[Str]) -> Vec<Str> {
    let predecessors = tokens.0.iter().filter_map(|it| it.predecessor.as_ref());
    predecessors.map(|it| it.accessor_id.clone()).filter(|id| accessors.contains(id)).collect()
}

#[cfg(test)]
mod tests;
