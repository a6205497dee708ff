//! Tokens, logins and permission checks.

use consul_format::{GoValue, encode, go};
use http_api::operator_logic::{check_permissions, check_token_filter, read_token};
use model::{
    Caller, Secret, Str,
    acl::{DefaultPolicy, REDACTED, Token, fingerprint},
};
use server::{BootstrapAcl, LogIn, LoginCredential, SetToken};
use state::{
    AclCommand, Command,
    query::{self, TokenFilter},
};

use super::{
    request::{acl_tenancy, decode_object, delete_object, not_found, text},
    resolve,
};
use crate::{
    call::Call,
    error::Error,
    reply::{Meta, Reply},
};

pub(super) async fn read(call: &Call) -> Result<Reply, Error> {
    let tenancy = acl_tenancy(call)?;
    let id = text(call, "TokenID");
    let (found, meta) = if &*text(call, "TokenIDType") == "accessor" {
        let read = call.read(&query::TokenGetExpanded { tenancy, accessor: id }).await?;
        let meta = Meta::from(&read);
        (read.result.into_value().ok_or_else(|| not_found("token does not exist"))?, meta)
    } else {
        resolve::by_secret(call, &id).await?
    };
    if found.token.is_expired(call.cluster().now()) {
        return Err(not_found("token has expired"));
    }
    let mut fields = go! {
        "Token": encode::token(&found.token),
        "Redacted": found.token.secret_id.expose() == REDACTED,
        "SourceDatacenter": call.datacenter(),
    };
    if call.body().flag("Expanded") {
        let config = call.agent.config();
        let allows = config.acl.default_policy == DefaultPolicy::Allow;
        let policies: Vec<_> = found.policies.iter().map(|it| encode::policy(it)).collect();
        let roles: Vec<_> = found.roles.iter().map(|it| encode::role(it)).collect();
        fields = fields.merged(go! {
            "ExpandedPolicies": Some(policies).filter(|it| !it.is_empty()),
            "ExpandedRoles": Some(roles).filter(|it| !it.is_empty()),
            "AgentACLDefaultPolicy": if allows { "allow" } else { "deny" },
            "AgentACLDownPolicy": &*config.acl.down_policy,
            "ResolvedByAgent": config.node.name.as_str(),
        });
    }
    Ok(Reply::read(meta, fields))
}

pub(super) async fn list(call: &Call) -> Result<Reply, Error> {
    let tenancy = acl_tenancy(call)?;
    let filter = TokenFilter {
        policy: text(call, "Policy"),
        role: text(call, "Role"),
        auth_method: text(call, "AuthMethod"),
        service: text(call, "ServiceName"),
    };
    check_token_filter(&filter)?;
    let read = call.read(&query::TokenList { tenancy, filter }).await?;
    let [local, global] = ["IncludeLocal", "IncludeGlobal"].map(|name| call.body().flag(name));
    let is_listed = |it: &Token| !it.is_expired(read.now) && (local == global || it.local == local);
    let tokens = read.result.value().iter().filter(|it| is_listed(it)).map(|it| encode::token(it));
    Ok(Reply::read(&read, go! { "Tokens": GoValue::list(tokens) }))
}

pub(super) async fn set(call: &Call) -> Result<Reply, Error> {
    let (token, ttl) = decode_object(call, "ACLToken", read_token)?.into_token_and_ttl()?;
    let request = if call.body().flag("Create") || token.accessor_id.is_empty() {
        SetToken::Create { token, ttl: ttl.0 }
    } else {
        SetToken::Update { token, ttl: ttl.0 }
    };
    Ok(Reply::value(encode::token(&*call.operate(request).await?)))
}

pub(super) async fn clone(call: &Call) -> Result<Reply, Error> {
    let (token, _) = decode_object(call, "ACLToken", read_token)?.into_token_and_ttl()?;
    let tenancy = token.tenancy();
    let request =
        SetToken::Clone { tenancy, accessor: token.accessor_id, description: token.description };
    Ok(Reply::value(encode::token(&*call.operate(request).await?)))
}

pub(super) async fn delete(call: &Call) -> Result<Reply, Error> {
    let command = AclCommand::TokenDelete {
        tenancy: acl_tenancy(call)?,
        accessor: text(call, "TokenID"),
        caller_fingerprint: caller_fingerprint(call),
    };
    delete_object(call, "token", command).await
}

fn caller_fingerprint(call: &Call) -> Option<Str> {
    call.caller.token().map(|secret| fingerprint(secret.expose()))
}

pub(super) async fn bootstrap(call: &Call) -> Result<Reply, Error> {
    acl_tenancy(call)?;
    let secret = text(call, "BootstrapSecret");
    let secret = (!secret.is_empty()).then(|| Secret::new(secret.to_string()));
    let token = call.cluster().operate(&Caller::ANONYMOUS, BootstrapAcl { secret }).await;
    // Remove the error's prefix, because the agent adds it again.
    let token =
        token.map_err(|error| Error::from(error).0.replacen("Permission denied: ", "", 1))?;
    Ok(Reply::value(encode::token(&token)))
}

pub(super) async fn log_in(call: &Call) -> Result<Reply, Error> {
    let body = call.body();
    let login = body.field("Auth");
    let request = LogIn {
        tenancy: acl_tenancy(call)?,
        method: login.text("AuthMethod").into(),
        credential: LoginCredential::Bearer {
            text: Secret::new(login.text("BearerToken").to_owned()),
            meta: login.string_map("Meta"),
        },
    };
    let token = call.cluster().operate(&Caller::ANONYMOUS, request).await?;
    Ok(Reply::value(encode::token(&token)))
}

pub(super) async fn log_out(call: &Call) -> Result<Reply, Error> {
    acl_tenancy(call)?;
    let secret_fingerprint =
        caller_fingerprint(call).ok_or_else(|| not_found("no valid token ID provided"))?;
    call.command(Command::Acl(AclCommand::Logout { secret_fingerprint })).await?;
    Ok(Reply::value(true))
}

pub(super) async fn authorize(call: &Call) -> Result<Reply, Error> {
    let requests = call.body().field("Requests").json().unwrap_or_default();
    let checks = check_permissions(call.cluster(), &call.caller, &requests, &acl_tenancy(call)?)?;
    Ok(Reply::value(GoValue::of(&checks)))
}

/// Reports replication as disabled, since there is only one datacenter.
pub(super) async fn replication_status(call: &Call) -> Result<Reply, Error> {
    acl_tenancy(call)?;
    Ok(Reply::value(go! { "Enabled": false }))
}
