//! Detection of a configuration file's format from its extension or `-config-format`.

use syntax::text::{self, EncodingError};

use crate::warning::Warning;

/// Name of the configuration file that stops the writes of a single Consul server during a
/// migration. It sorts last, so that Consul lets it override the operator's files.
pub const FENCE_FILE: &str = "zz-migrate-fence.json";

/// Extensions of certificate, key and environment files, which are skipped without a warning in a
/// configuration directory.
const EXPECTED_EXTENSIONS: [&str; 5] = [".pem", ".crt", ".cer", ".key", ".env"];

/// Configuration file format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// HCL version 1. Input that starts with `{` is parsed as JSON.
    Hcl,
    Json,
}

/// An error from loading a configuration file, with the same message as in Consul. The caller
/// prints it after `==> `.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FileError {
    /// A `-config-file` whose extension is neither `.hcl` nor `.json`.
    #[error(
        "file {path} has unknown extension; must be .hcl or .json, or config format must be set"
    )]
    UnknownExtension { path: String },
    /// The file could not be read.
    #[error("config: failed to read {path}: {cause}")]
    Unreadable {
        path: String,
        /// The OS error message.
        cause: String,
    },
    /// The file is not validly encoded text.
    #[error("failed to parse {path}: At {}:{}: {cause}", cause.line, cause.column)]
    Encoding { path: String, cause: EncodingError },
    /// The file or directory does not exist or cannot be opened.
    #[error("config: Open failed on {path}. {cause}")]
    OpenFailed {
        path: String,
        /// The OS error message.
        cause: String,
    },
}

impl Format {
    /// Returns the format set by `-config-format` (`forced`), or else the format implied by the
    /// extension. Returns `None` if the extension is unknown.
    pub fn detect(path: &str, forced: Option<Self>) -> Option<Self> {
        if forced.is_some() {
            forced
        } else if has_extension(path, ".json") {
            Some(Self::Json)
        } else if has_extension(path, ".hcl") {
            Some(Self::Hcl)
        } else {
            None
        }
    }

    /// Returns the format of an explicitly named file. An unknown extension is an error.
    pub fn for_file(path: &str, forced: Option<Self>) -> Result<Self, FileError> {
        Self::detect(path, forced)
            .ok_or_else(|| FileError::UnknownExtension { path: path.to_owned() })
    }

    /// Returns the format of a file found in a configuration directory. An unknown extension yields
    /// a warning rather than an error, and a certificate, key or environment file yields `None`.
    pub fn for_directory_entry(path: &str, forced: Option<Self>) -> Result<Option<Self>, Warning> {
        if path.rsplit('/').next() == Some(FENCE_FILE) {
            return Err(Warning::MigrationFence { path: path.to_owned() });
        }
        let format = Self::detect(path, forced);
        if format.is_none() && !EXPECTED_EXTENSIONS.iter().any(|it| has_extension(path, it)) {
            return Err(Warning::SkippedFile { path: path.to_owned() });
        }
        Ok(format)
    }

    /// Parses the value of `-config-format`.
    pub(crate) fn from_flag(text: &str) -> Option<Self> {
        match text {
            "hcl" => Some(Self::Hcl),
            "json" => Some(Self::Json),
            _ => None,
        }
    }
}

/// Returns `true` if `path` ends with `extension`. Case is ignored, because names such as
/// `SERVICE.JSON` are common on Windows.
fn has_extension(path: &str, extension: &str) -> bool {
    let suffix = path.len().checked_sub(extension.len()).and_then(|suffix| path.get(suffix..));
    suffix.is_some_and(|suffix| suffix.eq_ignore_ascii_case(extension))
}

/// Decodes a file's contents as text. `path` is used only in the error.
pub fn decode_file(path: &str, bytes: Vec<u8>) -> Result<String, FileError> {
    text::decode(bytes).map_err(|cause| FileError::Encoding { path: path.to_owned(), cause })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encoding_error_reports_position() {
        assert_eq!(decode_file("a", b"gr\xc3\xbcn".to_vec()).unwrap(), "gr\u{fc}n");
        let error = decode_file("a.hcl", b"x\n\xc3\xbc\xff".to_vec()).unwrap_err().to_string();
        assert!(error.starts_with("failed to parse a.hcl: At 2:2: invalid UTF-8"), "{error}");
    }

    #[test]
    fn extension_selects_format_unless_forced() {
        assert_eq!(Format::for_file("/etc/a.json", None), Ok(Format::Json));
        assert_eq!(Format::for_file("/etc/a.hcl", None), Ok(Format::Hcl));
        assert_eq!(Format::for_file("C:/SERVICE.JSON", None), Ok(Format::Json));
        assert!(Format::for_file("ü.hcl", None).is_ok() && Format::for_file("json", None).is_err());
        assert_eq!(Format::for_file("/etc/a.conf", Some(Format::Json)), Ok(Format::Json));
    }

    #[test]
    fn unknown_extension_fails_for_file_but_warns_in_directory() {
        assert_eq!(
            Format::for_file("a.txt", None).unwrap_err().to_string(),
            "file a.txt has unknown extension; must be .hcl or .json, or config format must be set"
        );
        assert_eq!(
            Format::for_directory_entry("d/a.txt", None).unwrap_err().to_string(),
            "skipping file d/a.txt, extension must be .hcl or .json, or config format must be set"
        );
    }

    #[test]
    fn certificates_and_environment_files_are_skipped_silently() {
        for path in ["d/consul-agent-ca.pem", "d/tls.key", "d/consul.env"] {
            assert_eq!(Format::for_directory_entry(path, None), Ok(None));
        }
    }
}
