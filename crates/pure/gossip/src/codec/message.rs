//! The messages of memberlist that travel in packets.

use std::{net::SocketAddr, sync::Arc};

use model::Str;

use super::{
    error::DecodeError::{self, Malformed, TooLarge},
    msgpack::{Fields, Reader, Writer},
};

pub(super) const PING: u8 = 0;
const INDIRECT_PING: u8 = 1;
pub(super) const ACK: u8 = 2;
const SUSPECT: u8 = 3;
const ALIVE: u8 = 4;
const DEAD: u8 = 5;
const COMPOUND: u8 = 7;
pub(super) const USER: u8 = 8;
const NACK: u8 = 11;

/// Maximum length of a node name, in bytes. It keeps every broadcast within one packet.
pub const MAX_NAME_LEN: usize = 255;
/// Maximum length of a member's encoded tags, in bytes.
pub const MAX_META_LEN: usize = 512;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ping {
    pub sequence: u32,
    /// The intended recipient. A member with another name does not respond.
    pub node: Str,
    /// Address for the ack. `None` stands for the source of the packet.
    pub reply_to: Option<SocketAddr>,
    pub source: Str,
}

/// A request to ping `target` and forward its ack.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IndirectPing {
    pub ping: Ping,
    pub target: SocketAddr,
    /// Asks for a nack if the target does not respond.
    pub nack: bool,
}

/// An announcement of a member. Only the member itself raises its incarnation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Alive {
    pub incarnation: u32,
    pub name: Str,
    pub address: SocketAddr,
    pub meta: Arc<[u8]>,
    /// Minimum, maximum and current version of memberlist, then of Serf.
    pub versions: [u8; 6],
}

/// A claim that `node` is suspect or dead. A member that declares itself dead has left.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Accusation {
    pub incarnation: u32,
    pub node: Str,
    pub from: Str,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    Ping(Ping),
    IndirectPing(IndirectPing),
    Ack {
        sequence: u32,
        payload: Vec<u8>,
    },
    Nack {
        sequence: u32,
    },
    Suspect(Accusation),
    Alive(Alive),
    Dead(Accusation),
    /// A Serf message.
    User(Vec<u8>),
}

impl Fields<'_> {
    pub(crate) fn name(&self, field: &str) -> Result<Str, DecodeError> {
        Some(self.text(field)?).filter(|n| n.len() <= MAX_NAME_LEN).map(Str::from).ok_or(TooLarge)
    }
}

impl Ping {
    fn read(fields: &Fields<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            sequence: fields.number("SeqNo")?,
            node: fields.name("Node")?,
            reply_to: fields.address("SourceAddr", "SourcePort")?,
            source: fields.name("SourceNode")?,
        })
    }

    fn write_source(&self, writer: Writer) -> Writer {
        (writer.number("SeqNo", self.sequence))
            .ip("SourceAddr", self.reply_to)
            .text("SourceNode", &self.source)
            .port("SourcePort", self.reply_to)
    }
}

impl Alive {
    /// Reads an announcement, whose name is in the field `name_field`.
    pub(super) fn read(fields: &Fields<'_>, name_field: &str) -> Result<Self, DecodeError> {
        let meta = Some(fields.bytes("Meta")?).filter(|meta| meta.len() <= MAX_META_LEN);
        Ok(Self {
            incarnation: fields.number("Incarnation")?,
            name: Some(fields.name(name_field)?).filter(|n| !n.is_empty()).ok_or(Malformed)?,
            address: fields.address("Addr", "Port")?.ok_or(Malformed)?,
            meta: meta.ok_or(TooLarge)?.into(),
            versions: *fields.bytes("Vsn")?.first_chunk().ok_or(Malformed)?,
        })
    }

    /// Writes the five fields that precede `State` and `Vsn`.
    pub(super) fn write(&self, writer: Writer, name_field: &str) -> Writer {
        (writer.ip("Addr", self.address))
            .number("Incarnation", self.incarnation)
            .bytes("Meta", &self.meta)
            .text(name_field, &self.name)
            .port("Port", self.address)
    }
}

