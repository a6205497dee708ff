//! Parser for Go's regular expression syntax (RE2). It produces the syntax tree that
//! `regex_automata` compiles.

use regex_syntax::hir::{Capture, Class, Dot, Hir, HirKind, Look, Repetition};

use super::{Budget, MAX_DEPTH, ParsedPattern, PatternError, class::ClassParser, escape};

/// Maximum count of a repetition, and maximum product of nested counts, as in Go.
const MAX_REPEAT: u32 = 1_000;
/// Memory charged per syntax tree node, in bytes.
const NODE_BYTES: u64 = 16;
/// Index of the capture group that wraps the whole pattern.
const FIRST_GROUP: u32 = 1;

const INVALID_REPEAT_COUNT: PatternError = PatternError::Syntax(
    "invalid repeat count: the maximum is 1000, which also applies to the product of nested \
         counts",
);
const INVALID_GROUP_FLAGS: PatternError = PatternError::Syntax(
    "invalid flags after `(?`: use i, m, s or U; lookahead and lookbehind are not supported",
);

/// Parses a whole pattern, and deducts the size of its syntax tree from the `memory` budget.
pub(super) fn parse(text: &str, memory: &mut Budget) -> Result<ParsedPattern, PatternError> {
    let mut parser = Parser {
        rest: text,
        memory,
        flags: Flags::default(),
        last_group: FIRST_GROUP,
        open_groups: 0,
    };
    let whole = parser.parse_alternation()?;
    if !parser.rest.is_empty() {
        return Err(PatternError::Syntax("unmatched closing parenthesis"));
    }
    let mut hir = capture(FIRST_GROUP, whole.hir);
    // A search may start at any byte, and `\B` would match between the bytes of a multi-byte
    // character. To prevent that, anchor the pattern and prefix it with a loop that skips whole
    // characters.
    if hir.properties().look_set().contains(Look::WordAsciiNegate) {
        let sub = Box::new(Hir::dot(Dot::AnyChar));
        let skip = Hir::repetition(Repetition { min: 0, max: None, greedy: false, sub });
        hir = Hir::concat(vec![Hir::look(Look::Start), skip, hir]);
    }
    Ok(ParsedPattern { hir, first_group: FIRST_GROUP as usize, groups: parser.last_group as usize })
}

#[derive(Clone, Copy, Default)]
struct Flags {
    ignore_case: bool,
    multi_line: bool,
    dot_matches_newline: bool,
    swap_greed: bool,
}

struct Node {
    hir: Hir,
    /// Height of the syntax tree rooted at this node.
    depth: u32,
    /// Largest product of nested repeat counts.
    repeat_product: u32,
}

impl Node {
    const fn leaf(hir: Hir) -> Self {
        Self { hir, depth: 0, repeat_product: 1 }
    }

    fn wrap(self, wrap: impl FnOnce(Hir) -> Hir) -> Result<Self, PatternError> {
        if self.depth >= MAX_DEPTH {
            return Err(PatternError::TooDeep);
        }
        Ok(Self { hir: wrap(self.hir), depth: self.depth + 1, repeat_product: self.repeat_product })
    }

    fn join(nodes: Vec<Self>, join: fn(Vec<Hir>) -> Hir) -> Self {
        let child_depth = nodes.iter().map(|node| node.depth).max().unwrap_or(0);
        let depth = child_depth + u32::from(nodes.len() > 1);
        let repeat_product = nodes.iter().map(|node| node.repeat_product).max().unwrap_or(1);
        Self { hir: join(nodes.into_iter().map(|node| node.hir).collect()), depth, repeat_product }
    }
}

struct Parser<'t, 'm> {
    rest: &'t str,
    memory: &'m mut Budget,
    flags: Flags,
    last_group: u32,
    /// Number of currently open groups.
    open_groups: u32,
}

