//! The `x-forwarded-client-cert` header, in which a mesh gateway names the caller whose TLS
//! connection it terminated.
//!
//! The caller's CA chooses the subject and the names in the header, so a peer could hide another
//! identity in them. The parser therefore accepts only the exact sequence of fields that a gateway
//! writes, and so does the pattern for Envoy.

use http::{HeaderMap, HeaderName};
use percent_encoding::{AsciiSet, CONTROLS, NON_ALPHANUMERIC, utf8_percent_encode};

pub const FORWARDED_CLIENT_CERT: HeaderName = HeaderName::from_static("x-forwarded-client-cert");

/// Characters that end an unquoted value.
const DELIMITERS: [char; 3] = [';', ',', '"'];
const UNQUOTED_ENCODE_SET: &AsciiSet = &CONTROLS.add(b';').add(b',').add(b'"').add(b' ');
const PEM_ENCODE_SET: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-');

/// One element of the header: a client's certificate as a proxy received it.
#[derive(Clone, Copy, Debug, Default)]
pub struct ForwardedCert<'c> {
    /// The URI in the proxy's own certificate.
    pub by: &'c str,
    /// SHA-256 digest of the DER-encoded leaf certificate, in lowercase hex.
    pub hash: &'c str,
    pub cert_pem: &'c str,
    /// The leaf certificate and its intermediates.
    pub chain_pem: &'c str,
    pub subject: &'c str,
    pub uri: &'c str,
    pub dns_names: &'c [String],
}

impl ForwardedCert<'_> {
    /// Formats the element as Envoy does, except that delimiters in values are percent-encoded.
    pub fn to_element(&self) -> String {
        const SUBJECT_ENCODE_SET: &AsciiSet = &CONTROLS.add(b'"').add(b'\\');
        let unquoted = |value| utf8_percent_encode(value, UNQUOTED_ENCODE_SET);
        let mut element = format!(
            r#"By={};Hash={};Cert="{}";Chain="{}";Subject="{}";URI={}"#,
            unquoted(self.by),
            self.hash,
            utf8_percent_encode(self.cert_pem, PEM_ENCODE_SET),
            utf8_percent_encode(self.chain_pem, PEM_ENCODE_SET),
            utf8_percent_encode(self.subject, SUBJECT_ENCODE_SET),
            unquoted(self.uri),
        );
        for name in self.dns_names {
            element.push_str(";DNS=");
            element.extend(unquoted(name));
        }
        element
    }
}

/// Returns the caller's URI from the headers of a request that a mesh gateway sent. A gateway
/// replaces the header, so anything but one well-formed element yields `None`.
pub fn forwarded_uri(headers: &HeaderMap) -> Option<&str> {
    let mut values = headers.get_all(FORWARDED_CLIENT_CERT).iter();
    let (Some(value), None) = (values.next(), values.next()) else { return None };
    let (_, rest) = unquoted(str::from_utf8(value.as_bytes()).ok()?, "By=")?;
    let (_, rest) = unquoted(rest, ";Hash=")?;
    let (_, rest) = rest.strip_prefix(";Cert=\"")?.split_once('"')?;
    let (_, rest) = rest.strip_prefix(";Chain=\"")?.split_once('"')?;
    let rest = after_escaped_string(rest.strip_prefix(";Subject=\"")?)?;
    let (uri, mut rest) = unquoted(rest, ";URI=")?;
    while !rest.is_empty() {
        (_, rest) = unquoted(rest, ";DNS=")?;
    }
    Some(uri)
}

/// Returns the regular expression with which Envoy makes the check of [`forwarded_uri`].
///
/// `uri_pattern` has no anchors, and must not match `;`, `,` or `"`. Envoy appends the gateway's
/// own certificate before its RBAC filter runs, so the pattern expects that second element.
pub fn forwarded_uri_pattern(uri_pattern: &str) -> String {
    const VALUE: &str = r#"[^;,"]*"#;
    const QUOTED: &str = r#";Cert="[^"]*";Chain="[^"]*";Subject="(?:[^"\\]|\\.)*""#;
    format!("^By={VALUE};Hash={VALUE}{QUOTED};URI=(?:{uri_pattern})(?:;DNS={VALUE})*,By=[^,]*$")
}

