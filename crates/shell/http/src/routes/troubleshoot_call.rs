//! The trace of a call between two services.

use http::Method;
use model::{FullName, Tenancy, intention::Service};
use troubleshoot::call::{CallRequest, Target, request::RequestPath};

use super::{
    ca::require_connect,
    intention_names::{parse_service, parse_source},
};
use crate::{call::Call, error::HttpError, response::reply::Reply};

/// `GET /v1/agent/troubleshoot/call`. Requires no permission: the hops that the token may not read
/// are reported as unknown. `?path=` sends a request, so it requires `PUT`, to which the
/// restrictions on writes apply.
pub(super) async fn trace(call: Call) -> Result<Reply, HttpError> {
    call.require_datacenter()?;
    call.identity()?;
    let request = parse_request(&call)?;
    if !request.uses_dns {
        require_connect(&call)?;
    }
    let report = agent::troubleshoot_name(call.api.agent(), &call.caller, &request).await?;
    call.json(&report)
}

fn parse_request(call: &Call) -> Result<CallRequest, HttpError> {
    let required = |name: &str| {
        let missing =
            || HttpError::bad_request(format!("required query parameter '{name}' not set"));
        call.params.value(name).ok_or_else(missing)
    };
    let (source, destination) = (required("source")?, required("destination")?);
    let source = parse_source(call, source, false)?;
    let destination = match imported_name(destination, call.peer())? {
        None => Target::local(&parse_service(call, "destination", destination, false)?),
        Some(imported) => {
            // The namespace is the peer's, so it need not exist here.
            let own = &source.service.tenancy;
            let FullName { peer, namespace, name, .. } = imported.or_tenancy("", &own.namespace);
            let tenancy = Tenancy { partition: own.partition.clone(), namespace: namespace.into() };
            Target::new(peer, tenancy, &name.into())
        }
    };
    let is_wildcard = |it: &Service| &*it.name == "*" || &*it.tenancy.namespace == "*";
    if is_wildcard(&source.service) || is_wildcard(&destination.service) {
        return Err(HttpError::bad_request("a wildcard cannot be traced; name one service"));
    }
    let (node, uses_dns) = (call.params.get("node"), call.flag_param("dns")?);
    if !source.peer.is_empty() && (!destination.is_local() || uses_dns || !node.is_empty()) {
        return Err(HttpError::bad_request(
            "a source at a peer can be traced only to a local destination, without dns or node; \
             trace the call in the source's cluster",
        ));
    }
    if uses_dns && !node.is_empty() {
        return Err(HttpError::bad_request(
            "node has no effect with dns; send the request to the agent that the source asks",
        ));
    }
    let port = troubleshoot::ports::parse(call.params.get("port"));
    let port = port.map_err(|error| HttpError::bad_request(error.to_string()))?;
    if uses_dns && port.is_some() {
        return Err(HttpError::bad_request(
            "port has no effect with dns; it selects a port of a call through the mesh",
        ));
    }
    let path = call.params.value("path").map(str::parse::<RequestPath>).transpose();
    let path = path.map_err(|error| HttpError::bad_request(error.to_string()))?;
    if path.is_some() && call.method != Method::PUT {
        return Err(HttpError::bad_request("path makes the agent send a request; use PUT"));
    }
    if path.is_some() && !source.peer.is_empty() {
        return Err(HttpError::bad_request(
            "a request cannot be sent as a source at a peer; use path in the source's cluster",
        ));
    }
    let (source_peer, source) = (source.peer, source.service);
    Ok(CallRequest {
        source,
        source_peer: source_peer.into(),
        destination,
        port,
        node: node.into(),
        uses_dns,
        path,
    })
}

/// Parses `peer:PEER/[NAMESPACE/]NAME`, or `[NAMESPACE/]NAME` if `peer` is set. Returns `None` for
/// a local destination.
fn imported_name<'t>(text: &'t str, peer: &'t str) -> Result<Option<FullName<'t>>, HttpError> {
    match (text.starts_with("peer:"), peer, FullName::parse(text)) {
        (false, "", _) => Ok(None),
        (false, _, Ok(name)) if name.partition.is_empty() => Ok(Some(FullName { peer, ..name })),
        (true, "", Ok(name)) if !name.peer.is_empty() => Ok(Some(name)),
        (true, _, _) if !peer.is_empty() => Err(HttpError::bad_request(
            "the peer is named twice; use either peer or a destination of the form peer:NAME/",
        )),
        _ => Err(HttpError::bad_request(
            "a destination at a peer must be of the form peer:PEER/[namespace/]service",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_both_forms_of_an_imported_destination() {
        let parsed = |text, peer| imported_name(text, peer).ok();
        let api = |namespace| {
            Some(Some(FullName { peer: "east", partition: "", namespace, name: "api" }))
        };
        assert_eq!(parsed("team/api", ""), Some(None));
        assert_eq!(parsed("peer:east/api", ""), api(""));
        assert_eq!(parsed("peer:east/team/api", ""), api("team"));
        assert_eq!(parsed("team/api", "east"), api("team"));
    }

    #[test]
    fn rejects_incomplete_or_ambiguous_destination() {
        for text in ["peer:east", "peer:/api", "peer:east/", "peer:east//api", "peer:e/a/b/c"] {
            assert!(imported_name(text, "").is_err(), "{text}");
        }
        assert!(imported_name("peer:east/api", "west").is_err());
    }
}
