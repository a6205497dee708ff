//! Leader task that writes the built-in ACL objects and deletes expired tokens.

use std::time::Duration;

use model::{
    Secret, Str, Tenancy, Timestamp,
    acl::{ANONYMOUS_ACCESSOR, ANONYMOUS_SECRET, Policy, Token, builtin_policies},
};
use state::{Accepted, AclCommand, Command, TableId, WALL_CLOCK_VERSION, query};

use super::tokens::management_policy_link;
use crate::{RpcError, agent_ca::awaiting_bootstrap, replica::Replica, tasks::Term};

/// Minimum interval between sweeps for expired tokens, so that tokens that expire close together
/// are deleted in one batch.
const MIN_REAP_INTERVAL: Duration = Duration::from_secs(1);
/// Polling interval while waiting for the cluster's apply version to support the ACL commands.
const VERSION_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Writes the built-in ACL objects and deletes expired tokens until this server loses leadership.
pub(crate) async fn maintain_acls(replica: &Replica, term: &Term) {
    let mut changes = replica.consensus().watch_tables(&[TableId::AclTokenEnds]);
    // Newly started servers agree on an apply version shortly after startup.
    while replica.store().apply_version() < WALL_CLOCK_VERSION {
        if !term.sleep(VERSION_POLL_INTERVAL).await {
            return;
        }
    }
    loop {
        let written = write_builtin_acl(replica).await;
        if let Err(error) = &written {
            tracing::warn!(%error, "failed to write the built-in ACL objects; retrying");
        }
        let expired = expire_tokens(replica).await;
        if let Err(error) = &expired {
            tracing::warn!(%error, "failed to delete expired tokens; retrying");
        }
        if !term.sleep(MIN_REAP_INTERVAL).await {
            return;
        }
        let has_failed = written.is_err() || expired.is_err();
        let expiry = next_expiration(replica);
        tokio::select! {
            is_leader = term.next_change(&mut changes, has_failed) => {
                if !is_leader {
                    return;
                }
            }
            () = replica.clock().sleep_until(expiry.unwrap_or_default()), if expiry.is_some() => {}
        }
    }
}

fn next_expiration(replica: &Replica) -> Option<Timestamp> {
    replica.store().acl_tokens_by_expiration().next()?.expiration_time
}

async fn expire_tokens(replica: &Replica) -> Result<(), RpcError> {
    let has_expired =
        || next_expiration(replica).is_some_and(|expiry| expiry <= replica.cluster_time().passed);
    while has_expired() {
        let command = Command::Acl(AclCommand::Expire);
        if replica.command(command).await? != Accepted::Bool(true) {
            return Ok(());
        }
    }
    Ok(())
}

/// Writes the built-in policies, the anonymous token and the initial management token.
pub(crate) async fn write_builtin_acl(replica: &Replica) -> Result<(), RpcError> {
    for policy in builtin_policies() {
        let query = query::PolicyGet { tenancy: Tenancy::default(), id: policy.id.clone() };
        let stored = replica.store().query(&query);
        let policy = match stored {
            Some(stored) if stored.rules == policy.rules => continue,
            // Update only the rules, because users may have changed the name and description.
            Some(stored) => Policy { rules: policy.rules, ..Policy::clone(&stored) },
            None => policy,
        };
        replica.command(Command::Acl(AclCommand::PolicyPut { policy, create: true })).await?;
    }
    if replica.store().acl_token_by_accessor(ANONYMOUS_ACCESSOR, replica.now()).is_none() {
        let secret = Secret::new(ANONYMOUS_SECRET.to_owned());
        let mut token = Token::new(&Tenancy::default(), ANONYMOUS_ACCESSOR.into(), secret);
        token.description = "Anonymous Token".into();
        token.create_time = replica.now();
        replica.command(Command::Acl(AclCommand::TokenPut { token, create: true })).await?;
    }
    if let Some(secret) = awaiting_bootstrap(replica) {
        let token = initial_token(replica, secret);
        replica.command(Command::Acl(AclCommand::Bootstrap { token, reset: None })).await?;
    }
    let Some(secret) = replica.options().acl.initial_management.clone() else { return Ok(()) };
    if replica.store().acl_token(secret.expose(), replica.now()).is_some() {
        return Ok(());
    }
    let token = initial_token(replica, secret);
    // If ACLs have not been bootstrapped yet, creating this token counts as the bootstrap.
    let command = if replica.store().acl_is_bootstrapped() {
        AclCommand::TokenPut { token, create: true }
    } else {
        AclCommand::Bootstrap { token, reset: None }
    };
    replica.command(Command::Acl(command)).await.map(drop)
}

fn initial_token(replica: &Replica, secret: Secret<String>) -> Token {
    let accessor: Str = uuid::Uuid::new_v4().to_string().into();
    let mut token = Token::new(&Tenancy::default(), accessor, secret);
    token.description = "Initial Management Token".into();
    token.grants.policies = vec![management_policy_link()];
    token.create_time = replica.now();
    token
}
