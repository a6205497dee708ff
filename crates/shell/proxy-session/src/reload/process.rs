//! The supervisor's handle to one worker.

use std::io;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::channel::{Channel, Inheritance, Message};

/// Timeout of a request that a running worker executes at once.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Time that a new process gets for its configuration, and then again for its tunnels.
const READY_TIMEOUT: Duration = Duration::from_secs(25);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Timeout of a check while callers wait for this process alone.
const SERVING_TIMEOUT: Duration = Duration::from_secs(2);

/// Dropping the handle kills a child. An error is a clause about the process, such as "it exited".
#[derive(Debug)]
pub(super) struct Process {
    channel: Channel,
    /// `None` for the worker in the supervisor's own process.
    child: Option<Child>,
}

impl Process {
    pub(super) const fn own(channel: Channel) -> Self {
        Self { channel, child: None }
    }

    pub(super) fn spawn(command: &mut Command) -> io::Result<Self> {
        let (channel, input) = Channel::pair()?;
        // Ctrl-C must reach only the supervisor, which stops the processes in order.
        let child = command.stdin(input).process_group(0).kill_on_drop(true).spawn();
        // The command's copy of the socket would hide the child's exit.
        command.stdin(Stdio::null());
        Ok(Self { channel, child: Some(child?) })
    }

    pub(super) fn id(&self) -> u32 {
        self.child.as_ref().and_then(Child::id).unwrap_or_else(std::process::id)
    }

    pub(super) async fn share(&mut self) -> Result<Inheritance, String> {
        self.request(RESPONSE_TIMEOUT, async |channel| {
            channel.send(&Message::Share).await?;
            channel.receive_inheritance().await
        })
        .await
    }

    pub(super) async fn inherit(&mut self, inheritance: Inheritance) -> Result<(), String> {
        let Inheritance { proxy_id, sockets, tunnels } = inheritance;
        self.request(READY_TIMEOUT, async |it| {
            it.send_inheritance(proxy_id, sockets, tunnels).await
        })
        .await
    }

    pub(super) async fn set_other_processes(&mut self, count: usize) -> Result<(), String> {
        self.request(RESPONSE_TIMEOUT, async |it| it.send(&Message::OtherProcesses(count)).await)
            .await
    }

    /// Changes the worker's stage.
    pub(super) async fn enter(&mut self, stage: Message) -> Result<(), String> {
        self.request(RESPONSE_TIMEOUT, async |channel| {
            channel.send(&stage).await?;
            while channel.receive().await?.0 != stage {}
            Ok(())
        })
        .await
    }

    /// Returns the reason that the worker's agent permits no reload, with the remedy.
    pub(super) async fn check_agent(&mut self) -> Result<Option<String>, String> {
        self.check(Message::CheckAgent, RESPONSE_TIMEOUT).await
    }

    pub(super) async fn wait_for_ports(&mut self) -> Result<(), String> {
        let deadline = Instant::now() + READY_TIMEOUT;
        while let Some(obstacle) = self.check(Message::CheckPorts, READY_TIMEOUT).await? {
            timeout_at(deadline, sleep(POLL_INTERVAL)).await.map_err(|_| obstacle)?;
        }
        Ok(())
    }

    /// Fails as soon as the worker stops serving, because the old one has yielded its ports.
    pub(super) async fn wait_for_tunnels(&mut self) -> Result<(), String> {
        let deadline = Instant::now() + READY_TIMEOUT;
        loop {
            if let Some(obstacle) = self.check(Message::CheckPorts, SERVING_TIMEOUT).await? {
                return Err(obstacle);
            }
            let obstacle = self.check(Message::CheckTunnels, SERVING_TIMEOUT).await?;
            let Some(obstacle) = obstacle else { return Ok(()) };
            timeout_at(deadline, sleep(POLL_INTERVAL)).await.map_err(|_| obstacle)?;
        }
    }

    async fn check(&mut self, check: Message, limit: Duration) -> Result<Option<String>, String> {
        self.request(limit, async |channel| {
            channel.send(&check).await?;
            // Skip late responses to the requests of a reload that has failed.
            loop {
                if let Message::Obstacle(obstacle) = channel.receive().await?.0 {
                    return Ok(obstacle);
                }
            }
        })
        .await
    }

    async fn request<T>(
        &mut self,
        limit: Duration,
        exchange: impl AsyncFnOnce(&Channel) -> io::Result<T>,
    ) -> Result<T, String> {
        let result = timeout(limit, exchange(&self.channel)).await;
        match result.map_err(|_| "it does not respond")? {
            Ok(value) => Ok(value),
            Err(error) => match timeout(RESPONSE_TIMEOUT, self.exited()).await {
                Ok(Some(status)) => Err(format!("it ended ({status})")),
                _ => Err(error.to_string()),
            },
        }
    }

    /// Asks the worker to drain its connections, and waits until it has ended.
    pub(super) async fn stop(&mut self) {
        // Sending fails only if it has ended already.
        let _ = self.channel.send(&Message::Stop).await;
        self.exited().await;
    }

    /// Waits until the worker has ended, and returns a child's status. This method is cancel safe.
    pub(super) async fn exited(&mut self) -> Option<ExitStatus> {
        // Discard late responses, whose sockets would otherwise stay open.
        while self.channel.receive().await.is_ok() {}
        self.child.as_mut()?.wait().await.ok()
    }
}
