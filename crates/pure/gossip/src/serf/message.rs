//! Serf's messages, which travel inside memberlist's user messages and state exchanges.

use std::{net::SocketAddr, time::Duration};

use model::{Str, member::Member};

use super::{lamport::MAX_RECENT, tags};
use crate::{
    codec::{
        DecodeError::{self, Malformed, TooLarge},
        msgpack::{Fields, Reader, Writer},
    },
    config::MAX_MEMBERS,
    output::UserEvent,
};

const LEAVE: u8 = 0;
const JOIN: u8 = 1;
const STATE: u8 = 2;
const EVENT: u8 = 3;
const QUERY: u8 = 4;
const RESPONSE: u8 = 5;
const CONFLICT_RESPONSE: u8 = 6;
const RELAY: u8 = 9;

const ACK_FLAG: u32 = 1;
const NO_BROADCAST_FLAG: u32 = 2;

/// Maximum size of an encoded user event, in bytes.
pub(super) const MAX_EVENT_LEN: usize = 512;
/// Maximum size of any other encoded message, in bytes.
pub(super) const MAX_MESSAGE_LEN: usize = 1_024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum IntentKind {
    Join,
    Leave,
    /// A leave after which the member is forgotten.
    Prune,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Intent {
    pub(super) kind: IntentKind,
    pub(super) time: u64,
    pub(super) name: Str,
}

#[derive(Clone, PartialEq, Eq)]
pub(super) struct Query {
    pub(super) time: u64,
    pub(super) id: u32,
    pub(super) reply_to: SocketAddr,
    pub(super) source: Str,
    pub(super) filters: Vec<Vec<u8>>,
    pub(super) wants_ack: bool,
    pub(super) no_broadcast: bool,
    pub(super) relay_factor: u8,
    pub(super) timeout: Duration,
    pub(super) name: Str,
    pub(super) payload: Vec<u8>,
}

#[derive(Clone, PartialEq, Eq)]
pub(super) struct Response {
    pub(super) time: u64,
    pub(super) id: u32,
    pub(super) from: Str,
    /// `None` for an ack.
    pub(super) payload: Option<Vec<u8>>,
}

#[derive(Clone, PartialEq, Eq)]
pub(super) enum SerfMessage {
    Intent(Intent),
    Event(UserEvent),
    Query(Query),
    Response(Response),
    /// A response to forward.
    Relay {
        to: SocketAddr,
        name: Str,
        response: Response,
    },
}

impl SerfMessage {
    pub(super) fn encode(&self) -> Vec<u8> {
        let start = |kind, fields| Writer::message(kind).map(fields);
        match self {
            Self::Intent(Intent { kind: IntentKind::Join, time, name }) => {
                start(JOIN, 2).number("LTime", *time).text("Node", name)
            }
            Self::Intent(Intent { kind, time, name }) => (start(LEAVE, 3).number("LTime", *time))
                .text("Node", name)
                .flag("Prune", *kind == IntentKind::Prune),
            Self::Event(event) => (start(EVENT, 4).flag("CC", false).number("LTime", event.time))
                .text("Name", &event.name)
                .bytes("Payload", &event.payload),
            Self::Query(query) => query.write(start(QUERY, 11)),
            Self::Response(response) => response.write(Writer::message(RESPONSE)),
            Self::Relay { to, name, response } => {
                let address = start(RELAY, 2).raw("DestAddr").map(3).ip("IP", *to);
                let header = address.port("Port", *to).text("Zone", "").text("DestName", name);
                response.write(header.append(&[RESPONSE]))
            }
        }
        .finish()
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let (&kind, body) = bytes.split_first().ok_or(DecodeError::Truncated)?;
        if bytes.len() > if kind == EVENT { MAX_EVENT_LEN } else { MAX_MESSAGE_LEN } {
            return Err(TooLarge);
        }
        let mut body = Reader::new(body);
        let fields = body.fields()?;
        let time = fields.number("LTime")?;
        let intent = |kind| Ok(Self::Intent(Intent { kind, time, name: fields.name("Node")? }));
        match kind {
            JOIN => intent(IntentKind::Join),
            LEAVE if fields.flag("Prune")? => intent(IntentKind::Prune),
            LEAVE => intent(IntentKind::Leave),
            EVENT => read_event(&fields, time).map(Self::Event),
            QUERY => Query::read(&fields).map(Self::Query),
            RESPONSE => Response::read(&fields).map(Self::Response),
            RELAY if body.take(1)? == [RESPONSE] => Ok(Self::Relay {
                to: fields.get("DestAddr").fields()?.address("IP", "Port")?.ok_or(Malformed)?,
                name: fields.name("DestName")?,
                response: Response::read(&body.fields()?)?,
            }),
            _ => Err(Malformed),
        }
    }
}

fn read_event(fields: &Fields<'_>, time: u64) -> Result<UserEvent, DecodeError> {
    let name = fields.text("Name")?;
    let payload = fields.bytes("Payload")?;
    if name.len() + payload.len() > MAX_EVENT_LEN {
        return Err(TooLarge);
    }
    Ok(UserEvent { time, name: name.into(), payload: payload.to_vec() })
}

impl Query {
    fn write(&self, writer: Writer) -> Writer {
        let writer = writer.ip("Addr", self.reply_to).raw("Filters");
        let writer = match self.filters.len() {
            0 => writer.nil(),
            len => self.filters.iter().fold(writer.array(len), Writer::raw),
        };
        let flags =
            u32::from(self.wants_ack) * ACK_FLAG + u32::from(self.no_broadcast) * NO_BROADCAST_FLAG;
        (writer.number("Flags", flags).number("ID", self.id).number("LTime", self.time))
            .text("Name", &self.name)
            .bytes("Payload", &self.payload)
            .port("Port", self.reply_to)
            .number("RelayFactor", self.relay_factor)
            .text("SourceNode", &self.source)
            .number("Timeout", self.timeout.as_nanos() as u64)
    }

    fn read(fields: &Fields<'_>) -> Result<Self, DecodeError> {
        let flags: u32 = fields.number("Flags")?;
        Ok(Self {
            time: fields.number("LTime")?,
            id: fields.number("ID")?,
            reply_to: fields.address("Addr", "Port")?.ok_or(Malformed)?,
            source: fields.name("SourceNode")?,
            filters: fields.get("Filters").list(8, |filter| Ok(filter.bytes()?.to_vec()))?,
            wants_ack: flags & ACK_FLAG != 0,
            no_broadcast: flags & NO_BROADCAST_FLAG != 0,
            relay_factor: fields.number("RelayFactor")?,
            timeout: Duration::from_nanos(fields.number("Timeout")?),
            name: fields.name("Name")?,
            payload: fields.bytes("Payload")?.to_vec(),
        })
    }
}

impl Response {
    fn write(&self, writer: Writer) -> Writer {
        (writer.map(5).number("Flags", u32::from(self.payload.is_none()) * ACK_FLAG))
            .text("From", &self.from)
            .number("ID", self.id)
            .number("LTime", self.time)
            .bytes("Payload", self.payload.as_deref().unwrap_or_default())
    }

    fn read(fields: &Fields<'_>) -> Result<Self, DecodeError> {
        let is_ack = fields.number::<u32>("Flags")? & ACK_FLAG != 0;
        Ok(Self {
            time: fields.number("LTime")?,
            id: fields.number("ID")?,
            from: fields.name("From")?,
            payload: Some(fields.bytes("Payload")?.to_vec()).filter(|_| !is_ack),
        })
    }
}

/// Encodes the response to a query about the holder of a name.
pub(super) fn encode_holder(member: Option<&Member>) -> Vec<u8> {
    let writer = Writer::message(CONFLICT_RESPONSE);
    let Some(member) = member else { return writer.nil().finish() };
    let writer = (writer.map(5).ip("Addr", member.address).text("Name", &member.name))
        .port("Port", member.address)
        .number("Status", member.status as u8);
    tags::write(writer.raw("Tags"), &member.tags).finish()
}

pub(super) fn decode_holder(payload: &[u8]) -> Option<SocketAddr> {
    let [CONFLICT_RESPONSE, body @ ..] = payload else { return None };
    Reader::new(body).fields().ok()?.address("Addr", "Port").ok()?
}

/// Serf's part of a state exchange.
#[derive(Debug, Default)]
pub(super) struct SerfState<'a> {
    pub(super) member_time: u64,
    pub(super) event_time: u64,
    pub(super) query_time: u64,
    /// Time of each member's last intent.
    pub(super) intent_times: Vec<(&'a str, u64)>,
    pub(super) left: Vec<&'a str>,
    /// Recent events, ordered by time.
    pub(super) events: Vec<UserEvent>,
}

impl<'a> SerfState<'a> {
    pub(super) fn encode(&self) -> Vec<u8> {
        let groups: Vec<&[UserEvent]> = self.events.chunk_by(|a, b| a.time == b.time).collect();
        let mut writer = Writer::message(STATE).map(6).number("EventLTime", self.event_time);
        writer = writer.raw("Events").array(groups.len());
        for group in groups {
            writer = writer.map(2).raw("Events").array(group.len());
            for event in group {
                writer = writer.map(2).text("Name", &event.name).bytes("Payload", &event.payload);
            }
            writer = writer.number("LTime", group.first().map_or(0, |event| event.time));
        }
        writer = writer.number("LTime", self.member_time).raw("LeftMembers");
        writer = self.left.iter().fold(writer.array(self.left.len()), Writer::raw);
        writer = writer.number("QueryLTime", self.query_time);
        writer = writer.raw("StatusLTimes").map(self.intent_times.len());
        self.intent_times.iter().fold(writer, |w, (name, time)| w.number(name, *time)).finish()
    }

    pub(super) fn decode(bytes: &'a [u8]) -> Result<Self, DecodeError> {
        let [STATE, body @ ..] = bytes else { return Err(Malformed) };
        let fields = Reader::new(body).fields()?;
        let mut events = Vec::new();
        fields.get("Events").list(MAX_RECENT, |group| {
            let group = group.fields()?;
            let time = group.number("LTime")?;
            let read = |event: &mut Reader<'_>| Ok(read_event(&event.fields()?, time).ok());
            let group = group.get("Events").list(MAX_RECENT, read)?;
            events.extend(group.into_iter().flatten().take(MAX_RECENT - events.len()));
            Ok(())
        })?;
        events.sort_by_key(|event| event.time);
        Ok(Self {
            member_time: fields.number("LTime")?,
            event_time: fields.number("EventLTime")?,
            query_time: fields.number("QueryLTime")?,
            intent_times: fields.get("StatusLTimes").entries(MAX_MEMBERS, Reader::number)?,
            left: fields.get("LeftMembers").list(MAX_MEMBERS, Reader::text)?,
            events,
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::codec::Message;

    #[test]
    fn recorded_messages_encode_to_the_same_bytes() {
        let recording = include_str!("../../tests/data/consul-gossip.txt");
        // The last entry was not written by Consul.
        let (recording, _) = recording.rsplit_once("===").unwrap();
        let mut kinds = std::collections::BTreeSet::new();
        for line in recording.lines() {
            let Some(("hex" | "plain", text)) = line.split_once(' ') else { continue };
            let packet = hex::decode(text).unwrap();
            let payload = if packet[0] == 12 { &packet[5..] } else { &packet[..] };
            for part in Message::split(payload).unwrap() {
                let Ok(Message::User(body)) = Message::decode(part) else { continue };
                assert_eq!(SerfMessage::decode(&body).unwrap().encode(), body);
                kinds.insert(body[0]);
            }
        }
        assert_eq!(kinds, [LEAVE, JOIN, EVENT, QUERY, RESPONSE].into());
    }

    proptest! {
        #[test]
        fn damaged_state_does_not_panic(position in 0_usize..200, byte: u8, len in 0_usize..200) {
            let events = vec![UserEvent { time: 3, name: "e".into(), payload: vec![0xff] }];
            let intent_times = vec![("a", 2), ("b", 300)];
            let left = vec!["b"];
            let mut bytes = SerfState { intent_times, left, events, ..<_>::default() }.encode();
            prop_assert_eq!(&SerfState::decode(&bytes).unwrap().encode(), &bytes);
            let position = position % bytes.len();
            bytes[position] = byte;
            bytes.truncate(len);
            let _ = SerfState::decode(&bytes);
        }
    }
}
