//! An agent client that reloads the token file when the token is rotated.

use std::fmt;

use bytes::Bytes;
use serde::de::DeserializeOwned;

use crate::errors::{ApiError, SessionError};
use crate::transport::{ApiRequest, Pending, Transport};

/// A function that creates a client, rereading the token file.
pub type ClientFactory<'c> = &'c dyn Fn() -> Result<Box<dyn Transport>, SessionError>;

/// A [`Transport`] that is replaced when the agent rejects its token.
pub struct AgentClient<'c> {
    connect: ClientFactory<'c>,
    client: Box<dyn Transport>,
}

impl fmt::Debug for AgentClient<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AgentClient")
    }
}

impl<'c> AgentClient<'c> {
    pub fn new(connect: ClientFactory<'c>) -> Result<Self, SessionError> {
        Ok(Self { connect, client: connect()? })
    }

    /// Sends a request and decodes the JSON body of its response.
    pub async fn fetch<T: DeserializeOwned>(
        &mut self,
        request: &ApiRequest<'_>,
    ) -> Result<T, ApiError> {
        let body = self.send(request).await?;
        serde_json::from_slice(&body).map_err(|error| ApiError::Decode(error.to_string()))
    }

    /// Returns the client with the token that was last accepted.
    pub(crate) fn transport(&self) -> &dyn Transport {
        &*self.client
    }

    pub(crate) async fn send(&mut self, request: &ApiRequest<'_>) -> Result<Bytes, ApiError> {
        self.with_current_token(|client| client.send(request)).await
    }

    /// Runs `send`. If the token is rejected, reloads it and retries once, so that rotating the
    /// token file does not interrupt the proxy.
    pub(crate) async fn with_current_token<T>(
        &mut self,
        send: impl Fn(&dyn Transport) -> Pending<'_, T>,
    ) -> Result<T, ApiError> {
        let first = send(&*self.client).await;
        if !first.as_ref().is_err_and(ApiError::is_auth_error) {
            return first;
        }
        let Ok(client) = (self.connect)() else { return first };
        self.client = client;
        match send(&*self.client).await {
            // If the retry fails for a reason other than authentication, return the original
            // authentication error.
            Err(error) if !error.is_auth_error() => first,
            second => second,
        }
    }
}