impl<'t> Parser<'t, '_> {
    fn parse_alternation(&mut self) -> Result<Node, PatternError> {
        let mut branches = vec![self.parse_sequence()?];
        while self.eat("|") {
            self.charge(NODE_BYTES)?;
            branches.push(self.parse_sequence()?);
        }
        // `Hir::alternation` merges character class branches one at a time, which takes quadratic
        // time. Deduct that cost from the budget first.
        let ranges = branches.iter().map(|branch| match branch.hir.kind() {
            HirKind::Class(Class::Unicode(class)) => class.ranges().len() as u64,
            _ => 0,
        });
        self.charge(ranges.sum::<u64>() * branches.len() as u64)?;
        Ok(Node::join(branches, Hir::alternation))
    }

    fn parse_sequence(&mut self) -> Result<Node, PatternError> {
        let mut items = Vec::new();
        let mut follows_repetition = false;
        while !self.rest.is_empty() && !self.rest.starts_with(['|', ')']) {
            self.charge(NODE_BYTES)?;
            let Some(counts) = self.parse_repeat_counts()? else {
                self.item(&mut items)?;
                follows_repetition = false;
                continue;
            };
            if std::mem::replace(&mut follows_repetition, true) {
                return Err(PatternError::Syntax(
                    "invalid nested repetition operator: wrap the inner repetition in a group",
                ));
            }
            let missing = PatternError::Syntax("repetition operator missing expression");
            let repeated = self.apply_repetition(items.pop().ok_or(missing)?, counts)?;
            items.push(repeated);
        }
        Ok(Node::join(items, Hir::concat))
    }

    /// Parses a repetition operator, if one is next, into its minimum and maximum.
    fn parse_repeat_counts(&mut self) -> Result<Option<(u32, Option<u32>)>, PatternError> {
        for (operator, min, max) in [("*", 0, None), ("+", 1, None), ("?", 0, Some(1))] {
            if self.eat(operator) {
                return Ok(Some((min, max)));
            }
        }
        let Some((min, max, rest)) = parse_braced_counts(self.rest) else { return Ok(None) };
        self.rest = rest;
        let upper_bound = max.unwrap_or(min);
        if upper_bound < min || upper_bound > MAX_REPEAT {
            Err(INVALID_REPEAT_COUNT)
        } else {
            Ok(Some((min, max)))
        }
    }

    fn apply_repetition(
        &mut self,
        item: Node,
        (min, max): (u32, Option<u32>),
    ) -> Result<Node, PatternError> {
        let greedy = self.eat("?") == self.flags.swap_greed;
        let repeat_product =
            if max == Some(0) { 1 } else { item.repeat_product * max.unwrap_or(min).max(1) };
        if repeat_product > MAX_REPEAT {
            return Err(INVALID_REPEAT_COUNT);
        }
        let repeat = |sub| Hir::repetition(Repetition { min, max, greedy, sub: Box::new(sub) });
        Node { repeat_product, ..item }.wrap(repeat)
    }

    /// Parses a group, a `\Q…\E` quotation or an atom, and appends the resulting nodes to `items`.
    /// A flag group such as `(?i)` appends no node, and a quotation appends one node per character.
    fn item(&mut self, items: &mut Vec<Node>) -> Result<(), PatternError> {
        if self.eat("(") {
            items.extend(self.parse_group()?);
        } else if self.eat(r"\Q") {
            let (quoted, rest) = self.rest.split_once(r"\E").unwrap_or((self.rest, ""));
            self.rest = rest;
            for character in quoted.chars() {
                items.push(Node::leaf(self.literal(character.into())?));
            }
        } else {
            items.push(Node::leaf(self.parse_atom()?));
        }
        Ok(())
    }

    fn parse_atom(&mut self) -> Result<Hir, PatternError> {
        let Flags { multi_line, dot_matches_newline, .. } = self.flags;
        for (token, look) in [
            ("^", if multi_line { Look::StartLF } else { Look::Start }),
            ("$", if multi_line { Look::EndLF } else { Look::End }),
            (r"\A", Look::Start),
            (r"\z", Look::End),
            (r"\b", Look::WordAscii),
            (r"\B", Look::WordAsciiNegate),
        ] {
            if self.eat(token) {
                return Ok(Hir::look(look));
            }
        }
        if self.eat(".") {
            return Ok(Hir::dot(if dot_matches_newline {
                Dot::AnyChar
            } else {
                Dot::AnyCharExceptLF
            }));
        }
        if self.eat("[") {
            return Ok(Hir::class(Class::Unicode(self.class_parser().parse_bracketed()?)));
        }
        if let Some(class) = self.class_parser().parse_class_escape()? {
            return Ok(Hir::class(Class::Unicode(class)));
        }
        let mut chars = self.rest.chars();
        let (code_point, rest) = match chars.next().unwrap_or_default() {
            '\\' => escape::parse_escape(chars.as_str())?,
            other => (other.into(), chars.as_str()),
        };
        self.rest = rest;
        self.literal(code_point)
    }

    fn literal(&mut self, code_point: u32) -> Result<Hir, PatternError> {
        Ok(Hir::class(Class::Unicode(self.class_parser().single_code_point(code_point)?)))
    }

    /// Parses a group, after its opening parenthesis. Returns `None` for `(?flags)`, which only
    /// changes the flags until the end of the enclosing group.
    fn parse_group(&mut self) -> Result<Option<Node>, PatternError> {
        let outer = self.flags;
        let is_named = self.eat("?P<") || self.eat("?<");
        let captures = is_named || !self.eat("?");
        if is_named {
            self.skip_group_name()?;
        } else if !captures && self.parse_flags()? == ')' {
            return Ok(None);
        }
        self.last_group += u32::from(captures);
        let index = self.last_group;
        self.open_groups += 1;
        if self.open_groups > MAX_DEPTH {
            return Err(PatternError::TooDeep);
        }
        let inner = self.parse_alternation()?;
        if !self.eat(")") {
            return Err(PatternError::Syntax("unclosed group"));
        }
        self.open_groups -= 1;
        self.flags = outer;
        if captures { inner.wrap(|sub| capture(index, sub)).map(Some) } else { Ok(Some(inner)) }
    }

    /// Validates and skips the `name>` part of a named group. The name is not needed, because
    /// groups are referenced only by number. Duplicate names are allowed, as in Go.
    fn skip_group_name(&mut self) -> Result<(), PatternError> {
        let is_word = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
        let split = self.rest.split_once('>');
        let valid = split.filter(|(name, _)| !name.is_empty() && name.bytes().all(is_word));
        let invalid = "invalid group name: use letters, digits and _; lookbehind is not supported";
        self.rest = valid.ok_or(PatternError::Syntax(invalid))?.1;
        Ok(())
    }

    /// Parses and applies group flags such as `i-s`. Returns the `:` or `)` that ends the flags.
    fn parse_flags(&mut self) -> Result<char, PatternError> {
        let mut enable = true;
        let mut previous = '?';
        let mut chars = self.rest.chars();
        loop {
            let letter = chars.next().ok_or(INVALID_GROUP_FLAGS)?;
            match letter {
                'i' => self.flags.ignore_case = enable,
                'm' => self.flags.multi_line = enable,
                's' => self.flags.dot_matches_newline = enable,
                'U' => self.flags.swap_greed = enable,
                '-' if enable => enable = false,
                ':' | ')' if previous != '-' => {
                    self.rest = chars.as_str();
                    return Ok(letter);
                }
                _ => return Err(INVALID_GROUP_FLAGS),
            }
            previous = letter;
        }
    }

    fn class_parser(&mut self) -> ClassParser<'t, '_> {
        ClassParser {
            rest: &mut self.rest,
            memory: self.memory,
            ignore_case: self.flags.ignore_case,
        }
    }

    fn charge(&mut self, bytes: u64) -> Result<(), PatternError> {
        self.memory.spend(bytes).map_err(|_| PatternError::TooLarge)
    }

    fn eat(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }
}

fn capture(index: u32, sub: Hir) -> Hir {
    Hir::capture(Capture { index, name: None, sub: Box::new(sub) })
}

/// Parses `{2}`, `{2,}` or `{2,5}` into the minimum count, the maximum count and the remaining
/// input. Returns `None` for any other text, in which case a `{` is a literal character.
fn parse_braced_counts(text: &str) -> Option<(u32, Option<u32>, &str)> {
    let (min, rest) = parse_count(text.strip_prefix('{')?)?;
    let (max, rest) = match rest.strip_prefix(',') {
        None => (Some(min), rest),
        Some(rest) if rest.starts_with('}') => (None, rest),
        Some(rest) => parse_count(rest).map(|(max, rest)| (Some(max), rest))?,
    };
    Some((min, max, rest.strip_prefix('}')?))
}

/// Parses a decimal number without leading zeros.
fn parse_count(text: &str) -> Option<(u32, &str)> {
    let length = text.bytes().take_while(u8::is_ascii_digit).count();
    let (digits, rest) = text.split_at_checked(length)?;
    let is_number = length == 1 || (length > 1 && !digits.starts_with('0'));
    is_number.then(|| (digits.parse().unwrap_or(u32::MAX), rest))
}
