//! An owned msgpack value, encoded as Consul's decoder expects it.

use std::{borrow::Cow, fmt, io, time::Duration};

use model::{Str, Timestamp};
use rmp::encode;
use serde::Serialize;
use serde_json::Value as Json;
use state::consul_snapshot::{GO_EPOCH_OFFSET_SECS, Value, rows::USER_MAP_FIELDS};
use syntax::{duration::GoDuration, gotime};

/// Builds a struct: `go! { "Index": 7_u64, "Node": name }`.
#[macro_export]
macro_rules! go {
    ($($key:literal: $value:expr),* $(,)?) => {
        $crate::GoValue::Map(vec![$(($key.into(), $crate::GoValue::new($value))),*])
    };
}

type Fields = Vec<(Cow<'static, str>, GoValue)>;

/// A value to be sent to Consul. `Debug` hides the content, which may include secrets.
#[derive(Clone, Default, PartialEq)]
pub enum GoValue {
    #[default]
    Nil,
    Bool(bool),
    Int(i64),
    Uint(u64),
    Float(f64),
    /// A string, bytes or a time.
    Raw(Vec<u8>),
    List(Vec<Self>),
    Map(Fields),
    /// One value in msgpack. It is parsed only if it is edited.
    Encoded(Vec<u8>),
}

impl GoValue {
    pub fn new(value: impl Into<Self>) -> Self {
        value.into()
    }

    /// Encodes a type whose serde names are Consul's. Secrets are included. Times and durations
    /// need [`Self::with_times`] and [`Self::with_durations`].
    pub fn of(value: &(impl Serialize + ?Sized)) -> Self {
        let encoded = state::msgpack::write(Vec::with_capacity(128), &value);
        Self::Encoded(encoded.expect("rows can be serialized in a binary format"))
    }

    pub fn list(items: impl IntoIterator<Item = impl Into<Self>>) -> Self {
        Self::List(items.into_iter().map(Into::into).collect())
    }

    pub fn map(entries: impl IntoIterator<Item = (impl ToString, impl Into<Self>)>) -> Self {
        Self::Map(
            entries
                .into_iter()
                .map(|(key, value)| (key.to_string().into(), value.into()))
                .collect(),
        )
    }

    /// Encodes `values` one after another inside a byte string, as the Go types with their own
    /// `MarshalBinary` do.
    pub fn packed(values: impl IntoIterator<Item = Self>) -> Self {
        let mut bytes = Vec::new();
        values.into_iter().for_each(|value| value.write(&mut bytes));
        Self::Raw(bytes)
    }

    /// Sets a field. A value that is not a map is replaced by one.
    #[must_use]
    pub fn with(self, key: impl Into<Cow<'static, str>>, value: impl Into<Self>) -> Self {
        let key = key.into();
        let mut fields = self.into_fields();
        fields.retain(|(name, _)| *name != key);
        fields.push((key, value.into()));
        Self::Map(fields)
    }

    #[must_use]
    pub fn without(self, key: &str) -> Self {
        let mut fields = self.into_fields();
        fields.retain(|(name, _)| name != key);
        Self::Map(fields)
    }

    /// Sets every field of `other`, as for an embedded struct.
    #[must_use]
    pub fn merged(self, other: Self) -> Self {
        other.into_fields().into_iter().fold(self, |map, (key, value)| map.with(key, value))
    }

    /// Converts the named fields, at any depth, from text such as `10s` to nanoseconds.
    #[must_use]
    pub fn with_durations(mut self, names: &[&str]) -> Self {
        self.edit_fields(names, &|value| {
            if let Some(duration) = value.text().and_then(|text| text.parse::<GoDuration>().ok()) {
                *value = duration.into();
            }
        });
        self
    }

    /// Converts the named fields, at any depth, from RFC 3339 or Unix nanoseconds to Go's times.
    #[must_use]
    pub fn with_times(mut self, names: &[&str]) -> Self {
        self.edit_fields(names, &|value| {
            let nanos = match &*value {
                Self::Int(nanos) => Some(*nanos),
                Self::Uint(nanos) => i64::try_from(*nanos).ok(),
                other => match other.text() {
                    // Go's zero time is out of range and fails to parse. It is then encoded as nil,
                    // which Go decodes as the zero time again.
                    Some(text) => gotime::parse_rfc3339(text).ok(),
                    None => return,
                },
            };
            *value = nanos.map(Timestamp).into();
        });
        self
    }

    /// Converts the integers in free-form settings to floats, as Go's JSON parser produces them.
    /// An agent registers a service again if the type of a number differs from that in its copy.
    #[must_use]
    pub fn with_float_settings(mut self) -> Self {
        self.edit_fields(&["Config", "Arguments"], &Self::convert_to_floats);
        self
    }

    fn convert_to_floats(&mut self) {
        const MAX_EXACT: u64 = 1 << f64::MANTISSA_DIGITS;
        self.expand();
        match self {
            Self::Uint(number) if *number <= MAX_EXACT => *self = Self::Float(*number as f64),
            Self::Int(number) if number.unsigned_abs() <= MAX_EXACT => {
                *self = Self::Float(*number as f64)
            }
            Self::List(items) => items.iter_mut().for_each(Self::convert_to_floats),
            Self::Map(fields) => fields.iter_mut().for_each(|(_, value)| value.convert_to_floats()),
            _ => {}
        }
    }

    /// Calls `edit` on the named fields. Maps with user-defined keys are not searched.
    pub(crate) fn edit_fields(&mut self, names: &[&str], edit: &dyn Fn(&mut Self)) {
        self.expand();
        match self {
            Self::List(items) => items.iter_mut().for_each(|item| item.edit_fields(names, edit)),
            Self::Map(fields) => {
                for (name, value) in fields {
                    if names.contains(&&**name) {
                        value.expand();
                        edit(value);
                    } else if !USER_MAP_FIELDS.contains(&&**name) {
                        value.edit_fields(names, edit);
                    }
                }
            }
            _ => {}
        }
    }

    fn text(&self) -> Option<&str> {
        let Self::Raw(bytes) = self else { return None };
        std::str::from_utf8(bytes).ok()
    }

    fn into_fields(mut self) -> Fields {
        self.expand();
        if let Self::Map(fields) = self { fields } else { Vec::new() }
    }

    fn expand(&mut self) {
        if let Self::Encoded(bytes) = self {
            let parsed = Value::read_trusted(&mut &bytes[..]).map(|value| Self::from(&value));
            if let Ok(parsed) = parsed {
                *self = parsed;
            }
        }
    }

    /// Appends the value to `to`.
    pub fn write(&self, to: &mut Vec<u8>) {
        self.try_write(to).expect("writing to a vector cannot fail");
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.write(&mut bytes);
        bytes
    }

    fn try_write(&self, to: &mut Vec<u8>) -> io::Result<()> {
        match self {
            Self::Nil => encode::write_nil(to)?,
            Self::Bool(flag) => encode::write_bool(to, *flag)?,
            Self::Int(number) => _ = encode::write_sint(to, *number)?,
            Self::Uint(number) => _ = encode::write_uint(to, *number)?,
            Self::Float(number) => encode::write_f64(to, *number)?,
            Self::Raw(bytes) => {
                encode::write_str_len(to, bytes.len() as u32)?;
                to.extend_from_slice(bytes);
            }
            Self::List(items) => {
                encode::write_array_len(to, items.len() as u32)?;
                items.iter().try_for_each(|item| item.try_write(to))?;
            }
            Self::Map(fields) => {
                encode::write_map_len(to, fields.len() as u32)?;
                for (name, value) in fields {
                    encode::write_str(to, name)?;
                    value.try_write(to)?;
                }
            }
            Self::Encoded(bytes) => to.extend_from_slice(bytes),
        }
        Ok(())
    }
}

impl fmt::Debug for GoValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GoValue").finish_non_exhaustive()
    }
}

