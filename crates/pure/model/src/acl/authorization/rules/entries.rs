//! Structural parsing of policy text, which separates keywords from labels and extracts block
//! bodies.

use std::sync::Arc;

use syntax::hcl::{
    Position,
    items::{Item, Node},
};

/// Maximum keyword length, in characters. In JSON policies, a key is examined once per nested
/// object, so scanning a very long key in full would take quadratic time.
const MAX_KEYWORD_LEN: usize = 32;

/// An HCL item during parsing. `keys` holds only the keys that the parser has not consumed yet.
#[derive(Clone, Copy)]
pub(super) struct Entry<'d> {
    pub(super) keys: &'d [Arc<str>],
    pub(super) value: &'d Node,
    pub(super) position: Position,
}

/// The contents of one rule, or of one namespace or partition block.
pub(super) struct Body<'d> {
    /// Label of the block, or `None` if the text has settings where a label is expected.
    pub(super) label: Option<&'d Arc<str>>,
    pub(super) entries: Vec<Entry<'d>>,
    /// `true` if the body was written as an element of an HCL list, as in `key = [{ … }]`. Consul
    /// rejects policies that use this syntax.
    pub(super) is_list_element: bool,
    /// `true` if more labels follow the first label, as in `a "b" "c" { … }`. The extra labels then
    /// form the only entry of the body.
    is_chained: bool,
}

impl<'d> Body<'d> {
    /// Returns the innermost entries if the rule has two or more extra labels, as in `key "a" "b"
    /// "c" { … }`. Consul ignores the extra labels in that case, whereas it treats exactly one
    /// extra label as a nested block.
    pub(super) fn entries_after_extra_labels(&self) -> Option<Vec<Entry<'d>>> {
        match self.entries[..] {
            [Entry { keys: [_, _, ..], value: Node::Block(items), .. }] if self.is_chained => {
                Some(Entry::from_items(items))
            }
            _ => None,
        }
    }
}

impl<'d> Entry<'d> {
    pub(super) fn from_items(items: &'d [Item]) -> Vec<Self> {
        let entry =
            |item: &'d Item| Self { keys: &item.keys, value: &item.value, position: item.position };
        items.iter().map(entry).collect()
    }

    /// Returns the first remaining key, or an empty string if all keys have been consumed.
    pub(super) fn key(&self) -> &'d str {
        self.keys.first().map_or("", |key| key)
    }

    /// Returns the entry without its first key.
    pub(super) fn without_first_key(self) -> Self {
        Self { keys: self.keys.get(1..).unwrap_or_default(), ..self }
    }

    /// Returns `true` if the first key equals the given keyword after case folding. The keyword
    /// must be lowercase ASCII.
    pub(super) fn is_keyword(&self, keyword: &str) -> bool {
        self.key().chars().map(fold_case).eq(keyword.chars())
    }

    /// Returns the case-folded first key, truncated to [`MAX_KEYWORD_LEN`].
    pub(super) fn keyword(&self) -> String {
        self.key().chars().take(MAX_KEYWORD_LEN).map(fold_case).collect()
    }

    /// Returns the rule bodies of an entry whose keyword has already been consumed, or `None` if
    /// the value is not a block or a list of blocks.
    pub(super) fn bodies(self) -> Option<Vec<Body<'d>>> {
        if !self.keys.is_empty() {
            return Some(self.labeled_bodies());
        }
        let (is_list_element, is_chained) = (!self.value.is_block(), false);
        let mut bodies = Vec::new();
        for items in items_per_block(self.value)? {
            let entries = Self::from_items(items);
            if entries.iter().any(Self::is_setting) {
                bodies.push(Body { label: None, entries, is_list_element, is_chained })
            } else {
                bodies.extend(entries.into_iter().flat_map(Self::labeled_bodies))
            }
        }
        bodies.iter_mut().for_each(|body| body.is_list_element |= is_list_element);
        Some(bodies)
    }

    /// Returns `true` for `key = value` where the value contains no block.
    pub(super) fn is_setting(&self) -> bool {
        self.keys.len() == 1
            && items_per_block(self.value).is_none_or(|items_per_block| items_per_block.is_empty())
    }

    /// Returns the bodies of an entry whose first key is a label.
    pub(super) fn labeled_bodies(self) -> Vec<Body<'d>> {
        let label = self.keys.first();
        let is_chained = self.keys.len() > 1;
        if self.is_setting() {
            return vec![Body {
                label: None,
                entries: vec![self],
                is_list_element: false,
                is_chained,
            }];
        }
        if is_chained {
            return vec![Body {
                label,
                entries: vec![self.without_first_key()],
                is_list_element: false,
                is_chained,
            }];
        }
        let is_list_element = !self.value.is_block();
        let body =
            |items| Body { label, entries: Self::from_items(items), is_list_element, is_chained };
        items_per_block(self.value).into_iter().flatten().map(body).collect()
    }
}

/// Returns the items of each block in `value`, or `None` if `value` is neither a block nor a list
/// of blocks.
fn items_per_block(value: &Node) -> Option<Vec<&[Item]>> {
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

/// Applies Unicode simple case folding, as HCL does to keywords, for characters that fold to ASCII.
const fn fold_case(c: char) -> char {
    match c {
        '\u{17f}' => 's',
        '\u{212a}' => 'k',
        other => other.to_ascii_lowercase(),
    }
}
