//! Hashes of the canonical form of an imported instance (docs/internals/peering-protocol.md,
//! "Digests").
//!
//! The form omits what the importer assigns, so a stored row hashes like the decoded one. It lists
//! its fields explicitly, because a new field in a row must not change the hash between releases.

use std::collections::BTreeMap;

use model::{CheckServiceNode, NodeName, NodeService, Str, catalog::VIRTUAL_IP_TAG};
use sha2::{Digest as _, Sha256};

/// Hashes an instance as an importer decodes or stores it.
pub fn instance_hash(instance: &CheckServiceNode) -> u128 {
    let CheckServiceNode { node, service, checks } = instance;
    let mut form = Form::default();
    form.texts(&[&node.id, &node.node, &node.address, &node.datacenter]);
    form.map(&node.tagged_addresses);
    form.map(&node.meta);
    form.service(service);
    let mut checks: Vec<_> = checks.iter().collect();
    checks.sort_by(|a, b| a.check_id.cmp(&b.check_id));
    form.number(checks.len());
    for check in checks {
        form.texts(&[&check.check_id, &check.name, check.status.as_str(), &check.service_id]);
    }
    let names = service.connect.peer_meta.iter().flat_map(|meta| &meta.sni);
    names.map(|sni| sni_hash(sni)).fold(form.finish(), u128::wrapping_add)
}

/// Hashes the SNI, which is the only field of an instance that differs between peers. It is a
/// separate term of [`instance_hash`], so that an exporter hashes the other fields once for all
/// peers.
pub(crate) fn sni_hash(sni: &str) -> u128 {
    let mut form = Form::default();
    form.texts(&[sni]);
    form.finish()
}

/// Hashes the key of an instance, ignoring case as the catalog does.
pub fn key_hash(node: &str, id: &str) -> u64 {
    let mut form = Form::default();
    form.texts(&[&NodeName::of(node).key(), &id.to_lowercase()]);
    (form.finish() >> 64) as u64
}

#[derive(Default)]
struct Form(Sha256);

impl Form {
    fn service(&mut self, service: &NodeService) {
        self.texts(&[service.kind.as_str(), &service.id, &service.service]);
        self.texts(&[&service.address, &service.socket_path]);
        self.list(&service.tags);
        self.map(&service.meta);
        // Ignore `port` if the service has named ports, because the store copies the default port
        // into it, which must not change the hash.
        self.number(if service.ports.is_empty() { service.port } else { 0 });
        self.number(service.ports.len());
        for port in &service.ports {
            self.texts(&[&port.name]);
            self.number(port.port);
            self.number(port.default);
        }
        let tagged = service.tagged_addresses.iter().filter(|(tag, _)| &***tag != VIRTUAL_IP_TAG);
        self.number(tagged.clone().count());
        for (tag, value) in tagged {
            self.texts(&[tag, &value.address]);
            self.number(value.port);
        }
        self.number(service.weights.passing);
        self.number(service.weights.warning);
        self.number(service.enable_tag_override);
        self.number(service.locality.is_some());
        if let Some(locality) = &service.locality {
            self.texts(&[&locality.region, &locality.zone]);
        }
        let proxy = &service.proxy;
        self.texts(&[&proxy.destination_service_name, &proxy.destination_service_id]);
        self.number(service.connect.native);
        self.number(service.connect.peer_meta.is_some());
        if let Some(meta) = &service.connect.peer_meta {
            self.list(&meta.spiffe_id);
            self.texts(&[meta.protocol.as_str()]);
        }
    }

    fn number(&mut self, number: impl Into<usize>) {
        self.0.update(u32::try_from(number.into()).unwrap_or(u32::MAX).to_be_bytes());
    }

    fn texts(&mut self, texts: &[&str]) {
        for text in texts {
            self.number(text.len());
            self.0.update(text);
        }
    }

    fn list(&mut self, texts: &[Str]) {
        self.number(texts.len());
        for text in texts {
            self.texts(&[text]);
        }
    }

    fn map(&mut self, map: &BTreeMap<Str, Str>) {
        self.number(map.len());
        for (key, value) in map {
            self.texts(&[key, value]);
        }
    }

    fn finish(self) -> u128 {
        let hash: [u8; 32] = self.0.finalize().into();
        hash.first_chunk().map_or(0, |bytes| u128::from_be_bytes(*bytes))
    }
}