macro_rules! conversions {
    ($($($from:ty),+: |$value:ident| $convert:expr;)*) => {
        $($(impl From<$from> for GoValue {
            fn from($value: $from) -> Self {
                $convert
            }
        })+)*
    };
}

conversions! {
    bool: |flag| Self::Bool(flag);
    u8, u16, u32: |number| Self::Uint(number.into());
    u64: |number| Self::Uint(number);
    usize: |number| Self::Uint(number as u64);
    i32: |number| Self::Int(number.into());
    i64: |number| Self::Int(number);
    f64: |number| Self::Float(number);
    &str, &String, Str, &Str: |text| Self::Raw(text.as_bytes().to_vec());
    String: |text| Self::Raw(text.into_bytes());
    &[u8]: |bytes| Self::Raw(bytes.to_vec());
    Duration: |duration| Self::Int(duration.as_nanos().try_into().unwrap_or(i64::MAX));
    GoDuration: |duration| Self::Int(duration.0);
    Vec<Self>: |items| Self::List(items);
    Json: |json| Self::of(&json);
    &Json: |json| Self::of(json);
}

impl<T: Into<Self>> From<Option<T>> for GoValue {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Nil, Into::into)
    }
}

impl From<Timestamp> for GoValue {
    fn from(Timestamp(nanos): Timestamp) -> Self {
        const VERSION: [u8; 1] = [1];
        const UTC: [u8; 2] = [0xff, 0xff];
        let seconds = nanos.div_euclid(1_000_000_000) + GO_EPOCH_OFFSET_SECS;
        let fraction = nanos.rem_euclid(1_000_000_000) as u32;
        Self::Raw([&VERSION[..], &seconds.to_be_bytes(), &fraction.to_be_bytes(), &UTC].concat())
    }
}

