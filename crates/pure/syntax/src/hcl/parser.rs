//! Parses HCL tokens into a JSON object.

use serde_json::{Map, Value};

use super::{
    HclError, HclErrorKind, KeyPositions, MAX_DEPTH, Position,
    fold::{self, Item},
    heredoc::PaddedMarker,
    lexer::Lexer,
    token::{Kind, Token},
};

/// Parses an HCL document into an object and its key positions.
pub(super) fn parse(text: &str) -> Result<(Value, KeyPositions), HclError> {
    // Consul's reading comes first, so that a document that Consul accepts keeps its meaning.
    parse_as(text, PaddedMarker::IsText).or_else(|strict| {
        // If both readings fail, report the one that got further.
        parse_as(text, PaddedMarker::Closes)
            .map_err(|lenient| std::cmp::max_by_key(strict, lenient, |it| (it.line, it.column)))
    })
}

fn parse_as(text: &str, padded: PaddedMarker) -> Result<(Value, KeyPositions), HclError> {
    let mut parser = Parser { lexer: Lexer::new(text, padded), depth: 0 };
    let mut positions = KeyPositions::default();
    let object = parser.parse_items(false, &mut positions)?;
    Ok((Value::Object(object), positions))
}

struct Parser<'a> {
    lexer: Lexer<'a>,
    /// Current nesting depth of blocks, labels and lists.
    depth: usize,
}

impl Parser<'_> {
    /// Parses assignments and blocks, with optional commas, until the end of input or a closing
    /// brace.
    fn parse_items(
        &mut self,
        in_braces: bool,
        positions: &mut KeyPositions,
    ) -> Result<Map<String, Value>, HclError> {
        let mut object = Map::new();
        loop {
            match self.lexer.peek()?.kind {
                Kind::EndOfFile => return Ok(object),
                Kind::RightBrace if in_braces => return Ok(object),
                _ => self.parse_item(&mut object, positions)?,
            }
            if self.lexer.peek()?.kind == Kind::Comma {
                self.lexer.next()?;
            }
        }
    }

    /// Parses one `key = value`, `key { … }` or `key "label" { … }` into `object`.
    fn parse_item(
        &mut self,
        object: &mut Map<String, Value>,
        positions: &mut KeyPositions,
    ) -> Result<(), HclError> {
        let (keys, token) = keys(&mut self.lexer)?;
        let labels = keys.len().saturating_sub(1);
        self.descend(labels, &token)?;
        let mut scope = positions;
        let mut names = Vec::with_capacity(keys.len());
        for key in keys {
            let position = key.position;
            let name = key_text(key);
            scope = scope.record(&name, Some(position));
            names.push(name);
        }
        let value = match token.kind {
            Kind::Assign => self.parse_value(scope)?,
            _ => self.parse_nested(&token, scope, Self::parse_block)?,
        };
        self.depth -= labels;
        let mut names = names.into_iter();
        let key = names.next().unwrap_or_default();
        let item = Item { key, labels: names.collect(), value, position: token.position };
        fold::insert_item(object, item)
    }

    /// Parses the value after `=`.
    fn parse_value(&mut self, positions: &mut KeyPositions) -> Result<Value, HclError> {
        let token = self.lexer.next()?;
        match token.kind {
            Kind::LeftBrace => self.parse_nested(&token, positions, Self::parse_block),
            Kind::LeftBracket => self.parse_nested(&token, positions, Self::parse_list),
            Kind::EndOfFile => Err(token.error("value expected after '=', got: EOF")),
            kind => literal_value(kind).map_err(|kind| {
                let (Position { line, column }, name) = (token.position, kind.name());
                token
                    .position
                    .error(format!("Unknown token: {line}:{column} {name} {}", token.text))
                    .with_kind(HclErrorKind::NotAValue)
            }),
        }
    }

    /// Parses a block, after its opening brace.
    fn parse_block(&mut self, positions: &mut KeyPositions) -> Result<Value, HclError> {
        let object = self.parse_items(true, positions)?;
        let end = self.lexer.next()?;
        if end.kind != Kind::RightBrace {
            let name = end.kind.name();
            return Err(end.error(format!("object expected closing RBRACE got: {name}")));
        }
        Ok(Value::Object(object))
    }

    /// Parses a list, after its opening bracket. Extra commas are allowed, and the comma after a
    /// nested list may be omitted.
    fn parse_list(&mut self, positions: &mut KeyPositions) -> Result<Value, HclError> {
        let mut list = Vec::new();
        let mut needs_comma = false;
        loop {
            let token = self.lexer.next()?;
            match token.kind {
                Kind::RightBracket => return Ok(Value::Array(list)),
                Kind::Comma => needs_comma = false,
                kind if needs_comma => {
                    let name = kind.name();
                    return Err(token.position.error(format!(
                        "error parsing list, expected comma or list end, got: {name}"
                    )));
                }
                Kind::LeftBracket => {
                    list.push(self.parse_nested(&token, positions, Self::parse_list)?)
                }
                Kind::LeftBrace => {
                    list.push(self.parse_nested(&token, positions, Self::parse_block)?);
                    needs_comma = true;
                }
                kind => {
                    list.push(literal_value(kind).map_err(|kind| {
                        let name = kind.name();
                        let message = format!("unexpected token while parsing list: {name}");
                        token.position.error(message).with_kind(HclErrorKind::NotAValue)
                    })?);
                    needs_comma = true;
                }
            }
        }
    }

    /// Parses a block or list one nesting level deeper.
    fn parse_nested(
        &mut self,
        opening: &Token<'_>,
        positions: &mut KeyPositions,
        read: fn(&mut Self, &mut KeyPositions) -> Result<Value, HclError>,
    ) -> Result<Value, HclError> {
        self.descend(1, opening)?;
        let value = read(self, positions)?;
        self.depth -= 1;
        Ok(value)
    }

    /// Increases the nesting depth by `levels`, enforcing the limit.
    fn descend(&mut self, levels: usize, opening: &Token<'_>) -> Result<(), HclError> {
        self.depth += levels;
        if self.depth > MAX_DEPTH {
            return Err(opening.error(format!("nested deeper than {MAX_DEPTH} levels")));
        }
        Ok(())
    }
}

