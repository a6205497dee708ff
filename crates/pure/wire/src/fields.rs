//! Iterates over the fields of an encoded message without decoding it.
//!
//! Callers use this to apply limits to untrusted input one element at a time. Decoding a whole
//! message at once is risky, because two bytes on the wire can expand to hundreds of bytes in
//! memory.

use prost::encoding::{WireType, encode_key, encode_varint};
use wire_format::protobuf::Field;
pub use wire_format::protobuf::Malformed;

/// Iterates over the length-delimited fields (bytes, strings and messages), yielding their number
/// and content. Numeric fields are skipped. Iteration ends after the first error.
pub fn fields(mut message: &[u8]) -> impl Iterator<Item = Result<(u32, &[u8]), Malformed>> + Clone {
    std::iter::from_fn(move || {
        while !message.is_empty() {
            match Field::read(&mut message) {
                Ok((number, Field::Bytes(content))) => return Some(Ok((number, content))),
                Ok(_) => {}
                Err(error) => {
                    message = &[];
                    return Some(Err(error));
                }
            }
        }
        None
    })
}

/// Appends a length-delimited field with already encoded `content`.
pub fn put_field(message: &mut Vec<u8>, number: u32, content: &[u8]) {
    encode_key(number, WireType::LengthDelimited, message);
    encode_varint(content.len() as u64, message);
    message.extend_from_slice(content);
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use prost::Message;

    use super::*;
    use crate::peerstream::ExportedServiceList;
    use crate::peerstream::replication_message::Response;

    #[test]
    fn skips_numeric_fields_and_rejects_truncated_input() {
        let response = Response {
            nonce: "1".into(),
            resource_id: "web".into(),
            operation: 300,
            ..Response::default()
        };
        let bytes = response.encode_to_vec();
        let read: Vec<_> = fields(&bytes).map(|field| field.expect("sound")).collect();
        assert_eq!(read, [(1, &b"1"[..]), (3, &b"web"[..])]);
        for length in 1..bytes.len() {
            let is_cut = fields(&bytes[..length]).any(|field| field.is_err());
            assert_eq!(is_cut, Response::decode(&bytes[..length]).is_err(), "{length}");
        }
        // Invalid inputs: field number 0, the deprecated group wire type, and an unterminated
        // varint.
        for bad in [&[0x02, 0][..], &[0x0b, 0x0c], &[0xff; 11]] {
            assert_eq!(fields(bad).collect::<Vec<_>>(), [Err(Malformed)], "{bad:?}");
        }
    }

    proptest! {
        /// Checks that the field iterator and `prost` yield the same values for every input that
        /// both accept.
        #[test]
        fn agrees_with_prost(bytes in proptest::collection::vec(any::<u8>(), 0..60)) {
            let read: Result<Vec<_>, _> = fields(&bytes).collect();
            if let (Ok(list), Ok(read)) = (ExportedServiceList::decode(&bytes[..]), read) {
                let texts = read.iter().filter(|(number, _)| *number == 1);
                let texts: Vec<&[u8]> = texts.map(|(_, content)| *content).collect();
                let expected: Vec<&[u8]> = list.services.iter().map(String::as_bytes).collect();
                prop_assert_eq!(texts, expected);
            }
        }

        #[test]
        fn string_fields_round_trip(services in proptest::collection::vec("\\PC{0,8}", 0..20)) {
            let bytes = ExportedServiceList { services: services.clone() }.encode_to_vec();
            let read: Result<Vec<_>, _> = fields(&bytes).collect();
            let expected: Vec<_> = services.iter().map(|name| (1, name.as_bytes())).collect();
            prop_assert_eq!(read, Ok(expected));
            let mut written = Vec::new();
            services.iter().for_each(|name| put_field(&mut written, 1, name.as_bytes()));
            prop_assert_eq!(written, bytes);
        }
    }
}
