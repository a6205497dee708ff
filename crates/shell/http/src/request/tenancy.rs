//! The partition and namespace of a request. They may be given in the body, the query string or a
//! header, and all must agree.

use http::{HeaderMap, HeaderName};
use model::Str;
use model::acl::{RequestTenancy, Subject};

use crate::{error::HttpError, uri::query::Params};

/// The query parameter and header that specify one tenancy level (partition or namespace).
struct TenancyLevel {
    /// The name of this tenancy level in error messages.
    label: &'static str,
    parameter: &'static str,
    /// The header's spelling in error messages.
    header: &'static str,
    header_name: HeaderName,
}

static PARTITION: TenancyLevel = TenancyLevel {
    label: "partition",
    parameter: "partition",
    header: "X-Consul-Partition",
    header_name: HeaderName::from_static("x-consul-partition"),
};
static NAMESPACE: TenancyLevel = TenancyLevel {
    label: "namespace",
    parameter: "ns",
    header: "X-Consul-Namespace",
    header_name: HeaderName::from_static("x-consul-namespace"),
};

/// The query parameter, header or body field that a name came from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NameSource {
    Query(&'static str),
    Header(&'static str),
    Body(&'static str),
    /// A field of the caller's token.
    Token(&'static str),
}

impl NameSource {
    const fn kind_and_name(self) -> (&'static str, &'static str) {
        match self {
            Self::Query(name) => ("query parameter", name),
            Self::Header(name) => ("header", name),
            Self::Body(name) => ("body", name),
            Self::Token(name) => ("token", name),
        }
    }

    /// Returns the words before the advice to create the partition or namespace `name`. In the name
    /// of a service that may be at a peer, it is more often a peer without its prefix.
    pub(crate) fn peer_hint(self, name: &str) -> String {
        match self {
            Self::Query("source" | "destination") => {
                format!("if {name} is a peer, write peer:{name}/SERVICE; otherwise ")
            }
            Self::Body("SourceNS" | "SourcePartition") => {
                format!(
                    "if {name} is a peer, write peer:{name}/SERVICE or set SourcePeer; otherwise "
                )
            }
            Self::Body("DestinationNS" | "DestinationPartition") => {
                format!("if {name} is a peer, create the intention in that cluster; otherwise ")
            }
            _ => String::new(),
        }
    }

    /// Returns a 400 error that names this source.
    pub(crate) fn bad_request(self, problem: &str) -> HttpError {
        let (kind, name) = self.kind_and_name();
        HttpError::bad_request(format!("Invalid {kind}: {name:?} - {problem}"))
    }
}

/// A lowercased partition or namespace name, with its source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SourcedName {
    pub(crate) name: Str,
    pub(crate) source: NameSource,
}

/// The tenancy given explicitly in a request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RequestedTenancy {
    pub(crate) partition: Option<SourcedName>,
    pub(crate) namespace: Option<SourcedName>,
}

/// The partition and namespace in a body, as (key, value) pairs. The value is empty if the key is
/// absent.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BodyTenancy<'b> {
    pub(crate) partition: (&'static str, &'b str),
    pub(crate) namespace: (&'static str, &'b str),
}

impl<'b> BodyTenancy<'b> {
    /// Uses the keys `Partition` and `Namespace`, as most bodies do.
    pub(crate) const fn new(partition: &'b str, namespace: &'b str) -> Self {
        Self { partition: ("Partition", partition), namespace: ("Namespace", namespace) }
    }
}

impl RequestedTenancy {
    pub(crate) fn about<'r>(
        &'r self,
        subject: Subject,
        agent_partition: &'r str,
    ) -> RequestTenancy<'r> {
        RequestTenancy {
            subject,
            partition: self.partition.as_ref().map(|it| &*it.name),
            namespace: self.namespace.as_ref().map(|it| &*it.name),
            agent_partition,
        }
    }

    /// Parses the tenancy from the query string and headers.
    ///
    /// # Errors
    /// Fails if the query string and headers name different partitions or namespaces.
    pub(crate) fn parse(params: &Params, headers: &HeaderMap) -> Result<Self, HttpError> {
        let named = |level: &TenancyLevel| {
            let in_query =
                params.all(level.parameter).map(|name| (NameSource::Query(level.parameter), name));
            let header = headers
                .get(&level.header_name)
                .map(|value| String::from_utf8_lossy(value.as_bytes()));
            let in_header = header.iter().map(|name| (NameSource::Header(level.header), &**name));
            in_query.chain(in_header).try_fold(None, |previous, (source, name)| {
                merge_name(level, previous, source, name)
            })
        };
        Ok(Self { partition: named(&PARTITION)?, namespace: named(&NAMESPACE)? })
    }

    /// Merges in the tenancy from a body.
    ///
    /// # Errors
    /// Fails if the body names a different partition or namespace.
    pub(crate) fn merge_body(&self, body: BodyTenancy<'_>) -> Result<Self, HttpError> {
        let Self { partition, namespace } = self.clone();
        let ((partition_key, partition_name), (namespace_key, namespace_name)) =
            (body.partition, body.namespace);
        Ok(Self {
            partition: merge_name(
                &PARTITION,
                partition,
                NameSource::Body(partition_key),
                partition_name,
            )?,
            namespace: merge_name(
                &NAMESPACE,
                namespace,
                NameSource::Body(namespace_key),
                namespace_name,
            )?,
        })
    }
}

