//! Runs a service mesh on loopback: clusters, services, sidecars and gateways. The functions panic
//! on failure, and a cluster or proxy that is dropped during a panic prints the end of its log.
//!
//! ```text
//! let scratch = Scratch::new("example").unwrap();
//! let alpha = ClusterSpec::new("alpha").with_acls().start(&scratch);
//! let beta = ClusterSpec::new("beta").start(&scratch);
//! mesh::peer(&alpha, &beta);
//! let db = alpha.register(ServiceSpec::new("db", backend_port));
//! let web = beta.register(ServiceSpec::client("web").peer_upstream("db", "alpha"));
//! let _db_proxy = alpha.start_sidecar(&db, Proxy::Envoy);
//! let _web_proxy = beta.start_sidecar(&web, Proxy::BuiltIn);
//! alpha.export(&["db"], "beta");
//! alpha.allow("db", &["beta/web"]);
//! mesh::wait("web reaches db", || call(web.upstream("db")));
//! ```
//!
//! The backends and clients need an HTTP/2 library, so they are modules of the test binary
//! (`tests/tests/mesh/`) and not of this crate, which `xtask` depends on.

mod cluster;
pub mod envoy;
mod proxy;
mod service;
mod tenancy;
mod traffic;

pub use cluster::{ClusterSpec, MANAGEMENT_TOKEN, MeshCluster, Token, peer};
pub use proxy::{GatewaySpec, Proxy, RunningProxy};
pub use service::{Service, ServiceSpec};
pub use tenancy::Tenancy;
pub use traffic::{Tally, Traffic};

use crate::cluster::WAIT_TIMEOUT;
use crate::poll;

/// Repeats `attempt` until it succeeds.
#[track_caller]
pub fn wait<T>(description: &str, attempt: impl FnMut() -> Result<T, String>) -> T {
    match poll::until(WAIT_TIMEOUT, attempt) {
        Ok(value) => value,
        Err(error) => panic!("timed out waiting until {description}: {error}"),
    }
}

/// Repeats `observe` until it returns `expected`.
#[track_caller]
pub fn wait_eq<T: PartialEq<E> + std::fmt::Debug, E: std::fmt::Debug>(
    description: &str,
    expected: E,
    mut observe: impl FnMut() -> Result<T, String>,
) {
    wait(description, || match observe()? {
        found if found == expected => Ok(()),
        found => Err(format!("expected {expected:?}, found {found:?}")),
    });
}
