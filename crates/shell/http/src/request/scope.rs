//! Resolves the part of the store that a request addresses. The partition defaults to the agent's,
//! and the namespace to `default`.

use agent::Agent;
use model::{
    Scope, Str, Tenancy,
    tenancy::{ALL_NAMESPACES, ALL_PARTITIONS, default_name},
};

use crate::{
    error::Failure,
    request::tenancy::{Asked, InBody, Named, Place},
};

/// The namespaces that a request may cover.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reach {
    One,
    /// One namespace, or all in the partition with `*`.
    Any,
}

/// Resolves the partition, namespace and peer of a request, and checks that the first two exist.
#[derive(Clone, Copy)]
pub(crate) struct ScopeResolver<'a> {
    pub(crate) agent: &'a Agent,
    /// The tenancy named in the query string and the headers.
    pub(crate) asked: &'a Asked,
    /// The value of `?peer=`; empty for local rows.
    pub(crate) peer: &'a str,
    /// True for `GET`. Only reads can address a peer's namespaces.
    pub(crate) is_read: bool,
}

impl ScopeResolver<'_> {
    pub(crate) fn own_partition(&self) -> Str {
        self.agent.config().node.partition.as_str().into()
    }

    /// Returns the requested partition.
    ///
    /// # Errors
    /// Fails if it does not exist.
    pub(crate) fn partition(&self) -> Result<Str, Failure> {
        self.partition_of(self.asked)
    }

    /// Like [`Self::partition`], for lists: `*` stands for all partitions.
    pub(crate) fn listed_partition(&self) -> Result<Str, Failure> {
        match &self.asked.partition {
            Some(named) if &*named.name == ALL_PARTITIONS => Ok(named.name.clone()),
            _ => self.partition(),
        }
    }

    /// Returns the requested partition and namespace.
    ///
    /// # Errors
    /// Fails if either does not exist or is `*`.
    pub(crate) fn tenancy(&self) -> Result<Tenancy, Failure> {
        self.tenancy_of(self.asked, Reach::One)
    }

    /// Like [`Self::tenancy`], for lists: the namespace may be `*`.
    pub(crate) fn listed_tenancy(&self) -> Result<Tenancy, Failure> {
        self.tenancy_of(self.asked, Reach::Any)
    }

    /// Like [`Self::tenancy`], also considering the tenancy given in the body.
    ///
    /// # Errors
    /// Also fails if the body contradicts the rest of the request.
    pub(crate) fn tenancy_with(&self, bodies: &[InBody<'_>]) -> Result<Tenancy, Failure> {
        self.tenancy_of(&self.asked_with(bodies)?, Reach::One)
    }

    /// Like [`Self::partition`], also considering the partition given in the body.
    pub(crate) fn partition_with(&self, name: &str) -> Result<Str, Failure> {
        self.partition_of(&self.asked.and(InBody::new(name, ""))?)
    }

    /// Returns the catalog scope: local, or with `?peer=` the data imported from that peer.
    pub(crate) fn catalog(&self) -> Result<Scope, Failure> {
        Ok(self.scope_in(&self.partition()?))
    }

    /// Returns the catalog scope and a single namespace.
    pub(crate) fn rows(&self) -> Result<(Scope, Str), Failure> {
        let Tenancy { partition, namespace } = self.tenancy()?;
        Ok((self.scope_in(&partition), namespace))
    }

    /// Returns the catalog scope and a namespace, which may be `*`.
    pub(crate) fn listed_rows(&self) -> Result<(Scope, Str), Failure> {
        let Tenancy { partition, namespace } = self.listed_tenancy()?;
        Ok((self.scope_in(&partition), namespace))
    }

    /// Like [`Self::listed_tenancy`], but the namespace defaults to `*`.
    pub(crate) fn partition_wide(&self) -> Result<Tenancy, Failure> {
        let tenancy = self.listed_tenancy()?;
        Ok(match self.asked.namespace {
            Some(_) => tenancy,
            None => Tenancy { namespace: ALL_NAMESPACES.into(), ..tenancy },
        })
    }

    /// Resolves the tenancy of a qualified service name. Omitted parts default to those of the
    /// request. With `allow_wildcard`, the namespace may be `*`.
    pub(crate) fn tenancy_of_parts(
        &self,
        parts: [(Place, &str); 2],
        any: bool,
    ) -> Result<Tenancy, Failure> {
        self.tenancy_of(&self.asked.or_parts(parts), if any { Reach::Any } else { Reach::One })
    }

    /// Returns the namespace of an agent-local request, which may be `*`.
    ///
    /// # Errors
    /// Fails if the request names a partition other than the agent's.
    pub(crate) fn local_namespace(&self) -> Result<Str, Failure> {
        self.local_of(self.asked, Reach::Any)
    }

    /// Like [`Self::one_local_namespace`], also considering the namespace given in the body.
    pub(crate) fn local_namespace_with(&self, bodies: &[InBody<'_>]) -> Result<Str, Failure> {
        self.local_of(&self.asked_with(bodies)?, Reach::One)
    }

    /// Like [`Self::local_namespace`], but rejects `*`.
    pub(crate) fn one_local_namespace(&self) -> Result<Str, Failure> {
        self.local_of(self.asked, Reach::One)
    }

    fn local_of(&self, asked: &Asked, reach: Reach) -> Result<Str, Failure> {
        let own = self.own_partition();
        if let Some(named) = asked.partition.as_ref().filter(|named| named.name != own) {
            return Err(named.place.invalid(&format!(
                "this agent is in partition {own:?}; ask an agent in partition {:?}",
                &*named.name,
            )));
        }
        Ok(self.tenancy_of(asked, reach)?.namespace)
    }

    fn asked_with(&self, bodies: &[InBody<'_>]) -> Result<Asked, Failure> {
        bodies.iter().try_fold(self.asked.clone(), |asked, body| asked.and(*body))
    }

    fn scope_in(&self, partition: &str) -> Scope {
        match self.peer {
            "" => Scope::local(partition),
            peer => Scope::peer(partition, peer),
        }
    }

    fn partition_of(&self, asked: &Asked) -> Result<Str, Failure> {
        let named = asked.partition.as_ref();
        let name = named.map_or_else(|| self.own_partition(), |named| named.name.clone());
        if self.agent.cluster().has_partition(&name) {
            return Ok(name);
        }
        if let Some(named) = named.filter(|_| &*name == ALL_PARTITIONS) {
            let problem = "\"*\" stands for all partitions; this needs the name of one";
            return Err(named.place.invalid(problem));
        }
        let name = model::shown(&name);
        let problem = format!(
            "partition \"{name}\" does not exist; create it with: consul partition create -name {name}"
        );
        Err(match named {
            Some(named) => named.place.invalid(&problem),
            None => Failure::bad_request(format!("this agent's own {problem}")),
        })
    }

    fn tenancy_of(&self, asked: &Asked, reach: Reach) -> Result<Tenancy, Failure> {
        let partition = self.partition_of(asked)?;
        let Some(Named { name: namespace, place }) = asked.namespace.clone() else {
            return Ok(Tenancy { partition, namespace: default_name() });
        };
        let tenancy = Tenancy { partition, namespace };
        let Tenancy { partition, namespace } = &tenancy;
        if &**namespace == ALL_NAMESPACES {
            if reach == Reach::Any {
                return Ok(tenancy);
            }
            return Err(
                place.invalid("\"*\" stands for all namespaces; this needs the name of one")
            );
        }
        // A peer's namespace need not exist locally. Writes always go to local data, even with
        // `?peer=`.
        let of_peer = self.is_read && !self.peer.is_empty();
        if of_peer || self.agent.cluster().has_namespace(&tenancy) {
            return Ok(tenancy);
        }
        let elsewhere = match model::Partition::is_builtin(partition) {
            true => String::new(),
            false => format!(" -partition {partition}"),
        };
        let namespace = model::shown(namespace);
        Err(place.invalid(&format!(
            "namespace \"{namespace}\" does not exist in partition {partition:?}; create it with: consul namespace create -name {namespace}{elsewhere}"
        )))
    }
}
