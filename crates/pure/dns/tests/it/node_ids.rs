//! Node lookups by ID.

use dns::RecordType::A;

use crate::fixture::{Fixture, Instance};

#[test]
fn resolves_node_by_id_or_id_prefix() {
    let id = "ab12cd34-2222-3333-4444-555555555555";
    let mut instance = Instance::new("n1", "10.0.0.1", "web", "");
    instance.node.id = id.into();
    let mut fixture = Fixture::new();
    fixture.register(&instance);
    for label in [id, "AB12cd"] {
        assert_eq!(fixture.query(&format!("{label}.node.consul"), A).values(), ["10.0.0.1"]);
    }
    assert_eq!(fixture.query("ab13.node.consul", A).status(), "NXDOMAIN");
}
