//! Objects in `default` with the names of the teams' objects, which must be neither changed nor
//! called.

use std::io::Read;
use std::net::{Ipv4Addr, TcpListener};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use product_tests::hosts::Host;

const PORT: u16 = 9002;

#[derive(Default)]
pub(super) struct Decoys {
    reads: Vec<Recorded>,
    was_called: Arc<AtomicBool>,
}

/// A command whose output must stay the same.
struct Recorded {
    host: String,
    line: String,
    output: String,
}

impl Decoys {
    pub(super) fn fill_default_partition(
        &mut self,
        server: &Host,
        namespace: &str,
        service: &str,
        peer: &str,
    ) {
        let file = server.ok("cat .config/consul/tokens/management.token");
        let token = file.trim();
        server.ok(&format!("consul namespace create -name {namespace}"));
        server.ok(&format!(
            "consul peering generate-token -name {peer} -export {service} \
             -export {namespace}/{service} -allow decoy"
        ));
        self.fill_namespaces(server, token, &["default", namespace], service);
        for path in ["peerings", "namespaces", "acl/policies"] {
            self.record(server, token, path, "Name");
        }
        for kind in ["exported-services", "proxy-defaults", "mesh"] {
            self.record(server, token, &format!("config/{kind}"), kind);
        }
    }

    /// Adds a key, and a service with a sidecar, to namespaces of the host's partition.
    pub(super) fn fill_namespaces(
        &mut self,
        host: &Host,
        token: &str,
        namespaces: &[&str],
        service: &str,
    ) {
        self.serve(host);
        let consul = format!("CONSUL_HTTP_TOKEN={token} consul");
        for namespace in namespaces {
            host.ok(&format!("{consul} kv put -namespace {namespace} app/limit decoy"));
            let run = format!("{consul} connect run -namespace {namespace} {service} -port {PORT}");
            host.start(&run).wait_ready();
            for (path, text) in [
                (format!("catalog/service/{service}"), service),
                // Not the sidecar, whose row follows the partition's `proxy-defaults`.
                ("kv/app/limit".to_owned(), "limit"),
                ("config/service-intentions".to_owned(), "["),
            ] {
                self.record(host, token, &format!("{path}?ns={namespace}"), text);
            }
        }
    }

    fn serve(&self, host: &Host) {
        let listener = host.inside(|| TcpListener::bind((Ipv4Addr::LOCALHOST, PORT))).unwrap();
        let was_called = Arc::clone(&self.was_called);
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                // Health checks connect too, but send nothing.
                if stream.unwrap().read_exact(&mut [0]).is_ok() {
                    was_called.store(true, Ordering::Relaxed);
                }
            }
        });
    }

    /// Records the response for `path`, once it contains `text`.
    fn record(&mut self, host: &Host, token: &str, path: &str, text: &str) {
        let line =
            format!("curl -sSf -H 'X-Consul-Token: {token}' 'http://127.0.0.1:8500/v1/{path}'");
        let output = host.eventually(&line, text);
        self.reads.push(Recorded { host: host.name.clone(), line, output });
    }

    pub(super) fn verify(&self, host: &Host) {
        assert!(!self.was_called.load(Ordering::Relaxed), "a decoy was called");
        for read in self.reads.iter().filter(|read| read.host == host.name) {
            assert_eq!(host.ok(&read.line), read.output, "`{}` on {}", read.line, host.name);
        }
    }
}
