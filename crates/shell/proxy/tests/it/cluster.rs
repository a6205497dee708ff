//! A test cluster that issues CA roots and service certificates.

use std::{
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use model::{Secret, connect::CaSettings, join::HostId, peering::TrustBundle};
use pki::{LeafCsr, NewRoot, ServiceIdentity, generate_service_csr, new_root};

const CERT_LIFETIME: Duration = Duration::from_secs(3_600);

/// A test cluster. Its name also serves as its cluster ID, so its trust domain is `<name>.consul`.
pub(crate) struct Cluster {
    pub(crate) name: &'static str,
    pub(crate) roots: Vec<NewRoot>,
}

/// A PEM certificate chain and its key.
pub(crate) struct Leaf {
    pub(crate) chain_pem: String,
    pub(crate) private_key: Secret<String>,
}

/// Returns the real time, because handshakes validate against the system clock.
pub(crate) fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs()
}

impl Cluster {
    pub(crate) fn new(name: &'static str) -> Self {
        let root = new_root(name, &CaSettings::default(), now()).unwrap();
        Self { name, roots: vec![root] }
    }

    /// Rotates to a new root, cross-signed by the previous one.
    pub(crate) fn rotate_root(&mut self) {
        let mut next = new_root(self.name, &CaSettings::default(), now()).unwrap();
        let last = self.roots.last().unwrap();
        pki::attach_cross_signed(&last.root, &last.private_key, &mut next.root, now()).unwrap();
        self.roots.push(next);
    }

    /// Returns this cluster's trust bundle, labelled with the peer name `peer`. An empty `peer`
    /// yields the cluster's local bundle.
    pub(crate) fn bundle(&self, peer: &str) -> Arc<TrustBundle> {
        Arc::new(TrustBundle {
            trust_domain: format!("{}.consul", self.name).into(),
            peer_name: peer.into(),
            root_pems: self.roots.iter().map(|root| root.root.root_cert.clone()).collect(),
            ..TrustBundle::default()
        })
    }

    pub(crate) fn uri(&self, service: &str) -> String {
        format!("spiffe://{}.consul/ns/default/dc/dc1/svc/{service}", self.name)
    }

    pub(crate) fn identity(&self, service: &str) -> ServiceIdentity {
        self.leaf(service).identity()
    }

    pub(crate) fn leaf(&self, service: &str) -> Leaf {
        self.issue_leaf(&self.uri(service), now())
    }

    /// Issues a one-hour certificate at the given time, in Unix seconds.
    pub(crate) fn issue_leaf(&self, uri: &str, issued_at: u64) -> Leaf {
        self.issue_for_host(uri, issued_at, None)
    }

    pub(crate) fn issue_for_host(&self, uri: &str, issued_at: u64, host: Option<HostId>) -> Leaf {
        let new = generate_service_csr(uri).unwrap();
        let request = LeafCsr::from_pem(&new.csr_pem).unwrap().for_host(host);
        let NewRoot { root, private_key } = self.roots.last().unwrap();
        let datacenter = uri.split("/dc/").nth(1).and_then(|rest| rest.split('/').next()).unwrap();
        let leaf = request.issue(root, private_key, datacenter, issued_at, CERT_LIFETIME).unwrap();
        Leaf { chain_pem: leaf.chain_pem, private_key: new.private_key }
    }
}

impl Leaf {
    pub(crate) fn into_plan_leaf(self) -> Arc<mesh::plan::Leaf> {
        Arc::new(mesh::plan::Leaf { chain_pem: self.chain_pem, key_pem: self.private_key })
    }

    pub(crate) fn identity(&self) -> ServiceIdentity {
        ServiceIdentity::new(&self.chain_pem, &self.private_key).unwrap()
    }
}
