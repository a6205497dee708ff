//! Parses service names in the intention API, optionally qualified by namespace and partition, or
//! by peer.

use model::{
    FullName, Str, Tenancy,
    intention::{Caller, Service},
    tenancy::DEFAULT,
};

use crate::{
    call::Call,
    error::HttpError,
    request::{decode::intention::Body, tenancy::NameSource},
};

/// The source and destination of an intention.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct IntentionPair {
    pub(super) caller: Caller,
    pub(super) destination: Service,
}

impl IntentionPair {
    /// Parses `?source=` and `?destination=`.
    pub(super) fn from_query(call: &Call) -> Result<Self, HttpError> {
        let required = |name: &str| {
            let text =
                || HttpError::bad_request(format!("required query parameter '{name}' not set"));
            call.params.value(name).ok_or_else(text)
        };
        let (source, destination) = (required("source")?, required("destination")?);
        let caller = parse_source(call, source, true)?;
        Ok(Self { caller, destination: parse_service(call, "destination", destination, false)? })
    }

    /// Reads the source and destination from a body. An omitted partition or namespace defaults to
    /// that of the request.
    pub(super) fn from_body(call: &Call, body: &Body) -> Result<Self, HttpError> {
        let source = body.source_tenancy_fields();
        let caller = match &*body.peer {
            "" => {
                let scope = call.scope().beside(body.destination_tenancy_fields());
                let tenancy = scope.tenancy_from_parts(source, true)?;
                let service = Service { name: body.source.clone(), tenancy };
                Caller { peer: "".into(), service }
            }
            peer => {
                let [_, (_, namespace)] = source;
                peer_caller(peer, namespace, &body.source)
            }
        };
        let tenancy = call.scope().tenancy_from_parts(body.destination_tenancy_fields(), false)?;
        Ok(Self { caller, destination: Service { name: body.destination.clone(), tenancy } })
    }
}

/// Parses `?source=`: a service name, optionally prefixed by `peer:NAME/`. With `allow_wildcard`,
/// the namespace may be `*`.
pub(super) fn parse_source(
    call: &Call,
    source: &str,
    allow_wildcard: bool,
) -> Result<Caller, HttpError> {
    let FullName { peer, namespace, name, .. } = parse_name("source", source)?;
    if !peer.is_empty() {
        return Ok(peer_caller(peer, namespace, name));
    }
    Ok(Caller { peer: "".into(), service: parse_service(call, "source", source, allow_wildcard)? })
}

fn peer_caller(peer: &str, namespace: &str, name: &str) -> Caller {
    let namespace: Str = if namespace.is_empty() { DEFAULT } else { namespace }.into();
    let tenancy = Tenancy { namespace, ..Tenancy::default() };
    Caller { peer: peer.into(), service: Service { name: name.into(), tenancy } }
}

/// Parses a local service name from a parameter. With `allow_wildcard`, the namespace may be `*`.
pub(super) fn parse_service(
    call: &Call,
    parameter: &'static str,
    text: &str,
    allow_wildcard: bool,
) -> Result<Service, HttpError> {
    let FullName { peer, partition, namespace, name } = parse_name(parameter, text)?;
    if !peer.is_empty() {
        return Err(HttpError::bad_request(match parameter {
            "destination" => format!(
                "destination {text:?} is a service of peer {peer:?}; manage and check its intentions in that cluster"
            ),
            _ => format!(
                "{parameter} {text:?} is a service of a peer, but only local services can be matched; list the intentions with the filter SourcePeer == {peer:?}"
            ),
        }));
    }
    let origin = NameSource::Query(parameter);
    let tenancy = call
        .scope()
        .tenancy_from_parts([(origin, partition), (origin, namespace)], allow_wildcard)?;
    Ok(Service { name: name.into(), tenancy })
}

fn parse_name<'t>(parameter: &'static str, text: &'t str) -> Result<FullName<'t>, HttpError> {
    FullName::parse_lenient(text)
        .map_err(|error| NameSource::Query(parameter).bad_request(&error.to_string()))
}
