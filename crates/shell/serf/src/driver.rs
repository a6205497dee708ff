//! The task that reads packets and runs the pool's timers.

use std::{net::SocketAddr, sync::Arc};

use tokio::time::{Instant, sleep_until};

use crate::shared::Shared;

/// Maximum size of a received packet. Members send at most 1,400 bytes.
const MAX_RECEIVED_LEN: usize = 4_096;
/// Maximum number of packets that are handled before a due timer, so that a flood cannot stop it.
const MAX_BATCH: usize = 1_024;

pub(crate) async fn run(shared: Arc<Shared>) {
    let mut buffer = vec![0; MAX_RECEIVED_LEN + 1];
    loop {
        let deadline = shared.schedule();
        tokio::select! {
            _ = shared.udp.readable() => {}
            () = shared.wake.notified() => {}
            () = sleep_until(deadline.unwrap_or_else(Instant::now)), if deadline.is_some() => {}
        }
        // Packets come first: after a pause, the acks that wait in the socket avert suspicions.
        for _ in 0..MAX_BATCH {
            let Ok((len, source)) = shared.udp.try_recv_from(&mut buffer) else { break };
            handle_packet(&shared, buffer.get(..len).unwrap_or_default(), source);
            tokio::task::consume_budget().await;
        }
        shared.update(gossip::Pool::tick);
    }
}

fn handle_packet(shared: &Shared, packet: &[u8], source: SocketAddr) {
    let source = SocketAddr::new(source.ip().to_canonical(), source.port());
    if let Some(Ok(nonce)) =
        packet.strip_prefix(model::join::UDP_TEST_PREFIX).map(TryInto::try_into)
    {
        let _ = shared.udp_echoes.send(nonce);
        return;
    }
    shared.options.metrics.add("memberlist.udp.received", packet.len() as f64);
    if !shared.options.config.allows(source.ip()) {
        let reason = gossip::Rejection::AddressNotAllowed(source.ip());
        return shared.warnings.warn(format_args!("dropped a packet: {reason}"));
    }
    let payload = match packet.len() {
        ..=MAX_RECEIVED_LEN => shared.envelope().open_packet(packet),
        _ => Err(gossip::codec::DecodeError::TooLarge),
    };
    let handled =
        payload.and_then(|p| shared.update(|pool, now| pool.handle_packet(&p, source, now)));
    if let Err(error) = handled {
        shared.undecryptable.record(source.ip(), error, Instant::now());
        shared.warnings.warn(format_args!("dropped a packet from {source}: {error}"));
    }
}
