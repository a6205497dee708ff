//! Adds exports and intentions for a peer, alone or together with a peering token.
//!
//! Everything is checked before the first write. The token is generated last, so that a failure
//! leaves an earlier token valid.

use mesh::peer_access::{EntryPlan, PeerAccess};
use model::{
    PeerName, Secret, Str, Tenancy, Timestamp,
    acl::{Access::Write, Permission, Required, Resource},
    peering::required_to_set_group,
};
use raft::rt;
use serde::{Deserialize, Serialize};
use state::{Command, RequestId, Store, group_membership, query};
use troubleshoot::peerings::{AccessReport, AccessSubject};

use super::generate::{GenerateToken, GeneratedToken, check_request, generate_token};
use crate::{RpcError, peers::PeeringManager};

/// Maximum number of plans that are tried under concurrent writes.
const MAX_ATTEMPTS: u32 = 16;
/// Remedy for a partly applied request for a token.
const REPEAT: &str = "Repeat the request to complete it";
/// Remedy after an `Establish`, which cannot be repeated.
const ADD_THE_REST: &str = "Add the rest, but do not repeat the request: its token is used";

/// A request for a peering token, exports and intentions.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct GrantPeerAccess {
    pub token: GenerateToken,
    pub access: PeerAccess,
    pub dry_run: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct GrantedPeerAccess {
    /// `None` in a dry run.
    pub token: Option<Secret<String>>,
    /// As in [`GeneratedToken`].
    pub warnings: Vec<String>,
    pub report: AccessReport,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<Timestamp>,
}

/// A request for exports and intentions alone, which accompanies an `Establish`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AddPeerAccess {
    pub partition: Str,
    pub peer_name: PeerName,
    /// The group that the peer is about to join, whose denials the plan must respect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<Str>,
    pub access: PeerAccess,
    pub dry_run: bool,
}

impl GrantPeerAccess {
    pub(crate) fn required_permissions(&self) -> Required {
        self.addition().required_permissions()
    }

    pub(crate) async fn run(
        self,
        peerings: &PeeringManager,
        request: RequestId,
    ) -> Result<Box<GrantedPeerAccess>, RpcError> {
        let (_, warnings) = check_request(peerings, &self.token).await?;
        let addition = self.addition();
        let AddPeerAccess { partition, peer_name, .. } = &addition;
        state::peering::check_can_generate(&peerings.replica.store(), partition, peer_name)?;
        let report = *Box::pin(addition.run_with_remedy(peerings, REPEAT)).await?;
        if self.dry_run {
            return Ok(Box::new(GrantedPeerAccess {
                token: None,
                warnings,
                report,
                expires_at: None,
            }));
        }
        let changes = report.steps.iter().filter(|step| step.is_change);
        let applied: Vec<String> = changes.map(|step| step.summary.clone()).collect();
        let generated = Box::pin(generate_token(peerings, request, self.token)).await;
        let GeneratedToken { token, expires_at, .. } =
            generated.map_err(|error| with_progress(error, &applied, REPEAT))?;
        Ok(Box::new(GrantedPeerAccess { token: Some(token), warnings, report, expires_at }))
    }

    fn addition(&self) -> AddPeerAccess {
        AddPeerAccess {
            partition: self.token.partition.clone(),
            peer_name: self.token.peer_name.clone(),
            group: self.token.group.clone(),
            access: self.access.clone(),
            dry_run: self.dry_run,
        }
    }
}

impl AddPeerAccess {
    pub(crate) fn required_permissions(&self) -> Required {
        let partition = &self.partition;
        let tenancy = Tenancy::of_partition(partition);
        let peering = if self.group.is_some() {
            required_to_set_group(partition)
        } else {
            Permission::unnamed(Resource::Peering, Write, &tenancy)
        };
        Required::All(vec![peering, self.access.required_permissions(partition)])
    }

    pub(crate) async fn run(
        &self,
        peerings: &PeeringManager,
    ) -> Result<Box<AccessReport>, RpcError> {
        self.run_with_remedy(peerings, ADD_THE_REST).await
    }

    async fn run_with_remedy(
        &self,
        peerings: &PeeringManager,
        remedy: &str,
    ) -> Result<Box<AccessReport>, RpcError> {
        if self.dry_run {
            let (_, report) = self.plan(peerings).await?;
            return Ok(Box::new(report));
        }
        let mut applied = Vec::new();
        // The writes need no stable request IDs, because a retry plans only what is still missing.
        let commit = |command| async move {
            Ok(Box::pin(peerings.replica.command(command)).await?.is_success())
        };
        let report = apply(|| self.plan(peerings), commit, &mut applied).await;
        let mut report = report.map_err(|error| with_progress(error, &applied, remedy))?;
        for step in &mut report.steps {
            step.is_change |= applied.contains(&step.summary);
        }
        Ok(Box::new(report))
    }

