//! A mock upstream resolver that has records only for the `example.` domain and for reverse
//! lookups.

use std::net::{Ipv4Addr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

const TYPE_A: u16 = 1;
const TYPE_CNAME: u16 = 5;
const TYPE_PTR: u16 = 12;
const TYPE_AAAA: u16 = 28;

/// TTL of the mock recursor's records, in seconds.
const TTL: u32 = 99;

/// A running mock recursor on an ephemeral port. It stops on drop.
#[derive(Debug)]
pub(super) struct Recursor {
    port: u16,
    stopping: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Recursor {
    pub(super) fn start() -> Self {
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        socket.set_read_timeout(Some(Duration::from_millis(200))).unwrap();
        let port = socket.local_addr().unwrap().port();
        let stopping = Arc::new(AtomicBool::new(false));
        let stop = Arc::clone(&stopping);
        let thread = std::thread::spawn(move || {
            let mut buffer = [0; 4_096];
            while !stop.load(Ordering::Relaxed) {
                let Ok((length, client)) = socket.recv_from(&mut buffer) else { continue };
                if let Some(reply) = build_response(&buffer[..length]) {
                    socket.send_to(&reply, client).unwrap();
                }
            }
        });
        Self { port, stopping, thread: Some(thread) }
    }

    pub(super) fn port(&self) -> u16 {
        self.port
    }
}

impl Drop for Recursor {
    fn drop(&mut self) {
        self.stopping.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            thread.join().unwrap();
        }
    }
}

/// Builds the response for a query. Record names are compression pointers to the question.
fn build_response(packet: &[u8]) -> Option<Vec<u8>> {
    let (name, end) = parse_question(packet)?;
    let kind = u16::from_be_bytes([*packet.get(end)?, *packet.get(end + 1)?]);
    let (code, records): (u8, Vec<(u16, Vec<u8>)>) = match name.as_str() {
        "unknown.example" => (3, Vec::new()),
        "refused.example" => (5, Vec::new()),
        "alias.example" => (0, vec![(TYPE_CNAME, encode_name("real.example"))]),
        "many.example" => (0, (1..=8).map(|n| (TYPE_A, vec![203, 0, 113, n])).collect()),
        _ if name.ends_with("in-addr.arpa") && kind == TYPE_PTR => {
            (0, vec![(TYPE_PTR, encode_name("some.example"))])
        }
        _ if name.ends_with(".example") && kind == TYPE_A => {
            (0, vec![(TYPE_A, vec![203, 0, 113, 5])])
        }
        _ if name.ends_with(".example") && kind == TYPE_AAAA => {
            (0, vec![(TYPE_AAAA, [&[0x20, 1, 0xd, 0xb8][..], &[0; 11], &[7]].concat())])
        }
        _ => (0, Vec::new()),
    };
    let count = u16::try_from(records.len()).ok()?.to_be_bytes();
    let mut reply = packet.get(..2)?.to_vec();
    reply.extend([0x80 | (packet.get(2)? & 1), 0x80 | code, 0, 1, count[0], count[1], 0, 0, 0, 0]);
    reply.extend(packet.get(12..end + 4)?);
    for (kind, data) in records {
        reply.extend([0xc0, 12]);
        reply.extend(kind.to_be_bytes());
        reply.extend([0, 1]);
        reply.extend(TTL.to_be_bytes());
        reply.extend(u16::try_from(data.len()).ok()?.to_be_bytes());
        reply.extend(data);
    }
    Some(reply)
}

/// Returns the lowercase query name and the offset of the query type.
fn parse_question(packet: &[u8]) -> Option<(String, usize)> {
    let (mut offset, mut labels) = (12, Vec::new());
    loop {
        let length = usize::from(*packet.get(offset)?);
        offset += 1;
        if length == 0 {
            return Some((labels.join("."), offset));
        }
        labels.push(String::from_utf8_lossy(packet.get(offset..offset + length)?).to_lowercase());
        offset += length;
    }
}

fn encode_name(name: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    for label in name.split('.') {
        bytes.push(label.len() as u8);
        bytes.extend(label.as_bytes());
    }
    bytes.push(0);
    bytes
}
