//! What requests say, read without an agent: the door of fuzz targets and of other tools to this
//! crate's parsers.
//!
//! Errors are the texts that a client would get.

use http::HeaderMap;
use model::Tenancy;

use crate::{
    error::Failure,
    request::{
        body, decode,
        read_options::{ReadRequest, WaitLimits},
        tenancy::{Asked, InBody},
        token,
    },
    uri::{path, percent, query::Params},
};

/// The body of an endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BodyKind {
    /// `PUT /v1/catalog/register`
    Registration,
    /// `PUT /v1/catalog/deregister`
    Deregistration,
    /// `PUT /v1/connect/intentions/exact`
    Intention,
    /// `PUT /v1/partition`
    Partition,
    /// `PUT /v1/namespace`
    Namespace,
    /// `POST /v1/query`
    PreparedQuery,
}

impl BodyKind {
    /// Each kind once.
    pub const ALL: [Self; 6] = [
        Self::Registration,
        Self::Deregistration,
        Self::Intention,
        Self::Partition,
        Self::Namespace,
        Self::PreparedQuery,
    ];
}

/// Where a request for this path is redirected to; `None` when it is answered.
pub fn redirected(path: &str) -> Option<String> {
    path::cleaned(path)
}

/// What stands in a path after the endpoint's own, decoded.
///
/// # Errors
/// A broken escape, or a character that cannot be printed.
pub fn rest(raw: &str) -> Result<String, String> {
    path::rest(raw).map_err(|error| error.to_string())
}

/// The pairs of a query string in their order.
///
/// # Errors
/// A broken escape, or a semicolon.
pub fn query(raw: &str) -> Result<Vec<(String, String)>, String> {
    let params = Params::parse(raw).map_err(|error| error.to_string())?;
    let pair = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
    Ok(params.pairs().map(pair).collect())
}

/// Text as [`query`] reads it in a name or a value.
pub fn encoded(text: &str) -> String {
    percent::encode_query(text)
}

/// Reads what query string and headers say of tenancy, of waiting and of consistency, as a server
/// in `dc1` does.
///
/// # Errors
/// The first option that cannot be used.
pub fn options(raw: &str, headers: &HeaderMap, waits: Waits) -> Result<Options, String> {
    let params = Params::parse(raw).map_err(|error| error.to_string())?;
    let text = |failure: Failure| failure.text;
    let asked = Asked::of(&params, headers).map_err(text)?;
    let Waits { default, longest } = waits;
    let limits = WaitLimits { default, longest, use_cache: true };
    let request = ReadRequest::parse(&params, headers, limits, "dc1").map_err(text)?;
    let name =
        |named: Option<crate::request::tenancy::Named>| named.map(|named| named.name.to_string());
    Ok(Options {
        partition: name(asked.partition),
        namespace: name(asked.namespace),
        wait: request.options(1.0).wait,
        has_token: token::find(&params, headers).is_some(),
    })
}

/// How long a blocking query may wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Waits {
    /// How long a query waits that names no time.
    pub default: std::time::Duration,
    /// The longest wait, before up to a sixteenth is added at random.
    pub longest: std::time::Duration,
}

/// What [`options`] found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// The partition that the request names, in lower case.
    pub partition: Option<String>,
    /// The namespace that the request names, in lower case.
    pub namespace: Option<String>,
    /// The longest time that the query may wait.
    pub wait: std::time::Duration,
    /// Whether the request carries an ACL token.
    pub has_token: bool,
}

/// Reads a body and decides all that can be decided without a store. Returns the Debug text of the
/// result.
///
/// # Errors
/// The error's text, without the endpoint's prefix.
pub fn body(kind: BodyKind, bytes: &[u8]) -> Result<String, String> {
    let tenancy = |names: &[InBody<'_>]| {
        names.iter().try_fold(Asked::default(), |asked, name| asked.and(*name))?;
        Ok(Tenancy::default())
    };
    let unreadable = |error: body::BodyError| error.to_string();
    let refused = |failure: Failure| failure.text;
    match kind {
        BodyKind::Registration => {
            let body = body::decode(bytes, decode::registration::read).map_err(unreadable)?;
            let accepted = body.accept(&"dc1".into(), tenancy).map_err(refused)?;
            Ok(format!("{accepted:?}"))
        }
        BodyKind::Deregistration => {
            let body = body::decode(bytes, decode::deregistration::read).map_err(unreadable)?;
            let accepted = body.accept("dc1", tenancy).map_err(refused)?;
            Ok(format!("{accepted:?}"))
        }
        BodyKind::Intention => {
            let body = body::decode(bytes, decode::intention::read).map_err(unreadable)?;
            Ok(format!("{body:?}"))
        }
        BodyKind::Partition => {
            let body = body::decode(bytes, decode::tenancy::partition).map_err(unreadable)?;
            Ok(format!("{body:?}"))
        }
        BodyKind::Namespace => {
            let body = body::decode(bytes, decode::tenancy::namespace).map_err(unreadable)?;
            Ok(format!("{body:?}"))
        }
        BodyKind::PreparedQuery => {
            let body = body::decode(bytes, decode::prepared_query::read).map_err(unreadable)?;
            Ok(format!("{body:?}"))
        }
    }
}
