//! Sends the recorded requests through Consul's client agents twice: once with Consul's servers and
//! once with ours. `tests/data/golden/client-differences.md` lists the known differences.

use product_tests::binary::{self, Build};

use crate::names::NameSet;
use crate::pair::ClusterPair;
use crate::report::Report;
use crate::table::KnownDifferences;
use crate::{data, replay};

#[test]
#[cfg_attr(not(oracle), ignore = "needs CONSUL_ORACLE")]
fn consul_client_responds_as_with_consul_servers() {
    let names = NameSet::A;
    let [reference, mut ours] = [binary::oracle(), binary::path(Build::Plain).unwrap()]
        .map(|server| ClusterPair::with_servers(binary::oracle(), Some(&server), names).unwrap());
    for port in ours.normalizer.ports.values_mut() {
        *port = *reference.normalizer.ports.iter().find(|(_, it)| **it == *port).unwrap().0;
    }
    let table = data::load_known_differences("client-differences.md").unwrap();
    let table = KnownDifferences::parse(&table).unwrap();
    let steps = data::load_steps(names).unwrap();
    let report =
        Report::new(&replay::replay_on_both([&reference, &ours], names, &steps, &table), table);
    product_tests::print_notice(format!("golden, through Consul's client agents:\n{report}"));
    assert!(report.is_clean(), "responses differ from those with Consul's servers");
}
