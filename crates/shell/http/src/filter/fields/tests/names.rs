//! Lists the JSON field names of a struct, including fields that are skipped when empty.

use serde::{
    Serialize, Serializer,
    ser::{Error as _, Impossible, SerializeStruct},
};
use serde_json::Error;

/// Returns the serialized names of all fields of `row`.
pub(super) fn json_names(row: &impl Serialize) -> Vec<&'static str> {
    row.serialize(NameSerializer).expect("the row is a struct")
}

struct NameSerializer;

struct NameCollector(Vec<&'static str>);

impl SerializeStruct for NameCollector {
    type Ok = Vec<&'static str>;
    type Error = Error;

    fn serialize_field<T: ?Sized + Serialize>(
        &mut self,
        name: &'static str,
        _: &T,
    ) -> Result<(), Error> {
        self.0.push(name);
        Ok(())
    }

    fn skip_field(&mut self, name: &'static str) -> Result<(), Error> {
        self.0.push(name);
        Ok(())
    }

    fn end(self) -> Result<Vec<&'static str>, Error> {
        Ok(self.0)
    }
}

fn not_a_struct<T>() -> Result<T, Error> {
    Err(Error::custom("not a struct"))
}

/// Implements serializer methods that fail for non-struct types.
macro_rules! refuse {
    ($($method:ident($($argument:ty),*) -> $ok:ty;)*) => {
        $(fn $method(self $(, _: $argument)*) -> Result<$ok, Error> { not_a_struct() })*
    };
}

type JsonNames = Vec<&'static str>;
type Unsupported = Impossible<JsonNames, Error>;

impl Serializer for NameSerializer {
    type Ok = JsonNames;
    type Error = Error;
    type SerializeSeq = Unsupported;
    type SerializeTuple = Unsupported;
    type SerializeTupleStruct = Unsupported;
    type SerializeTupleVariant = Unsupported;
    type SerializeMap = Unsupported;
    type SerializeStruct = NameCollector;
    type SerializeStructVariant = Unsupported;

    fn serialize_struct(self, _: &'static str, _: usize) -> Result<NameCollector, Error> {
        Ok(NameCollector(Vec::new()))
    }

    refuse! {
        serialize_bool(bool) -> JsonNames;
        serialize_i8(i8) -> JsonNames;
        serialize_i16(i16) -> JsonNames;
        serialize_i32(i32) -> JsonNames;
        serialize_i64(i64) -> JsonNames;
        serialize_u8(u8) -> JsonNames;
        serialize_u16(u16) -> JsonNames;
        serialize_u32(u32) -> JsonNames;
        serialize_u64(u64) -> JsonNames;
        serialize_f32(f32) -> JsonNames;
        serialize_f64(f64) -> JsonNames;
        serialize_char(char) -> JsonNames;
        serialize_str(&str) -> JsonNames;
        serialize_bytes(&[u8]) -> JsonNames;
        serialize_none() -> JsonNames;
        serialize_unit() -> JsonNames;
        serialize_unit_struct(&'static str) -> JsonNames;
        serialize_unit_variant(&'static str, u32, &'static str) -> JsonNames;
        serialize_seq(Option<usize>) -> Unsupported;
        serialize_tuple(usize) -> Unsupported;
        serialize_tuple_struct(&'static str, usize) -> Unsupported;
        serialize_tuple_variant(&'static str, u32, &'static str, usize) -> Unsupported;
        serialize_map(Option<usize>) -> Unsupported;
        serialize_struct_variant(&'static str, u32, &'static str, usize) -> Unsupported;
    }

    fn serialize_some<T: ?Sized + Serialize>(self, _: &T) -> Result<JsonNames, Error> {
        not_a_struct()
    }

    fn serialize_newtype_struct<T: ?Sized + Serialize>(
        self,
        _: &'static str,
        _: &T,
    ) -> Result<JsonNames, Error> {
        not_a_struct()
    }

    fn serialize_newtype_variant<T: ?Sized + Serialize>(
        self,
        _: &'static str,
        _: u32,
        _: &'static str,
        _: &T,
    ) -> Result<JsonNames, Error> {
        not_a_struct()
    }
}