    async fn plan(
        &self,
        peerings: &PeeringManager,
    ) -> Result<(Vec<EntryPlan>, AccessReport), RpcError> {
        let Self { partition, peer_name, .. } = self;
        let store = peerings.replica.store();
        // An existing peering keeps its spelling, which exports must match.
        let query = query::PeeringGet { partition: partition.clone(), name: peer_name.clone() };
        let existing = store.query(&query).filter(|row| row.peering.state.is_live());
        let options = peerings.replica.options();
        let subject = AccessSubject {
            datacenter: options.datacenter.clone(),
            partition: partition.clone(),
            peer: existing.map_or_else(|| peer_name.clone(), |row| row.peering.name.clone()),
            allows_by_default: options.links.allows_peers_by_default(),
        };
        let access = self.access.clone();
        let store = Box::new(match &self.group {
            Some(group) => group_membership::preview(&store, partition, &subject.peer, group),
            None => Store::clone(&store),
        });
        let planning = rt::run_blocking(move || {
            access.plan(&store, &subject.partition, &subject.peer).map(|plans| {
                let report = subject.report(&store, &access, &plans);
                (plans, report)
            })
        });
        let planned = planning.await.map_err(|error| RpcError::internal(&error))?;
        planned.map_err(|error| RpcError::InvalidRequest(error.to_string()))
    }
}

/// Commits a plan's writes and records their steps in `applied`. After a failed compare-and-set it
/// plans again, because the concurrent write may have added a denial.
async fn apply<T, P, C>(
    plan: impl Fn() -> P,
    commit: impl Fn(Command) -> C,
    applied: &mut Vec<String>,
) -> Result<T, RpcError>
where
    P: Future<Output = Result<(Vec<EntryPlan>, T), RpcError>>,
    C: Future<Output = Result<bool, RpcError>>,
{
    'attempts: for _ in 0..MAX_ATTEMPTS {
        let (plans, report) = plan().await?;
        for EntryPlan { steps, command, .. } in plans {
            let Some(command) = command else { continue };
            if !commit(command).await? {
                continue 'attempts;
            }
            applied.extend(steps.into_iter().filter(|it| it.is_change).map(|it| it.summary));
        }
        return Ok(report);
    }
    Err(RpcError::Conflict("the config entries are being modified concurrently; try again".into()))
}

/// Adds the steps that were already applied to an error's message. The error becomes `Internal`,
/// which is never retried, because a retry would lose the list of steps.
fn with_progress(error: RpcError, applied: &[String], remedy: &str) -> RpcError {
    if applied.is_empty() {
        return error;
    }
    RpcError::Internal(format!("{error}. Already applied: {}. {remedy}", applied.join("; ")))
}

#[cfg(test)]
mod tests {
    use std::{cell::RefCell, future::ready};

    use mesh::peer_access::parse_names;

    use super::*;

    /// Applies a plan of two writes whose commits return `results`. Returns the number of plans.
    async fn run(results: Vec<Result<bool, RpcError>>) -> Result<u32, RpcError> {
        let names = |name: &str| parse_names(&[name.into()], "default");
        let access = PeerAccess { exports: names("api"), callers: names("web") };
        let counter = RefCell::new(1..);
        let plan = || {
            let plans = access.plan(&Store::default(), "default", &"west".into()).unwrap();
            ready(Ok((plans, counter.borrow_mut().next().unwrap())))
        };
        let results = RefCell::new(results.into_iter());
        let commit = |_| ready(results.borrow_mut().next().unwrap_or(Ok(false)));
        let mut applied = Vec::new();
        apply(plan, commit, &mut applied)
            .await
            .map_err(|error| with_progress(error, &applied, REPEAT))
    }

    #[tokio::test]
    async fn plans_again_after_a_conflict_but_not_forever() {
        assert_eq!(run(vec![Ok(false), Ok(true), Ok(true)]).await, Ok(2));
        assert!(matches!(run(Vec::new()).await, Err(RpcError::Conflict(_))));
    }

    #[tokio::test]
    async fn failure_lists_the_applied_steps() {
        assert_eq!(run(vec![Err(RpcError::NoLeader)]).await, Err(RpcError::NoLeader));
        let error = run(vec![Ok(true), Err(RpcError::NoLeader)]).await.unwrap_err();
        let expected = "No cluster leader. Already applied: Allow web in west to call api. Repeat \
                        the request to complete it";
        assert_eq!(error.to_string(), expected);
    }

    #[test]
    fn failure_after_establish_does_not_advise_reusing_the_token() {
        let error = with_progress(RpcError::NoLeader, &["Export api".into()], ADD_THE_REST);
        assert!(error.to_string().contains("Export api. Add the rest, but do not repeat"));
    }
}
