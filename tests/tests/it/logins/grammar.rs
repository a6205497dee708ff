//! Generates valid and invalid selectors, claim sets, bind names and tokens.

use product_tests::random::Random;
use serde_json::{Map, Value, json};

/// Names for which both a role and a policy exist.
pub(super) const EXISTING_NAMES: [&str; 4] = ["web", "team-web", "team-", "42"];
/// An existing policy with a slash in its name.
pub(super) const NESTED_POLICY: &str = "team/web";

/// One hour in nanoseconds. Consul accepts a leeway only as a number of nanoseconds.
const HOUR_NANOS: i64 = 3_600_000_000_000;

/// The generated test cases on which Proconsul and Consul are compared.
#[derive(Debug, Default)]
pub(super) struct Corpus {
    pub(super) claims: Vec<Value>,
    pub(super) selectors: Vec<String>,
    /// Pairs of bind type and bind name.
    pub(super) names: Vec<(String, String)>,
    /// JWT test cases, as JSON objects. `method` is an index into [`token_method_configs`].
    /// `claims` holds the claims, with times as offsets from now in seconds. `is_odd` is `true` if
    /// the JWT has an unusual claim that Proconsul may reject even if Consul accepts it.
    pub(super) tokens: Vec<Value>,
}

/// Returns the auth method configuration for testing selectors and bind names.
pub(super) fn mapping_method_config(key: &str) -> Value {
    json!({
        "JWTValidationPubKeys": [key],
        "ClaimMappings": {"a": "a", "b": "b", "/n/x~1y": "x-y", "/g/0": "first"},
        "ListClaimMappings": {"g": "g", "/n/h": "h"},
    })
}

/// Returns the auth method configurations for testing tokens. `provider` is the issuer and
/// discovery URL.
pub(super) fn token_method_configs(key: &str, provider: &str) -> Vec<Value> {
    vec![
        json!({"JWTValidationPubKeys": [key]}),
        json!({"JWTValidationPubKeys": [key], "BoundIssuer": provider, "BoundAudiences": ["consul"]}),
        json!({"JWTValidationPubKeys": [key], "ClockSkewLeeway": -1, "ExpirationLeeway": -1}),
        json!({"JWKSURL": format!("{provider}/keys"), "NotBeforeLeeway": HOUR_NANOS}),
        json!({"OIDCDiscoveryURL": provider}),
        json!({"OIDCDiscoveryURL": provider, "BoundAudiences": ["consul"], "ClockSkewLeeway": HOUR_NANOS}),
    ]
}

/// Returns a token case's claims with times resolved relative to `now`.
pub(super) fn token_claims(case: &Value, provider: &str, now: i64) -> Value {
    let mut claims = case["claims"].clone();
    for (name, value) in claims.as_object_mut().unwrap() {
        match (name.to_lowercase().as_str(), value.as_i64()) {
            ("iat" | "nbf" | "exp", Some(offset)) => *value = json!(now + offset),
            _ if *value == "PROVIDER" => *value = json!(provider),
            _ => {}
        }
    }
    claims
}

impl Corpus {
    /// Generates `size` selectors and half as many tokens.
    pub(super) fn generate(seed: u64, size: usize) -> Self {
        let mut generator = Generator(Random::seeded(seed));
        let mut claims = vec![json!({}), json!({"a": null, "b": null, "g": null, "n": null})];
        let names = ["Web", "team/web", "\u{212a}afka", "w\u{130}n", "a b", "web\n"];
        claims.extend(names.map(|name| json!({"a": name})));
        claims.extend((0..24).map(|_| generator.random_claims()));
        let templates = [
            "${value.a}",
            "team-${value.a}",
            "team/${value.a}",
            "${ value.b }${value.x-y}",
            "$${value.a}",
            "${value.none}",
            "${list.g}",
            "${value.a",
            "${\"web\"}",
        ];
        let kinds = ["service", "node", "role", "policy"];
        let names = kinds.map(|kind| templates.map(|name| (kind.to_owned(), name.to_owned())));
        Self {
            claims,
            selectors: (0..size).map(|_| generator.random_selector()).collect(),
            names: names.concat(),
            tokens: (0..size / 2).map(|_| generator.random_token_case()).collect(),
        }
    }
}

struct Generator(Random);

impl Generator {
    fn one_in(&mut self, count: u64) -> bool {
        self.0.below(count) == 0
    }

    fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.0.below(choices.len() as u64) as usize].clone()
    }

    /// Picks from `usual` nine times out of ten, and otherwise from `rare`.
    fn pick_biased<T: Clone>(&mut self, usual: &[T], rare: &[T]) -> T {
        let choices = if self.one_in(10) { rare } else { usual };
        self.pick(choices)
    }

    fn random_scalar(&mut self) -> Value {
        let usual = json!(["web", "web", "Web", "db", "", "a", "not", "é", 42, 42.9, -0.5, true]);
        let rare = json!([null, null, null, 9_007_199_254_740_993_u64, 1e30, {}, []]);
        self.pick_biased(usual.as_array().unwrap(), rare.as_array().unwrap())
    }

    fn random_list(&mut self) -> Value {
        match self.0.below(5) {
            4 => self.random_scalar(),
            length => (0..length).map(|_| self.random_scalar()).collect(),
        }
    }

    fn random_claims(&mut self) -> Value {
        let nested = json!({"x/y": self.random_scalar(), "h": self.random_list()});
        let all = [
            ("a", self.random_scalar()),
            ("b", self.random_scalar()),
            ("g", self.random_list()),
            ("n", nested),
        ];
        let present = all.into_iter().filter(|_| !self.one_in(3));
        present.map(|(name, value)| (name.to_owned(), value)).collect::<Map<_, _>>().into()
    }

    /// Generates a selector. One in five has a character deleted or a fragment inserted.
    fn random_selector(&mut self) -> String {
        let mut chars: Vec<char> = self.random_expression(2).chars().collect();
        let index = self.0.below(chars.len() as u64) as usize;
        let fragments = ["(", ")", "\"", "`", "[", "]", ".", " ", " not ", " in ", "\\", "-", "0"];
        match self.0.below(10) {
            0 => {
                chars.remove(index);
            }
            1 => {
                let rest = chars.split_off(index);
                chars.extend(self.pick(&fragments).chars().chain(rest));
            }
            _ => {}
        }
        chars.into_iter().collect()
    }

    fn random_expression(&mut self, depth: u32) -> String {
        let space = self.pick_biased(&[" "], &["  ", "\t", "\n", " ", ""]);
        match if depth == 0 { 7 } else { self.0.below(8) } {
            0 | 1 => format!("not{space}{}", self.random_expression(depth - 1)),
            2 => format!("({})", self.random_expression(depth - 1)),
            3 | 4 => {
                let operator = self.pick_biased(&["and", "or"], &["and", "or", "AND", "&&"]);
                let (left, right) =
                    (self.random_expression(depth - 1), self.random_expression(depth - 1));
                format!("{left} {operator}{space}{right}")
            }
            _ => self.random_comparison(),
        }
    }

    fn random_comparison(&mut self) -> String {
        let strings = ["value.a", "value.b", "value[\"x-y\"]", "value[ `a` ]", "value.first"];
        let collections = ["value", "list", "list.g", "list.h", "list[\"g\"]"];
        let unusual =
            ["value.none", "list.none", "value.A", "value.a.b", "list.g.0", "Value", "value[\"\"]"];
        let not = self.pick(&["", "not "]);
        let is_string = self.one_in(2) != self.one_in(20);
        let field = self.pick_biased(if is_string { &strings } else { &collections }, &unusual);
        let value = self.random_literal();
        match (self.0.below(4), is_string != self.one_in(20)) {
            (0, _) => format!("{value} {not}in {field}"),
            (1, _) => format!("{field} {not}contains {value}"),
            (2, true) => format!("{field}{}{value}", self.pick(&["==", " == ", " != ", "!="])),
            (_, true) => {
                let patterns = ["`^web$`", "\"(?i)^w\"", "`.*`", "`^$`", "`\\d+`", "e", "`(`"];
                format!("{field} {not}matches {}", self.pick(&patterns))
            }
            (_, false) => format!("{field} is {not}empty"),
        }
    }

    fn random_literal(&mut self) -> &'static str {
        let usual = ["web", "\"web\"", "`db`", "a", "\"b\"", "g", "`h`", "\"\"", "42", "true", "0"];
        let rare = [
            "not",
            "in",
            "and",
            "empty",
            "042",
            "42.0",
            "-0",
            "1e1",
            "a.b",
            "a[\"b\"]",
            "'web'",
            "x-y",
            "\"\\x77eb\"",
            "\"\\167eb\"",
            "\"\\u00e9\"",
            "\"\\xff\"",
            "\"\\'\"",
            "\"\\ud800\"",
            "\"\\\"\"",
            "`w\reb`",
            "9007199254740993",
            "9007199254740992",
        ];
        let choices: &[&str] = if self.one_in(4) { &rare } else { &usual };
        self.pick(choices)
    }

    /// Generates a JWT test case. Its times stay at least 20 seconds away from every leeway
    /// boundary, so that a slow login gets the same result.
    fn random_token_case(&mut self) -> Value {
        let method = self.0.below(6);
        let mut claims = Map::new();
        let mut add = |name: &str, is_present: bool, value: Value| {
            claims.extend(is_present.then(|| (name.to_owned(), value)));
        };
        let starts = [-3_000, -120, -30, -30, 30, 120, 400];
        add("iat", !self.one_in(3), json!(self.pick(&starts)));
        add("nbf", self.one_in(3), json!(self.pick(&starts)));
        add("exp", !self.one_in(4), json!(self.pick(&[-120, -30, 100, 100, 3_000, 9_000])));
        let issuer =
            self.pick_biased(&[json!("PROVIDER")], &[json!("other"), json!(5), Value::Null]);
        add("iss", !self.one_in(10), issuer);
        let audiences =
            json!(["consul", "consul", ["x", "consul"], "x", [], 5, null, ["consul", 5]]);
        let has_audience = matches!(method, 1 | 5) != self.one_in(4);
        add("aud", has_audience, self.pick(audiences.as_array().unwrap()));
        add(
            "sub",
            self.one_in(3),
            self.pick_biased(&[json!("ann")], &[json!(5), json!([]), Value::Null]),
        );
        let is_odd = self.one_in(8);
        let unusual = [
            ("EXP", json!(-500)),
            ("Aud", json!("x")),
            ("exp", json!("9999999999")),
            ("jti", json!(5)),
        ];
        let (name, value) = self.pick(&unusual);
        add(name, is_odd, value);
        json!({"method": method, "claims": claims, "is_odd": is_odd})
    }
}
