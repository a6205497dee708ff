//! Generates random ACL policies in HCL and JSON. The generator uses only a few resource names, so
//! that rules overlap, and occasionally makes a deliberate mistake.

use product_tests::random::Random;

const GLOBAL_RESOURCES: &[&str] = &["acl", "keyring", "mesh", "operator", "peering"];
const LABELED_RESOURCES: &[&str] = &[
    "key", "key", "key", "service", "service", "service", "service", "agent", "event", "node",
    "query", "session",
];
const UNUSUAL_RESOURCES: &[&str] =
    &["identity", "servce", "intention", "\u{17f}ervice", "\u{212a}ey"];
const LABELS: &[&str] = &["", "", "", "a", "a", "a", "a", "ab", "a/"];
const UNUSUAL_LABELS: &[&str] = &["A", "*", "policy", r"\x61", r"\141b", r"\u0061", r"a\/", "${a}"];
const LEVELS: &[&str] = &["\"read\"", "\"read\"", "\"write\"", "\"write\"", "\"deny\""];
const UNUSUAL_LEVELS: &[&str] = &[
    "\"WRITE\"",
    "\"WRITE\"",
    "\"Read\"",
    "\"Read\"",
    "\"DENY\"",
    "\"list\"",
    "\"\"",
    "\"all\"",
    "null",
    "1",
    "true",
    "[]",
    "{}",
    "[\"write\"]",
];
const UNUSUAL_SETTINGS: &[&str] =
    &["name", "prefix", "intention", "intentions", "Policy", "policy"];
/// Lexical tokens that a mutation may insert into a policy.
const MUTATION_TOKENS: &[&str] = &[
    "{",
    "}",
    "[",
    "]",
    ",",
    ":",
    "=",
    "\"a\"",
    "\"policy\"",
    "null",
    "true",
    "0",
    "1.5",
    "#",
    "/* */",
    "\n",
];

enum Value {
    Literal(&'static str),
    Block(Vec<Item>),
}

/// One policy item: its keyword followed by any labels, and its value.
struct Item(Vec<String>, Value);

struct Generator<'r> {
    random: &'r mut Random,
    tokens: Vec<String>,
}

/// Generates the text of a random policy.
pub(super) fn random_policy(random: &mut Random) -> String {
    let mut generator = Generator { random, tokens: Vec::new() };
    let items = generator.random_items(true);
    if generator.one_in(2) {
        generator.emit_json_object(&items)
    } else {
        generator.emit_hcl_items(&items)
    }
    if generator.one_in(5) {
        generator.mutate();
    }
    generator.tokens.join(" ")
}

