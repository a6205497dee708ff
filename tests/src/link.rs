//! An emulated link between two hosts, with a rate, a delay and packet loss.
//!
//! Each host routes the other's address to a TUN device, and threads of the test carry the packets
//! between the devices. TCP thus sees real queues and losses, also on kernels without `netem`.
//! [`Pair`] runs two peered clusters on such hosts.

mod application;
mod forward_proxy;
mod pair;
mod shape;

use std::fs::File;
use std::io::{Read, Write};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use crate::hosts::Host;
use shape::Queue;

pub use application::{Connection, Downloads, serve};
pub use forward_proxy::{ForwardProxy, prepare};
pub use pair::{Pair, Route};
pub use shape::Shape;

const MTU: usize = 1_500;

/// Attaches standard input to the device `wan`: `TUNSETIFF` with `IFF_TUN | IFF_NO_PI`. In Rust,
/// the call would need `unsafe`.
const ATTACH_DEVICE: &str = r#"python3 -c 'import fcntl, struct
fcntl.ioctl(0, 0x400454CA, struct.pack("16sH22x", b"wan", 0x1001))'"#;

/// Sends all packets between two hosts over a link, until the test's process exits. A host can have
/// one link. Skips the test if the machine has no TUN devices.
pub fn connect(one: &Host, other: &Host, shape: Shape) {
    let near = open_device(one, other);
    let far = open_device(other, one);
    forward(near.try_clone().unwrap(), far.try_clone().unwrap(), Queue::new(shape, 1));
    forward(far, near, Queue::new(shape, 2));
}

fn open_device(host: &Host, remote: &Host) -> File {
    // The device belongs to the network in which the file was opened.
    let device = host.inside(|| File::options().read(true).write(true).open("/dev/net/tun"));
    let device =
        device.unwrap_or_else(|e| project::skip(&format!("cannot open /dev/net/tun: {e}")));
    let output = host.command(ATTACH_DEVICE).stdin(device.try_clone().unwrap()).output().unwrap();
    assert!(output.status.success(), "cannot create a TUN device: {output:?}");
    host.ok(&format!(
        "ip link set dev wan mtu {MTU} up && ip route add {} dev wan src {}",
        remote.address, host.address
    ));
    device
}

fn forward(mut from: File, mut to: File, mut queue: Queue) {
    let start = Instant::now();
    let (sender, packets) = mpsc::sync_channel(1_024);
    std::thread::spawn(move || {
        let mut buffer = [0; MTU];
        while let Ok(length) = from.read(&mut buffer)
            && sender.send((buffer[..length].to_vec(), start.elapsed())).is_ok()
        {}
    });
    std::thread::spawn(move || {
        loop {
            let due = queue.next_arrival().unwrap_or(Duration::MAX);
            match packets.recv_timeout(due.saturating_sub(start.elapsed())) {
                Ok((packet, sent)) => queue.push(packet, sent),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
            while let Some(packet) = queue.pop(start.elapsed()) {
                // A device that is down loses the packet.
                drop(to.write_all(&packet));
            }
        }
    });
}
