//! A TTL session, which expires soon after this process stops renewing it.

use std::time::Duration;

use serde::Deserialize;
use serde_json::json;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::client::{Client, ClientError};

/// Session TTL, in seconds.
const TTL_SECS: u64 = 15;
/// Maximum time without a successful renewal. The server invalidates the session after twice the
/// TTL, and the job must have exited by then.
const RENEWAL_DEADLINE: Duration =
    Duration::from_secs(2 * TTL_SECS - super::job::KILL_GRACE_PERIOD.as_secs() - 1);
/// Interval between renewals, and the timeout of each.
const RENEW_INTERVAL: Duration = Duration::from_secs(TTL_SECS / 2);
/// Timeout for destroying the session.
const DESTROY_TIMEOUT: Duration = Duration::from_secs(2);
/// Delay after a failed renewal.
const RETRY_DELAY: Duration = Duration::from_secs(1);

#[derive(Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub(crate) struct Session {
    pub(crate) id: String,
}

impl Session {
    pub(crate) async fn create(
        client: &Client,
        name: &str,
        behavior: &str,
    ) -> Result<Self, ClientError> {
        let body = json!({ "Name": name, "TTL": format!("{TTL_SECS}s"), "Behavior": behavior });
        client.put("/v1/session/create").json(&body).fetch().await
    }

    /// Renews the session periodically, and returns when the session is lost.
    ///
    /// The session is lost if the agent reports it missing, or if no renewal succeeds within
    /// [`RENEWAL_DEADLINE`]. The deadline detects a dead connection, which the watch on the lock
    /// would not notice.
    pub(crate) async fn renew_until_lost(&self, client: &Client) {
        let mut deadline = Instant::now() + RENEWAL_DEADLINE;
        let mut delay = RENEW_INTERVAL;
        while Instant::now() < deadline {
            sleep(delay).await;
            let sent_at = Instant::now();
            let renewal = client.put(&format!("/v1/session/renew/{}", self.id)).send_ok();
            delay = match timeout_at(deadline.min(sent_at + RENEW_INTERVAL), renewal).await {
                Ok(Ok(_)) => {
                    deadline = sent_at + RENEWAL_DEADLINE;
                    RENEW_INTERVAL
                }
                Ok(Err(ClientError::Status { code: 404, .. })) => return,
                _ => RETRY_DELAY,
            };
        }
    }

    /// Destroys the session. If the agent is unreachable, the session is left to expire with its
    /// TTL.
    pub(crate) async fn destroy(&self, client: &Client) {
        let destroy = client.put(&format!("/v1/session/destroy/{}", self.id)).send();
        drop(timeout(DESTROY_TIMEOUT, destroy).await);
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::TcpListener;
    use std::path::PathBuf;

    use super::*;
    use crate::client::ClientOptions;
    use crate::client::flags::ClientFlags;
    use crate::environment::Environment;
    use crate::report::Console;

    const NOT_FOUND: &[u8] = b"HTTP/1.1 404 x\r\nContent-Length: 0\r\n\r\n";

    /// Returns a listener that stands in for an unresponsive agent, a client for it, and a session.
    fn setup_unresponsive_agent() -> (TcpListener, Client, Session) {
        let agent = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = agent.local_addr().unwrap().to_string();
        let environment = Environment {
            list_interfaces: Vec::new,
            variables: [("CONSUL_HTTP_ADDR".to_owned(), address)].into(),
            stdin: Box::new(std::io::empty()),
            console: Console::new(Box::new(std::io::sink()), Box::new(std::io::sink())),
            directory: PathBuf::new(),
        };
        let options = ClientOptions::resolve(&ClientFlags::default(), &environment).ok().unwrap();
        (agent, Client::new(options).ok().unwrap(), Session { id: "s".to_owned() })
    }

    #[tokio::test(start_paused = true)]
    async fn session_is_lost_when_agent_is_unresponsive() {
        let (_agent, client, session) = setup_unresponsive_agent();
        let renewal = timeout(Duration::from_secs(3_600), session.renew_until_lost(&client));
        renewal.await.expect("renewal should give up");
    }

    #[tokio::test(start_paused = true)]
    async fn session_is_lost_when_renewal_returns_404() {
        let (agent, client, session) = setup_unresponsive_agent();
        // Respond from a blocking task, because Tokio's paused clock does not auto-advance while
        // such a task runs.
        let responder = tokio::task::spawn_blocking(move || {
            let (mut stream, _) = agent.accept().unwrap();
            assert!(stream.read(&mut [0; 1024]).unwrap() > 0);
            stream.write_all(NOT_FOUND).unwrap();
            stream
        });
        let started = Instant::now();
        let (_, ()) =
            tokio::join!(session.renew_until_lost(&client), tokio::time::advance(RENEW_INTERVAL));
        assert!(Instant::now() < started + 2 * RENEW_INTERVAL, "a 404 should not be retried");
        drop(responder.await);
    }
}
