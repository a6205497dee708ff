//! Encoder for the pprof format: gzipped protobuf with a deduplicated string table, as defined by
//! `profile.proto` in github.com/google/pprof.

use std::{
    collections::HashMap,
    io::{self, Write},
    time::{Duration, SystemTime},
};

use flate2::{Compression, write::GzEncoder};
use prost::Message as _;

/// A stack frame: a function or a synthetic label.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Frame {
    /// Instruction address; 0 for a synthetic frame.
    pub address: u64,
    pub name: String,
}

impl Frame {
    /// Creates a synthetic frame.
    pub fn synthetic(name: impl Into<String>) -> Self {
        Self { address: 0, name: name.into() }
    }
}

/// A pprof profile builder.
#[derive(Debug)]
pub struct Profile {
    proto: ProfileProto,
    strings: HashMap<String, i64>,
    locations: HashMap<Frame, u64>,
    functions: HashMap<String, u64>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct ProfileProto {
    #[prost(message, repeated, tag = "1")]
    sample_type: Vec<ValueType>,
    #[prost(message, repeated, tag = "2")]
    sample: Vec<Sample>,
    #[prost(message, repeated, tag = "3")]
    mapping: Vec<Mapping>,
    #[prost(message, repeated, tag = "4")]
    location: Vec<Location>,
    #[prost(message, repeated, tag = "5")]
    function: Vec<Function>,
    #[prost(string, repeated, tag = "6")]
    string_table: Vec<String>,
    #[prost(int64, tag = "9")]
    time_nanos: i64,
    #[prost(int64, tag = "10")]
    duration_nanos: i64,
    #[prost(message, optional, tag = "11")]
    period_type: Option<ValueType>,
    #[prost(int64, tag = "12")]
    period: i64,
    #[prost(int64, repeated, tag = "13")]
    comment: Vec<i64>,
    #[prost(int64, tag = "14")]
    default_sample_type: i64,
}

/// The type and unit of a sample value. In all pprof messages, a string is stored as an index into
/// the string table.
#[derive(Clone, Copy, PartialEq, prost::Message)]
struct ValueType {
    #[prost(int64, tag = "1")]
    kind: i64,
    #[prost(int64, tag = "2")]
    unit: i64,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Sample {
    /// The location IDs of the sample's stack, innermost frame first.
    #[prost(uint64, repeated, tag = "1")]
    location_id: Vec<u64>,
    #[prost(int64, repeated, tag = "2")]
    value: Vec<i64>,
    #[prost(message, repeated, tag = "3")]
    label: Vec<Label>,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
struct Label {
    #[prost(int64, tag = "1")]
    key: i64,
    #[prost(int64, tag = "2")]
    text: i64,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
struct Mapping {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(uint64, tag = "3")]
    memory_limit: u64,
    #[prost(int64, tag = "5")]
    filename: i64,
    #[prost(bool, tag = "7")]
    has_functions: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Location {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(uint64, tag = "2")]
    mapping_id: u64,
    #[prost(uint64, tag = "3")]
    address: u64,
    #[prost(message, repeated, tag = "4")]
    line: Vec<Line>,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
struct Line {
    #[prost(uint64, tag = "1")]
    function_id: u64,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
struct Function {
    #[prost(uint64, tag = "1")]
    id: u64,
    /// The function's name. `system_name` is omitted, because pprof tools strip type parameters
    /// from the name if the two are equal.
    #[prost(int64, tag = "2")]
    name: i64,
}

impl Profile {
    /// Creates an empty profile with the given `(type, unit)` sample types. The first is the
    /// default.
    pub fn new(values: &[(&str, &str)]) -> Self {
        let (strings, locations, functions) = Default::default();
        let mut profile = Self { proto: ProfileProto::default(), strings, locations, functions };
        profile.intern("");
        profile.proto.sample_type =
            values.iter().map(|(kind, unit)| profile.value_type(kind, unit)).collect();
        let first = profile.proto.sample_type.first();
        profile.proto.default_sample_type = first.map_or(0, |first| first.kind);
        // pprof tools treat locations without a mapping as incomplete, so add a single mapping that
        // is marked as symbolized.
        let filename = profile.intern("consul");
        let mapping = Mapping { id: 1, memory_limit: u64::MAX, filename, has_functions: true };
        profile.proto.mapping.push(mapping);
        profile
    }

    /// Sets the profile's start time, duration and sampling period.
    #[must_use]
    pub fn with_timing(
        mut self,
        start: SystemTime,
        duration: Duration,
        sampling_period: Option<Duration>,
    ) -> Self {
        let since = start.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        self.proto.time_nanos = to_nanos(since);
        self.proto.duration_nanos = to_nanos(duration);
        if let Some(period) = sampling_period {
            self.proto.period_type = Some(self.value_type("cpu", "nanoseconds"));
            self.proto.period = to_nanos(period);
        }
        self
    }

    /// Adds a comment to the profile.
    pub fn add_comment(&mut self, text: &str) {
        let text = self.intern(text);
        self.proto.comment.push(text);
    }

    /// Adds a sample: a stack (innermost frame first), one value per sample type, and an optional
    /// thread label.
    pub fn add_sample(&mut self, stack: &[Frame], value: Vec<i64>, thread: Option<&str>) {
        let location_id = stack.iter().map(|frame| self.intern_location(frame)).collect();
        let label =
            thread.map(|name| Label { key: self.intern("thread"), text: self.intern(name) });
        let label = label.into_iter().collect();
        self.proto.sample.push(Sample { location_id, value, label });
    }

    /// Encodes the profile as gzipped protobuf. Never fails in practice, because it writes to
    /// memory.
    pub fn encode(&self) -> io::Result<Vec<u8>> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::new(4));
        encoder.write_all(&self.proto.encode_to_vec())?;
        encoder.finish()
    }

    /// Interns a string and returns its index in the string table.
    fn intern(&mut self, text: &str) -> i64 {
        if let Some(index) = self.strings.get(text) {
            return *index;
        }
        let index = i64::try_from(self.strings.len()).unwrap_or_default();
        self.strings.insert(text.to_owned(), index);
        self.proto.string_table.push(text.to_owned());
        index
    }

    fn value_type(&mut self, kind: &str, unit: &str) -> ValueType {
        ValueType { kind: self.intern(kind), unit: self.intern(unit) }
    }

    fn intern_location(&mut self, frame: &Frame) -> u64 {
        if let Some(id) = self.locations.get(frame) {
            return *id;
        }
        let id = self.locations.len() as u64 + 1;
        let line = vec![Line { function_id: self.intern_function(&frame.name) }];
        let location = Location { id, mapping_id: 1, address: frame.address, line };
        self.proto.location.push(location);
        self.locations.insert(frame.clone(), id);
        id
    }

    fn intern_function(&mut self, name: &str) -> u64 {
        if let Some(id) = self.functions.get(name) {
            return *id;
        }
        let id = self.functions.len() as u64 + 1;
        let text = self.intern(name);
        self.proto.function.push(Function { id, name: text });
        self.functions.insert(name.to_owned(), id);
        id
    }
}

fn to_nanos(duration: Duration) -> i64 {
    i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use flate2::read::GzDecoder;

    use super::*;

    #[test]
    fn profile_round_trips_with_unique_strings() {
        let mut profile = Profile::new(&[("cpu", "nanoseconds"), ("samples", "count")]);
        let (leaf, root) = (Frame { address: 7, name: "leaf".into() }, Frame::synthetic("main"));
        profile.add_sample(&[leaf, root.clone()], vec![20, 2], Some("worker"));
        profile.add_sample(&[root], vec![10, 1], Some("worker"));
        profile.add_comment("seen");
        let timed = profile.with_timing(SystemTime::UNIX_EPOCH, Duration::from_secs(1), None);
        let mut bytes = Vec::new();
        GzDecoder::new(&*timed.encode().unwrap()).read_to_end(&mut bytes).unwrap();
        let decoded = ProfileProto::decode(&*bytes).unwrap();
        let text = |index: i64| &*decoded.string_table[usize::try_from(index).unwrap()];
        assert_eq!((text(0), text(decoded.default_sample_type)), ("", "cpu"));
        let names: Vec<&str> =
            decoded.function.iter().map(|function| text(function.name)).collect();
        assert_eq!(names, ["leaf", "main"]);
        assert_eq!(decoded.sample[0].location_id, [1, 2]);
        assert_eq!(
            (&*decoded.sample[1].location_id, &*decoded.sample[1].value),
            (&[2][..], &[10, 1][..])
        );
        assert_eq!(text(decoded.sample[1].label[0].text), "worker");
        assert_eq!((decoded.location[0].address, decoded.duration_nanos), (7, 1_000_000_000));
        let mut texts = decoded.string_table.clone();
        texts.sort();
        texts.dedup();
        assert_eq!(texts.len(), decoded.string_table.len());
    }
}
