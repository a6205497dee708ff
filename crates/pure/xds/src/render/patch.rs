//! Edits encoded protobuf messages, including fields that the trimmed definitions lack.

use model::envoy_extension::FieldValue;
use prost::encoding::{bytes, fixed64, string, uint64};
use wire_format::protobuf::Field;

use super::cluster::HTTP_OPTIONS;
use crate::proto::{Cluster, Message, UpstreamHttpOptions};

/// Numbers of the fields of a cluster that configure HTTP.
const HTTP1_OPTIONS: u32 = 13;
const HTTP2_OPTIONS: u32 = 14;
const PROTOCOL_SELECTION: u32 = 26;
const COMMON_HTTP_OPTIONS: u32 = 29;
const TYPED_OPTIONS: u32 = 36;
const USE_DOWNSTREAM_PROTOCOL: u64 = 1;

/// Prepares a cluster for an edit at `path`. Envoy ignores a cluster's own HTTP options if it has
/// typed ones, so an edit of the former first replaces the latter with their equivalent.
pub(super) fn prepare_cluster(cluster: &[u8], path: &[u32]) -> Option<Vec<u8>> {
    let is_http = matches!(*path.first()?, HTTP1_OPTIONS | HTTP2_OPTIONS | COMMON_HTTP_OPTIONS);
    let decoded = is_http.then(|| Cluster::decode(cluster).ok()).flatten();
    let typed = decoded.and_then(|mut it| it.typed_extension_protocol_options.remove(HTTP_OPTIONS));
    let Some(typed) = typed else { return Some(cluster.to_vec()) };
    let options = UpstreamHttpOptions::decode(typed.value).ok()?;
    let edited = set_field(cluster, &[TYPED_OPTIONS], &FieldValue::Absent)?;
    let edited = set_field(&edited, &[HTTP2_OPTIONS], &FieldValue::EmptyMessage)?;
    if options.use_downstream_protocol_config.is_none() {
        return Some(edited);
    }
    set_field(&edited, &[PROTOCOL_SELECTION], &FieldValue::Varint(USE_DOWNSTREAM_PROTOCOL))
}

/// Replaces the field at `path`, creating the messages that lead to it unless `value` is absent.
/// Returns `None` if the message is malformed or the path is empty.
pub(super) fn set_field(message: &[u8], path: &[u32], value: &FieldValue) -> Option<Vec<u8>> {
    let (&number, deeper) = path.split_first()?;
    let mut edited = Vec::with_capacity(message.len());
    let mut nested: Option<Vec<u8>> = None;
    let mut rest = message;
    while !rest.is_empty() {
        let start = rest;
        let (found, field) = Field::read(&mut rest).ok()?;
        if found != number {
            edited.extend_from_slice(start.get(..start.len() - rest.len())?);
        } else if let Field::Bytes(content) = field {
            // Concatenate all occurrences of the field, because protobuf merges the occurrences of
            // a message field into one message.
            nested.get_or_insert_default().extend_from_slice(content);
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
    use crate::proto::{Any, OutlierDetection};

    #[test]
    fn edit_of_http_options_replaces_the_typed_ones() {
        let mut cluster = Cluster::default();
        let options = Any::pack(HTTP_OPTIONS, &UpstreamHttpOptions::default());
        cluster.typed_extension_protocol_options.insert(HTTP_OPTIONS.into(), options);
        let encoded = cluster.encode_to_vec();
        assert_eq!(prepare_cluster(&encoded, &[6]).unwrap(), encoded);
        // Only an empty `http2_protocol_options` remains.
        assert_eq!(prepare_cluster(&encoded, &[29, 1, 1]).unwrap(), [(14 << 3) | 2, 0]);
    }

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
