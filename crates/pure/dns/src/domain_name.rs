//! Case-preserving domain names whose labels may contain any octets.

use std::fmt;

/// Maximum length of a label, in bytes (RFC 1035 section 2.3.4).
const MAX_LABEL_LEN: usize = 63;
/// Maximum length of a name in wire form, excluding the terminating zero, in bytes.
const MAX_WIRE_LEN: usize = 254;

/// An absolute domain name. Labels keep their case; [`Self::eq_ignore_case`] compares
/// case-insensitively (RFC 4343).
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct DomainName {
    /// Length-prefixed labels, without the terminating zero.
    wire: Vec<u8>,
}

impl DomainName {
    /// Builds a name from labels. Returns `None` if a label is empty or longer than 63 bytes, or if
    /// the name is too long.
    pub fn from_labels<'l>(labels: impl IntoIterator<Item = &'l [u8]>) -> Option<Self> {
        let mut wire = Vec::with_capacity(64);
        for label in labels {
            let length = u8::try_from(label.len()).ok()?;
            if label.is_empty() || label.len() > MAX_LABEL_LEN {
                return None;
            }
            wire.push(length);
            wire.extend_from_slice(label);
        }
        (wire.len() <= MAX_WIRE_LEN).then_some(Self { wire })
    }

    /// Parses `a.b.c`, with or without a trailing dot; `.` is the root. Escapes are not supported.
    /// Returns `None` if the name is invalid.
    pub fn parse(text: &str) -> Option<Self> {
        let text = text.strip_suffix('.').unwrap_or(text);
        if text.is_empty() {
            return Some(Self::default());
        }
        Self::from_labels(text.split('.').map(str::as_bytes))
    }

    /// Prepends the dot-separated labels in `text`. Returns `None` if the result is invalid.
    pub fn prepend(&self, text: &str) -> Option<Self> {
        Self::from_labels(text.split('.').map(str::as_bytes).chain(self.labels()))
    }

    /// Iterates over the labels, most specific first.
    pub fn labels(&self) -> impl Iterator<Item = &[u8]> {
        let mut rest = self.wire.as_slice();
        std::iter::from_fn(move || {
            let (length, tail) = rest.split_first()?;
            let (label, tail) = tail.split_at_checked(usize::from(*length))?;
            rest = tail;
            Some(label)
        })
    }

    /// Returns the wire form, without the terminating zero.
    pub(crate) fn wire(&self) -> &[u8] {
        &self.wire
    }

    /// Iterates over the name and its ancestors, excluding the root, in wire form.
    pub(crate) fn suffixes(&self) -> impl Iterator<Item = &[u8]> {
        let mut rest = self.wire();
        std::iter::from_fn(move || {
            let suffix = rest;
            let (length, tail) = suffix.split_first()?;
            rest = tail.get(usize::from(*length)..)?;
            Some(suffix)
        })
    }

    /// Returns the uncompressed wire size, in bytes.
    pub const fn wire_len(&self) -> usize {
        self.wire.len() + 1
    }

    /// Returns `true` if the names are equal, ignoring ASCII case.
    pub fn eq_ignore_case(&self, other: &Self) -> bool {
        self.wire.eq_ignore_ascii_case(&other.wire)
    }

    /// Returns the name in ASCII lowercase.
    pub fn to_lowercase(&self) -> Self {
        // The length bytes are at most 63, which is below ASCII `A`, so lowercasing does not change
        // them.
        Self { wire: self.wire.to_ascii_lowercase() }
    }

    /// Splits the name into the labels before `zone` and the zone suffix. The suffix keeps this
    /// name's letter case. Returns `None` if the name is not in the zone.
    pub fn split_zone(&self, zone: &Self) -> Option<(Vec<&[u8]>, Self)> {
        let mut labels: Vec<&[u8]> = self.labels().collect();
        let label_count = labels.len().checked_sub(zone.labels().count())?;
        let tail = labels.split_off(label_count);
        let is_match = tail.iter().zip(zone.labels()).all(|(a, b)| a.eq_ignore_ascii_case(b));
        let client_zone = Self::from_labels(tail).filter(|_| is_match)?;
        Some((labels, client_zone))
    }

    /// Writes the presentation form, escaping octets outside printable ASCII as `\ddd`.
    fn fmt_presentation(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.wire.is_empty() {
            return f.write_str(".");
        }
        for label in self.labels() {
            for byte in label {
                match byte {
                    b'.' | b'\\' => write!(f, "\\{}", char::from(*byte))?,
                    0x21..=0x7e => write!(f, "{}", char::from(*byte))?,
                    other => write!(f, "\\{other:03}")?,
                }
            }
            f.write_str(".")?;
        }
        Ok(())
    }
}

impl fmt::Display for DomainName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.fmt_presentation(f)
    }
}

impl fmt::Debug for DomainName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.fmt_presentation(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(text: &str) -> DomainName {
        DomainName::parse(text).unwrap()
    }

    #[test]
    fn enforces_length_limits_and_escapes_octets() {
        assert_eq!(name("Web.consul").to_string(), "Web.consul.");
        assert_eq!(name(".").to_string(), ".");
        assert_eq!(DomainName::parse("a..b"), None);
        assert_eq!(DomainName::parse(&"x".repeat(64)), None);
        let max_length_name =
            format!("{}{}", format!("{}.", "x".repeat(63)).repeat(3), "y".repeat(61));
        assert_eq!(name(&max_length_name).wire_len(), 255);
        assert_eq!(DomainName::parse(&format!("{max_length_name}y")), None);
        let odd = DomainName::from_labels([&b"a.b \\"[..], &[0xff][..]]).unwrap();
        assert_eq!(odd.to_string(), "a\\.b\\032\\\\.\\255.");
    }

    #[test]
    fn zone_match_ignores_and_preserves_case() {
        let query = name("web.service.CONSUL");
        let (labels, client_zone) = query.split_zone(&name("consul.")).unwrap();
        assert_eq!(labels, [b"web".as_slice(), b"service"]);
        assert_eq!(client_zone.to_string(), "CONSUL.");
        assert!(name("notconsul.").split_zone(&name("consul.")).is_none());
        assert!(name("consul.").split_zone(&name("a.consul.")).is_none());
        assert!(query.eq_ignore_case(&name("WEB.service.consul")));
        assert_eq!(query.to_lowercase().to_string(), "web.service.consul.");
    }
}
