//! Chooses or creates the token with which a sidecar runs.

use model::Secret;
use model::join::split_service;
use serde_json::{Value, json};
use syntax::shell::quoted;
use troubleshoot::commands::tenancy_flag;

use super::local_node::LocalNode;
use crate::client::flags::ClientFlags;
use crate::client::{self, Client, ClientError, flag_or_env};
use crate::environment::Environment;
use crate::host::{InstalledSidecar, SavedTokens};
use crate::outcome::Outcome;
use crate::report::{Failure, ResultExt};
use crate::subcommand::Invocation;

/// The use that the command can make of a token.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    AclsDisabled,
    /// The token can create other tokens, so it is too powerful to give to a proxy.
    Operator,
    Service,
    Insufficient,
    /// The token was deleted, has expired, or is of another cluster.
    Rejected,
}

impl Access {
    pub(super) async fn of(client: &Client, name: &str) -> Result<Self, Failure> {
        const CONTEXT: &str = "Error checking the token";
        match client.get("/v1/acl/token/self").send().await {
            Ok(response) if response.status == 401 => return Ok(Self::AclsDisabled),
            Ok(_) => {}
            Err(ClientError::Transport { reason, .. }) => {
                let cause = reason.split(';').next().unwrap_or_default();
                return Err(Failure::new(format!(
                    "The local agent does not respond ({cause}); start it with `consul cluster \
                     init` or `consul cluster join`, or set -http-addr"
                )));
            }
            Err(error) => return Err(error).context(CONTEXT),
        }
        let write = |name: &str| json!({"Resource": "service", "Segment": name, "Access": "write"});
        let sidecar = write(&super::registration::sidecar_id(name));
        let body = json!([{"Resource": "acl", "Access": "write"}, write(name), sidecar]);
        let request = client.post("/v1/internal/acl/authorize").json(&body);
        let results: [Value; 3] = match request.fetch().await {
            Err(ClientError::Status { code: 403, .. }) => return Ok(Self::Rejected),
            result => result.context(CONTEXT)?,
        };
        Ok(match results.map(|result| result["Allow"].as_bool()) {
            [Some(true), ..] => Self::Operator,
            [Some(false), Some(true), Some(true)] => Self::Service,
            _ => Self::Insufficient,
        })
    }
}

pub(super) struct ServiceToken {
    /// Flags that select the sidecar's token. If a dry run has not created that token, they select
    /// the operator's.
    pub(super) flags: ClientFlags,
    /// `true` if a dry run has not created the token.
    pub(super) is_planned: bool,
}

/// Returns `http` with `token` in place of the operator's.
pub(super) fn with_token(http: &ClientFlags, token: Option<&Secret<String>>) -> ClientFlags {
    let token = token.map(|token| token.expose().clone());
    ClientFlags { token, token_file: None, ignores_saved_token: true, ..http.clone() }
}

/// Returns `true` if `http` addresses this host's agent, or the one that `sidecar` uses.
pub(super) fn may_send_installed_token(
    sidecar: &InstalledSidecar,
    http: &ClientFlags,
    environment: &Environment,
) -> Result<bool, Failure> {
    let address = flag_or_env(&http.address, environment, "CONSUL_HTTP_ADDR");
    Ok(http.may_send_service_tokens(environment)
        || address.is_some() && sidecar.argument("http-addr")? == address)
}

/// Returns the tokens that were created at the address of `http`, unless that is this host's agent.
pub(super) fn tokens_of_other_address(
    tokens: &SavedTokens,
    http: &ClientFlags,
    environment: &Environment,
) -> Option<SavedTokens> {
    let address = flag_or_env(&http.address, environment, "CONSUL_HTTP_ADDR").unwrap_or_default();
    (!http.may_send_service_tokens(environment)).then(|| tokens.for_address(&address))
}

/// Returns the error for a token in the file `path` that was not sent to another address.
pub(super) fn withheld(path: &str) -> Failure {
    Failure::new(format!(
        "The saved token is sent only to the loopback HTTP port of this host's running agent, and \
         nothing was changed; start the agent or correct -http-addr, or add -token-file {}",
        quoted(path)
    ))
}

