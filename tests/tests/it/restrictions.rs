//! A restricted party cannot end its own restriction.

use product_tests::agent::Agent;
use product_tests::cluster::Datacenter;
use product_tests::http::{self, HttpReply};
use product_tests::peers::Cluster;
use product_tests::scratch::Scratch;
use serde_json::json;

use crate::consul_binary;

const ROOT: &str = "00000000-0000-4000-8000-000000000001";

/// Starts a server that denies by default, with a management token for all requests.
pub(crate) fn start_with_acls(scratch: &Scratch, hcl: &str) -> Datacenter {
    let tokens = format!("initial_management = {ROOT:?}  agent = {ROOT:?}");
    let acl = format!("acl {{ enabled = true  default_policy = \"deny\"  tokens {{ {tokens} }} }}");
    let mut east = Datacenter::new(scratch, &consul_binary(), "east", 1, &format!("{acl}\n{hcl}"));
    east.set_token(ROOT);
    east.launch_all();
    east.leader();
    east
}

/// Returns the secret of a new token of `partition` with these rules.
pub(crate) fn create_token(agent: &Agent, partition: &str, name: &str, rules: &str) -> String {
    let put = |kind: &str, body: serde_json::Value| {
        let path = format!("/v1/acl/{kind}?partition={partition}");
        agent.request_json("PUT", &path, &body.to_string()).unwrap()
    };
    put("policy", json!({"Name": name, "Rules": rules}));
    put("token", json!({"Policies": [{"Name": name}]}))["SecretID"].as_str().unwrap().to_owned()
}

#[test]
fn former_member_of_a_restricting_group_peers_again_only_with_mesh_write() {
    let scratch = Scratch::new("former-group").unwrap();
    let datacenter = start_with_acls(&scratch, "");
    let east = datacenter.leader();
    let west = Cluster::start(&scratch, &consul_binary(), "west", "east");
    let peering = create_token(east, "default", "peering", r#"peering = "write""#);
    let both = create_token(east, "default", "both", "peering = \"write\"\nmesh = \"write\"");
    let post = |token: &str, route: &str, body: serde_json::Value| {
        let path = format!("/v1/peering/{route}");
        let port = east.spec.http_port;
        http::request_with_token(Some(token), port, "POST", &path, &body.to_string()).unwrap()
    };
    let invite = |token: &str| post(token, "token", json!({"PeerName": "west"}));
    let join = || post(&both, "token", json!({"PeerName": "west", "Group": "shops"})).json();
    let assert_denied = |reply: HttpReply| {
        let explains = ["'mesh:write'", "was in group:shops"].map(|it| reply.body.contains(it));
        assert_eq!((reply.status, explains), (403, [true; 2]), "{}", reply.body);
    };
    let run = |command: &str| east.cli_exits(&command.split(' ').collect::<Vec<_>>(), 0).unwrap();

    // The member ends the peering.
    west.establish(join()["PeeringToken"].as_str().unwrap());
    west.wait_for_state("ACTIVE");
    run("peering suspend -name group:shops");
    west.delete_peering();
    east.wait_for("/v1/peering/west", "the peering ends", |it| it["State"] == "TERMINATED");
    assert_denied(invite(&peering));
    let reversed = json!({"PeerName": "west", "PeeringToken": west.generate_token()});
    assert_denied(post(&peering, "establish", reversed));
    run("peering delete -name west");
    assert_denied(invite(&peering));

    // A group that restricts nothing needs no further permission.
    run("peering terms delete -name group:shops");
    assert_eq!(invite(&peering).status, 200);

    // This cluster ends the peering of a member that an intention denies.
    join();
    run("intention create -deny peer:group:shops/web api");
    run("peering delete -name west");
    assert_denied(invite(&peering));
    assert_eq!(invite(&both).status, 200);
    assert_eq!(invite(&peering).status, 200);
}
