//! Builds queries for recursors and validates their replies.

use crate::{
    Draft, Rcode, Record, RecordType, Request, Transport,
    codec::{self, HEADER_LEN, Header},
    domain_name::DomainName,
};

/// Classification of a packet from a recursor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplyKind {
    /// A usable reply: NOERROR or NXDOMAIN.
    Answer,
    /// An error reply. Another recursor may succeed.
    Failed,
    /// A packet that is not a reply to this query.
    Unrelated,
}

/// A query to send to a recursor, with a new message ID. It is either the client's forwarded packet
/// or a lookup of a CNAME target.
#[derive(Clone, PartialEq, Eq)]
pub struct RecursorQuery {
    packet: Vec<u8>,
    /// Length of the question section, in bytes.
    question_len: usize,
}

impl std::fmt::Debug for RecursorQuery {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RecursorQuery").field("bytes", &self.packet.len()).finish()
    }
}

impl RecursorQuery {
    /// Builds a forwarded query by copying the client's packet and replacing its message ID.
    /// `request` is the decoded form of `packet`.
    pub fn forward(packet: &[u8], request: &Request, id: u16) -> Self {
        let mut packet = packet.to_vec();
        set_id(&mut packet, id);
        Self { packet, question_len: request.name.wire_len() + 4 }
    }

    /// Builds a query for the addresses of a CNAME target.
    pub fn for_addresses(name: &DomainName, kind: RecordType, id: u16) -> Self {
        let packet = codec::encode_question(id, name, kind);
        Self { question_len: packet.len() - HEADER_LEN, packet }
    }

    /// Returns the encoded query.
    pub fn packet(&self) -> &[u8] {
        &self.packet
    }

    /// Classifies a packet received from the recursor. A packet whose ID or question does not match
    /// this query is unrelated.
    pub fn classify(&self, reply: &[u8]) -> ReplyKind {
        let question = HEADER_LEN..HEADER_LEN + self.question_len;
        let (Some(sent), Some(echoed)) = (self.packet.get(question.clone()), reply.get(question))
        else {
            return self.classify_header_only(reply);
        };
        if !self.is_response_with_same_id(reply) || !sent.eq_ignore_ascii_case(echoed) {
            return ReplyKind::Unrelated;
        }
        match rcode(reply) {
            0 | 3 => ReplyKind::Answer,
            _ => ReplyKind::Failed,
        }
    }

    /// Classifies a reply that is too short to contain the question. Error replies may omit the
    /// question section.
    fn classify_header_only(&self, reply: &[u8]) -> ReplyKind {
        let is_error =
            reply.len() >= HEADER_LEN && self.is_response_with_same_id(reply) && rcode(reply) != 0;
        if is_error { ReplyKind::Failed } else { ReplyKind::Unrelated }
    }

    fn is_response_with_same_id(&self, reply: &[u8]) -> bool {
        reply.get(..2) == self.packet.get(..2)
            && reply.get(2).is_some_and(|flags| flags & 0x80 != 0)
    }
}

fn rcode(reply: &[u8]) -> u8 {
    reply.get(3).map_or(0, |byte| byte & 0xf)
}

fn set_id(packet: &mut [u8], id: u16) {
    if let Some(id_bytes) = packet.get_mut(..2) {
        id_bytes.copy_from_slice(&id.to_be_bytes());
    }
}

/// Prepares a recursor's reply for the client by restoring the client's message ID. If the reply is
/// too large for the transport, an empty reply with the TC flag is returned instead.
pub fn relay_reply(request: &Request, mut reply: Vec<u8>, transport: Transport) -> Option<Vec<u8>> {
    let max_len = match transport {
        Transport::Tcp => usize::from(u16::MAX),
        Transport::Udp => request.edns.map_or(512, |edns| usize::from(edns.udp_size.max(512))),
    };
    if reply.len() <= max_len {
        set_id(&mut reply, request.id);
        return Some(reply);
    }
    let header = Header { truncated: true, recursion_available: true };
    let draft = Draft::non_authoritative(Rcode::NoError);
    codec::encode(request, header, &draft, codec::Compression::On)
}

/// Builds the SERVFAIL reply for when all recursors have failed.
pub fn servfail(request: &Request) -> Option<Vec<u8>> {
    let header = Header { truncated: false, recursion_available: true };
    codec::encode(
        request,
        header,
        &Draft::non_authoritative(Rcode::ServFail),
        codec::Compression::On,
    )
}

/// Returns the address and CNAME records in a recursor's reply. Returns an empty list if the reply
/// is malformed.
pub fn records(reply: &[u8]) -> Vec<Record> {
    codec::decode_records(reply)
}
