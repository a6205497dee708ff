//! Measures the JSON of a value without building it.

use std::io::{self, Write};

use serde::Serialize;

/// Number of bytes that the HTTP API adds when it escapes `<`, `>` or `&`.
const ESCAPE_BYTES: usize = 5;

/// Returns the size of `value` in a response of the HTTP API, in bytes.
pub fn json_size(value: &impl Serialize) -> usize {
    json_size_up_to(value, usize::MAX)
}

/// Like [`json_size`], but stops counting as soon as the size exceeds `limit`.
pub fn json_size_up_to(value: &impl Serialize, limit: usize) -> usize {
    let mut counter = Counter { size: 0, limit };
    // An error means that the limit was exceeded, or that the value holds a secret.
    let _ = serde_json::to_writer(&mut counter, value);
    counter.size
}

struct Counter {
    size: usize,
    limit: usize,
}

impl Write for Counter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.size += bytes.len();
        for escaped in b"<>&".iter().filter(|escaped| bytes.contains(escaped)) {
            self.size += ESCAPE_BYTES * bytes.split(|byte| byte == escaped).skip(1).count();
        }
        if self.size > self.limit {
            Err(io::ErrorKind::FileTooLarge.into())
        } else {
            Ok(bytes.len())
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_escapes_and_stops_after_the_limit() {
        assert_eq!(json_size(&["a<<&", "\u{1}"]), r#"["a\u003c\u003c\u0026","\u0001"]"#.len());
        assert!((101..110).contains(&json_size_up_to(&vec!["tag"; 1_000], 100)));
    }
}
