//! A service whose instances each have their own node, three tags, three metadata pairs and a
//! check. It is written with transactions, which load it much faster than registrations.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::Ipv4Addr;
use std::ops::Range;

use futures_util::{TryStreamExt, stream};
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::harness::Harness;
use crate::load::{Connection, encode_request};
use crate::meter::wait_until;
use crate::server::Server;

/// A transaction has at most 128 operations, and an instance takes three.
const INSTANCES_PER_TRANSACTION: usize = 42;
const CONCURRENT_TRANSACTIONS: usize = 4;

/// The definition of the service. Its instances are numbered from 0.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Fleet {
    pub(crate) name: &'static str,
    pub(crate) size: usize,
    /// `true` if the instances are Connect-native, and therefore the endpoints of proxies.
    pub(crate) is_native: bool,
}

impl Fleet {
    pub(crate) fn new(harness: &Harness, name: &'static str, size: usize) -> Self {
        let size = if harness.is_smoke_test() { size.min(5) } else { size };
        Self { name, size, is_native: false }
    }

    pub(crate) async fn register(self, server: &Server) -> Result<(), String> {
        let batches = stream::iter(self.batches(INSTANCES_PER_TRANSACTION).map(Ok));
        let register = |batch: Range<usize>| async move {
            let operations: Vec<String> = batch.map(|number| self.add_operations(number)).collect();
            transact(&mut server.connect().await?, &operations).await
        };
        batches.try_for_each_concurrent(CONCURRENT_TRANSACTIONS, register).await
    }

    pub(crate) fn batches(self, length: usize) -> impl Iterator<Item = Range<usize>> {
        (0..self.size).step_by(length).map(move |first| first..self.size.min(first + length))
    }

    /// Replaces each instance `n` and its node with instance `size + n`, in one transaction.
    pub(crate) async fn replace(
        self,
        writer: &mut Connection,
        numbers: Range<usize>,
    ) -> Result<(), String> {
        let replace = |number| {
            let node = self.node(number);
            let remove = format!(r#"{{"Node":{{"Verb":"delete","Node":{{"Node":"{node}"}}}}}}"#);
            [remove, self.add_operations(self.size + number)]
        };
        transact(writer, &numbers.flat_map(replace).collect::<Vec<_>>()).await
    }

    pub(crate) async fn set_status(
        self,
        writer: &mut Connection,
        number: usize,
        status: &str,
    ) -> Result<(), String> {
        transact(writer, &[self.check_operation(number, status)]).await
    }

    /// Returns the path that reads one instance's check, at the same cost for any size of service.
    pub(crate) fn check_path(self, number: usize, query: &str) -> String {
        // Consul's `/v1/health/node` does not return imported checks.
        format!("/v1/internal/ui/node/{}?{query}", self.node(number))
    }

    /// Reads all instances, and returns their sorted hashes.
    pub(crate) async fn read_hashes(
        self,
        server: &Server,
        query: &str,
    ) -> Result<Vec<u64>, String> {
        let path = format!("/v1/health/service/{}?{query}", self.name);
        let mut reader = server.connect().await?;
        let reply = reader.exchange_with_timeout(&encode_request("GET", &path, "")).await?;
        reply.ensure_success()?;
        let body = reply.body.to_vec();
        // Parsing takes seconds, during which this thread must keep relaying.
        let hashes = tokio::task::spawn_blocking(move || hash_instances(&body)).await;
        hashes.map_err(|e| e.to_string())?.map_err(|e| format!("{path}: {e}"))
    }

    /// Returns `true` if `replica`, asked with `query`, has the same instances as `source`.
    pub(crate) async fn is_replicated(
        self,
        source: &Server,
        replica: &Server,
        query: &str,
    ) -> Result<bool, String> {
        let (expected, found) =
            tokio::try_join!(self.read_hashes(source, ""), self.read_hashes(replica, query))?;
        if expected.len() != self.size {
            return Err(format!(
                "{} has {} instances instead of {}",
                self.name,
                expected.len(),
                self.size
            ));
        }
        Ok(expected == found)
    }

    fn node(self, number: usize) -> String {
        format!("{}-host-{number:06}", self.name)
    }

    fn add_operations(self, number: usize) -> String {
        let Self { name, is_native, .. } = self;
        let node = self.node(number);
        let address = Ipv4Addr::from_bits(0x7f01_0000 + number as u32);
        let zone = number % 3;
        let allocation = format!("{:016x}{:016x}", hash(&node), hash(&(&node, number)));
        let check = self.check_operation(number, "passing");
        format!(
            r#"{{"Node":{{"Verb":"set","Node":{{"Node":"{node}","Address":"{address}",
"TaggedAddresses":{{"lan":"{address}","wan":"{address}"}},
"Meta":{{"zone":"zone-{zone}","instance-type":"general-large"}}}}}}}},
{{"Service":{{"Verb":"set","Node":"{node}","Service":{{"ID":"{name}-{number}","Service":"{name}",
"Address":"{address}","Port":8080,"Tags":["production","http","v1"],
"Connect":{{"Native":{is_native}}},
"Meta":{{"version":"1.42.0","team":"payments","allocation":"{allocation}"}}}}}}}},{check}"#
        )
    }

    fn check_operation(self, number: usize, status: &str) -> String {
        let node = self.node(number);
        let id = format!("{}-{number}", self.name);
        format!(
            r#"{{"Check":{{"Verb":"set","Check":{{"Node":"{node}","CheckID":"service:{id}",
"Name":"HTTP","Status":"{status}","ServiceID":"{id}","Output":"200 OK"}}}}}}"#
        )
    }
}

