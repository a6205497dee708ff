//! Audit events in Consul's format. They omit tokens, query strings and bodies, which may hold
//! secrets.

use std::net::SocketAddr;

use model::{Str, Timestamp};
use serde_json::{Value, json};
use server::Identity;
use uuid::Uuid;

use super::AuditLog;
use crate::system::wall_clock::now;

/// The token identity recorded for a request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuditIdentity {
    accessor: Str,
    description: Str,
    create_time: Option<Timestamp>,
}

/// Guard for a request in progress. Logs the completion event on drop.
#[derive(Debug)]
pub struct AuditGuard {
    log: AuditLog,
    auth: Value,
    request: Value,
    /// Response status; `None` if the client disconnected first.
    status: Option<u16>,
}

impl From<&Identity> for AuditIdentity {
    fn from(identity: &Identity) -> Self {
        let token = identity.token();
        Self {
            accessor: identity.accessor().clone(),
            description: token.map(|token| token.description.clone()).unwrap_or_default(),
            create_time: token.map(|token| token.create_time),
        }
    }
}

impl AuditLog {
    /// Logs the start of a request. `user_agent` and `host` are client-supplied.
    pub fn begin(
        &self,
        identity: &AuditIdentity,
        [method, path]: [&str; 2],
        [user_agent, host]: [&str; 2],
        remote_addr: Option<SocketAddr>,
    ) -> AuditGuard {
        let auth = json!({
            "accessor_id": identity.accessor,
            "description": identity.description,
            "create_time": identity.create_time,
        });
        let request = json!({
            "operation": method,
            "endpoint": path,
            "remote_addr": remote_addr.map(|address| address.to_string()).unwrap_or_default(),
            "user_agent": user_agent,
            "host": host,
            "request_id": Uuid::new_v4().to_string(),
        });
        let guard = AuditGuard { log: self.clone(), auth, request, status: None };
        guard.write("OperationStart");
        guard
    }
}

impl AuditGuard {
    /// Sets the response status for the completion event.
    pub const fn set_status(&mut self, status: u16) {
        self.status = Some(status);
    }

    fn write(&self, stage: &str) {
        let time = now().to_string();
        let mut payload = json!({
            "id": Uuid::new_v4().to_string(),
            "version": "1",
            "type": "HTTPEvent",
            "timestamp": time,
            "auth": self.auth,
            "request": self.request,
        });
        if let Some(status) = self.status {
            payload["response"] = json!({"status": status.to_string()});
        }
        payload["stage"] = stage.into();
        let line = json!({"created_at": time, "event_type": "audit", "payload": payload});
        self.log.write(format!("{line}\n"));
    }
}

impl Drop for AuditGuard {
    fn drop(&mut self) {
        self.write("OperationComplete");
    }
}