impl ServiceToken {
    /// Chooses the sidecar's token: a given token of the service, or else the saved one, or else a
    /// new one. With `takes_join_token`, the remedy for a missing token is `-join-token`.
    pub(super) async fn obtain(
        service: &str,
        http: &ClientFlags,
        takes_join_token: bool,
        call: &Invocation<'_>,
        outcome: &mut Outcome,
    ) -> Result<Self, Failure> {
        let name = split_service(service).1;
        let select = |token, token_file| Self {
            flags: ClientFlags { token, token_file, ignores_saved_token: true, ..http.clone() },
            is_planned: false,
        };
        let operator = call.client(http)?;
        let missing = async |cause: &str| {
            let partition = Box::pin(operator.partition()).await.ok();
            missing(cause, service, partition.as_deref(), takes_join_token)
        };
        let access = Access::of(&operator, name).await?;
        let given = client::token(http, call.environment).context("Error reading the token")?;
        match (access, &given) {
            (Access::AclsDisabled, _) => return Ok(select(None, None)),
            (Access::Service, Some(_)) => {
                // Keep the file that supplied the token, so that the token can be rotated in it.
                let file =
                    flag_or_env(&http.token_file, call.environment, "CONSUL_HTTP_TOKEN_FILE");
                let from_file = select(given.clone(), file);
                let is_same =
                    client::token(&from_file.flags, call.environment) == Ok(given.clone());
                return Ok(if is_same { from_file } else { select(given, None) });
            }
            (Access::Insufficient, Some(_)) => {
                let cause = format!("The given token lacks service:write on {name} or its sidecar");
                if http.namespace.is_none()
                    && let Some(namespace) = Box::pin(operator.token_namespace()).await
                {
                    // The token cannot supply it, because `connect uninstall` reads the same name
                    // with the host's token, and would remove the default namespace's service.
                    return Err(Failure::new(format!(
                        "{cause} in the default namespace; for the token's, write {namespace}/{name}"
                    )));
                }
                return Err(missing(&cause).await);
            }
            (Access::Rejected, Some(_)) => {
                return Err(missing("The cluster does not know the given token").await);
            }
            _ => {}
        }

        let mut tokens = SavedTokens::locate(call.environment)?;
        if let Some(other) = tokens_of_other_address(&tokens, http, call.environment) {
            let has_own = access == Access::Operator || other.service(service)?.is_some();
            if !has_own && tokens.service(service)?.is_some() {
                return Err(withheld(&tokens.service_path(service).display().to_string()));
            }
            tokens = other;
        }
        let path = tokens.service_path(service).display().to_string();
        let saved = select(None, Some(path.clone()));
        let step = format!("Save a token for {service} in {path}");
        outcome.field("TokenFile", &*path);
        let cause = if tokens.service(service)?.is_some() {
            match Access::of(&call.client(&saved.flags)?, name).await? {
                Access::Service | Access::AclsDisabled => {
                    outcome.step(false, step);
                    return Ok(saved);
                }
                Access::Operator => {
                    return Err(Failure::new(format!(
                        "The token in {path} has acl:write, which a sidecar must not hold; move \
                         the file away, and pass it with -token-file to create the service's token"
                    )));
                }
                Access::Insufficient => {
                    format!("The token in {path} lacks service:write on {name}")
                }
                Access::Rejected => format!("The token in {path} was deleted or has expired"),
            }
        } else if let others @ [_, ..] = tokens.services().as_slice() {
            format!(
                "No token for {service} is saved on this host, only for {}. Check the name and the \
                 host.\nIf both are right, {service} needs a token",
                others.join(", ")
            )
        } else {
            format!(
                "No token for {service} is saved in {path}: this host's join token did not name \
                 the service, or another user ran the join"
            )
        };
        match access {
            Access::Operator => {}
            // No token is needed, because the default policy or the agent's default token already
            // grants access to the service.
            Access::Service if !operator.has_token() => return Ok(select(None, None)),
            _ => return Err(missing(&cause).await),
        }
        let node = LocalNode::read(&operator).await?;
        if !outcome.step(true, step) {
            return Ok(Self {
                flags: ClientFlags { partition: Some(node.partition), ..http.clone() },
                is_planned: true,
            });
        }
        tokens.save_service(service, &node.create_token(&operator, service).await?)?;
        Ok(saved)
    }
}

fn missing(cause: &str, service: &str, partition: Option<&str>, takes_join_token: bool) -> Failure {
    let flag = partition.map(|name| tenancy_flag("partition", name)).unwrap_or_default();
    let caveat = if partition.is_some() { "" } else { ", with -partition if this agent is in one" };
    if takes_join_token {
        return Failure::new(format!(
            "{cause}. On a server, run this{caveat}:\n  consul cluster token create -service \
             {service}{flag}\n\
             Then repeat this command with -join-token and the token that it prints."
        ));
    }
    let (namespace, name) = split_service(service);
    Failure::new(format!(
        "{cause}. On the host that has the management token, run this{caveat}:\n  consul acl \
         token create -service-identity {name} -namespace {namespace}{flag}\n\
         Then write its SecretID to a file here, and repeat this command with -token-file FILE."
    ))
}
