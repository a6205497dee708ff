//! Parser from native HCL syntax to items.

use std::collections::BTreeSet;

use super::{Document, Item, MAX_KEYS, Node, too_deep_error, too_many_keys_error};
use crate::hcl::{
    HclError, HclErrorKind, MAX_DEPTH, Position,
    cursor::Cursor,
    heredoc::PaddedMarker,
    lexer::Lexer,
    parser::{key_text, keys},
    token::{Kind, Token},
};

/// Characters that HCL rejects even in strings and comments.
const RESERVED_CHARS: [char; 2] = ['\0', '\u{e123}'];

pub(super) fn parse(text: &str) -> Result<Document, HclError> {
    // A policy is stored as text, which Consul's agents and earlier releases must also parse.
    let lexer = Lexer::new(text, PaddedMarker::IsText);
    let mut parser = Parser { text, lexer, document: Document::default() };
    let items = parser.parse_items(0)?;
    let mut document = Document { items, ..parser.document };
    if text.contains(RESERVED_CHARS) {
        let mut cursor = Cursor::new(text);
        cursor.take_while(|c| !RESERVED_CHARS.contains(&c));
        document.record_defect(cursor.position(), "illegal char: write it as a \\u escape");
    }
    Ok(document)
}

struct Parser<'a> {
    text: &'a str,
    lexer: Lexer<'a>,
    document: Document,
}

impl Parser<'_> {
    /// Parses items until the end of input or, inside a block, its closing brace.
    fn parse_items(&mut self, depth: usize) -> Result<Vec<Item>, HclError> {
        let mut items = Vec::new();
        let mut assigned = BTreeSet::new();
        loop {
            match self.lexer.peek()?.kind {
                Kind::EndOfFile => return Ok(items),
                Kind::RightBrace if depth > 0 => return Ok(items),
                _ => {}
            }
            let (keys, opening) = keys(&mut self.lexer)?;
            let (key, position) =
                keys.first().map_or(("", opening.position), |key| (key.text, key.position));
            if keys.len() > MAX_KEYS {
                return Err(too_many_keys_error(position));
            }
            let first =
                if opening.kind == Kind::Assign { self.lexer.next()? } else { opening.clone() };
            if first.kind == Kind::EndOfFile {
                self.document.record_defect(first.position, "value expected after '=', got: EOF");
                return Ok(items);
            }
            // Keys are compared as written: `a`, `A` and `"a"` are distinct.
            if opening.kind == Kind::Assign && !assigned.insert(key) {
                if matches!(first.kind, Kind::LeftBrace | Kind::LeftBracket) {
                    // A repeated object or list is accepted, because it is merged with the earlier
                    // value. A repeated scalar is an error, because it would overwrite the earlier
                    // value.
                    self.document.record_extension(position, format!("assign {key:?} only once"));
                } else {
                    let Position { line, column } = position;
                    let error = position.error(format!(
                        "The argument {key:?} at {line}:{column} was already set. Each argument can only be defined once"
                    ));
                    self.document
                        .defect
                        .get_or_insert_with(|| error.with_kind(HclErrorKind::DuplicateArgument));
                }
            }
            let value = self.parse_value(first, depth)?;
            let keys = keys.into_iter().map(|key| key_text(key).into()).collect();
            items.push(Item { keys, value, position });
            if self.lexer.peek()?.kind == Kind::Comma {
                self.lexer.next()?;
            }
        }
    }

    /// Parses the value that starts with `token`.
    fn parse_value(&mut self, token: Token<'_>, depth: usize) -> Result<Node, HclError> {
        let Token { kind, position, text } = token;
        match kind {
            Kind::LeftBrace | Kind::LeftBracket if depth >= MAX_DEPTH => {
                Err(too_deep_error(position))
            }
            Kind::LeftBrace => self.parse_block(depth + 1),
            Kind::LeftBracket => self.parse_list(depth + 1),
            Kind::String(value) => Ok(Node::Text(value)),
            Kind::Heredoc(value) => {
                self.check_heredoc_end(text, position).map(|()| Node::Text(value))
            }
            Kind::Integer(_) => Ok(Node::Text(text.to_owned())),
            Kind::Float(_) if text.starts_with('.') && text.contains(['e', 'E']) => {
                self.document
                    .record_defect(position, "illegal number: add a 0 before the decimal point");
                Ok(Node::Other)
            }
            Kind::Bool(_) | Kind::Float(_) => Ok(Node::Other),
            other => {
                let (Position { line, column }, name) = (position, other.name());
                Err(position
                    .error(format!("Unknown token: {line}:{column} {name} {text}"))
                    .with_kind(HclErrorKind::NotAValue))
            }
        }
    }

    /// Checks that HashiCorp's parser would end the heredoc on the same line as this lexer. For
    /// `<<-NAME`, that parser misses an unindented closing marker and treats the following items as
    /// heredoc text.
    fn check_heredoc_end(&mut self, text: &str, position: Position) -> Result<(), HclError> {
        let name = text.strip_prefix("<<-").and_then(|rest| rest.split('\n').next());
        if name.is_some() && name == text.rsplit('\n').next() {
            return Err(position.error(
                "heredoc not terminated: indent the closing marker, or use << instead of <<-",
            ));
        }
        if text.as_bytes().as_ptr_range().end == self.text.as_bytes().as_ptr_range().end {
            self.document.record_defect(
                position,
                "heredoc not terminated: add a newline after the closing marker",
            );
        }
        Ok(())
    }

    fn parse_block(&mut self, depth: usize) -> Result<Node, HclError> {
        let items = self.parse_items(depth)?;
        let end = self.lexer.next()?;
        if end.kind != Kind::RightBrace {
            let name = end.kind.name();
            return Err(end.error(format!("object expected closing RBRACE got: {name}")));
        }
        Ok(Node::Block(items))
    }

    fn parse_list(&mut self, depth: usize) -> Result<Node, HclError> {
        let mut list = Vec::new();
        let mut needs_comma = false;
        loop {
            let token = self.lexer.next()?;
            match &token.kind {
                Kind::RightBracket => return Ok(Node::List(list)),
                Kind::Comma => needs_comma = false,
                kind if needs_comma => {
                    let name = kind.name();
                    return Err(token.error(format!(
                        "error parsing list, expected comma or list end, got: {name}"
                    )));
                }
                kind => {
                    needs_comma = *kind != Kind::LeftBracket;
                    list.push(self.parse_value(token, depth)?);
                }
            }
        }
    }
}
