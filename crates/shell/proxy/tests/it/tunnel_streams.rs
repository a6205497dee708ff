//! Tests of the calls inside a tunnel: their endings, and readers that stall.

use std::{sync::atomic::Ordering::SeqCst, time::Duration};

use proxy::Limits;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    task::JoinSet,
};

use crate::{
    tunnel_fixture::{Pair, assert_open, read_all, send_client_hello, wait_for_status},
    wait::{poll_until, with_timeout},
};

const WINDOW: usize = 3 << 20;

pub(crate) fn raise_file_limit() {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
}

fn reset(stream: TcpStream) {
    stream.set_zero_linger().unwrap();
}

async fn write_forever(mut stream: TcpStream) {
    let bytes = vec![7; 64 << 10];
    while stream.write_all(&bytes).await.is_ok() {}
}

async fn wait_until_idle(pair: &Pair) {
    let gateways = [&pair.hub.proxy, &pair.site];
    let is_idle = || async { gateways.iter().all(|it| it.counters.read().open == 0).then_some(()) };
    poll_until("both gateways have closed the calls", is_idle).await;
}

#[tokio::test]
async fn each_half_of_a_call_carries_several_windows_and_closes_on_its_own() {
    let pair = Pair::start().await;
    let bytes: Vec<u8> = (0..=250).collect::<Vec<u8>>().repeat(2 * WINDOW / 250);
    for is_caller_first in [true, false] {
        let (mut first, mut second) = pair.call().await;
        if !is_caller_first {
            std::mem::swap(&mut first, &mut second);
        }
        for _ in 0..2 {
            let mut received = Vec::new();
            let send = async {
                first.write_all(&bytes).await.unwrap();
                first.shutdown().await.unwrap();
            };
            let both = async { tokio::join!(send, second.read_to_end(&mut received)) };
            with_timeout("the transfer", both).await.1.unwrap();
            assert!(received == bytes);
            std::mem::swap(&mut first, &mut second);
        }
    }
    wait_until_idle(&pair).await;
}

#[tokio::test]
async fn reset_crosses_a_tunnel_after_the_data_before_it() {
    const SIZE: usize = 1 << 20;
    let pair = Pair::start().await;
    let (mut caller, mut callee) = pair.call().await;
    let sent = || pair.site.counters.read().inbound_bytes_sent;
    let total = sent() + SIZE as u64;
    callee.write_all(&vec![7; SIZE]).await.unwrap();
    let is_relayed = || async { (sent() == total).then_some(()) };
    poll_until("the response has left the application", is_relayed).await;
    reset(callee);
    assert_eq!(read_all(&mut caller).await, (SIZE, true));

    let (caller, mut callee) = pair.call().await;
    reset(caller);
    assert_eq!(read_all(&mut callee).await, (0, true));
    wait_until_idle(&pair).await;
}

#[tokio::test]
async fn lost_tunnel_resets_both_ends_of_its_calls_and_is_dialed_again() {
    let pair = Pair::start().await;
    let mut call = pair.call().await;
    assert_open(&mut call).await;
    pair.proxy.interrupt.send_replace(false);
    assert_eq!(read_all(&mut call.0).await, (0, true));
    assert_eq!(read_all(&mut call.1).await, (0, true));
    for end in [&pair.hub.proxy, &pair.site] {
        let status =
            wait_for_status(end, "new tunnels", |it| it.tunnels == 2 && it.last_error.is_some());
        let error = status.await.last_error.unwrap();
        assert_eq!((error.cause.as_str(), error.is_resolved), ("closed", true));
    }
    assert_open(&mut pair.call().await).await;
}

#[tokio::test]
async fn site_replaces_a_tunnel_that_falls_silent_and_keeps_its_call() {
    let limits = Limits { ping_interval: Duration::from_secs(600), ..Limits::default() };
    let pair = Pair::start_with(limits, usize::MAX).await;
    let mut call = pair.call().await;
    assert_open(&mut call).await;
    pair.proxy.interrupt.send_replace(true);
    let is_dialed = || async { (pair.proxy.forwarded.load(SeqCst) > 2).then_some(()) };
    poll_until("the site dials another tunnel", is_dialed).await;
    assert_eq!([&pair.hub.proxy, &pair.site].map(|it| it.counters.read().open), [1, 1]);
}

