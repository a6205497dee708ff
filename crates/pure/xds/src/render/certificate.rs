//! CA certificates in the form that Envoy's TLS library reads.
//!
//! One certificate that it cannot read makes Envoy reject a whole secret, with the roots of the
//! local cluster and of all other peers. It is stricter than our X.509 parsers, which ignore many
//! tags and accept some encodings that are not DER, so the structure is checked here.

const PEM_BEGIN: &str = "-----BEGIN CERTIFICATE-----";
pub(super) const PEM_END: &str = "-----END CERTIFICATE-----";

const BOOLEAN: u8 = 0x01;
const INTEGER: u8 = 0x02;
const BIT_STRING: u8 = 0x03;
const OCTET_STRING: u8 = 0x04;
const NULL: u8 = 0x05;
const OID: u8 = 0x06;
const UTF8_STRING: u8 = 0x0c;
/// `NumericString`, `PrintableString`, `TeletexString` and `IA5String`.
const BYTE_STRINGS: [u8; 4] = [0x12, 0x13, 0x14, 0x16];
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;
const BMP_STRING: u8 = 0x1e;
const SEQUENCE: u8 = 0x30;
const SET: u8 = 0x31;
const VERSION: u8 = 0xa0;
const EXTENSIONS: u8 = 0xa3;

/// The tag and the content of a DER value.
type Value<'a> = (u8, &'a [u8]);

#[derive(Debug)]
pub(super) struct Certificate {
    /// The certificate, re-encoded because Envoy's PEM parser is stricter about lines than ours.
    pub(super) pem: String,
    /// DER-encoded.
    pub(super) subject: Vec<u8>,
}

impl Certificate {
    /// Parses the last PEM block of `text`. Returns `None` if Envoy might not read it.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let block = pem::parse(text.get(text.rfind(PEM_BEGIN)?..)?).ok()?;
        let der = block.contents();
        check_certificate(der)?;
        // The parser checks the dates.
        let (_, parsed) = x509_parser::parse_x509_certificate(der).ok()?;
        let config = pem::EncodeConfig::new().set_line_ending(pem::LineEnding::LF);
        let pem = pem::encode_config(&pem::Pem::new(block.tag(), der), config);
        Some(Self { pem, subject: parsed.subject().as_raw().to_vec() })
    }
}

/// Splits `der` into its values, whose lengths must have the shortest encoding and be under 64 KiB.
fn values(mut der: &[u8]) -> Option<Vec<Value<'_>>> {
    let mut values = Vec::new();
    while !der.is_empty() {
        let (tag, length, rest) = match der {
            [tag, short @ 0..=0x7f, rest @ ..] | [tag, 0x81, short @ 0x80..=0xff, rest @ ..] => {
                (*tag, u16::from(*short), rest)
            }
            [tag, 0x82, high @ 1..=0xff, low, rest @ ..] => {
                (*tag, u16::from_be_bytes([*high, *low]), rest)
            }
            _ => return None,
        };
        let (content, after) = rest.split_at_checked(length.into())?;
        values.push((tag, content));
        der = after;
    }
    Some(values)
}

/// Checks that `der` consists only of values with `tag`, whose contents pass `check`.
fn check_each(der: &[u8], tag: u8, check: impl Fn(&[u8]) -> Option<()>) -> Option<()> {
    let check = |(found, content)| require(found == tag).and_then(|()| check(content));
    values(der)?.into_iter().try_for_each(check)
}

fn require(condition: bool) -> Option<()> {
    condition.then_some(())
}

fn check_certificate(der: &[u8]) -> Option<()> {
    let [(SEQUENCE, content)] = values(der)?[..] else { return None };
    let [(SEQUENCE, signed), (SEQUENCE, algorithm), (BIT_STRING, [0, ..])] = values(content)?[..]
    else {
        return None;
    };
    check_algorithm(algorithm)?;
    match &values(signed)?[..] {
        [(VERSION, [INTEGER, 1, 2]), fields @ .., (EXTENSIONS, extensions)] => {
            let [(SEQUENCE, extensions)] = values(extensions)?[..] else { return None };
            require(!extensions.is_empty())?;
            check_each(extensions, SEQUENCE, check_extension)?;
            check_fields(fields)
        }
        [(VERSION, [INTEGER, 1, 2]), fields @ ..] | fields => check_fields(fields),
    }
}