impl From<&Value<'_>> for GoValue {
    fn from(value: &Value<'_>) -> Self {
        match value {
            Value::Nil => Self::Nil,
            Value::Bool(flag) => Self::Bool(*flag),
            Value::Number(number) if *number < 0 => Self::Int(*number as i64),
            Value::Number(number) => Self::Uint(*number as u64),
            Value::Float(number) => Self::Float(*number),
            Value::Bytes(bytes) => Self::Raw(bytes.to_vec()),
            Value::List(items) => Self::list(items),
            Value::Map(fields) => {
                Self::map(fields.iter().map(|(key, value)| (String::from_utf8_lossy(key), value)))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn to_json(value: &GoValue) -> Json {
        Value::read(&mut &value.to_bytes()[..]).unwrap().json().unwrap()
    }

    #[test]
    fn converts_durations_outside_user_defined_maps() {
        let entry = GoValue::of(&json!({"Routes": [{"TTL": "2s"}], "Meta": {"TTL": "2s"}}));
        let expected = json!({"Routes": [{"TTL": 2_000_000_000}], "Meta": {"TTL": "2s"}});
        assert_eq!(to_json(&entry.with_durations(&["TTL"])), expected);
    }

    #[test]
    fn only_free_form_numbers_become_floats() {
        let proxy = GoValue::of(&json!({"Port": 80, "Config": {"ms": 5}})).with_float_settings();
        assert_eq!(proxy, go! { "Port": 80_u16, "Config": go! { "ms": 5.0 } });
    }

    proptest! {
        #[test]
        fn times_round_trip(nanos in 0..i64::MAX) {
            prop_assert_eq!(to_json(&Timestamp(nanos).into()), json!(Timestamp(nanos)));
        }

        #[test]
        fn decoded_input_encodes_to_the_same_json(bytes in prop::collection::vec(0..0xc4_u8, 0..60)) {
            if let Ok(value) = Value::read(&mut &bytes[..]) {
                let encoded = GoValue::from(&value).to_bytes();
                prop_assert_eq!(Value::read(&mut &encoded[..]).unwrap().json(), value.json());
            }
        }
    }
}
