//! A server with default-deny ACLs, and a client that speaks to it as a Consul agent does.

use std::io::{Read, Write};
use std::net::TcpStream;

use product_tests::agent::{Agent, AgentSpec};
use product_tests::binary::{self, Build};
use product_tests::poll::WAIT_TIMEOUT;
use product_tests::scratch::Scratch;
use rmpv::Value as Packed;
use serde_json::{Value, json};

pub(super) const DATA: u8 = 0;
pub(super) const WINDOW_UPDATE: u8 = 1;
pub(super) const SYN: u8 = 1;
pub(super) const ACK: u8 = 2;
pub(super) const FIN: u8 = 4;
pub(super) const RST: u8 = 8;

/// Starts a server with the configuration of the recordings. Its management token is `root`.
pub(super) fn start_server(hcl: &str) -> Agent {
    let mut spec = AgentSpec::new(&binary::path(Build::Plain).unwrap(), "server", "dc1");
    spec.extra_hcl = [include_str!("../../../data/consul-rpc/server.hcl"), hcl].concat();
    let mut server = Agent::start(&Scratch::new("consul-rpc").unwrap(), spec).unwrap();
    server.token = Some("root".into());
    server
}

pub(super) fn connect(server: &Agent, first_byte: u8) -> TcpStream {
    let mut socket = TcpStream::connect(server.spec.server_address()).unwrap();
    socket.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    socket.set_nodelay(true).unwrap();
    socket.write_all(&[first_byte]).unwrap();
    socket
}

pub(super) fn pack(value: &Value) -> Vec<u8> {
    rmp_serde::to_vec(value).unwrap()
}

pub(super) fn request(method: &str, body: &Value) -> Vec<u8> {
    [pack(&json!({"ServiceMethod": method, "Seq": 1})), pack(body)].concat()
}

/// Decodes the complete values at the start of `bytes`.
pub(super) fn unpack(mut bytes: &[u8]) -> Vec<Value> {
    let values = std::iter::from_fn(|| rmpv::decode::read_value(&mut bytes).ok());
    values.map(|value| to_json(&value)).collect()
}

pub(super) fn to_json(value: &Packed) -> Value {
    match (value, value.as_slice()) {
        (_, Some([1, 0, 0, 0, 0, 0, 0, 0, 0, _, _, _, _, _, _])) => Value::Null,
        (_, Some(time @ [1, 0, ..])) if time.len() == 15 => "TIME".into(),
        (_, Some(bytes)) => match (str::from_utf8(bytes), bytes) {
            (Ok(text), _) => text.into(),
            // Config entries are msgpack inside a string. A hash has 32 bytes.
            (_, [0..=9 | 0x80..=0xbf | 0xde, ..]) if bytes.len() != 32 => unpack(bytes).into(),
            _ => bytes.escape_ascii().to_string().into(),
        },
        (Packed::Array(items), _) => items.iter().map(to_json).collect(),
        (Packed::Map(fields), _) => {
            fields.iter().map(|(key, value)| (key.as_str().unwrap(), to_json(value))).collect()
        }
        (Packed::Nil, _) => Value::Null,
        (scalar, _) => scalar.to_string().parse().unwrap(),
    }
}

/// A yamux connection.
pub(crate) struct Session {
    pub(super) socket: TcpStream,
    last_stream: u32,
}

impl Session {
    pub(crate) fn new(server: &Agent) -> Self {
        Self { socket: connect(server, 4), last_stream: 1 }
    }

    pub(super) fn frame(kind: u8, flags: u8, stream: u32, data: &[u8]) -> Vec<u8> {
        let length = u32::try_from(data.len()).unwrap();
        [&[0, kind, 0, flags], &stream.to_be_bytes(), &length.to_be_bytes(), data].concat()
    }

    pub(super) fn send(&mut self, kind: u8, flags: u8, stream: u32, data: &[u8]) {
        self.socket.write_all(&Self::frame(kind, flags, stream, data)).unwrap();
    }

    /// Sends a request on a new stream.
    pub(super) fn open(&mut self, request: &[u8]) -> u32 {
        self.last_stream += 2;
        self.send(WINDOW_UPDATE, SYN, self.last_stream, &[]);
        self.send(DATA, 0, self.last_stream, request);
        self.last_stream
    }

    /// Returns the flags and the data of the stream's next frame, and skips other frames.
    pub(super) fn receive(&mut self, stream: u32) -> (u8, Vec<u8>) {
        loop {
            let mut header = [[0; 4]; 3];
            self.socket.read_exact(header.as_flattened_mut()).unwrap();
            let [[_, kind, _, flags], id, length] = header;
            let mut data =
                vec![0; if kind == DATA { u32::from_be_bytes(length) as usize } else { 0 }];
            self.socket.read_exact(&mut data).unwrap();
            if u32::from_be_bytes(id) == stream {
                return (flags, data);
            }
        }
    }

    /// Returns the header and the body of the stream's next response.
    pub(super) fn response(&mut self, stream: u32) -> [Value; 2] {
        let mut bytes = Vec::new();
        loop {
            bytes.extend(self.receive(stream).1);
            if let Ok(response) = unpack(&bytes).try_into() {
                return response;
            }
        }
    }

    pub(crate) fn call(&mut self, method: &str, body: &Value) -> Result<Value, String> {
        let stream = self.open(&request(method, body));
        let [header, body] = self.response(stream);
        match header["Error"].as_str().unwrap() {
            "" => Ok(body),
            error => Err(error.to_owned()),
        }
    }
}
