//! Truncation of check output.

use std::collections::VecDeque;

/// Ring buffer that retains the last bytes of a stream and counts its total length.
#[derive(Debug)]
pub struct TailBuffer {
    limit: usize,
    buffer: VecDeque<u8>,
    total: u64,
}

impl TailBuffer {
    /// Creates a buffer that keeps the last `limit` bytes.
    pub fn new(limit: usize) -> Self {
        Self { limit, buffer: VecDeque::new(), total: 0 }
    }

    pub fn push(&mut self, bytes: &[u8]) {
        self.total = self.total.saturating_add(bytes.len() as u64);
        let bytes = &bytes[bytes.len().saturating_sub(self.limit)..];
        let excess = (self.buffer.len() + bytes.len()).saturating_sub(self.limit);
        self.buffer.drain(..excess);
        self.buffer.extend(bytes);
    }

    /// Returns the total number of bytes pushed.
    pub const fn total(&self) -> u64 {
        self.total
    }

    /// Returns the retained bytes as lossy UTF-8.
    pub fn text(&self) -> String {
        let (front, back) = self.buffer.as_slices();
        String::from_utf8_lossy(&[front, back].concat()).into_owned()
    }

    /// Returns the retained text, preceded by a notice if it was truncated.
    pub fn text_with_notice(&self) -> String {
        let captured = self.buffer.len();
        if self.total > captured as u64 {
            format!("Captured {captured} of {} bytes\n...\n{}", self.total, self.text())
        } else {
            self.text()
        }
    }
}

/// Truncates `text` to at most `limit` bytes at a character boundary.
pub fn truncate_output(text: String, limit: usize) -> String {
    if text.len() <= limit { text } else { text[..text.floor_char_boundary(limit)].to_owned() }
}

/// Truncates a TTL update's output to `limit` bytes and appends a notice if it was longer.
pub fn truncate_ttl_output(text: &str, limit: usize) -> String {
    if text.len() <= limit {
        return text.to_owned();
    }
    let prefix = &text[..text.floor_char_boundary(limit)];
    format!("{prefix} ... (captured {limit} of {} bytes)", text.len())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn retains_tail_of_long_stream() {
        let mut tail = TailBuffer::new(4);
        tail.push(b"abc");
        assert_eq!(tail.text_with_notice(), "abc");
        tail.push(b"def");
        assert_eq!(tail.text_with_notice(), "Captured 4 of 6 bytes\n...\ncdef");
        tail.push(b"123456789");
        assert_eq!((tail.text().as_str(), tail.total()), ("6789", 15));
    }

    #[test]
    fn truncates_ttl_output_with_notice() {
        assert_eq!(truncate_ttl_output("abcdef", 4), "abcd ... (captured 4 of 6 bytes)");
        assert_eq!(truncate_ttl_output("abcd", 4), "abcd");
        assert_eq!(truncate_output("aä".to_owned(), 2), "a");
    }

    proptest! {
        #[test]
        fn tail_is_suffix_of_input(chunks in prop::collection::vec(".{0,9}", 0..9), limit in 0..20usize) {
            let mut tail = TailBuffer::new(limit);
            chunks.iter().for_each(|chunk| tail.push(chunk.as_bytes()));
            let all = chunks.concat().into_bytes();
            let end = &all[all.len().saturating_sub(limit)..];
            prop_assert_eq!(tail.text(), String::from_utf8_lossy(end));
            prop_assert_eq!(tail.total(), all.len() as u64);
        }
    }
}
