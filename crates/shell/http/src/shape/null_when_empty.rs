//! Serializes an empty tag list as `null`, as Consul does on its UI endpoints. The serializer
//! avoids building an intermediate `Value`, because a response can have 100,000 rows.

use serde::{
    Serialize, Serializer,
    ser::{Error as _, Impossible, SerializeStruct},
};

/// Wrapper that serializes one list field of `row` as `null` if it is empty.
pub(super) struct NullWhenEmpty<'r, T> {
    pub(super) row: &'r T,
    /// JSON name of the list field.
    pub(super) field_name: &'static str,
    pub(super) is_empty: bool,
}

impl<T: Serialize> Serialize for NullWhenEmpty<'_, T> {
    fn serialize<S: Serializer>(&self, inner: S) -> Result<S::Ok, S::Error> {
        if self.is_empty {
            self.row.serialize(NullFieldSerializer { inner, null_field: self.field_name })
        } else {
            self.row.serialize(inner)
        }
    }
}

/// Serializer adapter that forwards struct fields, but writes `null` for the field named
/// `null_field`.
struct NullFieldSerializer<S> {
    inner: S,
    null_field: &'static str,
}

impl<S: SerializeStruct> SerializeStruct for NullFieldSerializer<S> {
    type Ok = S::Ok;
    type Error = S::Error;

    fn serialize_field<T: Serialize + ?Sized>(
        &mut self,
        name: &'static str,
        value: &T,
    ) -> Result<(), S::Error> {
        if name == self.null_field {
            self.inner.serialize_field(name, &())
        } else {
            self.inner.serialize_field(name, value)
        }
    }

    fn skip_field(&mut self, name: &'static str) -> Result<(), S::Error> {
        self.inner.skip_field(name)
    }

    fn end(self) -> Result<S::Ok, S::Error> {
        self.inner.end()
    }
}

/// Implements `Serializer` methods that fail, because rows are always structs.
macro_rules! not_a_struct {
    ($($method:ident $([$($generic:tt)*])? ($($value:ty),*) -> $made:ty;)*) => {
        $(fn $method $(<$($generic)*>)? (self, $(_: $value),*) -> Result<$made, S::Error> {
            Err(S::Error::custom("expected a struct"))
        })*
    };
}

impl<S: Serializer> Serializer for NullFieldSerializer<S> {
    type Ok = S::Ok;
    type Error = S::Error;
    type SerializeSeq = Impossible<S::Ok, S::Error>;
    type SerializeTuple = Impossible<S::Ok, S::Error>;
    type SerializeTupleStruct = Impossible<S::Ok, S::Error>;
    type SerializeTupleVariant = Impossible<S::Ok, S::Error>;
    type SerializeMap = Impossible<S::Ok, S::Error>;
    type SerializeStruct = NullFieldSerializer<S::SerializeStruct>;
    type SerializeStructVariant = Impossible<S::Ok, S::Error>;

    fn serialize_struct(
        self,
        name: &'static str,
        length: usize,
    ) -> Result<Self::SerializeStruct, S::Error> {
        let Self { inner, null_field } = self;
        Ok(NullFieldSerializer { inner: inner.serialize_struct(name, length)?, null_field })
    }

    not_a_struct! {
        serialize_bool(bool) -> S::Ok;
        serialize_i8(i8) -> S::Ok;
        serialize_i16(i16) -> S::Ok;
        serialize_i32(i32) -> S::Ok;
        serialize_i64(i64) -> S::Ok;
        serialize_u8(u8) -> S::Ok;
        serialize_u16(u16) -> S::Ok;
        serialize_u32(u32) -> S::Ok;
        serialize_u64(u64) -> S::Ok;
        serialize_f32(f32) -> S::Ok;
        serialize_f64(f64) -> S::Ok;
        serialize_char(char) -> S::Ok;
        serialize_str(&str) -> S::Ok;
        serialize_bytes(&[u8]) -> S::Ok;
        serialize_none() -> S::Ok;
        serialize_some[T: Serialize + ?Sized](&T) -> S::Ok;
        serialize_unit() -> S::Ok;
        serialize_unit_struct(&'static str) -> S::Ok;
        serialize_unit_variant(&'static str, u32, &'static str) -> S::Ok;
        serialize_newtype_struct[T: Serialize + ?Sized](&'static str, &T) -> S::Ok;
        serialize_newtype_variant[T: Serialize + ?Sized](&'static str, u32, &'static str, &T) -> S::Ok;
        serialize_seq(Option<usize>) -> Self::SerializeSeq;
        serialize_tuple(usize) -> Self::SerializeTuple;
        serialize_tuple_struct(&'static str, usize) -> Self::SerializeTupleStruct;
        serialize_tuple_variant(&'static str, u32, &'static str, usize) -> Self::SerializeTupleVariant;
        serialize_map(Option<usize>) -> Self::SerializeMap;
        serialize_struct_variant(&'static str, u32, &'static str, usize) -> Self::SerializeStructVariant;
    }
}
