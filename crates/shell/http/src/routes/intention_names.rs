//! Parses service names in the intention API, optionally qualified by namespace and partition, or
//! by peer.

use model::{
    Str, Tenancy,
    intention::{Caller, Service},
    tenancy::DEFAULT,
};

use crate::{
    call::Call,
    error::Failure,
    request::{decode::intention::Body, tenancy::Place},
};

/// The config entry kind that stores intentions.
pub(super) const KIND: &str = "service-intentions";

/// The source and destination of an intention.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Ends {
    pub(super) caller: Caller,
    pub(super) destination: Service,
}

impl Ends {
    /// Parses `?source=` and `?destination=`.
    pub(super) fn of(call: &Call) -> Result<Self, Failure> {
        let required = |name: &str| {
            let text =
                || Failure::bad_request(format!("required query parameter '{name}' not set"));
            call.params.value(name).ok_or_else(text)
        };
        let (source, destination) = (required("source")?, required("destination")?);
        let caller = caller(call, source, true)?;
        Ok(Self { caller, destination: service(call, "destination", destination, false)? })
    }

    /// Reads the source and destination from a body. An omitted partition or namespace defaults to
    /// that of the request.
    pub(super) fn in_body(call: &Call, body: &Body) -> Result<Self, Failure> {
        let source = body.source_parts();
        let caller = match &*body.peer {
            "" => {
                let tenancy = call.scope().tenancy_of_parts(source, true)?;
                let service = Service { name: body.source.clone(), tenancy };
                Caller { peer: "".into(), service }
            }
            peer => {
                let [_, (_, namespace)] = source;
                of_peer(peer, namespace, &body.source)
            }
        };
        let tenancy = call.scope().tenancy_of_parts(body.destination_parts(), false)?;
        Ok(Self { caller, destination: Service { name: body.destination.clone(), tenancy } })
    }
}

/// Parses `?source=`: a service name, optionally prefixed by `peer:NAME/`. With `allow_wildcard`,
/// the namespace may be `*`.
pub(super) fn caller(call: &Call, source: &str, any: bool) -> Result<Caller, Failure> {
    match source.strip_prefix("peer:").and_then(|rest| rest.split_once('/')) {
        // An empty peer would otherwise select the local service.
        Some(("", _)) => {
            Err(Failure::bad_request("the peer in \"source\" is empty; write peer:NAME/service"))
        }
        Some((peer, rest)) => {
            let Parts { name, namespace, .. } = Parts::of("source", rest)?;
            Ok(of_peer(peer, namespace, name))
        }
        None => Ok(Caller { peer: "".into(), service: service(call, "source", source, any)? }),
    }
}

fn of_peer(peer: &str, namespace: &str, name: &str) -> Caller {
    let namespace: Str = if namespace.is_empty() { DEFAULT } else { namespace }.into();
    let tenancy = Tenancy { namespace, ..Tenancy::default() };
    Caller { peer: peer.into(), service: Service { name: name.into(), tenancy } }
}

/// Parses a local service name from a parameter. With `allow_wildcard`, the namespace may be `*`.
pub(super) fn service(
    call: &Call,
    parameter: &'static str,
    text: &str,
    any: bool,
) -> Result<Service, Failure> {
    if let Some((peer, _)) = text.strip_prefix("peer:").and_then(|rest| rest.split_once('/')) {
        return Err(Failure::bad_request(match parameter {
            "destination" => format!(
                "destination {text:?} is a service of peer {peer:?}, and that cluster decides who may call it; manage and check its intentions there"
            ),
            _ => format!(
                "{parameter} {text:?} is a service of a peer, and only local services can be matched; list the intentions with the filter SourcePeer == {peer:?}"
            ),
        }));
    }
    let Parts { name, namespace, partition } = Parts::of(parameter, text)?;
    let place = Place::Query(parameter);
    let tenancy = call.scope().tenancy_of_parts([(place, partition), (place, namespace)], any)?;
    Ok(Service { name: name.into(), tenancy })
}

/// `name`, `namespace/name` or `partition/namespace/name`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Parts<'t> {
    name: &'t str,
    namespace: &'t str,
    partition: &'t str,
}

impl<'t> Parts<'t> {
    fn of(parameter: &str, text: &'t str) -> Result<Self, Failure> {
        let mut parts = text.rsplit('/');
        let mut next = || parts.next().unwrap_or_default();
        let (name, namespace, partition) = (next(), next(), next());
        if parts.next().is_some() || name.is_empty() {
            return Err(Failure::bad_request(format!(
                "{parameter:?} query parameter must be of the form [[partition/]namespace/]service"
            )));
        }
        Ok(Self { name, namespace, partition })
    }
}

#[cfg(test)]
mod tests {
    use super::Parts;

    #[test]
    fn parses_names_with_one_to_three_parts() {
        let parts = |text| {
            let Parts { name, namespace, partition } = Parts::of("source", text).unwrap();
            (partition, namespace, name)
        };
        assert_eq!(parts("web"), ("", "", "web"));
        assert_eq!(parts("n/web"), ("", "n", "web"));
        assert_eq!(parts("p/n/web"), ("p", "n", "web"));
        for text in ["a/b/c/web", "default/"] {
            assert_eq!(Parts::of("source", text).unwrap_err().status.as_u16(), 400, "{text}");
        }
    }
}