impl Accusation {
    fn read(fields: &Fields<'_>) -> Result<Self, DecodeError> {
        let incarnation = fields.number("Incarnation")?;
        Ok(Self { incarnation, node: fields.name("Node")?, from: fields.name("From")? })
    }

    fn write(&self, kind: u8) -> Writer {
        (Writer::message(kind).map(3).text("From", &self.from))
            .number("Incarnation", self.incarnation)
            .text("Node", &self.node)
    }
}

impl Message {
    pub fn encode(&self) -> Vec<u8> {
        let start = |kind, fields| Writer::message(kind).map(fields);
        match self {
            Self::Ping(ping) => ping.write_source(start(PING, 5).text("Node", &ping.node)),
            Self::IndirectPing(IndirectPing { ping, target, nack }) => {
                let writer = start(INDIRECT_PING, 8).flag("Nack", *nack).text("Node", &ping.node);
                ping.write_source(writer.port("Port", *target)).ip("Target", *target)
            }
            Self::Ack { sequence, payload } if payload.is_empty() => {
                start(ACK, 2).raw("Payload").nil().number("SeqNo", *sequence)
            }
            Self::Ack { sequence, payload } => {
                start(ACK, 2).bytes("Payload", payload).number("SeqNo", *sequence)
            }
            Self::Nack { sequence } => start(NACK, 1).number("SeqNo", *sequence),
            Self::Suspect(accusation) => accusation.write(SUSPECT),
            Self::Alive(alive) => alive.write(start(ALIVE, 6), "Node").bytes("Vsn", alive.versions),
            Self::Dead(accusation) => accusation.write(DEAD),
            Self::User(body) => Writer::message(USER).append(body),
        }
        .finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let (&kind, body) = bytes.split_first().ok_or(DecodeError::Truncated)?;
        if kind == USER {
            return Ok(Self::User(body.to_vec()));
        }
        let fields = Reader::new(body).fields()?;
        Ok(match kind {
            PING => Self::Ping(Ping::read(&fields)?),
            INDIRECT_PING => Self::IndirectPing(IndirectPing {
                ping: Ping::read(&fields)?,
                target: fields.address("Target", "Port")?.ok_or(Malformed)?,
                nack: fields.flag("Nack")?,
            }),
            ACK => Self::Ack {
                sequence: fields.number("SeqNo")?,
                payload: fields.bytes("Payload")?.to_vec(),
            },
            NACK => Self::Nack { sequence: fields.number("SeqNo")? },
            SUSPECT => Self::Suspect(Accusation::read(&fields)?),
            ALIVE => Self::Alive(Alive::read(&fields, "Node")?),
            DEAD => Self::Dead(Accusation::read(&fields)?),
            _ => return Err(Malformed),
        })
    }

    /// Combines encoded messages into a packet's payload. They must fit into a packet, which keeps
    /// their number below 256.
    pub fn join(parts: &[Vec<u8>]) -> Vec<u8> {
        if let [part] = parts {
            return part.clone();
        }
        let mut payload = vec![COMPOUND, parts.len() as u8];
        payload.extend(parts.iter().flat_map(|part| (part.len() as u16).to_be_bytes()));
        parts.iter().for_each(|part| payload.extend_from_slice(part));
        payload
    }

    /// Splits a packet's payload into encoded messages.
    pub fn split(payload: &[u8]) -> Result<Vec<&[u8]>, DecodeError> {
        let [COMPOUND, count, body @ ..] = payload else { return Ok(vec![payload]) };
        let mut body = Reader::new(body);
        let mut lengths = Reader::new(body.take(2 * usize::from(*count))?);
        (0..*count).map(|_| body.take(lengths.big_endian(2)? as usize)).collect()
    }
}