/// Returns the status that the change `number` gives to a check that began as passing.
pub(crate) const fn alternating_status(number: usize) -> &'static str {
    ["critical", "passing"][number % 2]
}

/// Returns `true` if the node or list at `path` has exactly one check, which has `status`.
pub(crate) async fn has_status(
    reader: &mut Connection,
    path: &str,
    status: &str,
) -> Result<bool, String> {
    let reply = reader.exchange_with_timeout(&encode_request("GET", path, "")).await?;
    if reply.status == 404 {
        return Ok(false);
    }
    reply.ensure_success().map_err(|error| format!("{path} {error}"))?;
    let checks = if reply.body.starts_with(b"{") {
        serde_json::from_slice::<NodeInfo<'_>>(reply.body).map(|node| node.checks)
    } else {
        serde_json::from_slice(reply.body)
    };
    let checks = checks.map_err(|e| format!("{path}: {e}"))?.unwrap_or_default();
    Ok(checks == [Check { status }])
}

pub(crate) async fn wait_for_status(
    reader: &mut Connection,
    path: &str,
    status: &str,
) -> Result<(), String> {
    wait_until(&format!("{path} is {status}"), async || has_status(reader, path, status).await)
        .await
}

async fn transact(writer: &mut Connection, operations: &[String]) -> Result<(), String> {
    let request = encode_request("PUT", "/v1/txn", &format!("[{}]", operations.join(",")));
    let reply = writer.exchange_with_timeout(&request).await?;
    reply.ensure_success().map_err(|error| format!("a transaction {error}"))
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct NodeInfo<'a> {
    #[serde(borrow)]
    checks: Option<Vec<Check<'a>>>,
}

/// The fields of a health entry that an import preserves.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Instance<'a> {
    #[serde(borrow)]
    node: Node<'a>,
    service: Service<'a>,
    checks: Vec<Check<'a>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Node<'a> {
    #[serde(rename = "Node")]
    name: &'a str,
    address: &'a str,
    meta: &'a RawValue,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Service<'a> {
    #[serde(rename = "ID")]
    id: &'a str,
    address: &'a str,
    port: u16,
    tags: &'a RawValue,
    meta: &'a RawValue,
}

#[derive(PartialEq, Eq, Hash, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Check<'a> {
    status: &'a str,
}

fn hash_instances(body: &[u8]) -> serde_json::Result<Vec<u64>> {
    let instances: Vec<Instance<'_>> = serde_json::from_slice(body)?;
    let hash_instance = |Instance { node, service, checks }: &Instance<'_>| {
        let documents = [node.meta, service.tags, service.meta].map(RawValue::get);
        hash(&(
            node.name,
            node.address,
            service.id,
            service.address,
            service.port,
            documents,
            checks,
        ))
    };
    let mut hashes: Vec<u64> = instances.iter().map(hash_instance).collect();
    hashes.sort_unstable();
    Ok(hashes)
}

fn hash(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_cover_every_replicated_field_and_ignore_the_peer() {
        let body = r#"[{"Node":{"Node":"1","Address":"2","Meta":{"k":"3"},"PeerName":"x"},
            "Service":{"ID":"4","Address":"5","Port":6,"Tags":["7"],"Meta":{"k":"8"}},
            "Checks":[{"Status":"9"}]}]"#;
        let hashes = |body: &str| hash_instances(body.as_bytes()).unwrap();
        assert_eq!(hashes(body), hashes(&body.replace('x', "y")));
        for digit in '1'..='9' {
            assert_ne!(hashes(body), hashes(&body.replace(digit, "0")), "{digit}");
        }
    }
}
