//! A serde deserializer for the output of `rmp_serde::encode::write_named`.
//!
//! The deserializer in `rmp_serde` is generic over its reader, and generates code for every msgpack
//! type in every visitor. For the store's types, that code made up about 40 % of this crate's
//! machine code. This deserializer has a single reader type. It accepts only a map for a struct,
//! only an array for a sequence, and only a string for a field name.

use rmp::Marker;
use rmp_serde::decode::Error;
use serde::de::{self, DeserializeSeed, Deserializer, Visitor};

use super::tokens::{Token, Tokens};

/// Maximum nesting depth of arrays and maps, to fit a 2 MiB thread stack. JSON bodies nest at most
/// 128 deep, configuration files at most 200.
pub(super) const MAX_DEPTH: usize = 300;

pub(super) struct Decoder<'a> {
    tokens: Tokens<'a>,
    depth: usize,
    /// Names of the current struct's remaining fields. They only speed up reading a name.
    fields: &'static [&'static str],
}

impl<'a> Decoder<'a> {
    pub(super) fn new(tokens: Tokens<'a>) -> Self {
        Self { tokens, depth: 0, fields: &[] }
    }

    fn enter(&mut self, remaining: u32) -> Result<Items<'_, 'a>, Error> {
        if self.depth >= MAX_DEPTH {
            return Err(Error::DepthLimitExceeded);
        }
        self.depth += 1;
        let outer_fields = std::mem::take(&mut self.fields);
        Ok(Items { decoder: self, remaining, outer_fields })
    }

    fn enter_array(&mut self) -> Result<Items<'_, 'a>, Error> {
        match self.tokens.next()? {
            Token::Array(length) => self.enter(length),
            _ => Err(mismatch_error("an array")),
        }
    }

    fn enter_map(&mut self) -> Result<Items<'_, 'a>, Error> {
        match self.tokens.next()? {
            Token::Map(length) => self.enter(length),
            _ => Err(mismatch_error("a map")),
        }
    }

    #[inline(never)]
    fn read_name(&mut self) -> Result<&str, Error> {
        if let Some(name) = self.tokens.next_among(&mut self.fields) {
            return Ok(name);
        }
        match self.tokens.next()? {
            Token::Str(text) => Ok(text),
            _ => Err(mismatch_error("a string")),
        }
    }

    /// Consumes the next token if it has this marker.
    fn consume_if(&mut self, marker: Marker) -> Result<bool, Error> {
        let found = self.tokens.peek()? == marker;
        if found {
            self.tokens.next()?;
        }
        Ok(found)
    }

    /// Enters an enum variant, encoded as its name or as a map from its name to its data.
    fn enter_variant(&mut self) -> Result<Items<'_, 'a>, Error> {
        let has_data = self.consume_if(Marker::FixMap(1))?;
        self.enter(has_data.into())
    }
}

fn mismatch_error(expected: &str) -> Error {
    Error::Syntax(format!("expected {expected}"))
}

// `#[inline(never)]` compiles a decoder once for each type instead of once for each field. It also
// lets rustc reuse this crate's instantiations, so RPC messages call the decoders of commands and
// rows instead of compiling their own.
impl<'de> Deserializer<'de> for &mut Decoder<'_> {
    type Error = Error;

    fn is_human_readable(&self) -> bool {
        false
    }

    #[inline(never)]
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.tokens.next()? {
            Token::Nil => visitor.visit_unit(),
            Token::Bool(flag) => visitor.visit_bool(flag),
            Token::Unsigned(number) => visitor.visit_u64(number),
            Token::Signed(number) => visitor.visit_i64(number),
            Token::F32(number) => visitor.visit_f32(number),
            Token::F64(number) => visitor.visit_f64(number),
            Token::Str(text) => visitor.visit_str(text),
            Token::Bytes(bytes) => visitor.visit_bytes(bytes),
            Token::Array(length) => self.enter(length)?.read(|items| visitor.visit_seq(items)),
            Token::Map(length) => self.enter(length)?.read(|items| visitor.visit_map(items)),
        }
    }

    #[inline(never)]
    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.consume_if(Marker::Null)? { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.enter_array()?.read(|_| visitor.visit_unit())
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    #[inline(never)]
    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.enter_array()?.read(|items| visitor.visit_seq(items))
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_seq(visitor)
    }

    #[inline(never)]
    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.enter_map()?.read(|items| visitor.visit_map(items))
    }

    #[inline(never)]
    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let items = self.enter_map()?;
        items.decoder.fields = fields;
        items.read(|items| visitor.visit_map(items))
    }

    #[inline(never)]
    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.enter_variant()?.read(|items| visitor.visit_enum(items))
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_str(self.read_name()?)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf unit ignored_any
    }
}

/// The contents of an array, a map or an enum variant.
struct Items<'d, 'a> {
    decoder: &'d mut Decoder<'a>,
    /// Number of elements, pairs or variant values that have not been read.
    remaining: u32,
    outer_fields: &'static [&'static str],
}

impl<'a> Items<'_, 'a> {
    /// Calls `visit` to read the container's contents. Fails if `visit` leaves any items unread.
    fn read<T>(mut self, visit: impl FnOnce(&mut Self) -> Result<T, Error>) -> Result<T, Error> {
        let value = visit(&mut self);
        self.decoder.depth -= 1;
        self.decoder.fields = self.outer_fields;
        if self.remaining > 0 && value.is_ok() {
            Err(mismatch_error("fewer values"))
        } else {
            value
        }
    }

    fn advance(&mut self) -> Option<&mut Decoder<'a>> {
        self.remaining = self.remaining.checked_sub(1)?;
        Some(self.decoder)
    }

    fn variant_data(&mut self) -> Result<&mut Decoder<'a>, Error> {
        self.advance().ok_or_else(|| mismatch_error("a variant with data"))
    }
}

impl<'de> de::SeqAccess<'de> for Items<'_, '_> {
    type Error = Error;

    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Error> {
        let Some(decoder) = self.advance() else { return Ok(None) };
        Ok(Some(seed.deserialize(decoder)?))
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.remaining as usize)
    }
}

impl<'de> de::MapAccess<'de> for Items<'_, '_> {
    type Error = Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, Error> {
        de::SeqAccess::next_element_seed(self, seed)
    }

    #[inline(never)]
    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Error> {
        seed.deserialize(&mut *self.decoder)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.remaining as usize)
    }
}

impl<'de> de::EnumAccess<'de> for &mut Items<'_, '_> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<V: DeserializeSeed<'de>>(self, seed: V) -> Result<(V::Value, Self), Error> {
        Ok((seed.deserialize(&mut *self.decoder)?, self))
    }
}

impl<'de> de::VariantAccess<'de> for &mut Items<'_, '_> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        self.advance().map_or(Ok(()), de::Deserialize::deserialize)
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, Error> {
        seed.deserialize(self.variant_data()?)
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Error> {
        self.variant_data()?.deserialize_seq(visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.variant_data()?.deserialize_struct("", fields, visitor)
    }
}
