//! The dimensions of a case, the constraints between them, and the generator of the cases.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use product_tests::mesh::Tenancy;

/// Defines an enum whose values each have a word in the names of the tests.
macro_rules! dimension {
    ($(#[$doc:meta])* $name:ident { $($value:ident = $word:literal,)+ }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub(super) enum $name {
            $($value,)+
        }

        impl $name {
            const ALL: &'static [Self] = &[$(Self::$value,)+];

            fn word(self) -> &'static str {
                match self {
                    $(Self::$value => $word,)+
                }
            }
        }
    };
}

dimension! {
    Event {
        Restart = "restart",
        Rotation = "rotation",
        Restore = "restore",
        Migration = "migration",
        Rollback = "rollback",
    }
}

dimension! {
    Ca {
        BuiltIn = "builtin_ca",
        Vault = "vault_ca",
    }
}

dimension! {
    /// The program that configures the proxies. Our agent cannot use Consul's servers, so Consul's
    /// takes its place before a migration and after a rollback.
    AgentKind {
        Ours = "our_agent",
        Consul = "consul_agent",
        Dataplane = "dataplane",
    }
}

dimension! {
    /// The source of the agent's TLS credentials.
    Certificate {
        Files = "files",
        AutoEncrypt = "auto_encrypt",
        AutoConfig = "auto_config",
        Join = "join",
    }
}

dimension! {
    /// The sidecars. The built-in proxy is that of the agent's program.
    Sidecar {
        BuiltIn = "builtin_proxy",
        Envoy = "envoy",
    }
}

dimension! {
    /// The tenancy of the services of `east`. Those of the peer are in its default tenancy.
    TenancyKind {
        Default = "default",
        Namespace = "namespace",
        Partition = "partition",
    }
}

impl TenancyKind {
    pub(super) fn names(self) -> Tenancy {
        match self {
            Self::Default => Tenancy::DEFAULT,
            Self::Namespace => Tenancy { namespace: "billing", ..Tenancy::DEFAULT },
            Self::Partition => Tenancy { partition: "finance", namespace: "billing" },
        }
    }
}

dimension! {
    /// The ports of the services of `east`, and of a peer that runs this build.
    Ports {
        One = "one_port",
        Named = "named_ports",
    }
}

dimension! {
    Peer {
        Ours = "our_peer",
        LastRelease = "released_peer",
        Consul = "consul_peer",
    }
}

dimension! {
    /// The route of the peering stream and of the calls. Consul's servers export only the addresses
    /// of gateways, so even a direct call enters their cluster through one.
    Route {
        Direct = "direct",
        Gateways = "gateways",
    }
}

/// Values of different dimensions that one case must have together, in the order of [`Case`].
pub(super) type Combination = Vec<&'static str>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Case {
    pub(super) event: Event,
    pub(super) ca: Ca,
    pub(super) agent: AgentKind,
    pub(super) certificate: Certificate,
    pub(super) sidecar: Sidecar,
    pub(super) tenancy: TenancyKind,
    pub(super) ports: Ports,
    pub(super) peer: Peer,
    pub(super) route: Route,
}

/// Removes the last digit of `number`, in the base `values.len()`, and returns its value.
fn take_digit<T: Copy>(values: &[T], number: &mut usize) -> T {
    let value = values[*number % values.len()];
    *number /= values.len();
    value
}

impl Case {
    /// Returns the whole product of the dimensions, including the impossible cases.
    pub(super) fn all() -> impl Iterator<Item = Self> {
        (0..).map_while(|mut number: usize| {
            // The order breaks the ties of `cover`. This one gives the gate the fewest cases.
            let case = Self {
                event: take_digit(Event::ALL, &mut number),
                certificate: take_digit(Certificate::ALL, &mut number),
                peer: take_digit(Peer::ALL, &mut number),
                agent: take_digit(AgentKind::ALL, &mut number),
                ca: take_digit(Ca::ALL, &mut number),
                tenancy: take_digit(TenancyKind::ALL, &mut number),
                sidecar: take_digit(Sidecar::ALL, &mut number),
                ports: take_digit(Ports::ALL, &mut number),
                route: take_digit(Route::ALL, &mut number),
            };
            (number == 0).then_some(case)
        })
    }

    pub(super) fn words(self) -> [&'static str; 9] {
        [
            self.event.word(),
            self.ca.word(),
            self.agent.word(),
            self.certificate.word(),
            self.sidecar.word(),
            self.tenancy.word(),
            self.ports.word(),
            self.peer.word(),
            self.route.word(),
        ]
    }

    pub(super) fn name(self) -> String {
        self.words().join("_")
    }

    pub(super) fn named(name: &str) -> Self {
        Self::all().find(|case| case.name() == name).unwrap_or_else(|| panic!("no case {name}"))
    }

