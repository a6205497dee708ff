//! Builds DNS query packets and validates their responses.

/// The record that announces EDNS (RFC 6891).
const OPT_RECORD: [u8; 11] = [0, 0, 41, 0x10, 0, 0, 0, 0, 0, 0, 0];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordType {
    A,
    Srv,
}

impl RecordType {
    const fn code(self) -> u16 {
        match self {
            Self::A => 1,
            Self::Srv => 33,
        }
    }
}

/// An encoded query and its expected number of answer records.
#[derive(Debug, Clone)]
pub struct DnsQuery {
    packet: Vec<u8>,
    kind: RecordType,
    answer_count: u16,
}

impl DnsQuery {
    /// Creates a query for `name`, whose labels must be at most 63 bytes. It advertises a 4096-byte
    /// EDNS buffer like many stub resolvers.
    pub fn new(name: &str, kind: RecordType, answer_count: u16) -> Self {
        // Recursion desired, QDCOUNT 1, ARCOUNT 1.
        let mut packet = vec![0, 0, 1, 0, 0, 1, 0, 0, 0, 0, 0, 1];
        for label in name.split('.') {
            packet.push(label.len() as u8);
            packet.extend_from_slice(label.as_bytes());
        }
        packet.push(0);
        packet.extend_from_slice(&kind.code().to_be_bytes());
        packet.extend_from_slice(&[0, 1]);
        packet.extend_from_slice(&OPT_RECORD);
        Self { packet, kind, answer_count }
    }

    /// Removes the OPT record, which limits the response to 512 bytes.
    pub(crate) fn without_edns(mut self) -> Self {
        self.packet.truncate(self.packet.len() - OPT_RECORD.len());
        self.packet[11] = 0;
        self
    }

    /// Checks that `response` has at least one answer record.
    pub(crate) fn check_not_empty(response: &[u8]) -> Result<(), String> {
        match response.get(6..8) {
            None | Some([0, 0]) => Err("the DNS response has no answer".to_owned()),
            Some(_) => Ok(()),
        }
    }

    /// Sets the message ID and returns the packet.
    pub fn with_id(&mut self, id: u16) -> &[u8] {
        self.packet[..2].copy_from_slice(&id.to_be_bytes());
        &self.packet
    }

    /// Checks the response header only: matching ID, no error, not truncated and the expected
    /// record count.
    pub fn check_response(&self, response: &[u8]) -> Result<(), String> {
        let header: &[u8; 12] =
            response.first_chunk().ok_or("the response is shorter than a DNS header")?;
        let [flags, status] = [header[2], header[3] & 0x0f];
        let answer_count = u16::from_be_bytes([header[6], header[7]]);
        if header[..2] != self.packet[..2] || flags & 0x80 == 0 {
            return Err("the response does not match the query".to_owned());
        }
        if status != 0 || flags & 0x02 != 0 || answer_count != self.answer_count {
            return Err(format!(
                "{:?}: code {status}, truncated {}, {answer_count} answers instead of {}",
                self.kind,
                flags & 0x02 != 0,
                self.answer_count
            ));
        }
        Ok(())
    }

    /// Checks that `response` contains every item of `data`. Each item is a four-byte address or a
    /// two-byte port.
    pub fn check_contains(response: &[u8], data: &[Vec<u8>]) -> Result<(), String> {
        let missing = data.iter().find(|data| {
            let with_length = [&(data.len() as u16).to_be_bytes()[..], data].concat();
            // An address is the whole RDATA of an A record, so match it together with the RDATA
            // length. A port is only part of an SRV record's RDATA, so match it alone.
            let expected = if data.len() == 4 { &with_length } else { *data };
            !response.windows(expected.len()).any(|window| window == expected)
        });
        missing.map_or(Ok(()), |data| Err(format!("the response does not contain {data:?}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn response_header(id: u16, flags: u8, code: u8, answer_count: u8) -> Vec<u8> {
        let [high, low] = id.to_be_bytes();
        vec![high, low, flags, code, 0, 1, 0, answer_count, 0, 0, 0, 0]
    }

    #[test]
    fn accepts_only_matching_complete_response() {
        let mut query = DnsQuery::new("web.service.consul", RecordType::A, 3);
        assert_eq!(query.with_id(0x1234).len(), 12 + 20 + 4 + 11);
        assert_eq!(query.check_response(&response_header(0x1234, 0x85, 0, 3)), Ok(()));
        for wrong in [
            response_header(0x1235, 0x85, 0, 3),
            response_header(0x1234, 0x05, 0, 3),
            response_header(0x1234, 0x85, 3, 3),
            response_header(0x1234, 0x87, 0, 3),
            response_header(0x1234, 0x85, 0, 2),
            vec![0x12, 0x34],
        ] {
            assert!(query.check_response(&wrong).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn matches_addresses_with_length_prefix() {
        let packet = [9, 9, 0, 4, 10, 0, 0, 1, 9];
        assert!(DnsQuery::check_contains(&packet, &[vec![10, 0, 0, 1]]).is_ok());
        assert!(DnsQuery::check_contains(&packet, &[vec![10, 0, 0, 2]]).is_err());
        assert!(DnsQuery::check_contains(&packet, &[vec![4, 10]]).is_ok());
    }
}
