//! Peering interoperability scenarios. Each runs between two Proconsul clusters and, before a
//! release, against Consul as both acceptor and dialer.

use std::path::PathBuf;

use product_tests::scratch::Scratch;
use product_tests::{binary, log};

use crate::consul_binary;
use crate::peers::Cluster;

/// Generates three tests that run a scenario: between two Proconsul clusters, with Consul as the
/// acceptor, and with Consul as the dialer. `proconsul_dials` omits the third. An attribute before
/// the scenario applies to the first.
macro_rules! for_each_pair {
    ($(#[$tier:meta])* $story:path, proconsul_dials) => {
        #[test]
        $(#[$tier])*
        fn proconsul_dials_proconsul() {
            $story($crate::interop::Pairing::BOTH_PROCONSUL);
        }

        #[test]
        #[ignore = "release: consul"]
        fn proconsul_dials_consul() {
            $story($crate::interop::Pairing::PROCONSUL_DIALS);
        }
    };
    ($(#[$tier:meta])* $story:path) => {
        for_each_pair!($(#[$tier])* $story, proconsul_dials);

        #[test]
        #[ignore = "release: consul"]
        fn consul_dials_proconsul() {
            $story($crate::interop::Pairing::CONSUL_DIALS);
        }
    };
}

mod again;
mod freeze;
mod mirror;
mod moved_in;
mod new_root;
mod respelled;
mod restart;
mod sync_many;
mod synced;
mod walk;
mod writer;

/// The implementation that a cluster runs. The Consul binary is named by `CONSUL_ORACLE`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Implementation {
    Proconsul,
    Consul,
}

/// Assignment of an implementation (Consul or Proconsul) to the acceptor and the dialer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Pairing {
    acceptor: Implementation,
    dialer: Implementation,
}

impl Pairing {
    const BOTH_PROCONSUL: Self =
        Self { acceptor: Implementation::Proconsul, dialer: Implementation::Proconsul };
    const PROCONSUL_DIALS: Self =
        Self { acceptor: Implementation::Consul, dialer: Implementation::Proconsul };
    const CONSUL_DIALS: Self =
        Self { acceptor: Implementation::Proconsul, dialer: Implementation::Consul };

    /// Starts both clusters without peering them.
    fn start(self, purpose: &str) -> Clusters {
        let acceptor = self.acceptor.binary();
        let dialer = self.dialer.binary();
        let scratch = Scratch::new(purpose).unwrap();
        Clusters {
            pair: self,
            acceptor: Cluster::start(&scratch, &acceptor, "alpha", "to-beta"),
            dialer: Cluster::start(&scratch, &dialer, "beta", "to-alpha"),
        }
    }
}

impl Implementation {
    fn binary(self) -> PathBuf {
        match self {
            Self::Proconsul => consul_binary(),
            Self::Consul => binary::oracle(),
        }
    }
}

/// The running acceptor and dialer clusters of a scenario.
#[derive(Debug)]
struct Clusters {
    pair: Pairing,
    acceptor: Cluster,
    dialer: Cluster,
}

impl Clusters {
    fn connect(&self) {
        crate::peers::connect_with_retry(&self.acceptor, &self.dialer);
    }

    /// Returns the (exporter, importer) pair for each direction.
    fn both_directions(&self) -> [(&Cluster, &Cluster); 2] {
        [(&self.acceptor, &self.dialer), (&self.dialer, &self.acceptor)]
    }

    /// Returns a (cluster, peer) pair for each cluster that runs Proconsul.
    fn proconsul_sides(&self) -> Vec<(&Cluster, &Cluster)> {
        let implementations = [self.pair.acceptor, self.pair.dialer];
        let both = self.both_directions().into_iter().zip(implementations);
        both.filter(|(_, implementation)| *implementation == Implementation::Proconsul)
            .map(|(sides, _)| sides)
            .collect()
    }

    /// Asserts that neither agent's log contains a panic.
    fn assert_no_panics(&self) {
        for (cluster, _) in self.both_directions() {
            assert_eq!(log::find_panic_line(&cluster.agent.process.log()), None);
        }
    }
}
