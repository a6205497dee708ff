//! Encodes DNS queries and decodes responses (RFC 1035, 2782, 6891).

use product_tests::dig::{Reply, normalize_record};

const RECORD_TYPES: [(u16, &str); 9] = [
    (1, "A"),
    (2, "NS"),
    (5, "CNAME"),
    (6, "SOA"),
    (12, "PTR"),
    (16, "TXT"),
    (28, "AAAA"),
    (33, "SRV"),
    (255, "ANY"),
];
const OPT: u16 = 41;
const RCODE_NAMES: [&str; 6] = ["NOERROR", "FORMERR", "SERVFAIL", "NXDOMAIN", "NOTIMP", "REFUSED"];
const FLAGS: [(u16, &str); 7] = [
    (0x8000, "qr"),
    (0x0400, "aa"),
    (0x0200, "tc"),
    (0x0100, "rd"),
    (0x0080, "ra"),
    (0x0020, "ad"),
    (0x0010, "cd"),
];

/// Encodes a query with dig's header bits and OPT record (1232-byte payload, client cookie).
pub(super) fn encode_query(name: &str, kind: &str) -> Result<Vec<u8>, String> {
    let number = RECORD_TYPES
        .iter()
        .find(|(_, mnemonic)| *mnemonic == kind)
        .ok_or_else(|| format!("unknown record type {kind}"))?
        .0;
    let mut bytes = vec![0x50, 0x43, 0x01, 0x20, 0, 1, 0, 0, 0, 0, 0, 1];
    for label in name.trim_end_matches('.').split('.') {
        let length = u8::try_from(label.len()).ok().filter(|length| (1..64).contains(length));
        bytes.push(length.ok_or_else(|| format!("`{label}` is not a valid DNS label"))?);
        bytes.extend_from_slice(label.as_bytes());
    }
    bytes.push(0);
    bytes.extend_from_slice(&number.to_be_bytes());
    bytes.extend_from_slice(&[0, 1]);
    bytes.extend_from_slice(&[0, 0, OPT as u8, 0x04, 0xd0, 0, 0, 0, 0, 0, 12, 0, 10, 0, 8]);
    bytes.extend_from_slice(b"a cookie");
    Ok(bytes)
}

pub(super) fn decode(bytes: &[u8]) -> Result<Reply, String> {
    let mut cursor = Cursor { bytes, offset: 0 };
    cursor.read_reply().ok_or_else(|| format!("malformed DNS response near byte {}", cursor.offset))
}

struct Cursor<'a> {
    bytes: &'a [u8],
    offset: usize,
}

impl<'a> Cursor<'a> {
    fn read_reply(&mut self) -> Option<Reply> {
        let [_id, header, questions, answers, authorities, additionals] =
            [(); 6].map(|()| self.read_u16());
        let header = header?;
        let mut reply =
            Reply { status: rcode_name(header), size: self.bytes.len(), ..Reply::default() };
        let flags = FLAGS.iter().filter(|(bit, _)| header & bit != 0);
        reply.flags = flags.map(|(_, mnemonic)| *mnemonic).collect::<Vec<_>>().join(" ");
        for _ in 0..questions? {
            let (name, kind, class) = (self.read_name()?, self.read_u16()?, self.read_u16()?);
            reply.question.push(format!("{name} {} {}", class_name(class), type_name(kind)));
        }
        reply.answer = self.read_records(answers?, &mut reply.edns)?;
        reply.authority = self.read_records(authorities?, &mut reply.edns)?;
        reply.additional = self.read_records(additionals?, &mut reply.edns)?;
        (self.offset == self.bytes.len()).then_some(reply)
    }

    fn read_records(&mut self, count: u16, edns: &mut String) -> Option<Vec<String>> {
        let mut records = Vec::new();
        for _ in 0..count {
            let (name, kind, class, ttl) =
                (self.read_name()?, self.read_u16()?, self.read_u16()?, self.read_u32()?);
            let length = usize::from(self.read_u16()?);
            let end = self.offset.checked_add(length).filter(|end| *end <= self.bytes.len())?;
            if kind == OPT {
                *edns = format!("version: {}, flags:; udp: {class}", (ttl >> 16) & 0xff);
                self.offset = end;
                continue;
            }
            let data = self.read_rdata(kind, end)?;
            let (ttl, data) = (ttl.to_string(), data);
            let mut fields = vec![name.as_str(), ttl.as_str(), class_name(class), type_name(kind)];
            fields.extend(data.iter().map(String::as_str));
            records.push(normalize_record(&fields.join(" ")));
            (self.offset == end).then_some(())?;
        }
        records.sort();
        Some(records)
    }