impl Generator<'_> {
    fn one_in(&mut self, count: u64) -> bool {
        self.random.below(count) == 0
    }

    fn pick(&mut self, choices: &[&'static str]) -> &'static str {
        choices[self.random.below(choices.len() as u64) as usize]
    }

    /// Picks from `unusual` with probability `1 / count`, and from `usual` otherwise.
    fn pick_biased(
        &mut self,
        usual: &[&'static str],
        unusual: &[&'static str],
        count: u64,
    ) -> &'static str {
        let choices = if self.one_in(count) { unusual } else { usual };
        self.pick(choices)
    }

    fn random_items(&mut self, is_top_level: bool) -> Vec<Item> {
        (0..=self.random.below(4)).map(|_| self.random_item(is_top_level)).collect()
    }

    fn random_item(&mut self, is_top_level: bool) -> Item {
        if self.one_in(4) {
            let keyword = self.pick(GLOBAL_RESOURCES);
            let keyword = if self.one_in(5) { keyword.to_uppercase() } else { keyword.to_owned() };
            return Item(vec![keyword], self.random_level());
        }
        let is_block = is_top_level && self.one_in(25);
        let resource = if is_block {
            self.pick(&["namespace", "partition"])
        } else {
            self.pick_biased(LABELED_RESOURCES, UNUSUAL_RESOURCES, 15)
        };
        let mut keys = vec![format!("{resource}{}", self.pick(&["", "_prefix"]))];
        let labels =
            if self.one_in(10) { [0, 0, 0, 2, 3][self.random.below(5) as usize] } else { 1 };
        keys.extend((0..labels).map(|_| self.pick_biased(LABELS, UNUSUAL_LABELS, 8).to_owned()));
        let body = if is_block { self.random_items(false) } else { self.random_settings(resource) };
        Item(keys, Value::Block(body))
    }

    fn random_settings(&mut self, resource: &str) -> Vec<Item> {
        let mut settings = Vec::new();
        if !self.one_in(50) {
            let is_list = resource == "key" && self.one_in(5);
            let level = if is_list { Value::Literal("\"list\"") } else { self.random_level() };
            settings.push(Item(vec!["policy".to_owned()], level));
        }
        if resource == "service" && self.one_in(3) {
            settings.push(Item(vec!["intentions".to_owned()], self.random_level()));
        }
        if self.one_in(12) {
            let setting = Item(vec![self.pick(UNUSUAL_SETTINGS).to_owned()], self.random_level());
            settings.insert(self.random.below(settings.len() as u64 + 1) as usize, setting);
        }
        settings
    }

    fn random_level(&mut self) -> Value {
        Value::Literal(self.pick_biased(LEVELS, UNUSUAL_LEVELS, 8))
    }

    fn push(&mut self, tokens: &[&str]) {
        self.tokens.extend(tokens.iter().map(|&token| token.to_owned()));
    }

    fn emit_hcl_items(&mut self, items: &[Item]) {
        for Item(keys, value) in items {
            self.emit_hcl_item(keys, value, true);
            let separator = self.pick(&["\n", "\n", ",", ""]);
            self.push(&[separator]);
        }
    }

    fn emit_hcl_item(&mut self, keys: &[String], value: &Value, is_keyword: bool) {
        let (key, labels) = keys.split_first().unwrap();
        let is_identifier = !key.is_empty() && key.chars().all(|c| c.is_alphabetic() || c == '_');
        let is_bare = is_identifier && self.one_in(8) != is_keyword;
        self.tokens.push(if is_bare { key.clone() } else { format!("\"{key}\"") });
        match value {
            Value::Literal(text) => self.push(&["=", text]),
            Value::Block(_) if !labels.is_empty() && !self.one_in(6) => {
                self.emit_hcl_item(labels, value, false);
            }
            Value::Block(items) => {
                let (opening, closing) = match self.random.below(40) {
                    0 => (&["=", "[", "{"][..], &["}", "]"][..]),
                    1 | 2 => (&["=", "{"][..], &["}"][..]),
                    _ => (&["{"][..], &["}"][..]),
                };
                self.push(opening);
                if labels.is_empty() {
                    self.emit_hcl_items(items)
                } else {
                    self.emit_hcl_item(labels, value, false)
                }
                self.push(closing);
            }
        }
    }

    fn emit_json_object(&mut self, items: &[Item]) {
        self.push(&["{"]);
        for (number, Item(keys, value)) in items.iter().enumerate() {
            self.emit_json_member(keys, value);
            if number + 1 < items.len() || self.one_in(10) {
                self.push(&[","]);
            }
        }
        self.push(&["}"]);
    }

    fn emit_json_member(&mut self, keys: &[String], value: &Value) {
        let (key, labels) = keys.split_first().unwrap();
        self.push(&[&format!("\"{key}\""), ":"]);
        let items = match value {
            Value::Literal(text) => return self.push(&[text]),
            Value::Block(items) => items,
        };
        let is_wrapped_in_array = self.one_in(5);
        self.push(if is_wrapped_in_array { &["["] } else { &[] });
        if labels.is_empty() {
            self.emit_json_object(items);
        } else {
            self.push(&["{"]);
            self.emit_json_member(labels, value);
            if self.one_in(6) {
                let (label, settings) = (self.pick(LABELS).to_owned(), self.random_settings(key));
                self.push(&[","]);
                self.emit_json_member(&[label], &Value::Block(settings));
            }
            self.push(&["}"]);
        }
        self.push(if is_wrapped_in_array { &["]"] } else { &[] });
    }

    /// Removes, inserts or replaces one token, or truncates the text.
    fn mutate(&mut self) {
        let index = self.random.below(self.tokens.len() as u64) as usize;
        let token = self.pick(MUTATION_TOKENS).to_owned();
        match self.random.below(4) {
            0 => drop(self.tokens.remove(index)),
            1 => self.tokens.insert(index, token),
            2 => self.tokens[index] = token,
            _ => self.tokens.truncate(index),
        }
    }
}
