//! `Debug` implementations that redact secrets.

use std::fmt;

use crate::acl::{LoginRequest, LoginToken, LogoutRequest};
use crate::peerstream::replication_message::Open;
use crate::peerstream::{ExchangeSecretRequest, ExchangeSecretResponse};
use crate::service::ServiceDefinition;

/// A wrapper whose `Debug` output shows only whether a secret is set, never its value.
struct Hidden<'a>(&'a str);

impl fmt::Debug for Hidden<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_empty() { "<none>" } else { "<hidden>" })
    }
}

impl fmt::Debug for Open {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Open")
            .field("peer_id", &self.peer_id)
            .field("stream_secret_id", &Hidden(&self.stream_secret_id))
            .field("remote", &self.remote)
            .field("cluster_id", &self.cluster_id)
            .field("leader_address", &self.leader_address)
            .field("tunnel", &self.tunnel)
            .field("at_tls_port", &self.at_tls_port)
            .field("follows_addresses", &self.follows_addresses)
            .finish()
    }
}

impl fmt::Debug for ExchangeSecretRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ExchangeSecretRequest")
            .field("peer_id", &self.peer_id)
            .field("establishment_secret", &Hidden(&self.establishment_secret))
            .finish()
    }
}

impl fmt::Debug for ExchangeSecretResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ExchangeSecretResponse")
            .field("stream_secret", &Hidden(&self.stream_secret))
            .finish()
    }
}

impl fmt::Debug for ServiceDefinition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServiceDefinition")
            .field("id", &self.id)
            .field("name", &self.name)
            .field("token", &Hidden(&self.token))
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for LoginRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LoginRequest")
            .field("auth_method", &self.auth_method)
            .field("bearer_token", &Hidden(&self.bearer_token))
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for LoginToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LoginToken")
            .field("accessor_id", &self.accessor_id)
            .field("secret_id", &Hidden(&self.secret_id))
            .finish()
    }
}

impl fmt::Debug for LogoutRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LogoutRequest")
            .field("datacenter", &self.datacenter)
            .field("token", &Hidden(&self.token))
            .finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peerstream::ReplicationMessage;
    use crate::peerstream::replication_message::Payload;

    const SECRET: &str = "c0ffee00-0000-0000-0000-000000000000";

    #[test]
    fn debug_never_prints_a_secret() {
        let open = Open { stream_secret_id: SECRET.into(), ..Open::default() };
        let frame = ReplicationMessage { payload: Some(Payload::Open(open)) };
        let request =
            ExchangeSecretRequest { establishment_secret: SECRET.into(), ..Default::default() };
        let response = ExchangeSecretResponse { stream_secret: SECRET.into() };
        let sidecar = ServiceDefinition { token: SECRET.into(), ..Default::default() };
        let login = LoginRequest { bearer_token: SECRET.into(), ..Default::default() };
        let token = LoginToken { secret_id: SECRET.into(), ..Default::default() };
        let logout = LogoutRequest { token: SECRET.into(), ..Default::default() };
        for printed in [
            format!("{login:?} {token:?} {logout:?}"),
            format!("{frame:?}"),
            format!("{request:?}"),
            format!("{response:#?}"),
            format!("{sidecar:?}"),
        ] {
            assert!(!printed.contains(SECRET), "{printed}");
            assert!(printed.contains("<hidden>"), "{printed}");
        }
    }
}