/// Splits the value after `key` from the remaining text.
fn unquoted<'t>(text: &'t str, key: &str) -> Option<(&'t str, &'t str)> {
    let text = text.strip_prefix(key)?;
    text.split_at_checked(text.find(DELIMITERS).unwrap_or(text.len()))
}

/// Returns the text after the closing quote of a string with backslash escapes.
fn after_escaped_string(text: &str) -> Option<&str> {
    let mut characters = text.chars();
    loop {
        match characters.next()? {
            '"' => return Some(characters.as_str()),
            '\\' => _ = characters.next()?,
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};
    use syntax::pattern::Pattern;

    use super::*;

    const START: &str = r#"By=spiffe://gw;Hash=0a;Cert="c";Chain="c";Subject="#;

    fn parse(values: &[&str]) -> Option<String> {
        let field = |value: &&str| (FORWARDED_CLIENT_CERT, value.parse().unwrap());
        forwarded_uri(&values.iter().map(field).collect()).map(str::to_owned)
    }

    #[test]
    fn reads_uri_of_envoy_element() {
        for rest in [r#""";URI=web"#, r#""CN=a\",O=b";URI=web;DNS=a;DNS=b"#] {
            assert_eq!(parse(&[&format!("{START}{rest}")]).as_deref(), Some("web"), "{rest}");
        }
    }

    #[test]
    fn ignores_identities_hidden_in_other_fields() {
        let subject = format!(r#"{START}"CN=x\;URI=admin,O=y";URI=web"#);
        assert_eq!(parse(&[&subject]).as_deref(), Some("web"));
        for rest in [
            r#""";URI=web;DNS=a;URI=admin"#,
            r#""";URI=admin,x"#,
            r#""";URI=admin,By=x"#,
            r#""";URI=admin;x"#,
            r#""\";URI=admin"#,
        ] {
            assert_eq!(parse(&[&format!("{START}{rest}")]), None, "{rest}");
        }
        let valid = format!(r#"{START}"";URI=web"#);
        assert_eq!(parse(&[&valid, &valid]), None);
        assert_eq!(parse(&["URI=web"]), None);
        assert_eq!(parse(&[]), None);
    }

    proptest! {
        #[test]
        fn written_element_yields_its_uri(
            text in r#"(;URI=x|[",;\\=]|.){0,6}"#,
            uri in r#"[a-z:/,;"é]{0,8}"#,
            dns_names in vec(r#"(;URI=x|[",;a]){0,3}"#, 0..3),
        ) {
            let by = &*text;
            let subject = &*text;
            let cert_pem = &*text;
            let cert = ForwardedCert {
                by, subject, cert_pem, uri: &uri, dns_names: &dns_names, ..Default::default()
            };
            let parsed = parse(&[&cert.to_element()]).unwrap();
            prop_assert_eq!(percent_encoding::percent_decode_str(&parsed).decode_utf8().unwrap(), uri);
        }

        #[test]
        fn envoy_pattern_agrees_with_parser(
            rest in r#"("")?("|\\|;URI=web|;URI=|;DNS=|,By=|,|;|x){0,5}"#,
        ) {
            static PATTERN: std::sync::LazyLock<Pattern> =
                std::sync::LazyLock::new(|| Pattern::new(&forwarded_uri_pattern("web")).unwrap());
            let header = format!("{START}{rest}");
            let appended = format!(r#"{header},{START}"";URI=gw"#);
            let is_web = parse(&[&header]).as_deref() == Some("web");
            prop_assert_eq!(PATTERN.is_match(&appended), is_web);
        }
    }
}
