//! Edits encoded protobuf messages, including fields that the trimmed definitions lack.

use model::envoy_extension::FieldValue;
use prost::encoding::{
    DecodeContext, WireType, bytes, decode_key, decode_varint, fixed64, skip_field, string, uint64,
};

/// Replaces the field at `path`, creating the messages that lead to it unless `value` is absent.
/// Returns `None` if the message is malformed or the path is empty.
pub(super) fn set_field(message: &[u8], path: &[u32], value: &FieldValue) -> Option<Vec<u8>> {
    let (&number, deeper) = path.split_first()?;
    let mut edited = Vec::with_capacity(message.len());
    let mut nested: Option<Vec<u8>> = None;
    let mut rest = message;
    while !rest.is_empty() {
        let start = rest;
        let (found, wire_type) = decode_key(&mut rest).ok()?;
        let mut content = rest;
        skip_field(wire_type, found, &mut rest, DecodeContext::default()).ok()?;
        if found != number {
            edited.extend_from_slice(start.get(..start.len() - rest.len())?);
        } else if wire_type == WireType::LengthDelimited {
            // Concatenate all occurrences of the field, because protobuf merges the occurrences of
            // a message field into one message.
            let length = usize::try_from(decode_varint(&mut content).ok()?).ok()?;
            nested.get_or_insert_default().extend_from_slice(content.get(..length)?);
        }
    }
    match value {
        FieldValue::Absent if nested.is_none() => {}
        _ if !deeper.is_empty() => {
            let nested = set_field(&nested.unwrap_or_default(), deeper, value)?;
            bytes::encode(number, &nested, &mut edited);
        }
        FieldValue::Absent => {}
        FieldValue::EmptyMessage => bytes::encode(number, &Vec::<u8>::new(), &mut edited),
        FieldValue::Varint(value) => uint64::encode(number, value, &mut edited),
        FieldValue::Double(bits) => fixed64::encode(number, bits, &mut edited),
        FieldValue::Strings(all) => string::encode_repeated(number, all, &mut edited),
    }
    Some(edited)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::{Cluster, Message, OutlierDetection};

    #[test]
    fn edit_changes_only_its_field() {
        let cluster = |outlier_detection| Cluster {
            name: "a".into(),
            outlier_detection,
            ..Cluster::default()
        };
        let detection = |consecutive_5xx, max_ejection_percent| {
            Some(OutlierDetection { consecutive_5xx, max_ejection_percent, ..Default::default() })
        };
        let both = detection(Some(5), Some(50));
        for (before, path, value, after) in [
            (both, &[19, 1, 1][..], FieldValue::Varint(0), detection(Some(0), Some(50))),
            (both, &[19, 1], FieldValue::Absent, detection(None, Some(50))),
            (both, &[19], FieldValue::EmptyMessage, detection(None, None)),
            (both, &[19], FieldValue::Absent, None),
            (None, &[19, 1], FieldValue::Absent, None),
            (None, &[19, 4, 1], FieldValue::Varint(7), detection(None, Some(7))),
        ] {
            let edited = set_field(&cluster(before).encode_to_vec(), path, &value).unwrap();
            assert_eq!(Cluster::decode(&edited[..]).unwrap(), cluster(after), "{path:?}");
        }
    }
}
