//! Streams over h2 and a slow link that buffers, in virtual time.

use std::time::Duration;

use http::{Request, Response};
use mesh::flow_control::Ping;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, DuplexStream, copy, duplex, sink, split},
    sync::mpsc,
    time::{Instant, sleep, timeout},
};

use super::*;
use crate::{
    shared_link::LinkIo,
    stats::{Counter, Gauge},
};

/// Returns the ends of a link that carries 500 kB/s from the first to the second.
fn slow_link(tasks: &TaskTracker) -> [DuplexStream; 2] {
    let (first, near) = duplex(8 << 20);
    let (second, far) = duplex(8 << 20);
    let (mut from_first, mut to_first) = split(near);
    let (mut from_second, mut to_second) = split(far);
    tasks.spawn(async move { copy(&mut from_second, &mut to_first).await });
    tasks.spawn(async move {
        let mut packet = [0; 1_000];
        while let Ok(length @ 1..) = from_first.read(&mut packet).await {
            sleep(Duration::from_millis(2)).await;
            to_second.write_all(&packet[..length]).await.unwrap();
        }
    });
    [first, second]
}

/// Returns the client's and the server's end of each stream. Without `wraps_client`, h2 handles
/// the client's pings, as in 0.5.0. The server starts a graceful shutdown after the last stream.
async fn open(
    [client, server]: [DuplexStream; 2],
    wraps_client: bool,
    count: usize,
    tasks: &TaskTracker,
) -> Vec<[TunnelStream; 2]> {
    let links = [SharedLink::new(), SharedLink::new()];
    let server = LinkIo::new(server, &links[1]);
    let (accepted, mut halves) = mpsc::channel(1);
    tasks.spawn(async move {
        let mut builder = h2::server::Builder::new();
        builder.initial_window_size(1 << 20).initial_connection_window_size(1 << 30);
        let mut connection = builder.handshake::<_, Chunk>(server).await.unwrap();
        for _ in 0..count {
            let (request, mut respond) = connection.accept().await.unwrap().unwrap();
            let send = respond.send_response(Response::new(()), false).unwrap();
            accepted.send((send, Receiving::Body(request.into_body()))).await.unwrap();
        }
        connection.graceful_shutdown();
        connection.accept().await;
    });
    let mut builder = h2::client::Builder::new();
    builder.initial_window_size(1 << 20).initial_connection_window_size(1 << 30);
    let sender = if wraps_client {
        let (sender, connection) = builder.handshake(LinkIo::new(client, &links[0])).await.unwrap();
        tasks.spawn(connection);
        sender
    } else {
        let (sender, connection) = builder.handshake(client).await.unwrap();
        tasks.spawn(connection);
        sender
    };
    let budget = UnreadBudget::new(usize::MAX);
    let start = |halves, link| {
        let slot = Gauge::default().acquire(None).unwrap();
        TunnelStream::start(halves, link, slot, 0, &budget, tasks)
    };
    let mut streams = Vec::new();
    for _ in 0..count {
        let request = Request::connect("tunnel:443").body(()).unwrap();
        let (response, send) = sender.clone().send_request(request, false).unwrap();
        let client = start((send, Receiving::Response(response)), &links[0]);
        streams.push([client, start(halves.recv().await.unwrap(), &links[1])]);
    }
    streams
}

#[tokio::test(start_paused = true)]
async fn small_call_overtakes_downloads_that_share_a_slow_link_with_a_stalled_one() {
    for (sender, wraps_client) in [(0, true), (1, true), (1, false)] {
        let tasks = TaskTracker::new();
        let mut ends = slow_link(&tasks);
        ends.rotate_left(sender);
        let mut streams = open(ends, wraps_client, 6, &tasks).await;
        streams.iter_mut().for_each(|ends| ends.rotate_left(sender));
        let [mut caller, mut callee] = streams.remove(0);
        let [mut stalled, _unread] = streams.remove(0);
        let filling = timeout(Duration::from_secs(5), stalled.write_all(&vec![7; 2 << 20])).await;
        assert!(filling.is_err());
        let received = Arc::<[Counter; 4]>::default();
        for (index, [mut writer, mut reader]) in streams.into_iter().enumerate() {
            let received = Arc::clone(&received);
            tasks.spawn(async move { writer.write_all(&vec![7; 1 << 20]).await });
            tasks.spawn(async move {
                while let Ok(length @ 1..) = reader.read(&mut [0; 4_096]).await {
                    received[index].add(length);
                }
            });
        }
        let started_at = Instant::now();
        while Instant::now() - started_at < Duration::from_secs(4) {
            caller.write_u8(1).await.unwrap();
            timeout(Duration::from_millis(200), callee.read_u8()).await.unwrap().unwrap();
        }
        assert!(received.iter().all(|it| it.get() >= 400_000), "{received:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn busy_ends_finish_and_shut_down_through_a_tiny_buffer() {
    let tasks = TaskTracker::new();
    let ends = open(duplex(31).into(), true, 1, &tasks).await.remove(0);
    let transfers = ends.map(|end| async move {
        let (mut reader, mut writer) = split(end);
        let writing = async {
            writer.write_all(&vec![7; 300_000]).await.unwrap();
            writer.shutdown().await.unwrap();
        };
        let mut sink = sink();
        assert_eq!(tokio::join!(writing, copy(&mut reader, &mut sink)).1.unwrap(), 300_000);
    });
    let [first, second] = transfers;
    tasks.close();
    let all = async { tokio::join!(first, second, tasks.wait()) };
    timeout(Duration::from_secs(60), all).await.unwrap();
}

#[tokio::test]
async fn only_one_unexpected_acknowledgement_reaches_h2() {
    let (near, mut far) = duplex(64);
    let mut io = LinkIo::new(near, &SharedLink::new());
    let ack = Ping { is_ack: true, payload: 7 }.to_bytes();
    let mut frame = [0; 17];
    for expected in [1, 0, 0] {
        far.write_all(&ack).await.unwrap();
        let mut count = 0;
        while io.read_exact(&mut frame).now_or_never().is_some() {
            count += usize::from(frame == ack);
        }
        assert_eq!(count, expected);
    }
}
