//! `Login` and `Logout`.

use model::{Caller, Secret, Str, acl::fingerprint};
use server::{LogIn, LoginCredential, RpcError, Server};
use state::{AclApplyError, AclCommand, ApplyError, Command, query::AuthMethodGet};
use tonic::{Code, Status};
use wire::acl::{LoginRequest, LoginResponse, LoginToken, LogoutRequest, LogoutResponse};

use super::tenancy;
use crate::net::grpc::admission::{identify, to_status};

pub async fn log_in(server: &Server, request: LoginRequest) -> Result<LoginResponse, Status> {
    check_target(server, &request.datacenter)?;
    let tenancy = tenancy::parse(server, None, &request.partition, &request.namespace)?;
    let name = Str::from(request.auth_method);
    let method = AuthMethodGet { tenancy: tenancy.clone(), name: name.clone() };
    let credential = LoginCredential::Bearer {
        text: Secret::new(request.bearer_token),
        meta: request.meta.into_iter().map(|(key, value)| (key.into(), value.into())).collect(),
    };
    let login = LogIn { tenancy, method: name, credential };
    let token = server.cluster().operate(&Caller::ANONYMOUS, login).await;
    // Shorten the auth method's name for the errors below, because a gRPC status travels in a
    // header of limited size.
    let name: String = method.name.chars().take(128).collect();
    let token = token.map_err(|error| match error {
        RpcError::InvalidRequest(reason) => Status::unauthenticated(reason),
        RpcError::PermissionDenied(_) if server.store().query(&method).is_none() => {
            Status::invalid_argument(format!("auth method {name:?} not found"))
        }
        RpcError::Rejected(ApplyError::Acl(AclApplyError::NoPermissions)) => {
            Status::permission_denied(format!(
                "Permission denied: no binding rule of auth method {name:?} grants this identity \
                 anything; check `consul acl binding-rule list`"
            ))
        }
        error => to_status(error),
    })?;
    let accessor_id = token.accessor_id.to_string();
    let secret_id = token.secret_id.expose().clone();
    Ok(LoginResponse { token: Some(LoginToken { accessor_id, secret_id }) })
}

/// Deletes a token that a login created. An unknown token succeeds, because the Kubernetes
/// controller also deletes the tokens of pods that have ended.
pub async fn log_out(server: &Server, request: LogoutRequest) -> Result<LogoutResponse, Status> {
    check_target(server, &request.datacenter)?;
    if request.token.is_empty() {
        return Err(Status::invalid_argument("token is required"));
    }
    let logout = AclCommand::Logout { secret_fingerprint: fingerprint(&request.token) };
    let caller = Caller::Client(Some(Secret::new(request.token)));
    let cluster = server.cluster();
    // Resolve the token first, so that the logout of an unknown token causes no Raft write.
    if let Err(status) = identify(&cluster, &caller).await {
        let is_unknown = status.code() == Code::Unauthenticated;
        return if is_unknown { Ok(LogoutResponse {}) } else { Err(status) };
    }
    match cluster.command(&caller, Command::Acl(logout)).await {
        Ok(_)
        | Err(
            RpcError::TokenNotFound { .. }
            | RpcError::Rejected(ApplyError::Acl(AclApplyError::NotFound)),
        ) => Ok(LogoutResponse {}),
        Err(error) => Err(to_status(error)),
    }
}

fn check_target(server: &Server, datacenter: &str) -> Result<(), Status> {
    let options = server.options();
    if !options.acl.enabled {
        return Err(Status::failed_precondition("ACL support disabled"));
    }
    let own = &options.datacenter;
    if datacenter.is_empty() || datacenter.eq_ignore_ascii_case(own) {
        return Ok(());
    }
    Err(Status::invalid_argument(format!("No path to datacenter; this server serves only {own:?}")))
}
