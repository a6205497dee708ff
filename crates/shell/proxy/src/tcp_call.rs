//! Decides whether a relayed connection is a successful call.
//!
//! An established connection proves little, because the next proxy authorizes it and dials its own
//! next hop only afterwards. The first byte of a response decides instead. Without one, the order
//! in which the ends close tells a failure from a protocol that needs no response.

use std::{
    fmt::Display,
    pin::Pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    task::Context,
    time::Duration,
};

use mesh::ApplicationAddress;
use model::mesh::traffic::{LastError, Reason};
use tokio::time::{Instant, Sleep, sleep};

use crate::flows::{FlowStats, failure};

/// Age from which a caller's close means that it has given up. A caller that closes sooner has only
/// ended its request, and may still await the response.
const MIN_WAIT: Duration = Duration::from_millis(200);
/// Time that the next hop has to respond, or to close in turn, after a waiting caller has closed.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// Age from which a connection without any data is assumed to be an unused member of a connection
/// pool, whose end is not a failed call.
const UNUSED_AGE: Duration = Duration::from_secs(10);

/// The progress of one end of a connection.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct End {
    pub(crate) has_sent: bool,
    pub(crate) has_closed: bool,
}

/// A call whose outcome is undecided. Empty if the connection is not counted, or was counted
/// already.
#[derive(Debug, Default)]
pub(crate) struct TcpCall(Option<Box<Undecided>>);

#[derive(Debug)]
struct Undecided {
    flow: Arc<FlowStats>,
    endpoint: ApplicationAddress,
    started_at: Instant,
    latency: Duration,
    caller: End,
    close_timer: Option<Pin<Box<Sleep>>>,
}

impl Undecided {
    fn age(&self) -> Duration {
        Instant::now().duration_since(self.started_at)
    }
}

impl TcpCall {
    pub(crate) fn connected(
        flow: Option<Arc<FlowStats>>,
        endpoint: &ApplicationAddress,
        started_at: Instant,
    ) -> Self {
        Self(flow.map(|flow| {
            Box::new(Undecided {
                flow,
                endpoint: endpoint.clone(),
                started_at,
                latency: Instant::now().duration_since(started_at),
                caller: End::default(),
                close_timer: None,
            })
        }))
    }

    pub(crate) fn observe(&mut self, cx: &mut Context<'_>, caller: End, next_hop: End) {
        let Some(call) = &mut self.0 else { return };
        let had_closed = std::mem::replace(&mut call.caller, caller).has_closed;
        if next_hop.has_sent {
            call.flow.responds.store(true, Relaxed);
            call.flow.greets.store(!caller.has_sent, Relaxed);
            call.flow.record(Some(call.latency), None);
            self.0 = None;
            return;
        }
        if caller.has_closed && !had_closed && call.age() >= MIN_WAIT {
            call.close_timer = Some(Box::pin(sleep(CLOSE_TIMEOUT)));
        }
        if caller.has_closed && !caller.has_sent {
            self.cancel();
        } else if caller.has_closed && next_hop.has_closed && !call.flow.responds.load(Relaxed) {
            // Do not count the connection. Both ends have closed, but the protocol may have no
            // responses, so that proves neither success nor failure.
            self.0 = None;
        } else if let Some(timer) = &mut call.close_timer {
            if next_hop.has_closed || timer.as_mut().poll(cx).is_ready() {
                self.cancel();
            }
        } else if next_hop.has_closed {
            self.fail(Reason::Reset, "the next hop closed the connection without a response");
        }
    }

    /// Notes that the caller has gone.
    pub(crate) fn cancel(&mut self) {
        // Do not count a caller that has sent nothing: it is a health check or a probe, unless it
        // has waited for the server's greeting.
        let has_waited =
            |call: &Undecided| call.flow.greets.load(Relaxed) && call.age() >= MIN_WAIT;
        self.0.take_if(|call| !call.caller.has_sent && !has_waited(call));
        self.fail(Reason::Canceled, "the caller closed the connection before any response");
    }

    pub(crate) fn fail(&mut self, reason: Reason, detail: impl Display) {
        let Some(call) = self.0.take() else { return };
        if call.caller.has_sent || call.flow.greets.load(Relaxed) || call.age() < UNUSED_AGE {
            let endpoint = call.endpoint.to_string().into();
            call.flow.record(None, Some(LastError { endpoint, ..failure(reason, detail) }));
        }
    }
}