impl RequestedTenancy {
    /// Overrides the partition and namespace with the non-empty parts of a qualified name.
    pub(crate) fn override_with(&self, [partition, namespace]: [(NameSource, &str); 2]) -> Self {
        let named = |(source, name): (NameSource, &str), fallback: &Option<SourcedName>| match name
        {
            "" => fallback.clone(),
            name => Some(SourcedName { name: name.to_lowercase().into(), source }),
        };
        Self {
            partition: named(partition, &self.partition),
            namespace: named(namespace, &self.namespace),
        }
    }
}

/// Merges `name` with the name from earlier sources (`previous`), and fails if the two differ. An
/// empty `name` is ignored.
fn merge_name(
    level: &TenancyLevel,
    previous: Option<SourcedName>,
    source: NameSource,
    name: &str,
) -> Result<Option<SourcedName>, HttpError> {
    if name.is_empty() {
        return Ok(previous);
    }
    let name = name.to_lowercase();
    match previous {
        None => Ok(Some(SourcedName { name: name.into(), source })),
        Some(previous) if *previous.name == *name => Ok(Some(previous)),
        Some(previous) => {
            let (label, (kind, key)) = (level.label, previous.source.kind_and_name());
            Err(source.bad_request(&format!(
                "{label} {name:?} differs from {label} {:?} in the {kind} {key:?}; specify only \
                 one, with ?{}=, the header {} or the body",
                &*previous.name, level.parameter, level.header,
            )))
        }
    }
}

#[cfg(test)]
mod tests {
    use http::StatusCode;

    use super::*;

    fn parse_tenancy(
        query: &str,
        headers: &[(&'static str, &'static str)],
    ) -> Result<RequestedTenancy, String> {
        let headers = headers
            .iter()
            .map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()))
            .collect();
        let requested = RequestedTenancy::parse(&Params::parse(query).unwrap(), &headers);
        requested.map_err(|failure| {
            assert_eq!(failure.status, StatusCode::BAD_REQUEST);
            failure.text
        })
    }

    fn names(requested: &RequestedTenancy) -> [String; 2] {
        [&requested.partition, &requested.namespace]
            .map(|named| named.as_ref().map(|named| named.name.to_string()).unwrap_or_default())
    }

    #[test]
    fn lowercases_names_and_ignores_empty_ones() {
        let found =
            parse_tenancy("ns=&partition=Team&partition=team", &[("x-consul-namespace", "A")]);
        assert_eq!(names(&found.unwrap()), ["team", "a"]);
        assert_eq!(names(&parse_tenancy("", &[]).unwrap()), ["", ""]);
    }

    #[test]
    fn conflict_error_names_both_sources() {
        assert_eq!(
            parse_tenancy("partition=a", &[("x-consul-partition", "b")]).unwrap_err(),
            r#"Invalid header: "X-Consul-Partition" - partition "b" differs from partition "a" in the query parameter "partition"; specify only one, with ?partition=, the header X-Consul-Partition or the body"#
        );
        assert!(parse_tenancy("ns=default&ns=b", &[]).unwrap_err().contains("\"b\" differs"));
        let query = parse_tenancy("ns=a", &[]).unwrap();
        let error = query.merge_body(BodyTenancy::new("", "b")).unwrap_err();
        assert_eq!(
            error.text,
            r#"Invalid body: "Namespace" - namespace "b" differs from namespace "a" in the query parameter "ns"; specify only one, with ?ns=, the header X-Consul-Namespace or the body"#
        );
        assert_eq!(names(&query.merge_body(BodyTenancy::new("x", "A")).unwrap()), ["x", "a"]);
    }
}
