//! Runs one process of a proxy: its session, its registration, and its metrics and profiles.

use std::cell::Cell;
use std::future::pending;
use std::num::NonZeroUsize;

use mesh::HostPort;
use proxy_session::{
    AgentClient, ClientFactory, ProxySource, Registration, Session, TokenStatus, Worker,
};

use super::{metrics, pprof};
use crate::report::Failure;
use crate::system::interrupt::Interrupt;

pub(super) struct Serving {
    pub(super) source: ProxySource,
    pub(super) registration: Option<Registration>,
    pub(super) threads: NonZeroUsize,
    pub(super) prometheus: Option<HostPort>,
    pub(super) pprof: Option<HostPort>,
}

impl Serving {
    pub(super) async fn run(
        self,
        client: ClientFactory<'_>,
        worker: Worker,
        mut interrupt: Interrupt,
    ) -> Result<(), Failure> {
        let Self { source, registration, threads, prometheus, pprof } = self;
        let handover = &worker.handover;
        let token_status = TokenStatus::default();
        let session = Session::new(&token_status, &worker);
        let counters = session.counters();
        let is_binding = Cell::new(true);
        let metrics = metrics::serve(
            prometheus.as_ref(),
            &source,
            client,
            session.counters(),
            handover,
            &is_binding,
        );

        // A signal to all processes also arrives as the supervisor's request to stop. Only a second
        // signal may skip the drain.
        let mut signals = 0;
        let mut is_stopping = false;
        let interrupted = async || {
            if std::mem::replace(&mut is_stopping, true) {
                for _ in signals..2 {
                    interrupt.wait().await;
                }
                return;
            }
            tokio::select! {
                () = interrupt.wait() => signals += 1,
                () = worker.serve(&counters, || is_binding.get()) => {}
            }
        };
        let registering = async {
            if let Some(registration) = &registration {
                let agent = AgentClient::new(client)?;
                let maintaining = registration.maintain(agent, token_status.subscribe(), &counters);
                handover.while_owner(maintaining).await;
            }
            pending::<Result<(), Failure>>().await
        };
        tokio::select! {
            result = Box::pin(session.run(client, &source, threads, interrupted)) => result?,
            result = Box::pin(metrics) => result?,
            result = pprof::serve(pprof.as_ref(), handover) => result?,
            result = registering => result?,
        }
        if let Some(registration) = registration.filter(|_| handover.stage().is_owner()) {
            // Deregister over a new connection, because the registration's connection may still
            // have a request in flight.
            registration.deregister(&*client()?).await;
        }
        Ok(())
    }
}
