//! The rotation of a host's ACL tokens.
//!
//! A rotation gives a token a successor with the same permissions. Both are valid until the host's
//! agent has saved the successor and retires the predecessor, so it can be interrupted at any step.
//! Meanwhile [`JoinedHost::tokens`] has two entries for the purpose, of which the first is current.
//!
//! The agent token sets the pace: the other tokens are due when it is, or while it has a
//! predecessor. Only the agent knows which of them no operator has copied, so it names them.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::host::{HostToken, JoinedHost, TokenPurpose};
use crate::{NodeName, Str, Timestamp};

/// Default age at which a host's agent token is rotated.
pub const DEFAULT_ROTATION_PERIOD: Duration = Duration::from_secs(30 * 86_400);
/// Minimum of that age, which bounds the writes that a host can cause.
pub const MIN_ROTATION_PERIOD: Duration = Duration::from_secs(86_400);

impl JoinedHost {
    /// Returns the host's tokens without the predecessors of an unfinished rotation.
    pub fn current_tokens(&self) -> impl Iterator<Item = &HostToken> {
        self.tokens.iter().filter(|token| self.tokens_for(&token.purpose).next() == Some(*token))
    }

    /// Returns the current token of a purpose, followed by its predecessor, if any.
    pub fn tokens_for(&self, purpose: &TokenPurpose) -> impl Iterator<Item = &HostToken> {
        self.tokens.iter().filter(move |token| token.purpose == *purpose)
    }
}

/// A host's valid token for one purpose.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CurrentToken {
    pub token: HostToken,
    pub created: Timestamp,
    pub predecessor: Option<HostToken>,
}

/// The tokens of one host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CurrentTokens(pub Vec<CurrentToken>);

impl CurrentTokens {
    pub fn agent(&self) -> Option<&CurrentToken> {
        self.0.iter().find(|it| it.token.purpose == TokenPurpose::Agent)
    }

    /// Returns those of the `managed` purposes that should get a successor. Without a `period`,
    /// only a rotation that an operator has begun makes them due.
    pub fn due(
        &self,
        managed: &[TokenPurpose],
        period: Option<Duration>,
        now: Timestamp,
    ) -> Vec<TokenPurpose> {
        let Some(agent) = self.agent() else { return Vec::new() };
        let age = u64::try_from(now.0.saturating_sub(agent.created.0)).unwrap_or_default();
        let age = Duration::from_nanos(age);
        let is_old = period.is_some_and(|period| age >= period.max(MIN_ROTATION_PERIOD));
        let is_due = |it: &&CurrentToken| match agent.predecessor {
            Some(_) => it.created < agent.created,
            None => is_old && managed.contains(&TokenPurpose::Agent),
        };
        let due = self.0.iter().filter(|it| it.predecessor.is_none()).filter(is_due);
        due.map(|it| it.token.purpose.clone()).filter(|it| managed.contains(it)).collect()
    }

    /// Returns the creation time for new successors. It orders rotations even if a clock went back.
    pub fn successor_time(&self, now: Timestamp) -> Timestamp {
        match self.agent() {
            Some(agent) if agent.predecessor.is_some() => agent.created,
            _ => Timestamp(
                self.0.iter().map(|it| it.created.0.saturating_add(1)).fold(now.0, i64::max),
            ),
        }
    }

    pub fn status(&self) -> RotationStatus {
        let mut status = RotationStatus::default();
        for CurrentToken { token, created, predecessor } in &self.0 {
            if predecessor.is_some() {
                status.pending.push(token.purpose.clone());
            } else if self.agent().is_some_and(|agent| *created < agent.created) {
                status.unchanged.push(token.purpose.clone());
            }
        }
        status
    }
}

/// The state of a host's latest rotation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RotationStatus {
    /// The tokens whose predecessor is still valid.
    pub pending: Vec<TokenPurpose>,
    /// The tokens that are older than the agent token.
    pub unchanged: Vec<TokenPurpose>,
}

/// One step of a rotation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RotationStep {
    pub partition: Str,
    pub node: NodeName,
    /// New tokens. One is skipped if its purpose has a predecessor already, or no valid token.
    pub successors: Vec<HostToken>,
    pub created: Timestamp,
    /// Accessor IDs of the predecessors to delete.
    pub retired: Vec<Str>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Secret;

    const DAY_NANOS: i64 = 86_400_000_000_000;
    const PERIOD: Option<Duration> = Some(DEFAULT_ROTATION_PERIOD);

    fn token(purpose: TokenPurpose, created: i64, is_rotating: bool) -> CurrentToken {
        let token = HostToken { purpose, accessor_id: "a".into(), secret_id: Secret::default() };
        let predecessor = is_rotating.then(|| token.clone());
        CurrentToken { token, created: Timestamp(created), predecessor }
    }

    #[test]
    fn period_has_a_minimum_and_does_not_hold_back_a_begun_rotation() {
        use TokenPurpose::{Agent, Dns};
        let tokens = CurrentTokens(vec![token(Agent, 0, false)]);
        let is_due = |period, now| !tokens.due(&[Agent], period, Timestamp(now)).is_empty();
        assert!(!is_due(None, i64::MAX));
        let long = Some(MIN_ROTATION_PERIOD * 90);
        assert!(!is_due(long, 89 * DAY_NANOS) && is_due(long, 90 * DAY_NANOS));
        let short = Some(Duration::ZERO);
        assert!(!is_due(short, -1) && !is_due(short, DAY_NANOS - 1) && is_due(short, DAY_NANOS));
        let begun = CurrentTokens(vec![token(Agent, 1, true), token(Dns, 0, false)]);
        assert_eq!(begun.due(&[Agent, Dns], None, Timestamp(2)), [Dns]);
    }

    #[test]
    fn managed_tokens_are_due_with_the_agent_token() {
        use TokenPurpose::{Agent, Dns, Gateway};
        let managed = [Agent, Dns];
        let tokens = CurrentTokens([Agent, Dns, Gateway].map(|it| token(it, 0, false)).into());
        assert_eq!(tokens.due(&managed, PERIOD, Timestamp(30 * DAY_NANOS - 1)), []);
        assert_eq!(tokens.due(&managed, PERIOD, Timestamp(30 * DAY_NANOS)), managed);
        assert_eq!(tokens.due(&[Dns], PERIOD, Timestamp(30 * DAY_NANOS)), []);
        assert_eq!(tokens.successor_time(Timestamp(-5)), Timestamp(1));

        let begun = CurrentTokens(vec![token(Agent, 1, true), token(Dns, 0, false)]);
        assert_eq!(begun.due(&managed, PERIOD, Timestamp(2)), [Dns]);
        assert_eq!(begun.status(), RotationStatus { pending: vec![Agent], unchanged: vec![Dns] });
        let followed = CurrentTokens(vec![token(Agent, 1, true), token(Dns, 1, false)]);
        assert_eq!(followed.due(&managed, PERIOD, Timestamp(60 * DAY_NANOS)), []);
    }
}
