//! The token, roles and policies from which an agent computes a caller's permissions.
//!
//! The agent decides its local requests from these responses, with Consul's parser and without
//! partitions or namespaces. A token whose rules it would misread is reported as not found: any
//! other error would let `acl.down_policy` decide.

use std::{collections::BTreeSet, sync::Arc};

use consul_format::{GoValue, encode, go};
use model::{
    Caller, Str, Tenancy,
    acl::{ANONYMOUS_SECRET, Policy, Rules, Token, fingerprint},
};
use server::{ReadOptions, RpcError};
use state::query::{ExpandedToken, TokenGetExpanded, TokenGetSelf};

use super::request::{acl_tenancy, not_found};
use crate::{
    call::{Call, caller},
    error::Error,
    reply::{Meta, Reply},
};

/// Reads a token and what it links to. Knowing its secret is sufficient authorization.
pub(super) async fn by_secret(call: &Call, secret: &str) -> Result<(ExpandedToken, Meta), Error> {
    let tenancy = acl_tenancy(call)?;
    let missing = || not_found("token does not exist");
    let query = TokenGetSelf { fingerprint: fingerprint(secret) };
    let read = match call.cluster().query(&caller(secret), &query, call.options).await {
        // `InvalidRequest` means that the secret is the name of a legacy root ACL.
        Err(RpcError::TokenNotFound { .. } | RpcError::InvalidRequest(_)) => return Err(missing()),
        read => read?,
    };
    let token = read.result.value().as_ref().ok_or_else(missing)?;
    if token.tenancy() != tenancy {
        return Err(unusable(token, "it belongs to another partition or namespace"));
    }
    let query = TokenGetExpanded { tenancy, accessor: token.accessor_id.clone() };
    let expanded = call.cluster().query(&Caller::Agent, &query, ReadOptions::STALE).await?;
    // Compare the secret, because the accessor ID may have passed to another token between the
    // reads.
    let expanded = expanded.result.into_value().filter(|it| it.token.secret_id.expose() == secret);
    let expanded = expanded.ok_or_else(missing)?;
    if let Some(policy) = expanded.policies.iter().find(|it| is_misread(it, call.datacenter())) {
        let reason = format!("Consul would read its policy {:?} differently", policy.name);
        return Err(unusable(token, &reason));
    }
    Ok((expanded, Meta::from(&read)))
}

fn unusable(token: &Token, reason: &str) -> Error {
    let accessor = &token.accessor_id;
    not_found(&format!("token {accessor} works only at Proconsul agents, because {reason}"))
}

/// Returns `false` for the policy of an identity or a template, which the agent renders itself.
const fn is_stored(policy: &Policy) -> bool {
    policy.create_index != 0
}

fn is_misread(policy: &Policy, datacenter: &str) -> bool {
    let has_same_rules = || {
        policy.tenancy() == Tenancy::default()
            && Rules::match_consul_in_default_tenancy(&policy.rules)
    };
    is_stored(policy)
        && (policy.only_restricts_in(datacenter)
            || policy.applies_in(datacenter) && !has_same_rules())
}

pub(super) async fn policies(call: &Call) -> Result<Reply, Error> {
    let (own, meta) = own_token(call).await?;
    let policies = select(call, "PolicyIDs", &own.policies, |it| &it.id, encode::policy)?;
    Ok(Reply::read(meta, go! { "Policies": policies }))
}

pub(super) async fn roles(call: &Call) -> Result<Reply, Error> {
    let (own, meta) = own_token(call).await?;
    let roles = select(call, "RoleIDs", &own.roles, |it| &it.id, encode::role)?;
    Ok(Reply::read(meta, go! { "Roles": roles }))
}

async fn own_token(call: &Call) -> Result<(ExpandedToken, Meta), Error> {
    by_secret(call, call.caller.token().map_or(ANONYMOUS_SECRET, |it| it.expose())).await
}

/// Encodes the `linked` objects whose IDs the request lists in `field`.
///
/// Fails if the token does not link to one of the IDs, because the agent would cache an omitted
/// object as deleted, for all of its tokens.
fn select<T>(
    call: &Call,
    field: &str,
    linked: &[Arc<T>],
    id: fn(&T) -> &Str,
    encode: fn(&T) -> GoValue,
) -> Result<GoValue, Error> {
    let wanted: BTreeSet<Str> = call.body().strings(field).into_iter().collect();
    let found: Vec<_> =
        linked.iter().filter(|it| wanted.contains(id(it))).map(|it| encode(it)).collect();
    if found.len() == wanted.len() { Ok(found.into()) } else { Err("Permission denied".into()) }
}
