//! Which part of the store a request is about. A request that names no partition means the agent's;
//! one that names no namespace means `default`.

use agent::Agent;
use model::{
    Scope, Str, Tenancy,
    tenancy::{ALL_NAMESPACES, ALL_PARTITIONS, default_name},
};

use crate::{
    error::Failure,
    request::tenancy::{Asked, InBody, Named, Place},
};

/// How many namespaces a request may cover.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reach {
    /// One namespace.
    One,
    /// One namespace, or with `*` all of the partition.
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
    /// This agent's partition.
    pub(crate) fn own_partition(&self) -> Str {
        self.agent.config().node.partition.as_str().into()
    }

    /// The partition that the request is about.
    ///
    /// # Errors
    /// When there is none of that name.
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

    /// The one namespace that the request is about.
    ///
    /// # Errors
    /// When there is none of that name.
    pub(crate) fn tenancy(&self) -> Result<Tenancy, Failure> {
        self.tenancy_of(self.asked, Reach::One)
    }

    /// Like [`Self::tenancy`], for lists: the namespace may be `*`.
    pub(crate) fn listed_tenancy(&self) -> Result<Tenancy, Failure> {
        self.tenancy_of(self.asked, Reach::Any)
    }

    /// The namespace that the request is about, where the body may name it.
    ///
    /// # Errors
    /// When there is none of that name, or the body names another one than the rest of the request.
    pub(crate) fn tenancy_with(&self, bodies: &[InBody<'_>]) -> Result<Tenancy, Failure> {
        self.tenancy_of(&self.asked_with(bodies)?, Reach::One)
    }

    /// The partition that the request is about, where the body may name it.
    pub(crate) fn partition_with(&self, name: &str) -> Result<Str, Failure> {
        self.partition_of(&self.asked.and(InBody::new(name, ""))?)
    }

    /// The catalog rows that the request is about: ours, or with `?peer=` those imported from that
    /// peer.
    pub(crate) fn catalog(&self) -> Result<Scope, Failure> {
        Ok(self.scope_in(&self.partition()?))
    }

    /// The catalog rows that the request is about, in one namespace.
    pub(crate) fn rows(&self) -> Result<(Scope, Str), Failure> {
        let Tenancy { partition, namespace } = self.tenancy()?;
        Ok((self.scope_in(&partition), namespace))
    }

    /// The catalog rows that the request is about, in one namespace or, with `*`, in all.
    pub(crate) fn listed_rows(&self) -> Result<(Scope, Str), Failure> {
        let Tenancy { partition, namespace } = self.listed_tenancy()?;
        Ok((self.scope_in(&partition), namespace))
    }

    /// Partition and namespace for lists that cover the whole partition unless the request names a
    /// namespace.
    ///
    /// # Errors
    /// As [`Self::listed_tenancy`].
    pub(crate) fn partition_wide(&self) -> Result<Tenancy, Failure> {
        let tenancy = self.listed_tenancy()?;
        Ok(match self.asked.namespace {
            Some(_) => tenancy,
            None => Tenancy { namespace: ALL_NAMESPACES.into(), ..tenancy },
        })
    }

    /// Partition and namespace of a service that a text names. Parts that the text leaves out are
    /// those of the request. With `any`, the namespace may be `*`.
    pub(crate) fn tenancy_of_parts(
        &self,
        parts: [(Place, &str); 2],
        any: bool,
    ) -> Result<Tenancy, Failure> {
        self.tenancy_of(&self.asked.or_parts(parts), if any { Reach::Any } else { Reach::One })
    }

    /// The namespace that a request to this agent is about; `*` for all. An agent knows only the
    /// services of its own partition.
    ///
    /// # Errors
    /// When the request names another partition.
    pub(crate) fn local_namespace(&self) -> Result<Str, Failure> {
        self.local_of(self.asked, Reach::Any)
    }

    /// Like [`Self::one_local_namespace`], where the body may name the namespace too.
    pub(crate) fn local_namespace_with(&self, bodies: &[InBody<'_>]) -> Result<Str, Failure> {
        self.local_of(&self.asked_with(bodies)?, Reach::One)
    }

    /// Like [`Self::local_namespace`], but `*` is refused.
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
        // A peer's namespaces are its own, so ours need not have one of that name. Writes are
        // always to our own rows, even with `?peer=`.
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
