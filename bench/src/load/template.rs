//! Pre-serialized requests with a counter that is overwritten in place.

/// Placeholder for the counter in paths and bodies.
const COUNTER_PLACEHOLDER: &[u8] = b"############";

/// Serializes a request. HTTP/1.1 keeps the connection alive by default.
pub fn encode_request(method: &str, path: &str, body: &str) -> Vec<u8> {
    let length = body.len();
    format!("{method} {path} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: {length}\r\n\r\n{body}")
        .into_bytes()
}

/// Serializes a GET request as Consul's Go client sends it, accepting gzip.
pub fn go_client_request(path: &str) -> Vec<u8> {
    format!(
        "GET {path} HTTP/1.1\r\nHost: 127.0.0.1\r\nUser-Agent: Go-http-client/1.1\r\nAccept-Encoding: gzip\r\n\r\n"
    )
    .into_bytes()
}

/// A serialized request with counter placeholders.
#[derive(Debug, Clone)]
pub struct RequestTemplate {
    bytes: Vec<u8>,
    offsets: Vec<usize>,
}

impl RequestTemplate {
    /// Creates a template. Each `############` in the path or body is replaced by a zero-padded
    /// twelve-digit counter.
    pub fn new(method: &str, path: &str, body: &str) -> Self {
        let bytes = encode_request(method, path, body);
        let marks = bytes.windows(COUNTER_PLACEHOLDER.len()).enumerate();
        let offsets = marks
            .filter(|(_, window)| *window == COUNTER_PLACEHOLDER)
            .map(|(index, _)| index)
            .collect();
        Self { bytes, offsets }
    }

    /// Writes `counter` into the placeholders and returns the request.
    pub fn fill(&mut self, counter: u64) -> &[u8] {
        for offset in &self.offsets {
            let mut rest = counter;
            for index in (*offset..offset + COUNTER_PLACEHOLDER.len()).rev() {
                self.bytes[index] = b'0' + (rest % 10) as u8;
                rest /= 10;
            }
        }
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_counter_at_each_placeholder() {
        let mut template = RequestTemplate::new("PUT", "/k-############", "v-############-w");
        for (counter, digits) in [(7, "000000000007"), (12345, "000000012345")] {
            let text = String::from_utf8(template.fill(counter).to_vec()).unwrap();
            assert_eq!(
                text,
                format!(
                    "PUT /k-{digits} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 16\r\n\r\nv-{digits}-w"
                )
            );
        }
    }
}
