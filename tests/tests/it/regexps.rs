//! Records how Consul evaluates generated regular expressions. The regular expression engine in the
//! `syntax` crate is tested against this recording.
//!
//! To regenerate the recording, run:
//!
//! ```text
//! CONSUL_ORACLE=path/to/consul cargo test -p product-tests --test it regexps -- --ignored
//! ```

use std::{collections::BTreeSet, fs};

use product_tests::{
    agent::{Agent, AgentSpec},
    project,
    random::Random,
    scratch::Scratch,
};
use serde_json::{Value, json};

const RECORDING_PATH: &str = "crates/pure/syntax/tests/data/regexps.jsonl";
const PATTERN_COUNT: usize = 800;
const SUBJECT_COUNT: usize = 150;
/// Maximum number of matching input strings, and of non-matching ones, recorded per pattern.
const SUBJECTS_PER_OUTCOME: usize = 3;

/// Characters from which the input strings are generated. `/` and `.` are excluded because the
/// strings are used in request paths.
const SUBJECT_ALPHABET: &str = "aaabbbcAkKé\u{212a}α٣12_-,&[]{} \n";
// The items of each list below are separated by spaces.
const ATOMS: &str = r"a a a b b c A k é α 1 - & _ , . . ^ $ \w \W \d \D \s \S \b \B \A \z \n \- \[ \pL \PL \p{Lu} \p{^Greek} \pN \x61 \x{e9} \141 \Qa-\E \Q[\E \< { } ] {,2} {01} (?i) (?s) (?m) (?U) (?-i)";
const CLASS_MEMBERS: &str = r"a b c k A é a-c A-Z 0-9 - - ] [ ^ && ~~ -- \w \d \s \W \S \pL \P{Ll} [:alpha:] [:^digit:] [:punct:] \n \] \x61-\x63 +--";
const GROUP_OPENINGS: &str = "( ( ( (?: (?i: (?s-i: (?U: (?P<n> (?<m>";
const REPETITIONS: &str = "* + ? *? +? ?? {2} {0} {1,2} {2,} {0,2}?";
const INVALID_FRAGMENTS: &str = r"( ) [ * \ \1 \8 \e \E \C \Z \u00e9 \xg \x{} \p{Nope} \p (?x) (?-) (?=a) (?<!a) (?P=n) (?P<> {2,1} {1001} [b-a] [a-\d] [[:nope:]] [\b] ++";

struct Generator(Random);

impl Generator {
    fn below(&mut self, end: usize) -> usize {
        usize::try_from(self.0.below(end as u64)).unwrap()
    }

