//! PEM block parsing and encoding.

use x509_parser::pem::Pem;

pub(crate) const CERTIFICATE: &str = "CERTIFICATE";

/// Returns the well-formed PEM blocks of `text` in order.
///
/// Surrounding text, truncated blocks and blocks with invalid base64 are skipped. Go's decoder does
/// the same, so Proconsul accepts every CA that Consul accepts in a peering token.
pub(crate) fn parse_blocks(text: &str) -> impl Iterator<Item = Pem> {
    Pem::iter_from_buffer(text.as_bytes()).filter_map(Result::ok)
}

/// Encodes one block, with a trailing newline.
pub(crate) fn encode(label: &str, contents: Vec<u8>) -> String {
    let block = ::pem::Pem::new(label, contents);
    ::pem::encode_config(&block, ::pem::EncodeConfig::new().set_line_ending(::pem::LineEnding::LF))
}
