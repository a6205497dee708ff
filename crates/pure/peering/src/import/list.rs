//! Incremental decoding of a peer's service lists.
//!
//! The protocol resends the whole list whenever a name is added or removed, so each payload is
//! compared with the previous one and only the differing entries are parsed.

use model::{QualifiedName, tenancy::DEFAULT};

use super::{ImportError, MAX_LIST_NAMES, MAX_NAME_LEN, imported_name, repeated_entries};
use crate::{PeerList, identity::is_unqualified, truncate::truncate_untrusted};

/// Decoder for the successive service lists of one stream.
#[derive(Debug, Default)]
pub struct ListReader {
    /// The previous encoded ExportedServiceList; empty if it was invalid.
    payload: Vec<u8>,
    /// Names decoded from `payload`, including aliases.
    list: PeerList,
    /// Number of entries of `payload` in each [`Form`].
    counts: [usize; 4],
    problem: Option<String>,
}

/// The way in which an entry spells its service.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    /// `NAME`, in the default namespace.
    Plain,
    /// `PARTITION/default/NAME`.
    QualifiedDefault,
    /// `PARTITION/NAMESPACE/NAME`.
    Qualified,
    /// Empty, too long or not UTF-8.
    Invalid,
}

impl ListReader {
    /// Decodes the names in an encoded `ExportedServiceList`. Invalid names and
    /// [aliases](Self::is_alias) are left out, and reported by [`Self::problem`].
    ///
    /// The previous and the new payload are compared in a single merge pass, which assumes that the
    /// exporter sorted its list. Unsorted input gives the same result, but causes more removals and
    /// re-insertions.
    ///
    /// # Errors
    /// Fails if the payload is malformed, or if there are too many names. The previous list is then
    /// discarded. Otherwise a peer could force a scan of a long previous list with every short
    /// invalid list that it sends.
    pub fn read(&mut self, payload: &[u8]) -> Result<PeerList, ImportError> {
        let previous = std::mem::take(&mut self.payload);
        let mut next = Self { problem: None, ..std::mem::take(self) };
        let mut previous = repeated_entries(&previous).flatten().peekable();
        for (entry, bytes) in repeated_entries(payload).enumerate() {
            if entry == MAX_LIST_NAMES {
                return Err(ImportError::TooManyNames { limit: MAX_LIST_NAMES });
            }
            let bytes = bytes?;
            while let Some(removed) = previous.next_if(|old| *old < bytes) {
                next.remove(removed);
            }
            if previous.next_if(|old| *old == bytes).is_none() {
                next.insert(bytes);
            }
        }
        previous.for_each(|removed| next.remove(removed));
        *self = Self { payload: payload.to_vec(), ..next };
        Ok(self.usable_names())
    }

    /// Describes the names that were left out of the last list.
    pub(crate) fn problem(&self) -> Option<&str> {
        self.problem.as_deref()
    }

    /// Returns `true` if `id` reads as a service of the default namespace, but is the literal name
    /// of another. Consul's community edition exports a name such as `a/default/web` unchanged, and
    /// an exporter that lists plain names never qualifies that namespace.
    pub(crate) fn is_alias(&self, id: &str) -> bool {
        self.has(Form::Plain) && !is_unqualified(id) && &*imported_name(id).namespace == DEFAULT
    }

    const fn has(&self, form: Form) -> bool {
        self.counts[form as usize] > 0
    }

    fn insert(&mut self, entry: &[u8]) {
        let (form, name) = parse_entry(entry);
        self.counts[form as usize] += 1;
        if let Some(name) = name {
            self.list.insert(name);
        }
    }

    fn remove(&mut self, entry: &[u8]) {
        let (form, name) = parse_entry(entry);
        self.counts[form as usize] -= 1;
        if let Some(name) = name {
            self.list.remove(name);
        }
    }

    /// Returns the list without aliases, and describes the entries that it lacks.
    fn usable_names(&mut self) -> PeerList {
        let mut list = self.list.clone();
        let has_aliases = self.has(Form::Plain) && self.has(Form::QualifiedDefault);
        if !has_aliases && !self.has(Form::Invalid) {
            return list;
        }
        let mut first = None;
        let mut count = 0_usize;
        for entry in repeated_entries(&self.payload).flatten() {
            match parse_entry(entry) {
                (Form::QualifiedDefault, Some(name)) if has_aliases => list.remove(name),
                (Form::Invalid, _) => {}
                _ => continue,
            }
            first.get_or_insert(entry);
            count += 1;
        }
        self.problem = first.map(|entry| {
            format!(
                "{count} of the peer's services cannot be imported, because a name must have 1 to \
                 {MAX_NAME_LEN} bytes and must not read as PARTITION/default/NAME; rename or \
                 unexport them there, starting with {:?}",
                truncate_untrusted(&String::from_utf8_lossy(entry))
            )
        });
        list
    }
}

/// Returns the form of an entry and, unless it is invalid, its local name.
fn parse_entry(entry: &[u8]) -> (Form, Option<QualifiedName>) {
    let text = std::str::from_utf8(entry).ok();
    let Some(text) = text.filter(|text| (1..=MAX_NAME_LEN).contains(&text.len())) else {
        return (Form::Invalid, None);
    };
    let name = imported_name(text);
    let form = if name.name.len() == text.len() {
        Form::Plain
    } else if &*name.namespace == DEFAULT {
        Form::QualifiedDefault
    } else {
        Form::Qualified
    };
    (form, Some(name))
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
        assert_eq!(reader.read(&[10, 5, b'a']), Err(ImportError::Malformed));
        assert!(reader.payload.is_empty() && reader.list == PeerList::default());
    }

    proptest! {
        /// Covers unsorted lists, duplicates, case variants aliases and invalid names.
        #[test]
        fn result_is_independent_of_previous_lists(
            lists in vec(vec("([pq]/(default|t|T)/)?[abAB]{0,2}c?", 0..10), 1..8),
        ) {
            let mut reader = ListReader::default();
            for texts in lists {
                let has_plain = texts.iter().any(|text| !text.is_empty() && is_unqualified(text));
                let is_alias = |text: &str| !is_unqualified(text) && text.contains("/default/");
                let is_usable = |text: &&String| !(text.is_empty() || has_plain && is_alias(text));
                let usable = texts.iter().filter(is_usable);
                let is_complete = usable.clone().count() == texts.len();
                let names: BTreeSet<_> = usable.map(|text| imported_name(text)).collect();
                let expected = names.iter().map(|n| n.to_string().into()).collect();
                prop_assert_eq!(read(&mut reader, texts), Some(expected));
                prop_assert_eq!(reader.problem().is_none(), is_complete);
            }
        }
    }
}
