//! The objects that clients read and write. Each holds one number, and 0 while it does not exist.

use std::fmt;

use model::{Caller, CheckServiceNode, KvEntry, Scope, Tenancy, tenancy::default_name};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use server::{ClusterClient, ReadOptions, RpcError};
use state::{Command, ServiceQuery, Store, query::KvGet};

pub(crate) const CALLER: &Caller = &Caller::ANONYMOUS;
/// A node without an agent or checks, so that nothing but its TTL ends a session on it.
pub(crate) const EXTERNAL_NODE: &str = "external";
const WATCHED_SERVICE: &str = "watched";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Register {
    /// A key that all agents use for a few seconds. The short life bounds the number of writes with
    /// an unknown outcome, in which the linearizability check is exponential.
    Shared(u64),
    /// A key with a single write, so that a loss or a repetition of that write stays visible.
    Unique(u64),
    WatchedKey,
    /// A service instance. Unlike keys, services are read through the result cache.
    WatchedService,
}

/// The contents of a register.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Version {
    pub(crate) value: u64,
    pub(crate) modify_index: u64,
}

impl Register {
    pub(crate) const WATCHED: [Self; 2] = [Self::WatchedKey, Self::WatchedService];

    /// Returns the command that writes `value`, with `padding` bytes that a crash can tear.
    pub(crate) fn put(self, value: u64, cas: Option<u64>, padding: usize) -> Command {
        if self == Self::WatchedService {
            let (name, tags) = (WATCHED_SERVICE, [value.to_string()]);
            return registration(
                EXTERNAL_NODE,
                &json!({"ID": name, "Service": name, "Tags": tags}),
                &[],
            );
        }
        let entry: KvEntry = from_json(json!({"Key": self.to_string(), "Flags": value}));
        Command::KvPut { entry: KvEntry { value: vec![b'x'; padding], ..entry }, cas }
    }

    /// Returns the contents and the index of the response.
    pub(crate) async fn get(
        self,
        client: &ClusterClient,
        options: ReadOptions,
    ) -> Result<(Version, u64), RpcError> {
        if self == Self::WatchedService {
            let query = service_query(Scope::default(), WATCHED_SERVICE);
            let read = client.query(CALLER, &query, options).await?;
            return Ok((Version::of_service(read.result.value()), read.index));
        }
        let read = client.query(CALLER, &self.key_query(), options).await?;
        Ok((Version::of_key(read.result.value().as_deref()), read.index))
    }

    pub(crate) fn stored(self, store: &Store) -> Version {
        match self {
            Self::WatchedService => {
                Version::of_service(&store.query(&service_query(Scope::default(), WATCHED_SERVICE)))
            }
            _ => Version::of_key(store.query(&self.key_query()).as_deref()),
        }
    }

    pub(crate) fn key_query(self) -> KvGet {
        KvGet { tenancy: Tenancy::default(), key: self.to_string().into() }
    }
}

impl fmt::Display for Register {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Shared(number) => write!(f, "shared/{number}"),
            Self::Unique(number) => write!(f, "unique/{number}"),
            Self::WatchedKey => f.write_str("watched-key"),
            Self::WatchedService => f.write_str("watched-service"),
        }
    }
}

impl Version {
    fn of_key(entry: Option<&KvEntry>) -> Self {
        entry.map_or_else(Self::default, |it| Self {
            value: it.flags,
            modify_index: it.modify_index,
        })
    }

    fn of_service(instances: &[CheckServiceNode]) -> Self {
        instances.first().map_or_else(Self::default, |CheckServiceNode { service, .. }| Self {
            value: service.tags.first().and_then(|tag| tag.parse().ok()).unwrap_or(u64::MAX),
            modify_index: service.modify_index,
        })
    }
}

pub(crate) fn service_query(scope: Scope, name: &str) -> ServiceQuery {
    let (namespace, tags) = (default_name(), Vec::new());
    ServiceQuery { scope, namespace, name: name.into(), connect: false, tags }
}

pub(crate) fn registration(node: &str, service: &Value, checks: &[Value]) -> Command {
    from_json(json!({"Register": {
        "scope": {"partition": "default", "peer": ""},
        "node": {"Node": node, "Address": "192.0.2.1"},
        "service": service,
        "checks": checks,
    }}))
}

/// Decodes a literal of this crate. A panic fails the seed.
pub(crate) fn from_json<T: DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).unwrap_or_else(|error| panic!("invalid literal: {error}"))
}
