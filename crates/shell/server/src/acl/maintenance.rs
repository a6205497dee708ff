//! Writes what every cluster with access control has, and removes tokens whose time is over.

use std::time::Duration;

use model::{
    Secret, Str, Tenancy,
    acl::{ANONYMOUS_ACCESSOR, ANONYMOUS_SECRET, Policy, Token, builtin_policies},
};
use state::{Accepted, AclCommand, Command, TableId, WALL_CLOCK, query};

use super::tokens::management;
use crate::{RpcError, replica::Replica, tasks::Term};

/// The shortest time between two looks at tokens that end, so that many that end one after another
/// go together.
const PACE: Duration = Duration::from_secs(1);
/// Time between two looks whether the servers have agreed on the commands about access control.
const MOMENT: Duration = Duration::from_millis(50);

/// Runs for as long as this server leads.
pub(crate) async fn keep_acl(replica: &Replica, term: &Term) {
    let mut changes = replica.consensus().subscribe_to(&[TableId::AclTokenEnds]);
    // Servers that have just started agree on these commands in a moment.
    while replica.store().apply_version() < WALL_CLOCK {
        if !term.sleep(MOMENT).await {
            return;
        }
    }
    loop {
        let kept = write_builtin_acl(replica).await;
        if let Err(error) = &kept {
            tracing::warn!(%error, "the built-in objects of access control could not be written; it is tried again");
        }
        let expired = expire_tokens(replica).await;
        if let Err(error) = &expired {
            tracing::warn!(%error, "tokens whose time is over could not be removed; it is tried again");
        }
        if !term.sleep(PACE).await {
            return;
        }
        let has_failed = kept.is_err() || expired.is_err();
        let end = replica.store().next_acl_token_end();
        tokio::select! {
            goes_on = term.next_change(&mut changes, has_failed) => {
                if !goes_on {
                    return;
                }
            }
            () = replica.clock().reaches(end.unwrap_or_default()), if end.is_some() => {}
        }
    }
}

async fn expire_tokens(replica: &Replica) -> Result<(), RpcError> {
    let is_over = || replica.store().next_acl_token_end().is_some_and(|end| end <= replica.now());
    while is_over() {
        let command = Command::Acl(AclCommand::Expire);
        if replica.command(command).await? != Accepted::Bool(true) {
            return Ok(());
        }
    }
    Ok(())
}

/// Writes the built-in policies, the token of those who have none, and the configured one.
pub(crate) async fn write_builtin_acl(replica: &Replica) -> Result<(), RpcError> {
    for policy in builtin_policies() {
        let query = query::PolicyGet { tenancy: Tenancy::default(), id: policy.id.clone() };
        let stored = replica.store().query(&query);
        let policy = match stored {
            Some(stored) if stored.rules == policy.rules => continue,
            // Users may have changed its name and its description.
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
    let Some(secret) = replica.options().acl.initial_management.clone() else { return Ok(()) };
    if replica.store().acl_token(secret.expose(), replica.now()).is_some() {
        return Ok(());
    }
    let accessor: Str = uuid::Uuid::new_v4().to_string().into();
    let mut token = Token::new(&Tenancy::default(), accessor, secret);
    token.description = "Initial Management Token".into();
    token.grants.policies = vec![management()];
    token.create_time = replica.now();
    // It counts as the first token, if there was none.
    let command = match replica.store().acl_is_bootstrapped() {
        false => AclCommand::Bootstrap { token, reset: None },
        true => AclCommand::TokenPut { token, create: true },
    };
    replica.command(Command::Acl(command)).await.map(drop)
}