#[tokio::test]
async fn shutdown_of_either_gateway_withdraws_the_tunnel_and_lets_calls_finish() {
    for stops_hub in [true, false] {
        let limits = Limits { drain_timeout: Duration::from_secs(600), ..Limits::default() };
        let pair = Pair::start_with(limits, usize::MAX).await;
        let mut call = pair.call().await;
        let (stopping, other) =
            if stops_hub { (pair.hub.proxy, pair.site) } else { (pair.site, pair.hub.proxy) };
        drop(stopping.stop);
        wait_for_status(&other, "the other end knows", |status| status.tunnels == 0).await;
        for counters in [&stopping.counters, &other.counters] {
            assert_eq!(*counters.connected_sites().borrow(), Some([].into()));
        }
        assert_open(&mut call).await;
        call.1.write_all(b"last words").await.unwrap();
        drop(call.1);
        assert_eq!(read_all(&mut call.0).await, (10, false));
        drop(call.0);
        with_timeout("shutdown", stopping.task).await.unwrap();
    }
}

#[tokio::test]
async fn shutdown_resets_tunnelled_calls_after_the_drain_timeout() {
    let limits = Limits { drain_timeout: Duration::from_millis(50), ..Limits::default() };
    let pair = Pair::start_with(limits, usize::MAX).await;
    let mut call = pair.call().await;
    drop(pair.site.stop);
    assert_eq!(read_all(&mut call.0).await, (0, true));
    with_timeout("shutdown", pair.site.task).await.unwrap();
}

#[tokio::test]
async fn active_call_shares_a_tunnel_with_511_stalled_ones() {
    /// Number of the stalled calls that fill their window. All would need 1.5 GiB.
    const FILLED: usize = 6;
    raise_file_limit();
    let pair = Pair::start_with(Limits::default(), 1).await;
    let mut writers = JoinSet::new();
    let mut stalled = Vec::new();
    for number in 0..511 {
        let (caller, mut callee) = pair.call().await;
        stalled.push(caller);
        if number < FILLED {
            writers.spawn(write_forever(callee));
        } else {
            callee.write_all(b"unread").await.unwrap();
            stalled.push(callee);
        }
    }
    let are_full = || async {
        let [written, delivered] =
            [&pair.site, &pair.hub.proxy].map(|it| it.counters.read().inbound_bytes_sent);
        // h2 withholds its update until a third of a window has been read.
        (written >= delivered + (FILLED * WINDOW * 2 / 3) as u64).then_some(())
    };
    poll_until("the windows are full", are_full).await;
    let (mut caller, callee) = pair.call().await;
    writers.spawn(write_forever(callee));
    with_timeout("two windows", caller.read_exact(&mut vec![0; 2 * WINDOW])).await.unwrap();

    // The tunnel is full, and survives the reset of all its calls.
    let (mut excess, _) = send_client_hello(pair.hub.tunnel_port, "db").await;
    assert_eq!(read_all(&mut excess).await, (0, true));
    stalled.into_iter().chain([caller]).for_each(reset);
    wait_until_idle(&pair).await;
    assert_open(&mut pair.call().await).await;
}

#[tokio::test]
async fn site_adds_a_tunnel_when_all_are_half_full() {
    raise_file_limit();
    let pair = Pair::start().await;
    let mut calls = Vec::new();
    for _ in 0..512 {
        calls.push(pair.call().await);
    }
    pair.wait_for_tunnels(3).await;
}

#[tokio::test]
async fn stream_with_the_most_unread_data_is_reset_at_the_limit() {
    let limits = Limits { max_unread_bytes: WINDOW / 2, ..Limits::default() };
    let pair = Pair::start_with(limits, 1).await;
    let mut bystander = pair.call().await;
    let (mut caller, callee) = pair.call().await;
    with_timeout("the writer is reset", write_forever(callee)).await;
    assert!(read_all(&mut caller).await.1);
    assert_open(&mut bystander).await;
}
