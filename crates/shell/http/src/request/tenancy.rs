//! The partition and namespace of a request. They may be given in the body, the query string or a
//! header, and all must agree.

use http::HeaderMap;
use model::Str;

use crate::{error::Failure, uri::query::Params};

/// The names by which a request refers to one tenancy level (partition or namespace).
struct Level {
    /// The name used in error messages.
    noun: &'static str,
    parameter: &'static str,
    header: &'static str,
}

const PARTITION: Level =
    Level { noun: "partition", parameter: "partition", header: "X-Consul-Partition" };
const NAMESPACE: Level = Level { noun: "namespace", parameter: "ns", header: "X-Consul-Namespace" };

/// The query parameter, header or body field that a name came from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    Query(&'static str),
    Header(&'static str),
    Body(&'static str),
}

impl Place {
    const fn parts(self) -> (&'static str, &'static str) {
        match self {
            Self::Query(name) => ("query parameter", name),
            Self::Header(name) => ("header", name),
            Self::Body(name) => ("body", name),
        }
    }

    /// Returns a 400 error that names this source.
    pub(crate) fn invalid(self, problem: &str) -> Failure {
        let (kind, name) = self.parts();
        Failure::bad_request(format!("Invalid {kind}: {name:?} - {problem}"))
    }
}

/// A lowercased partition or namespace name, with its source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Named {
    pub(crate) name: Str,
    pub(crate) place: Place,
}

/// The tenancy given explicitly in a request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Asked {
    pub(crate) partition: Option<Named>,
    pub(crate) namespace: Option<Named>,
}

/// The partition and namespace in a body, as (key, value) pairs. The value is empty if the key is
/// absent.
#[derive(Clone, Copy, Debug)]
pub(crate) struct InBody<'b> {
    pub(crate) partition: (&'static str, &'b str),
    pub(crate) namespace: (&'static str, &'b str),
}

impl<'b> InBody<'b> {
    /// Uses the keys `Partition` and `Namespace`, as most bodies do.
    pub(crate) const fn new(partition: &'b str, namespace: &'b str) -> Self {
        Self { partition: ("Partition", partition), namespace: ("Namespace", namespace) }
    }
}

impl Asked {
    /// Parses the tenancy from the query string and headers.
    ///
    /// # Errors
    /// Fails if they conflict.
    pub(crate) fn of(params: &Params, headers: &HeaderMap) -> Result<Self, Failure> {
        let named = |level: Level| {
            let in_query =
                params.all(level.parameter).map(|name| (Place::Query(level.parameter), name));
            let header =
                headers.get(level.header).map(|value| String::from_utf8_lossy(value.as_bytes()));
            let in_header = header.iter().map(|name| (Place::Header(level.header), &**name));
            in_query
                .chain(in_header)
                .try_fold(None, |known, (place, name)| agreed(&level, known, place, name))
        };
        Ok(Self { partition: named(PARTITION)?, namespace: named(NAMESPACE)? })
    }

    /// Merges in the tenancy from a body.
    ///
    /// # Errors
    /// Fails if the body names a different partition or namespace.
    pub(crate) fn and(&self, body: InBody<'_>) -> Result<Self, Failure> {
        let Self { partition, namespace } = self.clone();
        let ((partition_key, partition_name), (namespace_key, namespace_name)) =
            (body.partition, body.namespace);
        Ok(Self {
            partition: agreed(&PARTITION, partition, Place::Body(partition_key), partition_name)?,
            namespace: agreed(&NAMESPACE, namespace, Place::Body(namespace_key), namespace_name)?,
        })
    }
}

impl Asked {
    /// Overrides the partition and namespace with the non-empty parts of a qualified name.
    pub(crate) fn or_parts(&self, [partition, namespace]: [(Place, &str); 2]) -> Self {
        let named = |(place, name): (Place, &str), rest: &Option<Named>| match name {
            "" => rest.clone(),
            name => Some(Named { name: name.to_lowercase().into(), place }),
        };
        Self {
            partition: named(partition, &self.partition),
            namespace: named(namespace, &self.namespace),
        }
    }
}

/// Merges a name into the one seen so far, and fails if they differ. An empty name is ignored.
fn agreed(
    level: &Level,
    known: Option<Named>,
    place: Place,
    name: &str,
) -> Result<Option<Named>, Failure> {
    if name.is_empty() {
        return Ok(known);
    }
    let name = name.to_lowercase();
    match known {
        None => Ok(Some(Named { name: name.into(), place })),
        Some(known) if *known.name == *name => Ok(Some(known)),
        Some(known) => {
            let (noun, (kind, key)) = (level.noun, known.place.parts());
            Err(place.invalid(&format!(
                "{noun} {name:?} differs from {noun} {:?} of the {kind} {key:?}; name one",
                &*known.name,
            )))
        }
    }
}

#[cfg(test)]
mod tests {
    use http::StatusCode;

    use super::*;

    fn asked(query: &str, headers: &[(&'static str, &'static str)]) -> Result<Asked, String> {
        let headers = headers
            .iter()
            .map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()))
            .collect();
        let asked = Asked::of(&Params::parse(query).unwrap(), &headers);
        asked.map_err(|failure| {
            assert_eq!(failure.status, StatusCode::BAD_REQUEST);
            failure.text
        })
    }

    fn names(asked: &Asked) -> [String; 2] {
        [&asked.partition, &asked.namespace]
            .map(|named| named.as_ref().map(|named| named.name.to_string()).unwrap_or_default())
    }

    #[test]
    fn lowercases_names_and_ignores_empty_ones() {
        let found = asked("ns=&partition=Team&partition=team", &[("x-consul-namespace", "A")]);
        assert_eq!(names(&found.unwrap()), ["team", "a"]);
        assert_eq!(names(&asked("", &[]).unwrap()), ["", ""]);
    }

    #[test]
    fn conflict_error_names_both_sources() {
        assert_eq!(
            asked("partition=a", &[("x-consul-partition", "b")]).unwrap_err(),
            r#"Invalid header: "X-Consul-Partition" - partition "b" differs from partition "a" of the query parameter "partition"; name one"#
        );
        assert!(asked("ns=default&ns=b", &[]).unwrap_err().contains("\"b\" differs"));
        let query = asked("ns=a", &[]).unwrap();
        let refused = query.and(InBody::new("", "b")).unwrap_err();
        assert_eq!(
            refused.text,
            r#"Invalid body: "Namespace" - namespace "b" differs from namespace "a" of the query parameter "ns"; name one"#
        );
        assert_eq!(names(&query.and(InBody::new("x", "A")).unwrap()), ["x", "a"]);
    }
}
