//! An agent client that reloads the token file when the token is rotated.

use crate::client::{Client, ClientError, Request, Response};
use crate::report::Failure;

/// A function that creates a client from the flags and environment, rereading the token file.
pub(super) type ClientFactory<'c> = &'c dyn Fn() -> Result<Client, Failure>;

pub(super) struct AgentClient<'c> {
    connect: ClientFactory<'c>,
    client: Client,
}

impl<'c> AgentClient<'c> {
    pub(super) fn new(connect: ClientFactory<'c>) -> Result<Self, Failure> {
        Ok(Self { connect, client: connect()? })
    }

    pub(super) async fn send(
        &mut self,
        request: impl Fn(&Client) -> Request<'_>,
    ) -> Result<Response, ClientError> {
        self.with_current_token(async |client| request(client).send_ok().await).await
    }

    /// Runs `send`. If the token is rejected, reloads it and retries once, so that rotating the
    /// token file does not interrupt the proxy.
    pub(super) async fn with_current_token<T>(
        &mut self,
        send: impl AsyncFn(&Client) -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        let first = send(&self.client).await;
        if !first.as_ref().is_err_and(is_auth_error) {
            return first;
        }
        let Ok(client) = (self.connect)() else { return first };
        self.client = client;
        match send(&self.client).await {
            // If the retry fails for a reason other than authentication, return the original
            // authentication error.
            Err(error) if !is_auth_error(&error) => first,
            second => second,
        }
    }
}

/// Returns `true` if the agent rejected the proxy's credentials.
pub(super) const fn is_auth_error(error: &ClientError) -> bool {
    matches!(error, ClientError::Status { code: 401 | 403, .. })
}