/// Parses an item's keys (at least one) and the `=` or `{` that follows.
pub(super) fn keys<'a>(lexer: &mut Lexer<'a>) -> Result<(Vec<Token<'a>>, Token<'a>), HclError> {
    let mut keys: Vec<Token<'_>> = Vec::new();
    loop {
        let token = lexer.next()?;
        let message = match token.kind {
            Kind::Identifier | Kind::String(_) => {
                keys.push(token);
                continue;
            }
            Kind::Assign if keys.is_empty() => "no object keys found!".to_owned(),
            Kind::Assign if keys.len() > 1 => {
                "nested object expected: LBRACE got: ASSIGN".to_owned()
            }
            Kind::LeftBrace if keys.is_empty() => {
                "expected: IDENT | STRING got: LBRACE; if this is \
                JSON, remove what precedes the brace: JSON has no comments"
                    .to_owned()
            }
            Kind::Assign | Kind::LeftBrace => return Ok((keys, token)),
            Kind::EndOfFile | Kind::RightBrace if !keys.is_empty() => {
                let texts: Vec<&str> = keys.iter().map(|key| key.text).collect();
                let texts = texts.join(" ");
                format!("key '{texts}' expected start of object ('{{') or assignment ('=')")
            }
            other => {
                let name = other.name();
                format!("expected: IDENT | STRING | ASSIGN | LBRACE got: {name}")
            }
        };
        return Err(token.position.error(message));
    }
}

/// Converts a literal token to its value. Returns any other token as the error.
fn literal_value(kind: Kind) -> Result<Value, Kind> {
    match kind {
        Kind::Bool(value) => Ok(Value::Bool(value)),
        Kind::Integer(value) | Kind::Float(value) => Ok(Value::Number(value)),
        Kind::String(value) | Kind::Heredoc(value) => Ok(Value::String(value)),
        other => Err(other),
    }
}

/// Returns the unquoted name of a key token.
pub(super) fn key_text(token: Token<'_>) -> String {
    match token.kind {
        Kind::String(text) => text,
        _ => token.text.to_owned(),
    }
}