    /// Applies the constraints. Each states what a program lacks by design, never a defect.
    fn is_possible(self) -> bool {
        let is_dataplane = self.agent == AgentKind::Dataplane;
        let has_joined = self.certificate == Certificate::Join;
        let has_tenancy = self.tenancy != TenancyKind::Default;
        let has_consul = self.agent == AgentKind::Consul || self.has_consul_servers();
        let conflicts = [
            // A dataplane runs only Envoy.
            is_dataplane && self.sidecar != Sidecar::Envoy,
            // A dataplane reads its TLS credentials only from files.
            is_dataplane && self.certificate != Certificate::Files,
            // Consul has no `cluster join`.
            has_joined && self.agent == AgentKind::Consul,
            // Consul's servers issue no join tokens, so no host has joined before a migration.
            has_joined && self.event == Event::Migration,
            // Consul's community edition has no partitions or namespaces. As a peer it needs none.
            has_tenancy && has_consul,
            // Nor does it have named ports in the mesh.
            self.ports == Ports::Named && has_consul,
        ];
        !conflicts.contains(&true)
    }

    /// Returns `true` if the case needs no program besides this one and Envoy.
    fn is_in_gate(self) -> bool {
        self.ca == Ca::BuiltIn
            && self.agent == AgentKind::Ours
            && self.peer == Peer::Ours
            && !self.has_consul_servers()
    }

    /// Returns `true` if the servers run Consul before or after the event.
    pub(super) fn has_consul_servers(self) -> bool {
        matches!(self.event, Event::Migration | Event::Rollback)
    }

    /// Returns `true` if the calls between the clusters also name ports.
    pub(super) fn has_ports_at_peer(self) -> bool {
        self.ports == Ports::Named && self.peer == Peer::Ours
    }

    /// Returns the combinations that the case puts to the test.
    pub(super) fn combinations(self) -> BTreeSet<Combination> {
        // Consul's built-in proxy carries no calls between peers. A case that ends with it
        // therefore counts for no pair with a peer or a route.
        let ends_with_consul = self.agent == AgentKind::Consul || self.event == Event::Rollback;
        let count = if ends_with_consul && self.sidecar == Sidecar::BuiltIn { 7 } else { 9 };
        let mut combinations = pairs(&self.words()[..count]);
        // These three together decide how the agent's first certificate is signed, so their pairs
        // are not enough. Before a migration, Consul's servers sign it instead of ours.
        if self.event != Event::Migration {
            combinations.insert(vec![self.ca.word(), self.agent.word(), self.certificate.word()]);
        }
        combinations
    }

    fn count_shared_values(self, other: Self) -> usize {
        self.words().into_iter().zip(other.words()).filter(|(own, other)| own == other).count()
    }
}

pub(super) fn pairs(words: &[&'static str]) -> BTreeSet<Combination> {
    let mut pairs = BTreeSet::new();
    for (index, first) in words.iter().enumerate() {
        pairs.extend(words[index + 1..].iter().map(|second| vec![*first, *second]));
    }
    pairs
}

pub(super) fn covered_by<'a>(cases: impl IntoIterator<Item = &'a Case>) -> BTreeSet<Combination> {
    cases.into_iter().flat_map(|case| case.combinations()).collect()
}

/// Returns the sorted names of the gate's cases, and those of the release's.
pub(super) fn generate() -> [Vec<String>; 2] {
    let mut chosen = Vec::new();
    // The gate goes first, so that it has every combination that it can run.
    for is_in_gate in [true, false] {
        let candidates = Case::all().filter(|it| it.is_possible() && it.is_in_gate() == is_in_gate);
        cover(&mut chosen, candidates);
    }
    // Later choices can make an earlier one redundant.
    for case in chosen.clone() {
        let can_replace = |it: &&Case| **it != case && (it.is_in_gate() || !case.is_in_gate());
        if case.combinations().is_subset(&covered_by(chosen.iter().filter(can_replace))) {
            chosen.retain(|other| *other != case);
        }
    }
    chosen.sort_by_key(|case| case.name());
    [true, false].map(|is_in_gate| {
        chosen.iter().filter(|it| it.is_in_gate() == is_in_gate).map(|it| it.name()).collect()
    })
}

/// Adds the candidate with the most new combinations, until none has any. Among equals it prefers
/// the one that is least similar to those already chosen.
fn cover(chosen: &mut Vec<Case>, candidates: impl Iterator<Item = Case>) {
    let candidates: Vec<_> = candidates.map(|case| (case, case.combinations())).collect();
    loop {
        let covered = covered_by(chosen.iter());
        let useful = candidates.iter().filter(|(_, own)| !own.is_subset(&covered));
        let best = useful.max_by_key(|(case, own)| {
            let repeats: usize =
                chosen.iter().map(|other| case.count_shared_values(*other).pow(2)).sum();
            (own.difference(&covered).count(), Reverse(repeats))
        });
        let Some((case, _)) = best else { return };
        chosen.push(*case);
    }
}
