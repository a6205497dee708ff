//! Answers that are drawn from a cached result.

use std::{cell::Cell, sync::Arc};

use dns::{
    AnswerContext, CandidateCache, Lookup,
    RecordType::{self, A, Aaaa, Any, Srv},
    Responder, SharedRows, Step, Transport, Zone,
};
use state::query::StoreQuery;

use crate::{
    fixture::{Fixture, Instance, NOW_SECS},
    reply::{Edns, Reply, encode_query},
};

const WEB: &str = "web.service.consul";

struct CachedRows<R>(R, Option<Arc<CandidateCache>>);

impl<R: Send + Sync> SharedRows<R> for CachedRows<R> {
    fn rows(&self) -> &R {
        &self.0
    }

    fn candidates(&self) -> Option<&CandidateCache> {
        self.1.as_deref()
    }
}

/// A source that counts its lookups. With a cache, all of them must be for the same service.
struct CountingSource {
    fixture: Fixture,
    cache: Option<Arc<CandidateCache>>,
    lookups: Cell<usize>,
}

impl<Q: StoreQuery> Lookup<Q> for CountingSource {
    fn lookup(&self, query: &Q) -> Arc<dyn SharedRows<Q::Rows>> {
        self.lookups.set(self.lookups.get() + 1);
        Arc::new(CachedRows(self.fixture.store.query(query), self.cache.clone()))
    }
}

impl CountingSource {
    fn new(instances: impl Iterator<Item = Instance>, cache: Option<Arc<CandidateCache>>) -> Self {
        let mut fixture = Fixture::new();
        instances.for_each(|instance| fixture.register(&instance));
        Self { fixture, cache, lookups: Cell::new(0) }
    }

    fn query(&self, kind: RecordType, edns: Edns) -> Reply {
        let zone = Zone::new(self.fixture.config.clone().into(), "dc1", "default", false).unwrap();
        let context = AnswerContext { unix_seconds: NOW_SECS, seed: self.fixture.seed };
        let packet = encode_query(WEB, kind, edns);
        match Responder::new(&zone, self, context).respond(&packet, Transport::Udp) {
            Step::Reply(bytes) => Reply::decode(&bytes),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn builds_only_the_records_that_can_fit() {
    // Building the SRV record of such an instance takes a lookup of its host name.
    let instance =
        |n| Instance::new(&format!("n{n}"), "10.0.0.1", "web", &format!("n{n}.node.consul"));
    let source = CountingSource::new((100..400).map(instance), None);
    assert_eq!(source.query(Srv, Edns::None).answers().len(), 3);
    assert_eq!(source.lookups.take(), 1 + 4);
    assert!(source.query(Srv, Edns::Size(1_232)).answers().len() > 15);
    assert!(source.lookups.take() < 40);
}

#[test]
fn cached_candidates_give_the_same_answers_also_after_a_reload() {
    let instance = |n: usize| {
        let address = if n < 4 { format!("2001:db8::{n}") } else { format!("10.0.0.{}", n / 2) };
        let status = ["passing", "warning", "critical"][n % 3];
        Instance::new(&format!("n{n}"), &address, "web", "").status(status)
    };
    let mut source = CountingSource::new((0..30).map(instance), Some(Arc::default()));
    for (seed, only_passing) in [(1, false), (2, true), (3, false), (4, true)] {
        source.fixture.seed = seed;
        source.fixture.config.only_passing = only_passing;
        for kind in [A, Aaaa, Any, Srv] {
            let uncached = source.fixture.query(WEB, kind).answers();
            assert_eq!(source.query(kind, Edns::Size(1_232)).answers(), uncached, "{kind:?}");
        }
    }
}

#[test]
fn an_address_is_drawn_in_proportion_to_its_instances() {
    let instance = |n| Instance::new(&format!("n{n}"), &format!("10.0.0.{}", n / 3), "web", "");
    let mut source = CountingSource::new((0..4).map(instance), Some(Arc::default()));
    source.fixture.config.udp_answer_limit = 1;
    let mut shared = 0;
    for seed in 0..400 {
        source.fixture.seed = seed;
        shared += usize::from(source.query(A, Edns::None).values() == ["10.0.0.0"]);
    }
    assert!((260..340).contains(&shared), "{shared}");
}
