//! Relays a write to a second baseline server over a persistent connection.

use std::sync::Arc;

use tokio::sync::Mutex;

use crate::load::{Connection, encode_request};

/// Path that receives relayed writes.
pub(super) const RELAY_PATH: &str = "/landing";

/// Approximate size of a peer stream message with 20 instances, in bytes.
const MESSAGE_BYTES: usize = 4_500;

/// Shared handle to the relay connection.
#[derive(Clone, Default)]
pub(super) struct Relay(Arc<Mutex<Option<Connection>>>);

impl Relay {
    /// Sends a message to the baseline server on `port` in the background. If sending fails, the
    /// blocked reader on that server is never woken and the benchmark case fails.
    pub(super) fn forward(&self, port: u16) {
        let relay = self.clone();
        tokio::spawn(async move {
            let mut cached = relay.0.lock().await;
            if cached.is_none() {
                *cached = Connection::open(port).await.ok();
            }
            let message = encode_request("PUT", RELAY_PATH, &"x".repeat(MESSAGE_BYTES));
            if let Some(connection) = cached.as_mut()
                && connection.exchange_with_timeout(&message).await.is_err()
            {
                *cached = None;
            }
        });
    }
}
