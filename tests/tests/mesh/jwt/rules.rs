//! Generated intentions and tokens, whose verdicts a small model predicts.

use product_tests::mesh::MeshCluster;
use product_tests::random::Random;
use serde_json::{Value, json};

use super::issuer::Issuer;
use super::target::{Target, wait_for_verdict};
use crate::call::HttpCall;

const PROVIDERS: [&str; 2] = ["first", "second"];
const ROLES: [&str; 2] = ["admin", "reader"];
const PATHS: [&str; 4] = ["/", "/a", "/a/b", "/c"];
const CALLS_PER_ROUND: usize = 12;

/// Alternatives, each the index of a provider and the role that its token must have, if any.
struct Requirement(Vec<(usize, Option<&'static str>)>);

struct Permission {
    allows: bool,
    prefix: &'static str,
    jwt: Requirement,
}

/// For each provider, the role claim of a request's token.
type Roles = [Option<Value>; 2];

fn pick<T: Clone>(random: &mut Random, all: &[T]) -> T {
    all[random.below(all.len() as u64) as usize].clone()
}

impl Requirement {
    fn generate(random: &mut Random) -> Self {
        let roles = [None, Some(ROLES[0]), Some(ROLES[1])];
        Self((0..random.below(3)).map(|_| (pick(random, &[0, 1]), pick(random, &roles))).collect())
    }

    fn to_json(&self) -> Value {
        let provider = |&(index, role): &(usize, Option<&str>)| {
            let claims = role.map(|role| [json!({"Path": ["user", "role"], "Value": role})]);
            json!({"Name": PROVIDERS[index], "VerifyClaims": claims})
        };
        json!({"Providers": self.0.iter().map(provider).collect::<Value>()})
    }

    fn is_met(&self, roles: &Roles) -> bool {
        let is_met = |&(index, wanted): &(usize, Option<&str>)| {
            roles[index].as_ref().is_some_and(|role| wanted.is_none() || role.as_str() == wanted)
        };
        self.0.is_empty() || self.0.iter().any(is_met)
    }
}

fn permission_json(allows: bool, prefix: &str, jwt: &Value) -> Value {
    let action = if allows { "allow" } else { "deny" };
    json!({"Action": action, "HTTP": {"PathPrefix": prefix}, "JWT": jwt})
}

fn request(issuers: &[Issuer], path: &str, roles: &Roles) -> HttpCall {
    let mut call = HttpCall::get(path);
    for ((name, issuer), role) in PROVIDERS.iter().zip(issuers).zip(roles) {
        if let Some(role) = role {
            call = call.header(name, &issuer.sign(&json!({"user": {"role": role}})));
        }
    }
    call
}

pub(super) fn check(cluster: &MeshCluster, targets: &[Target], rounds: usize) {
    let issuers = PROVIDERS.map(|name| {
        let issuer = Issuer::new(name);
        let mut entry = issuer.entry();
        entry["Locations"] = json!([{"Header": {"Name": name}}]);
        cluster.write_config(&entry);
        issuer
    });
    let claims = [None, Some(json!(ROLES[0])), Some(json!(ROLES[1])), Some(json!(ROLES))];
    let random = &mut Random::seeded(1);
    for round in 0..rounds {
        let entry = Requirement::generate(random);
        let count = 1 + random.below(4);
        let generate = |_| Permission {
            allows: random.below(4) > 0,
            prefix: pick(random, &PATHS),
            jwt: Requirement::generate(random),
        };
        let permissions: Vec<Permission> = (0..count).map(generate).collect();

        // Only this round's rules admit the probe, which shows that they are in effect.
        let probe = format!("/round/{round}/");
        let mut listed = vec![
            permission_json(true, &probe, &Value::Null),
            permission_json(false, "/round/", &Value::Null),
        ];
        listed.extend(
            permissions.iter().map(|it| permission_json(it.allows, it.prefix, &it.jwt.to_json())),
        );
        targets.iter().for_each(|target| target.set_rules(cluster, &entry.to_json(), &listed));
        let role = json!(entry.0.first().and_then(|(_, role)| *role));
        let roles = [Some(role.clone()), Some(role)];
        wait_for_verdict(targets, &request(&issuers, &probe, &roles), true);

        for _ in 0..CALLS_PER_ROUND {
            let path = pick(random, &PATHS);
            let roles = [pick(random, &claims), pick(random, &claims)];
            let call = request(&issuers, path, &roles);
            let matched = permissions.iter().find(|it| path.starts_with(it.prefix));
            let verdict = matched.map(|it| it.allows && it.jwt.is_met(&roles));
            for target in targets {
                for caller in &target.callers {
                    let is_allowed = verdict.unwrap_or(caller.is_allowed_by_default);
                    target.wait_for_caller(caller, &call, is_allowed && entry.is_met(&roles));
                }
            }
        }
    }
}
