//! Exposes the request parsers to fuzz targets and other tools, without an agent.
//!
//! Errors are the messages that a client would receive.

use http::HeaderMap;
use model::Tenancy;
use state::Command;

use crate::{
    error::HttpError,
    request::{
        body, decode,
        read_options::{ReadRequest, WaitLimits},
        tenancy::{BodyTenancy, RequestedTenancy},
        token,
    },
    uri::{path, percent, query::Params},
};

/// The endpoint whose request body is parsed.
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
    pub const ALL: [Self; 6] = [
        Self::Registration,
        Self::Deregistration,
        Self::Intention,
        Self::Partition,
        Self::Namespace,
        Self::PreparedQuery,
    ];
}

/// Returns the redirect target for a non-canonical path, or `None` if the path is canonical.
pub fn redirect_target(path: &str) -> Option<String> {
    path::canonical_redirect(path)
}

/// Decodes the path suffix after an endpoint's prefix.
///
/// # Errors
/// Fails on an invalid escape or a non-printable character.
pub fn decode_path_suffix(raw: &str) -> Result<String, String> {
    path::decode_suffix(raw).map_err(|error| error.to_string())
}

/// Parses a query string into its pairs, in order.
///
/// # Errors
/// Fails on an invalid escape or a semicolon.
pub fn parse_query(raw: &str) -> Result<Vec<(String, String)>, String> {
    let params = Params::parse(raw).map_err(|error| error.to_string())?;
    let pair = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
    Ok(params.pairs().map(pair).collect())
}

/// Percent-encodes a query parameter name or value. This is the inverse of the decoding in
/// [`parse_query`].
pub fn encode_query(text: &str) -> String {
    percent::encode_query(text)
}

/// Parses the tenancy, blocking and consistency options as a server in `dc1` would.
///
/// # Errors
/// Fails on the first invalid option.
pub fn parse_options(
    raw: &str,
    headers: &HeaderMap,
    waits: WaitTimeLimits,
) -> Result<ParsedOptions, String> {
    let params = Params::parse(raw).map_err(|error| error.to_string())?;
    let text = |failure: HttpError| failure.text;
    let requested = RequestedTenancy::parse(&params, headers).map_err(text)?;
    let WaitTimeLimits { default, max } = waits;
    let limits =
        WaitLimits { default, max, use_cache: true, discovery_max_stale: Default::default() };
    let request = ReadRequest::parse(&params, headers, limits, "dc1").map_err(text)?;
    let name = |named: Option<crate::request::tenancy::SourcedName>| {
        named.map(|named| named.name.to_string())
    };
    Ok(ParsedOptions {
        partition: name(requested.partition),
        namespace: name(requested.namespace),
        wait: request.to_read_options(1.0).wait,
        has_token: token::find(&params, headers).is_some(),
    })
}

/// Wait limits for blocking queries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WaitTimeLimits {
    /// The wait time if the request has no `?wait`.
    pub default: std::time::Duration,
    /// The maximum wait time, excluding jitter of up to 1/16 of the wait time.
    pub max: std::time::Duration,
}

/// The result of [`parse_options`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ParsedOptions {
    /// The requested partition, in lower case.
    pub partition: Option<String>,
    /// The requested namespace, in lower case.
    pub namespace: Option<String>,
    /// The wait time, including maximum jitter.
    pub wait: std::time::Duration,
    pub has_token: bool,
}

/// Decodes a body and runs all validation that needs no store. Returns the `Debug` output of the
/// result.
///
/// # Errors
/// Returns the error message without the endpoint's prefix.
pub fn parse_body(kind: BodyKind, bytes: &[u8]) -> Result<String, String> {
    let tenancy = |names: &[BodyTenancy<'_>]| {
        names
            .iter()
            .try_fold(RequestedTenancy::default(), |requested, name| requested.merge_body(*name))?;
        Ok(Tenancy::default())
    };
    let decode_error = |error: body::BodyError| error.to_string();
    let rejection = |failure: HttpError| failure.text;
    match kind {
        BodyKind::Registration => {
            let body = body::decode(bytes, decode::registration::read).map_err(decode_error)?;
            let accepted = body.resolve(&"dc1".into(), tenancy).map_err(rejection)?;
            Command::Register(accepted.clone())
                .validate(None)
                .map_err(|error| error.to_string())?;
            Ok(format!("{accepted:?}"))
        }
        BodyKind::Deregistration => {
            let body = body::decode(bytes, decode::deregistration::read).map_err(decode_error)?;
            let accepted = body.resolve("dc1", tenancy).map_err(rejection)?;
            Command::Deregister(accepted.clone())
                .validate(None)
                .map_err(|error| error.to_string())?;
            Ok(format!("{accepted:?}"))
        }
        BodyKind::Intention => {
            let body = body::decode(bytes, decode::intention::read).map_err(decode_error)?;
            Ok(format!("{body:?}"))
        }
        BodyKind::Partition => {
            let body =
                body::decode(bytes, decode::tenancy::read_partition).map_err(decode_error)?;
            Ok(format!("{body:?}"))
        }
        BodyKind::Namespace => {
            let body =
                body::decode(bytes, decode::tenancy::read_namespace).map_err(decode_error)?;
            Ok(format!("{body:?}"))
        }
        BodyKind::PreparedQuery => {
            let body = body::decode(bytes, decode::prepared_query::read).map_err(decode_error)?;
            Ok(format!("{body:?}"))
        }
    }
}
