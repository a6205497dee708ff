//! The messages of memberlist that travel over TCP, and their framing.

use model::Str;

use super::{
    compression::COMPRESSED,
    error::DecodeError::{self, Malformed, TooLarge, Truncated},
    message::{ACK, Alive, Message, PING, Ping, USER},
    msgpack::{Reader, Writer},
};
use crate::config::MAX_MEMBERS;

const PUSH_PULL: u8 = 6;
pub(super) const ENCRYPTED: u8 = 10;
const ERROR: u8 = 13;
pub(super) const LABEL: u8 = 244;

/// Maximum size of a stream message, before and after decompression.
pub const MAX_STREAM_LEN: usize = 20 << 20;
/// Maximum size of the map that starts an uncompressed stream message.
const MAX_HEADER_LEN: usize = 2_048;

/// A member's state in memberlist. The discriminants are those on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeState {
    Alive = 0,
    Suspect = 1,
    Dead = 2,
    Left = 3,
}

impl NodeState {
    pub const fn is_living(self) -> bool {
        matches!(self, Self::Alive | Self::Suspect)
    }
}

/// One side's complete state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PushPull {
    pub join: bool,
    /// The sender's name. Consul neither sends nor reads this field.
    pub sender: Option<Str>,
    pub nodes: Vec<(Alive, NodeState)>,
    pub serf_state: Vec<u8>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamMessage {
    PushPull(PushPull),
    Ping(Ping),
    Ack {
        sequence: u32,
    },
    /// A Serf message.
    User(Vec<u8>),
    Error {
        text: String,
        /// `true` if the recipient's node ID is in use. The recipient then appends the fix to
        /// `text`. Consul neither sends nor reads this field.
        duplicate_id: bool,
    },
}

impl StreamMessage {
    pub fn encode(&self) -> Vec<u8> {
        match self {
            Self::PushPull(state) => state.encode(),
            Self::Ping(ping) => Message::Ping(ping.clone()).encode(),
            Self::Ack { sequence } => {
                Message::Ack { sequence: *sequence, payload: Vec::new() }.encode()
            }
            Self::User(body) => {
                let header = Writer::message(USER).map(1).number("UserMsgLen", body.len() as u64);
                header.append(body).finish()
            }
            Self::Error { text, duplicate_id } => {
                let writer = Writer::message(ERROR).map(2).flag("DuplicateID", *duplicate_id);
                writer.text("Error", text).finish()
            }
        }
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let (&kind, body) = bytes.split_first().ok_or(Truncated)?;
        let mut body = Reader::new(body);
        let header = body.fields()?;
        match kind {
            PUSH_PULL => {
                let count = Some(header.number::<usize>("Nodes")?).filter(|n| *n <= MAX_MEMBERS);
                let nodes = (0..count.ok_or(TooLarge)?).map(|_| read_node(&mut body));
                Ok(Self::PushPull(PushPull {
                    join: header.flag("Join")?,
                    sender: Some(header.name("Sender")?).filter(|name| !name.is_empty()),
                    nodes: nodes.filter_map(Result::transpose).collect::<Result<_, _>>()?,
                    serf_state: body.take(header.number("UserStateLen")?)?.to_vec(),
                }))
            }
            USER => Ok(Self::User(body.take(header.number("UserMsgLen")?)?.to_vec())),
            ERROR => {
                // The text ends up in logs and HTTP responses.
                let printable = header.text("Error")?.chars().filter(|c| !c.is_control());
                let text = printable.take(1_024).collect();
                Ok(Self::Error { text, duplicate_id: header.flag("DuplicateID")? })
            }
            _ => match Message::decode(bytes)? {
                Message::Ping(ping) => Ok(Self::Ping(ping)),
                Message::Ack { sequence, .. } => Ok(Self::Ack { sequence }),
                _ => Err(Malformed),
            },
        }
    }
}

/// Returns `None` for an unusable record, so that one such member cannot block every exchange.
fn read_node(body: &mut Reader<'_>) -> Result<Option<(Alive, NodeState)>, DecodeError> {
    let fields = body.fields()?;
    let states = [NodeState::Alive, NodeState::Suspect, NodeState::Dead, NodeState::Left];
    let state = states.get(fields.number::<usize>("State")?).copied();
    Ok(Alive::read(&fields, "Name").ok().zip(state))
}

impl PushPull {
    fn encode(&self) -> Vec<u8> {
        let mut writer = (Writer::message(PUSH_PULL).map(3 + usize::from(self.sender.is_some())))
            .flag("Join", self.join)
            .number("Nodes", self.nodes.len() as u64)
            .number("UserStateLen", self.serf_state.len() as u64);
        if let Some(sender) = &self.sender {
            writer = writer.text("Sender", sender);
        }
        for (alive, state) in &self.nodes {
            writer = alive.write(writer.map(7), "Name").number("State", *state as u8);
            writer = writer.bytes("Vsn", alive.versions);
        }
        writer.append(&self.serf_state).finish()
    }
}

/// Finds the end of a stream message as its bytes arrive, in linear time. Only encrypted messages
/// have a length prefix.
#[derive(Debug, Default)]
pub struct Framer {
    /// Number of bytes scanned. It is 0 until the header is complete.
    offset: usize,
    /// Number of MessagePack values that have yet to be scanned.
    values: u64,
    /// Number of bytes that follow the values.
    trailer: usize,
}

impl Framer {
    /// Returns `true` once `received`, which grows between calls, holds a whole message.
    pub fn is_complete(&mut self, received: &[u8]) -> Result<bool, DecodeError> {
        match self.scan(received) {
            Ok(()) => Ok(true),
            Err(Truncated) if received.len() < MAX_STREAM_LEN => Ok(false),
            Err(Truncated) => Err(TooLarge),
            Err(error) => Err(error),
        }
    }

    fn scan(&mut self, received: &[u8]) -> Result<(), DecodeError> {
        if self.offset == 0 {
            *self = Self::start(received)?;
        }
        if self.trailer > MAX_STREAM_LEN {
            return Err(TooLarge);
        }
        let mut reader = Reader::new(received.get(self.offset..).ok_or(Truncated)?);
        while self.values > 0 {
            self.values = (self.values - 1).saturating_add(reader.skip_token()?);
            self.offset = received.len() - reader.rest().len();
        }
        reader.take(self.trailer).map(drop)
    }

    fn start(received: &[u8]) -> Result<Self, DecodeError> {
        let prefix = received.get(..MAX_HEADER_LEN).unwrap_or(received);
        let mut reader = Reader::new(prefix);
        let mut kind = reader.big_endian(1)? as u8;
        if kind == LABEL {
            let len = reader.big_endian(1)?;
            reader.take(len as usize)?;
            kind = reader.big_endian(1)? as u8;
        }
        let (values, trailer) = match kind {
            ENCRYPTED => (0, reader.big_endian(4)? as usize),
            COMPRESSED | PING | ACK | ERROR => (1, 0),
            PUSH_PULL | USER => match reader.fields() {
                Ok(header) if kind == USER => (0, header.number("UserMsgLen")?),
                Ok(header) => (header.number("Nodes")?, header.number("UserStateLen")?),
                Err(Truncated) if prefix.len() == MAX_HEADER_LEN => return Err(TooLarge),
                Err(error) => return Err(error),
            },
            _ => return Err(Malformed),
        };
        Ok(Self { offset: prefix.len() - reader.rest().len(), values, trailer })
    }
}
