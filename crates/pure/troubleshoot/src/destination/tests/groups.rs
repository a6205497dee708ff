//! Tests that a trace names a peer's group, but not to the peer.

use super::*;

const GROUP: &str = "group:customers";

fn join(east: &mut East, peer: &str) {
    let peering = json!({"peering": {"ID": peer, "Name": peer, "State": "PENDING"}});
    for command in [
        json!({"PeeringGenerate": {"peering": peering, "establishment": peer}}),
        json!({"PeerGroupPut": {"partition": "default", "name": peer, "group": "customers"}}),
    ] {
        east.apply(serde_json::from_value(command).unwrap());
    }
}

fn source(peer: &str, action: &str) -> Value {
    json!({"Name": "web", "Peer": peer, "Action": action})
}

#[test]
fn only_a_local_token_with_peering_read_learns_the_group() {
    for action in ["allow", "deny"] {
        let mut east = East::healthy();
        east.intentions(&json!([source("west", action)]));
        let direct = east.reply();
        join(&mut east, "west");
        east.export(GROUP);
        east.intentions(&json!([source(GROUP, action)]));
        assert_eq!(east.reply(), direct);
        assert_eq!(east.facts("west").to_reply(), direct.as_bytes());
        let own = format!("{:?}", east.own_view("west"));
        assert!(own.contains("Export: api (from group:customers)"), "{own}");
        assert!(own.contains("to call api (from group:customers)"), "{own}");

        for (access, is_shown) in [("read", true), ("deny", false)] {
            let rules = format!("peering = {access:?}\nservice \"api\" {{ policy = \"read\" }}");
            let acl = Authorizer::new(Rules::parse(&rules).unwrap(), acl::DefaultPolicy::Deny);
            let facts = query("west").run(&Reader::with_authorizer(&east.0, &acl), &east);
            assert_eq!(format!("{facts:?}").contains(GROUP), is_shown, "{facts:?}");
        }

        east.intentions(&json!([source(GROUP, action), source("west", action)]));
        assert!(!last(&east.own_view("west")).summary.contains(GROUP));
    }
}

#[test]
fn own_denial_for_all_destinations_is_not_attributed_to_the_group() {
    let mut east = East::healthy();
    join(&mut east, "west");
    east.intentions(&json!([{"Name": "*", "Peer": GROUP, "Action": "allow"}]));
    let sources = [source("west", "deny")];
    east.write(&json!({"Kind": "service-intentions", "Name": "*", "Sources": sources}));
    let findings = east.own_view("west");
    let denial = last(&findings);
    assert!(denial.is_broken() && !denial.summary.contains(GROUP), "{denial:?}");
    assert!(denial.details().concat().contains("denial for the destination *"), "{denial:?}");
}

#[test]
fn near_misses_name_the_group_instead_of_its_members() {
    let mut east = East::healthy();
    join(&mut east, "north");
    join(&mut east, "south");
    east.intentions(&json!([source(GROUP, "allow")]));
    let own = format!("{:?}", east.own_view("west"));
    assert_eq!(own.matches("Near miss: peer:group:customers/").count(), 1, "{own}");
    east.export(GROUP);
    assert_eq!(east.facts("west").hints, ["It is exported only to: group:customers."]);
}
