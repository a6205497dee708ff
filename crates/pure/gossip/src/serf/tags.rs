//! Tags, as encoded in the metadata of a memberlist node.

use crate::{
    codec::{
        DecodeError, MAX_META_LEN,
        msgpack::{Reader, Writer},
    },
    config::Tags,
};

const MAGIC: u8 = 0xff;

/// Returns `None` if the tags exceed [`MAX_META_LEN`].
pub(super) fn encode(tags: &Tags) -> Option<Vec<u8>> {
    Some(write(Writer::message(MAGIC), tags).finish()).filter(|meta| meta.len() <= MAX_META_LEN)
}

pub(super) fn write(writer: Writer, tags: &Tags) -> Writer {
    tags.iter().fold(writer.map(tags.len()), |writer, (name, value)| writer.text(name, value))
}

pub(super) fn decode(meta: &[u8]) -> Result<Tags, DecodeError> {
    let [MAGIC, map @ ..] = meta else { return Err(DecodeError::Malformed) };
    let entries = Reader::new(map).entries(MAX_META_LEN, Reader::text)?;
    Ok(entries.into_iter().map(|(name, value)| (name.into(), value.into())).collect())
}