fn check_fields(fields: &[Value<'_>]) -> Option<()> {
    let [(INTEGER, serial), sequences @ ..] = fields else { return None };

    // DER requires the shortest encoding of an integer.
    require(!matches!(serial, [] | [0, 0..=0x7f, ..] | [0xff, 0x80..=0xff, ..]))?;

    // The fields are the signature algorithm, issuer, validity, subject and public key.
    let checks = [check_algorithm, check_name, check_validity, check_name, check_key];
    require(sequences.len() == checks.len())?;
    let mut pairs = sequences.iter().zip(checks);
    pairs.try_for_each(|((tag, content), check)| {
        require(*tag == SEQUENCE).and_then(|()| check(content))
    })
}

fn check_algorithm(der: &[u8]) -> Option<()> {
    match values(der)?[..] {
        [(OID, id)] | [(OID, id), (NULL, []) | (SEQUENCE, _)] => check_oid(id),
        [(OID, id), (OID, curve)] => check_oid(id).and_then(|()| check_oid(curve)),
        _ => None,
    }
}

/// Each number of an object identifier ends at a byte without the high bit, and has no padding.
fn check_oid(id: &[u8]) -> Option<()> {
    let mut numbers = id.split_inclusive(|byte| *byte < 0x80);
    require(*id.last()? < 0x80 && !numbers.any(|number| number.starts_with(&[0x80])))
}

fn check_name(der: &[u8]) -> Option<()> {
    check_each(der, SET, |attributes| {
        require(!attributes.is_empty())?;
        check_each(attributes, SEQUENCE, check_attribute)
    })
}

fn check_attribute(der: &[u8]) -> Option<()> {
    let [(OID, id), (tag, text)] = values(der)?[..] else { return None };
    check_oid(id)?;
    // Excludes surrogates and the code points that Unicode reserves as noncharacters.
    let is_character =
        |code: u32| !matches!(code, 0xd800..=0xdfff | 0xfdd0..=0xfdef) && (code & 0xfffe) != 0xfffe;
    require(match (tag, text.as_chunks::<2>()) {
        (UTF8_STRING, _) => str::from_utf8(text).ok()?.chars().map(u32::from).all(is_character),
        (BMP_STRING, (units, [])) => {
            units.iter().all(|unit| is_character(u16::from_be_bytes(*unit).into()))
        }
        _ => BYTE_STRINGS.contains(&tag),
    })
}

fn check_validity(der: &[u8]) -> Option<()> {
    let is_time = |&(tag, text): &Value<'_>| {
        let [digits @ .., b'Z'] = text else { return false };
        matches!((tag, digits.len()), (UTC_TIME, 12) | (GENERALIZED_TIME, 14))
            && digits.iter().all(u8::is_ascii_digit)
    };
    require(matches!(&values(der)?[..], [start, end] if is_time(start) && is_time(end)))
}

fn check_key(der: &[u8]) -> Option<()> {
    let [(SEQUENCE, algorithm), (BIT_STRING, [0, ..])] = values(der)?[..] else { return None };
    check_algorithm(algorithm)
}

fn check_extension(der: &[u8]) -> Option<()> {
    match values(der)?[..] {
        [(OID, id), (OCTET_STRING, _)] | [(OID, id), (BOOLEAN, [0 | 0xff]), (OCTET_STRING, _)] => {
            check_oid(id)
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn damaged_certificate_never_panics(position in any::<prop::sample::Index>(), byte: u8) {
            let mut der = rcgen::generate_simple_self_signed([]).unwrap().cert.der().to_vec();
            prop_assert!(check_certificate(&der).is_some());
            let position = position.index(der.len());
            prop_assert!(check_certificate(&der[..position]).is_none());
            der[position] = byte;
            let _ = check_certificate(&der);
        }
    }
}
