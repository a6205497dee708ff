//! Incremental decoding of a peer's service lists.
//!
//! The protocol resends the whole list whenever a name is added or removed, so each payload is
//! compared with the previous one and only the differing entries are parsed.

use model::QualifiedName;

use super::{ImportError, MAX_LIST_NAMES, MAX_NAME_LEN, imported_name, repeated_entries};
use crate::PeerList;

/// Decoder for the successive service lists of one stream.
#[derive(Debug, Default)]
pub struct ListReader {
    /// The previous encoded ExportedServiceList; empty if it was invalid.
    payload: Vec<u8>,
    /// Names decoded from `payload`.
    list: PeerList,
}

impl ListReader {
    /// Decodes the names in an encoded `ExportedServiceList`.
    ///
    /// The previous and the new payload are compared in a single merge pass, which assumes that the
    /// exporter sorted its list. Unsorted input gives the same result, but causes more removals and
    /// re-insertions.
    ///
    /// # Errors
    /// Fails if the payload is malformed, if a name is empty, too long or not UTF-8, or if there
    /// are too many names. The previous list is then discarded. Otherwise a peer could force a scan
    /// of a long previous list with every short invalid list that it sends.
    pub fn read(&mut self, payload: &[u8]) -> Result<PeerList, ImportError> {
        let Self { payload: previous, mut list } = std::mem::take(self);
        let mut previous = repeated_entries(&previous).flatten().enumerate().peekable();
        for (entry, bytes) in repeated_entries(payload).enumerate() {
            if entry == MAX_LIST_NAMES {
                return Err(ImportError::TooManyNames { limit: MAX_LIST_NAMES });
            }
            let bytes = bytes?;
            while let Some((entry, removed)) = previous.next_if(|(_, old)| *old < bytes) {
                list.remove(parse_listed_name(entry, removed)?);
            }
            if previous.next_if(|(_, old)| *old == bytes).is_none() {
                list.insert(parse_listed_name(entry, bytes)?);
            }
        }
        for (entry, removed) in previous {
            list.remove(parse_listed_name(entry, removed)?);
        }
        *self = Self { payload: payload.to_vec(), list: list.clone() };
        Ok(list)
    }
}

/// Parses the name at index `entry` of a list.
fn parse_listed_name(entry: usize, bytes: &[u8]) -> Result<QualifiedName, ImportError> {
    let text = std::str::from_utf8(bytes).map_err(|_| ImportError::Malformed)?;
    if text.len() > MAX_NAME_LEN {
        return Err(ImportError::NameTooLong {
            field: format!("Services[{entry}]"),
            limit: MAX_NAME_LEN,
        });
    }
    let name = imported_name(text);
    if name.name.is_empty() {
        return Err(ImportError::EmptyListedName { entry });
    }
    Ok(name)
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeSet, sync::Arc};

    use model::Str;
    use proptest::{collection::vec, prelude::*};
    use wire::{Message, peerstream::ExportedServiceList};

    use super::*;

    fn read(reader: &mut ListReader, services: Vec<String>) -> Option<Vec<Str>> {
        reader
            .read(&ExportedServiceList { services }.encode_to_vec())
            .ok()
            .map(|list| list.display_names())
    }

    #[test]
    fn reuses_unchanged_names() {
        let mut reader = ListReader::default();
        let all_but = |absent: u32| {
            (1_000..2_000).filter(|number| *number != absent).map(|n| n.to_string()).collect()
        };
        let previous = read(&mut reader, all_but(1_100)).unwrap();
        let mut added = read(&mut reader, all_but(1_900)).unwrap();
        added.retain(|name| !previous.iter().any(|old| Arc::ptr_eq(old, name)));
        assert_eq!(added, ["1100".into()]);
    }

    #[test]
    fn invalid_list_discards_previous_list() {
        let mut reader = ListReader::default();
        read(&mut reader, (1_000..2_000).map(|number| number.to_string()).collect()).unwrap();
        assert_eq!(read(&mut reader, vec!["last".to_owned(), String::new()]), None);
        assert!(reader.payload.is_empty() && reader.list == PeerList::default());
    }

    proptest! {
        /// Covers unsorted lists, duplicates, case variants and interleaved invalid lists.
        #[test]
        fn result_is_independent_of_previous_lists(
            lists in vec(vec("([pq]/(default|t|T)/)?[abAB]{0,2}c?", 0..10), 1..8),
        ) {
            let mut reader = ListReader::default();
            for texts in lists {
                let names: BTreeSet<_> = texts.iter().map(|text| imported_name(text)).collect();
                let is_valid = !texts.iter().any(String::is_empty);
                let expected = is_valid.then(|| names.iter().map(|n| n.to_string().into()).collect());
                prop_assert_eq!(read(&mut reader, texts), expected);
            }
        }
    }
}
