//! A common view of the two trees that the decoder reads.

use serde_json::{Number, Value};

use super::{
    document::{Content, Document},
    key::Key,
};

#[derive(Clone, Copy, Debug)]
pub(super) enum Node<'a> {
    Value(&'a Value),
    Document(&'a Document<'a>),
}

/// The type of a node, with the content of a scalar or the length of a collection.
#[derive(Clone, Copy, Debug)]
pub(super) enum Kind<'a> {
    Null,
    Bool(bool),
    Number(&'a Number),
    String(&'a str),
    List(usize),
    Object(usize),
}

impl<'a> Node<'a> {
    pub(super) fn kind(self) -> Kind<'a> {
        match self {
            Self::Value(value) => match value {
                Value::Null => Kind::Null,
                Value::Bool(flag) => Kind::Bool(*flag),
                Value::Number(number) => Kind::Number(number),
                Value::String(text) => Kind::String(text),
                Value::Array(items) => Kind::List(items.len()),
                Value::Object(entries) => Kind::Object(entries.len()),
            },
            Self::Document(document) => match &document.content {
                Content::Null => Kind::Null,
                Content::Bool(flag) => Kind::Bool(*flag),
                Content::Number(number) => Kind::Number(number),
                Content::String(text) => Kind::String(text),
                Content::List(items) => Kind::List(items.len()),
                Content::Object(entries) => Kind::Object(entries.len()),
            },
        }
    }

    pub(super) fn is_null(self) -> bool {
        matches!(self.kind(), Kind::Null)
    }

    pub(super) fn is_object(self) -> bool {
        matches!(self.kind(), Kind::Object(_))
    }

    /// Returns the items of a list, and none for any other type.
    pub(super) fn items(self) -> Vec<Self> {
        match self {
            Self::Value(Value::Array(items)) => items.iter().map(Self::Value).collect(),
            Self::Document(Document { content: Content::List(items), .. }) => {
                items.iter().map(Self::Document).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Returns the entries of an object in input order, and none for any other type.
    pub(super) fn entries(self) -> Vec<(Key<'a>, Self)> {
        match self {
            Self::Value(Value::Object(entries)) => {
                entries.iter().map(|(key, value)| (Key::new(key), Self::Value(value))).collect()
            }
            Self::Document(Document { content: Content::Object(entries), .. }) => {
                entries.iter().map(|(key, value)| (*key, Self::Document(value))).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Returns the node as a [`Value`]. A document is copied for this, so prefer [`Self::kind`].
    pub(super) fn value(self) -> &'a Value {
        match self {
            Self::Value(value) => value,
            Self::Document(document) => document.value(),
        }
    }

    pub(super) fn to_value(self) -> Value {
        match self {
            Self::Value(value) => value.clone(),
            Self::Document(document) => document.to_value(),
        }
    }
}
