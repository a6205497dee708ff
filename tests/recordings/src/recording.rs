//! The files that hold a release's messages, and their replay against this build.

use std::fs;
use std::path::PathBuf;

use rmpv::Value;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::{compare::first_loss, generate};

/// The release to record. It is read at compile time, so that other builds do not compile a
/// generator for every type.
const RELEASE_TO_RECORD: Option<&str> = option_env!("RECORD_RELEASE");

/// The encoding of a message.
#[derive(Clone, Copy, Debug)]
pub enum Format {
    MessagePack,
    /// JSON on one line, including the newline.
    JsonLine,
}

impl Format {
    fn file_name(self, name: &str) -> String {
        match self {
            Self::MessagePack => format!("{name}.msgpack"),
            Self::JsonLine => format!("{name}.jsonl"),
        }
    }

    /// Parses the first message, and advances `bytes` past it.
    fn read(self, bytes: &mut &[u8]) -> Value {
        match self {
            Self::MessagePack => rmpv::decode::read_value(bytes).unwrap(),
            Self::JsonLine => {
                let end = bytes.iter().position(|byte| *byte == b'\n').unwrap();
                let line = bytes.split_off(..=end).unwrap();
                let json: serde_json::Value = serde_json::from_slice(line).unwrap();
                Self::MessagePack.read(&mut &rmp_serde::to_vec(&json).unwrap()[..])
            }
        }
    }
}

type Reencode = fn(&[u8]) -> Result<Vec<u8>, String>;

/// Replays every release's recording of the message `name` through `reencode`, which decodes a
/// message and encodes it again. `encode` is used only to record a release.
///
/// # Panics
/// Panics if no release has recorded `name`, or if this build is incompatible with a recording.
pub fn check<T: Deserialize<'static>>(
    name: &str,
    format: Format,
    encode: impl Fn(T) -> Vec<u8>,
    reencode: Reencode,
) {
    let file = format.file_name(name);
    if const { RELEASE_TO_RECORD.is_some() } {
        let directory = data_dir().join(RELEASE_TO_RECORD.unwrap_or_default());
        if !directory.join(&file).exists() {
            let bytes: Vec<u8> = generate::samples().into_iter().flat_map(encode).collect();
            fs::create_dir_all(&directory).unwrap();
            fs::write(directory.join(&file), bytes).unwrap();
        }
    }
    check_releases(&file, format, reencode);
}

/// Calls [`check`] for a message in JSON.
pub fn check_json<T: Serialize + DeserializeOwned>(name: &str) {
    fn encode<T: Serialize>(value: T) -> Vec<u8> {
        (serde_json::to_string(&value).unwrap() + "\n").into_bytes()
    }
    check(name, Format::JsonLine, encode::<T>, |bytes| {
        serde_json::from_slice(bytes).map(encode::<T>).map_err(|error| error.to_string())
    });
}

/// Checks a message that no release has had yet: the next release can record it, and this build
/// reads what it writes. Like [`check`], it writes the recording of a release.
///
/// # Panics
/// Panics if a sample loses something, or if a release has recorded `name`.
pub fn check_unreleased<T: Deserialize<'static>>(
    name: &str,
    format: Format,
    encode: impl Fn(T) -> Vec<u8>,
    reencode: Reencode,
) {
    if const { RELEASE_TO_RECORD.is_some() } {
        return check(name, format, encode, reencode);
    }
    let paths = recorded_paths(&format.file_name(name));
    assert!(paths.is_empty(), "{name} is released; replay it with `check` instead");
    let bytes: Vec<u8> = generate::samples().into_iter().flat_map(encode).collect();
    assert_eq!(replay(&bytes, format, reencode).join("\n"), "", "{name}");
}

fn data_dir() -> PathBuf {
    project::path("tests/data/protocol")
}

fn recorded_paths(file: &str) -> Vec<PathBuf> {
    let paths = data_dir().read_dir().unwrap().map(|release| release.unwrap().path().join(file));
    paths.filter(|path| path.exists()).collect()
}

fn check_releases(file: &str, format: Format, reencode: Reencode) {
    let paths = recorded_paths(file);
    assert!(!paths.is_empty(), "no release has recorded {file}; a released method keeps its name");
    for path in paths {
        let problems = replay(&fs::read(&path).unwrap(), format, reencode);
        assert!(
            problems.is_empty(),
            "this build is incompatible with {}; keep released names with serde(rename), and give \
             new fields a default:\n{}",
            path.display(),
            problems.join("\n")
        );
    }
}

/// Returns one line for each message that cannot be decoded, or loses something.
fn replay(mut rest: &[u8], format: Format, reencode: Reencode) -> Vec<String> {
    let mut problems = Vec::new();
    while !rest.is_empty() {
        let start = rest;
        let recorded = format.read(&mut rest);
        problems.extend(match reencode(&start[..start.len() - rest.len()]) {
            Ok(bytes) => first_loss(&recorded, &format.read(&mut &bytes[..])),
            Err(error) => Some(format!("{error}, in {:.400}", recorded.to_string())),
        });
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Serialize, Deserialize)]
    enum Released {
        Put { index: u64, tag: Option<String> },
        Ping,
    }

    /// Replays samples of `Released` against an enum with the given variants.
    macro_rules! problems {
        ($($variants:tt)*) => {{
            #[derive(Serialize, Deserialize)]
            enum Current { $($variants)* }
            let samples = generate::samples::<Vec<Released>>();
            let bytes = samples.iter().flat_map(|it| rmp_serde::to_vec_named(it).unwrap());
            replay(&bytes.collect::<Vec<_>>(), Format::MessagePack, |bytes| {
                let value = rmp_serde::from_slice::<Vec<Current>>(bytes);
                Ok(rmp_serde::to_vec_named(&value.map_err(|e| e.to_string())?).unwrap())
            })
            .join("\n")
        }};
    }

    #[test]
    fn accepts_added_variants_and_fields_with_defaults() {
        let problems = problems! {
            Delete, Ping, Put { #[serde(default)] flags: u8, tag: Option<String>, index: u64 }
        };
        assert_eq!(problems, "");
    }

    #[test]
    fn rejects_each_kind_of_incompatible_change() {
        let skipped = problems! {
            Ping,
            Put { index: u64, #[serde(skip_serializing_if = "Option::is_none")] tag: Option<String> }
        };
        for (problems, expected) in [
            (problems! { Pong, Put { index: u64, tag: Option<String> } }, "unknown variant `Ping`"),
            (problems! { Ping, Put { index: u64, label: Option<String> } }, "Put.tag is missing"),
            (problems! { Ping, Put { index: u32, tag: Option<String> } }, "expected u32"),
            (problems! { Ping, Put { index: f64, tag: Option<String> } }, "[0].Put.index was"),
            (problems! { Ping, Put { index: u64, tag: Option<String>, x: u8 } }, "missing field"),
            (skipped, "Put.tag is missing"),
        ] {
            assert!(problems.contains(expected), "{expected}: {problems}");
        }
    }
}