    fn pick(&mut self, list: &'static str) -> &'static str {
        let choices: Vec<&str> = list.split(' ').collect();
        choices[self.below(choices.len())]
    }

    fn random_subject(&mut self) -> String {
        let letters: Vec<char> = SUBJECT_ALPHABET.chars().collect();
        (0..=self.below(5)).map(|_| letters[self.below(letters.len())]).collect()
    }

    fn random_pattern(&mut self, depth: usize) -> String {
        let count = if self.below(4) == 0 { 2 } else { 1 };
        let mut branch =
            || (0..=self.below(3)).map(|_| self.random_term(depth)).collect::<String>();
        (0..count).map(|_| branch()).collect::<Vec<_>>().join("|")
    }

    fn random_term(&mut self, depth: usize) -> String {
        let atom = match self.below(30) {
            0 => self.pick(INVALID_FRAGMENTS).to_owned(),
            1..=6 if depth > 0 => {
                format!("{}{})", self.pick(GROUP_OPENINGS), self.random_pattern(depth - 1))
            }
            7..=13 => {
                let members: String =
                    (0..=self.below(3)).map(|_| self.pick(CLASS_MEMBERS)).collect();
                format!("{}{members}]", self.pick("[ [ [^"))
            }
            _ => self.pick(ATOMS).to_owned(),
        };
        if self.below(3) == 0 { atom + self.pick(REPETITIONS) } else { atom }
    }
}

fn percent_encode(text: &str) -> String {
    text.bytes().map(|byte| format!("%{byte:02X}")).collect::<Vec<_>>().concat()
}

/// Evaluates the regular expression `pattern` in Consul. A catalog filter finds the matching
/// `subjects`, and a prepared query template extracts the capture groups. Returns `Null` if Consul
/// rejects the pattern.
fn evaluate_in_consul(consul: &Agent, pattern: &str, subjects: &[String]) -> Value {
    let tags: Vec<String> =
        (0..=pattern.matches('(').count()).map(|group| format!("${{match({group})}}")).collect();
    let template = json!({
        "Template": {"Type": "name_prefix_match", "Regexp": pattern},
        "Service": {"Service": "web", "Tags": tags},
    });
    let created = consul.request("POST", "/v1/query", &template.to_string()).unwrap();
    if created.status != 200 {
        assert!(created.body.contains("Bad Regexp"), "{pattern}: {}", created.body);
        return Value::Null;
    }
    let filter = percent_encode(&format!("Node != oracle and Meta.subject matches `{pattern}`"));
    let nodes =
        consul.request_json("GET", &format!("/v1/catalog/nodes?filter={filter}"), "").unwrap();
    let nodes = nodes.as_array().unwrap().iter();
    let matching: BTreeSet<&str> =
        nodes.map(|node| node["Meta"]["subject"].as_str().unwrap()).collect();
    let with_groups = |subject: &String| {
        let path = format!("/v1/query/{}/explain", percent_encode(subject));
        let explained = consul.request_json("GET", &path, "").unwrap();
        let mut groups = explained["Query"]["Service"]["Tags"].as_array().unwrap().clone();
        while groups.pop_if(|last| *last == "").is_some() {}
        json!([subject, groups])
    };
    let (found, non_matching): (Vec<&String>, Vec<&String>) =
        subjects.iter().partition(|subject| matching.contains(subject.as_str()));
    let non_matching =
        non_matching.into_iter().take(SUBJECTS_PER_OUTCOME).map(|subject| json!([subject, null]));
    let results =
        found.into_iter().take(SUBJECTS_PER_OUTCOME).map(with_groups).chain(non_matching).collect();
    let path = format!("/v1/query/{}", created.json()["ID"].as_str().unwrap());
    assert_eq!(consul.request("DELETE", &path, "").unwrap().status, 200);
    results
}

#[test]
#[ignore = "writes the recording"]
fn record() {
    let oracle = product_tests::binary::oracle();
    let scratch = Scratch::new("regexps").unwrap();
    // Disable Consul's check for unprintable characters in URLs, because some input strings contain
    // a newline and are used in request paths.
    let extra_hcl = "disable_http_unprintable_char_filter = true".to_owned();
    let spec = AgentSpec { extra_hcl, ..AgentSpec::new(&oracle, "oracle", "dc1") };
    let consul = Agent::start(&scratch, spec).unwrap();
    let mut generator = Generator(Random::seeded(1));
    let mut subjects: Vec<String> =
        (0..SUBJECT_COUNT).map(|_| generator.random_subject()).collect();
    for (number, subject) in subjects.iter().enumerate() {
        let node = json!({
            "Node": format!("n{number}"), "Address": "127.0.0.1", "NodeMeta": {"subject": subject},
        });
        consul.request_json("PUT", "/v1/catalog/register", &node.to_string()).unwrap();
    }
    let mut lines = Vec::new();
    for _ in 0..PATTERN_COUNT {
        let pattern = generator.random_pattern(2);
        subjects.rotate_left(7);
        lines.push(format!(
            "{}\n",
            json!([pattern, evaluate_in_consul(&consul, &pattern, &subjects)])
        ));
    }
    fs::write(project::path(RECORDING_PATH), lines.concat()).unwrap();
}