    fn read_rdata(&mut self, kind: u16, end: usize) -> Option<Vec<String>> {
        Some(match type_name(kind) {
            "A" => {
                vec![std::net::Ipv4Addr::from(<[u8; 4]>::try_from(self.take(4)?).ok()?).to_string()]
            }
            "AAAA" => vec![
                std::net::Ipv6Addr::from(<[u8; 16]>::try_from(self.take(16)?).ok()?).to_string(),
            ],
            "NS" | "CNAME" | "PTR" => vec![self.read_name()?],
            "SRV" => {
                let numbers = [self.read_u16()?, self.read_u16()?, self.read_u16()?]
                    .map(|number| number.to_string());
                numbers.into_iter().chain([self.read_name()?]).collect()
            }
            "SOA" => {
                let mut fields = vec![self.read_name()?, self.read_name()?];
                for _ in 0..5 {
                    fields.push(self.read_u32()?.to_string());
                }
                fields
            }
            "TXT" => {
                let mut texts = Vec::new();
                while self.offset < end {
                    let length = usize::from(*self.take(1)?.first()?);
                    texts.push(format!("\"{}\"", String::from_utf8_lossy(self.take(length)?)));
                }
                texts
            }
            _ => vec![format!("{:?}", self.take(end - self.offset)?)],
        })
    }

    /// Reads a name, including its trailing dot. Compression pointers must point backwards.
    fn read_name(&mut self) -> Option<String> {
        let mut name = String::new();
        let mut resume = None;
        loop {
            let start = self.offset;
            let length = usize::from(*self.take(1)?.first()?);
            if length >= 0xc0 {
                let low = usize::from(*self.take(1)?.first()?);
                resume.get_or_insert(self.offset);
                self.offset =
                    Some(((length & 0x3f) << 8) | low).filter(|target| *target < start)?;
            } else if length == 0 {
                self.offset = resume.unwrap_or(self.offset);
                return Some(if name.is_empty() { ".".to_owned() } else { name });
            } else {
                name.push_str(&String::from_utf8_lossy(self.take(length)?));
                name.push('.');
            }
        }
    }

    fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        let taken = self.bytes.get(self.offset..self.offset.checked_add(count)?)?;
        self.offset += count;
        Some(taken)
    }

    fn read_u16(&mut self) -> Option<u16> {
        Some(u16::from_be_bytes(self.take(2)?.try_into().ok()?))
    }

    fn read_u32(&mut self) -> Option<u32> {
        Some(u32::from_be_bytes(self.take(4)?.try_into().ok()?))
    }
}

fn rcode_name(header: u16) -> String {
    let code = usize::from(header & 0x0f);
    RCODE_NAMES.get(code).map_or_else(|| format!("RCODE{code}"), |mnemonic| (*mnemonic).to_owned())
}

fn type_name(kind: u16) -> &'static str {
    RECORD_TYPES
        .iter()
        .find(|(number, _)| *number == kind)
        .map_or("UNKNOWN", |(_, mnemonic)| mnemonic)
}

fn class_name(class: u16) -> &'static str {
    if class == 1 { "IN" } else { "OTHER" }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns an SRV response with a compressed target and a TXT record.
    fn srv_response() -> Vec<u8> {
        let mut bytes = vec![0x50, 0x43, 0x85, 0, 0, 1, 0, 1, 0, 0, 0, 2];
        bytes.extend_from_slice(b"\x01a\x06consul\x00\x00\x21\x00\x01");
        bytes.extend_from_slice(b"\xc0\x0c\x00\x21\x00\x01\x00\x00\x00\x00\x00\x0a\x00\x01\x00\x01\x23\x29\x01b\xc0\x0e");
        bytes.extend_from_slice(b"\xc0\x0c\x00\x10\x00\x01\x00\x00\x00\x05\x00\x04\x03x=1");
        bytes.extend_from_slice(b"\x00\x00\x29\x04\xd0\x00\x00\x00\x00\x00\x00");
        bytes
    }

    #[test]
    fn decodes_response_in_dig_format() {
        let reply = decode(&srv_response()).unwrap();
        assert_eq!(
            (reply.status.as_str(), reply.edns.as_str()),
            ("NOERROR", "version: 0, flags:; udp: 1232")
        );
        assert_eq!(reply.flags, "qr aa rd");
        assert_eq!(reply.question, ["a.consul. IN SRV"]);
        assert_eq!(reply.answer, ["a.consul. 0 IN SRV 1 1 9001 b.consul."]);
        assert_eq!(reply.additional, ["a.consul. 5 IN TXT \"x=1\""]);
    }

    #[test]
    fn rejects_malformed_response() {
        let complete = srv_response();
        for length in 0..complete.len() {
            assert!(decode(&complete[..length]).is_err(), "{length} bytes");
        }
        let mut looped = complete;
        looped[27] = 26;
        assert!(decode(&looped).is_err());
    }

    #[test]
    fn query_matches_what_dig_sends() {
        let question = decode(&encode_query("a.consul", "SRV").unwrap()).unwrap();
        assert_eq!(question.question, ["a.consul. IN SRV"]);
        assert_eq!(
            (question.flags, question.edns),
            ("rd ad".to_owned(), "version: 0, flags:; udp: 1232".into())
        );
        assert!(encode_query("a..b", "A").is_err());
    }
}
