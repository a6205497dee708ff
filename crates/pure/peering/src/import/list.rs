//! Reading a peer's lists of services. The protocol sends the whole list for each name that comes
//! or goes, so its bytes are compared with those of the list before, and only what differs is read.

use model::QualifiedName;

use super::{ImportError, MAX_NAME, MAX_NAMES, entries, imported_name};
use crate::PeerList;

/// Reads the lists of one stream, one after the other.
#[derive(Debug, Default)]
pub struct ListReader {
    /// The last ExportedServiceList, if it was sound.
    payload: Vec<u8>,
    /// Its names.
    list: PeerList,
}

impl ListReader {
    /// The names of an encoded ExportedServiceList.
    ///
    /// Both payloads are walked as in a merge. Exporters sort their lists; in any other order the
    /// result is the same, but more entries are removed and added again.
    ///
    /// # Errors
    /// A name that is empty or no text; more names than anybody has. The list before is forgotten
    /// then: otherwise each short list that is refused could cost a walk through the long one.
    pub fn read(&mut self, payload: &[u8]) -> Result<PeerList, ImportError> {
        let Self { payload: before, mut list } = std::mem::take(self);
        let mut before = entries(&before).flatten().enumerate().peekable();
        for (entry, bytes) in entries(payload).enumerate() {
            if entry == MAX_NAMES {
                return Err(ImportError::ManyNames { limit: MAX_NAMES });
            }
            let bytes = bytes?;
            while let Some((entry, gone)) = before.next_if(|(_, old)| *old < bytes) {
                list.remove(listed_name(entry, gone)?);
            }
            if before.next_if(|(_, old)| *old == bytes).is_none() {
                list.insert(listed_name(entry, bytes)?);
            }
        }
        for (entry, gone) in before {
            list.remove(listed_name(entry, gone)?);
        }
        *self = Self { payload: payload.to_vec(), list: list.clone() };
        Ok(list)
    }
}

/// The name in the entry of this number.
fn listed_name(entry: usize, bytes: &[u8]) -> Result<QualifiedName, ImportError> {
    let text = std::str::from_utf8(bytes).map_err(|_| ImportError::Malformed)?;
    if text.len() > MAX_NAME {
        return Err(ImportError::LongName { field: format!("Services[{entry}]"), limit: MAX_NAME });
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
        reader.read(&ExportedServiceList { services }.encode_to_vec()).ok().map(|list| list.texts())
    }

    #[test]
    fn names_that_stay_are_not_read_again() {
        let mut reader = ListReader::default();
        let all_but = |absent: u32| {
            (1_000..2_000).filter(|number| *number != absent).map(|n| n.to_string()).collect()
        };
        let before = read(&mut reader, all_but(1_100)).unwrap();
        let mut now = read(&mut reader, all_but(1_900)).unwrap();
        now.retain(|name| !before.iter().any(|old| Arc::ptr_eq(old, name)));
        assert_eq!(now, ["1100".into()]);
    }

    #[test]
    fn a_long_list_is_walked_for_one_refused_list_at_most() {
        let mut reader = ListReader::default();
        read(&mut reader, (1_000..2_000).map(|number| number.to_string()).collect()).unwrap();
        assert_eq!(read(&mut reader, vec!["last".to_owned(), String::new()]), None);
        assert!(reader.payload.is_empty() && reader.list == PeerList::default());
    }

    proptest! {
        /// In any order, with twins, other spellings, and refused lists between.
        #[test]
        fn a_list_means_the_same_whatever_came_before(
            lists in vec(vec("([pq]/(default|t|T)/)?[abAB]{0,2}c?", 0..10), 1..8),
        ) {
            let mut reader = ListReader::default();
            for texts in lists {
                let names: BTreeSet<_> = texts.iter().map(|text| imported_name(text)).collect();
                let is_sound = !texts.iter().any(String::is_empty);
                let expected = is_sound.then(|| names.iter().map(|n| n.to_string().into()).collect());
                prop_assert_eq!(read(&mut reader, texts), expected);
            }
        }
    }
}
