//! The session that holds the lock: it ends soon after this process, if nobody renews it.

use std::time::Duration;

use serde::Deserialize;
use serde_json::json;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::client::{Client, ClientError};

/// How long the session lives at least without being renewed, in seconds.
const TTL: u64 = 15;
/// How long it counts as alive without a renewal: the server ends it after twice the TTL, and by
/// then the job must be gone.
const LONGEST: Duration = Duration::from_secs(2 * TTL - super::job::GRACE.as_secs() - 1);
/// Pause between two renewals, and how long one may take.
const BETWEEN: Duration = Duration::from_secs(TTL / 2);
/// How long its end may take.
const PARTING: Duration = Duration::from_secs(2);
/// Pause after a renewal that failed.
const PAUSE: Duration = Duration::from_secs(1);

#[derive(Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub(crate) struct Session {
    pub(crate) id: String,
}

impl Session {
    pub(crate) async fn begin(
        client: &Client,
        name: &str,
        behavior: &str,
    ) -> Result<Self, ClientError> {
        let wanted = json!({ "Name": name, "TTL": format!("{TTL}s"), "Behavior": behavior });
        client.put("/v1/session/create").json(&wanted).fetch().await
    }

    /// Renews the session for as long as it lives. Returns when the agent does not know it any
    /// more, or has not answered for so long that it must have ended: whoever watches the lock
    /// over a dead connection would not notice.
    pub(crate) async fn keep(&self, client: &Client) {
        let mut end = Instant::now() + LONGEST;
        let mut pause = BETWEEN;
        while Instant::now() < end {
            sleep(pause).await;
            let asked = Instant::now();
            let renewal = client.put(&format!("/v1/session/renew/{}", self.id)).send_ok();
            pause = match timeout_at(end.min(asked + BETWEEN), renewal).await {
                Ok(Ok(_)) => {
                    end = asked + LONGEST;
                    BETWEEN
                }
                Ok(Err(ClientError::Status { code: 404, .. })) => return,
                _ => PAUSE,
            };
        }
    }

    /// Ends it. An agent that cannot be reached does so by itself a little later.
    pub(crate) async fn end(&self, client: &Client) {
        let end = client.put(&format!("/v1/session/destroy/{}", self.id)).send();
        drop(timeout(PARTING, end).await);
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

    /// An agent that does not answer by itself, its client, and a session.
    fn parties() -> (TcpListener, Client, Session) {
        let agent = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = agent.local_addr().unwrap().to_string();
        let environment = Environment {
            variables: [("CONSUL_HTTP_ADDR".to_owned(), address)].into(),
            stdin: Box::new(std::io::empty()),
            console: Console::new(Box::new(std::io::sink()), Box::new(std::io::sink())),
            directory: PathBuf::new(),
        };
        let options = ClientOptions::resolve(&ClientFlags::default(), &environment).ok().unwrap();
        (agent, Client::new(options).ok().unwrap(), Session { id: "s".to_owned() })
    }

    #[tokio::test(start_paused = true)]
    async fn a_session_counts_as_lost_when_the_agent_is_silent() {
        let (_agent, client, session) = parties();
        let kept = timeout(Duration::from_secs(3_600), session.keep(&client));
        kept.await.expect("it is renewed for ever");
    }

    #[tokio::test(start_paused = true)]
    async fn a_session_is_lost_when_the_agent_does_not_know_it() {
        let (agent, client, session) = parties();
        // Time stands still while this runs.
        let answered = tokio::task::spawn_blocking(move || {
            let (mut stream, _) = agent.accept().unwrap();
            assert!(stream.read(&mut [0; 1024]).unwrap() > 0);
            stream.write_all(NOT_FOUND).unwrap();
            stream
        });
        let begun = Instant::now();
        let (_, ()) = tokio::join!(session.keep(&client), tokio::time::advance(BETWEEN));
        assert!(Instant::now() < begun + 2 * BETWEEN, "it is not asked for again");
        drop(answered.await);
    }
}
