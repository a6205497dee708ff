//! The parts of a request that can carry a token.

use std::borrow::Cow;

use http::{
    HeaderName, HeaderValue,
    header::{AUTHORIZATION, CONTENT_LENGTH, COOKIE, HOST, TRANSFER_ENCODING},
    request::Parts,
};
use model::{Secret, Str, config_entry::JwtLocation};
use percent_encoding::percent_decode_str;
use serde::{Deserialize, Serialize};

/// A location of tokens. The derived order is the one in which Envoy collects them.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Location {
    /// A request header, whose `name` is in lowercase.
    Header {
        name: Str,
        prefix: Str,
    },
    Parameter(Str),
    Cookie(Str),
}

/// An unverified token in a request.
#[derive(Debug)]
pub struct Token<'p> {
    pub(super) text: Secret<String>,
    pub(super) location: &'p Location,
}

impl Location {
    /// Returns a provider's locations in sorted order, or the defaults of RFC 6750 if it has none.
    pub(super) fn all(configured: &[JwtLocation]) -> Result<Vec<Self>, String> {
        let mut all = Vec::new();
        for JwtLocation { header, query_param, cookie } in configured {
            if let Some(header) = header {
                let prefix = header.value_prefix.clone();
                if prefix.contains(char::is_control) {
                    return Err("a ValuePrefix has a control character; remove it".into());
                }
                all.push(Self::Header { name: header_name(&header.name)?, prefix });
            }
            all.extend(query_param.iter().map(|it| Self::Parameter(it.name.clone())));
            all.extend(cookie.iter().map(|it| Self::Cookie(it.name.clone())));
        }
        if all.is_empty() {
            all.push(Self::Header { name: "authorization".into(), prefix: "Bearer ".into() });
            all.push(Self::Parameter("access_token".into()));
        }
        all.sort();
        all.dedup();
        Ok(all)
    }

    /// Returns the tokens at this location. Of a repeated parameter or cookie, the first counts.
    pub(super) fn find(&self, head: &Parts) -> Vec<String> {
        match self {
            Self::Header { name, prefix } => {
                let mut values = header_values(head, name);
                // Join repeated `Authorization` headers with commas, because Envoy does so.
                if values.len() > 1 && **name == *AUTHORIZATION.as_str() {
                    values = vec![values.join(",").into()];
                }
                values.iter().filter_map(|value| after_prefix(value, prefix)).collect()
            }
            Self::Parameter(name) => {
                let mut pairs = head.uri.query().unwrap_or_default().split('&');
                pairs.find_map(|pair| parameter_value(pair, name)).into_iter().collect()
            }
            Self::Cookie(name) => {
                let lines = header_values(head, COOKIE.as_str());
                let mut pairs = lines.iter().flat_map(|line| line.split(';'));
                pairs.find_map(|pair| cookie_value(pair, name)).into_iter().collect()
            }
        }
    }

    /// Removes the header or the parameter. Like Envoy, leaves a cookie in place.
    pub(super) fn remove(&self, head: &mut Parts) {
        match self {
            Self::Header { name, .. } => _ = head.headers.remove(&**name),
            Self::Parameter(name) => {
                let pairs = head.uri.query().unwrap_or_default().split('&');
                let others: Vec<&str> =
                    pairs.filter(|pair| parameter_value(pair, name).is_none()).collect();
                let separator = if others.is_empty() { "" } else { "?" };
                let target = format!("{}{separator}{}", head.uri.path(), others.join("&"));
                if let Ok(uri) = target.parse() {
                    head.uri = uri;
                }
            }
            Self::Cookie(_) => {}
        }
    }
}

/// Returns the lowercase name of a header that a proxy may remove and set.
pub(super) fn header_name(name: &str) -> Result<Str, String> {
    match HeaderName::try_from(name) {
        Ok(parsed) if ![HOST, CONTENT_LENGTH, TRANSFER_ENCODING].contains(&parsed) => {
            Ok(parsed.as_str().into())
        }
        _ => Err(format!("{name:?} cannot be the header of a token or payload; choose another")),
    }
}

fn header_values<'h>(head: &'h Parts, name: &str) -> Vec<Cow<'h, str>> {
    let values = head.headers.get_all(name).into_iter();
    values.map(HeaderValue::as_bytes).map(String::from_utf8_lossy).collect()
}

/// Returns the token that follows `prefix`. As in Envoy, the prefix may be anywhere in `value`, and
/// the characters after it that cannot start a token are skipped.
fn after_prefix(value: &str, prefix: &str) -> Option<String> {
    let (_, rest) = value.split_once(prefix)?;
    let is_skipped =
        |c: char| !prefix.is_empty() && !c.is_ascii_alphanumeric() && !"-_.".contains(c);
    Some(rest.trim_start_matches(is_skipped).to_owned())
}

fn parameter_value(pair: &str, name: &str) -> Option<String> {
    let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
    let is_named = percent_decode_str(key).eq(name.bytes());
    is_named.then(|| percent_decode_str(value).decode_utf8_lossy().into_owned())
}

fn cookie_value(pair: &str, name: &str) -> Option<String> {
    let (key, value) = pair.trim_start_matches(' ').split_once('=')?;
    let unquoted = value.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
    (key == name).then(|| unquoted.unwrap_or(value).to_owned())
}
