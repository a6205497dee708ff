//! Tests that a reply names no node or instance if the peering's terms hide them.

use model::mesh::traffic::{Direction, Reason};
use model::peering::PeeringTerms;

use super::{observed::flow, *};

fn hide_instances(east: &mut East) {
    let terms = PeeringTerms::new("default".into(), "west".into());
    let terms = PeeringTerms { hide_instances: true, ..terms };
    east.apply(Command::PeeringTermsPut { terms, cas: None });
}

#[test]
fn hidden_reply_has_the_fault_but_no_name() {
    let mut east = East::healthy();
    east.gateway("passing");
    east.2 = vec![("envoy-7", flow(Direction::Inbound, "west/web", "api", Reason::Reset))];
    let reply = |east: &East| {
        let name = QualifiedName::in_default_namespace;
        let inquiry = Inquiry {
            source: name("web"),
            destination: name("api"),
            port: None,
            is_passive: false,
        };
        let peering = ("default".into(), "west".into());
        let (mut facts, dials) = inquiry.read(&east.0, east, peering, "dc1".into(), DENY);
        let results = vec![DialResult::Refused, DialResult::Unresponsive];
        facts.record_reachability(dials.evaluate(&[results]));
        String::from_utf8(facts.to_reply()).unwrap()
    };
    let open = reply(&east);
    // The gateway, the sidecar, the flow, both ends of the failed dial, and the frozen gateway.
    assert_eq!(open.matches("\"n1\"").count(), 6, "{open}");
    hide_instances(&mut east);
    assert_eq!(reply(&east), open.replace("\"n1\"", "\"\"").replace("\"api-1\"", "\"\""));
    east.application(&[check("alive", "api-1", "critical")]);
    assert!(last(&east.peer_view()).is_broken());
}

#[test]
fn hidden_reply_without_a_gateway_is_that_of_a_missing_export() {
    let mut east = East::healthy();
    hide_instances(&mut east);
    let withheld = east.reply();
    east.export("north");
    assert_eq!(withheld, east.reply());
}
