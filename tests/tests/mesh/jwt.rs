//! JWT rules in intentions. Envoy, the built-in proxy and Consul get the same rules and tokens.

pub(crate) mod issuer;
mod key_sets;
mod rules;
mod target;
mod tokens;

use product_tests::mesh::{self, ClusterSpec, GatewaySpec, Proxy};
use product_tests::scratch::Scratch;

use self::target::{Target, start_caller};

#[test]
fn sidecars_and_terminating_gateways_agree_for_local_callers_and_peers() {
    let scratch = Scratch::new("jwt").unwrap();
    let [east, west] = ["east", "west"].map(|name| ClusterSpec::new(name).start(&scratch));
    mesh::peer(&east, &west);
    let mut targets = Vec::from(Proxy::ALL.map(|proxy| Target::with_sidecar(&east, proxy)));
    targets.extend(Proxy::ALL.map(|proxy| Target::behind_gateway(&east, proxy)));
    let _gateway = east.start_gateway(&GatewaySpec::mesh(), Proxy::BuiltIn);
    east.export(&[&targets[0].name, &targets[1].name], "west");
    let _local = start_caller(&east, "", Proxy::BuiltIn, true, &mut targets);
    let _remote = start_caller(&west, "east", Proxy::BuiltIn, false, &mut targets[..2]);

    tokens::check(&east, &targets, true);
    rules::check(&east, &targets, 8);
    targets.iter().for_each(|target| target.proxy.assert_no_rejections());
}

/// The default is to deny, because Consul otherwise ignores the JWTs of intentions that allow.
#[test]
#[ignore = "release: consul"]
fn consul_gives_the_same_verdicts_except_for_listed_differences() {
    let scratch = Scratch::new("jwt-oracle").unwrap();
    let oracle = product_tests::binary::oracle();
    let theirs = ClusterSpec::new("theirs").with_binary(&oracle);
    let theirs = theirs.with_hcl("disable_update_check = true");
    for (spec, is_ours) in [(theirs, false), (ClusterSpec::new("ours"), true)] {
        let cluster = spec.with_hcl("default_intention_policy = \"deny\"").start(&scratch);
        let mut targets = vec![Target::with_sidecar(&cluster, Proxy::Envoy)];
        targets.extend(is_ours.then(|| Target::with_sidecar(&cluster, Proxy::BuiltIn)));
        let _web = start_caller(&cluster, "", Proxy::Envoy, false, &mut targets);
        tokens::check(&cluster, &targets, is_ours);
        rules::check(&cluster, &targets, 20);
    }
}
