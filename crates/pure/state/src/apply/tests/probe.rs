//! Test helper for checking an invariant across queries of different types.

use std::fmt::Debug;

use crate::{Dependency, Store, query::StoreQuery};

pub(super) trait Probe: Debug {
    /// Returns the result in `Debug` form, with its index and dependencies.
    fn probe(&self, store: &Store) -> (String, u64, Vec<Dependency>);
}

impl<Q: StoreQuery> Probe for Q {
    fn probe(&self, store: &Store) -> (String, u64, Vec<Dependency>) {
        let (rows, index, dependencies) = store.query_tracked(self);
        (format!("{rows:?}"), index, dependencies)
    }
}

macro_rules! probes {
    ($($query:expr),* $(,)?) => { vec![$(Box::new($query) as Box<dyn Probe>),*] };
}
pub(super) use probes;
