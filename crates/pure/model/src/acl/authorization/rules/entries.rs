//! The shape of a policy's text: which keys are words, which are labels, and what each block holds.

use std::sync::Arc;

use syntax::hcl::{
    Position,
    items::{Item, Node},
};

/// More characters than any known word has. JSON repeats a key for each object below it, so reading
/// all of a long key each time would take quadratic time.
const MAX_WORD: usize = 32;

/// An item without the keys that have been consumed.
#[derive(Clone, Copy)]
pub(super) struct Entry<'d> {
    pub(super) keys: &'d [Arc<str>],
    pub(super) value: &'d Node,
    pub(super) position: Position,
}

/// The contents of one rule, or of one namespace or partition block.
pub(super) struct Body<'d> {
    /// `None` if the settings stand where labels belong.
    pub(super) label: Option<&'d Arc<str>>,
    pub(super) entries: Vec<Entry<'d>>,
    /// Whether it is an element of a list in HCL's own syntax, which Consul rejects.
    pub(super) is_listed: bool,
    /// Whether its only entry consists of further labels, as in `a "b" "c" { … }`.
    is_chained: bool,
}

impl<'d> Body<'d> {
    /// The innermost entries, if two or more labels follow the first. Consul ignores those labels,
    /// whereas it takes a single one for a nested block.
    pub(super) fn after_surplus_labels(&self) -> Option<Vec<Entry<'d>>> {
        match self.entries[..] {
            [Entry { keys: [_, _, ..], value: Node::Block(items), .. }] if self.is_chained => {
                Some(Entry::all(items))
            }
            _ => None,
        }
    }
}

impl<'d> Entry<'d> {
    pub(super) fn all(items: &'d [Item]) -> Vec<Self> {
        let entry =
            |item: &'d Item| Self { keys: &item.keys, value: &item.value, position: item.position };
        items.iter().map(entry).collect()
    }

    /// The first key; empty if all are consumed.
    pub(super) fn key(&self) -> &'d str {
        self.keys.first().map_or("", |key| key)
    }

    /// The entry without its first key.
    pub(super) fn rest(self) -> Self {
        Self { keys: self.keys.get(1..).unwrap_or_default(), ..self }
    }

    /// Whether the first key is `word`, which is lower-case ASCII.
    pub(super) fn is(&self, word: &str) -> bool {
        self.key().chars().map(fold_case).eq(word.chars())
    }

    /// The first key as a word, cut off at [`MAX_WORD`].
    pub(super) fn word(&self) -> String {
        self.key().chars().take(MAX_WORD).map(fold_case).collect()
    }

    /// The bodies below a word that has been consumed; `None` if the value is not a block.
    pub(super) fn bodies(self) -> Option<Vec<Body<'d>>> {
        if !self.keys.is_empty() {
            return Some(self.labelled());
        }
        let (is_listed, is_chained) = (!self.value.is_block(), false);
        let mut bodies = Vec::new();
        for items in blocks(self.value)? {
            let entries = Self::all(items);
            match entries.iter().any(Self::is_setting) {
                true => bodies.push(Body { label: None, entries, is_listed, is_chained }),
                false => bodies.extend(entries.into_iter().flat_map(Self::labelled)),
            }
        }
        bodies.iter_mut().for_each(|body| body.is_listed |= is_listed);
        Some(bodies)
    }

    /// Whether this is `key = value` with a value that holds no block.
    pub(super) fn is_setting(&self) -> bool {
        self.keys.len() == 1 && blocks(self.value).is_none_or(|blocks| blocks.is_empty())
    }

    /// The bodies of an entry whose first key is a label.
    pub(super) fn labelled(self) -> Vec<Body<'d>> {
        let (label, is_chained) = (self.keys.first(), self.keys.len() > 1);
        if self.is_setting() {
            return vec![Body { label: None, entries: vec![self], is_listed: false, is_chained }];
        }
        if is_chained {
            return vec![Body { label, entries: vec![self.rest()], is_listed: false, is_chained }];
        }
        let is_listed = !self.value.is_block();
        let body = |items| Body { label, entries: Self::all(items), is_listed, is_chained };
        blocks(self.value).into_iter().flatten().map(body).collect()
    }
}

/// The items of a block, or of each block of a list that has nothing else.
fn blocks(value: &Node) -> Option<Vec<&[Item]>> {
    let nodes = match value {
        Node::List(nodes) => nodes.as_slice(),
        single => std::slice::from_ref(single),
    };
    let items = nodes.iter().map(|node| match node {
        Node::Block(items) => Some(items.as_slice()),
        _ => None,
    });
    items.collect()
}

/// Unicode's simple case folding, which HCL applies to words, as far as it leads to ASCII.
const fn fold_case(c: char) -> char {
    match c {
        '\u{17f}' => 's',
        '\u{212a}' => 'k',
        other => other.to_ascii_lowercase(),
    }
}
