//! Address templates such as `{{ GetPrivateIP }}`, resolved against the host's interfaces at
//! startup.
//!
//! Implements the go-sockaddr template language without its control structures.

mod functions;
mod token;

use crate::discovery::Discovery;
use crate::environment::Environment;
use crate::error::AddressError;
use crate::interface::Interface;
use crate::key::Kind;
use crate::settings::Settings;
use crate::warning::Warning;

use self::functions::{Value, call};
use self::token::{Action, Token};

/// Maximum nesting depth of parentheses, which prevents stack overflow.
const MAX_DEPTH: usize = 16;

/// A template parse or evaluation error.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct TemplateError(String);

impl TemplateError {
    fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }
}

/// Returns a copy of `settings` with all address templates expanded.
///
/// A template that matches nothing is treated as unset, with a warning.
///
/// # Errors
/// Fails on the first invalid template, or if the template for `bind_addr` matches nothing.
pub(crate) fn resolve(
    settings: &Settings,
    environment: &Environment,
    warnings: &mut Vec<Warning>,
) -> Result<Settings, AddressError> {
    let interfaces = &environment.interfaces;
    let mut resolved = settings.clone();
    for setting in settings.iter().filter(|setting| setting.key.templated) {
        let key = setting.key.path;
        let mut resolve_one =
            |text: &str| {
                // A template error would print the text, which may hold cloud credentials.
                if Discovery::is_discovery(text) {
                    return Ok(text.to_owned());
                }
                let expanded = expand(text, interfaces).map_err(|cause| {
                    AddressError::Template { key, text: text.to_owned(), cause: cause.to_string() }
                })?;
                if expanded.trim().is_empty() && !text.trim().is_empty() {
                    if environment.is_example {
                        return Ok(interfaces
                            .first()
                            .map(|iface| iface.ip.to_string())
                            .unwrap_or_default());
                    }
                    let text = text.to_owned();
                    if key == "bind_addr" {
                        return Err(AddressError::NoTemplateMatch { key, text });
                    }
                    warnings.push(Warning::NoTemplateMatch { key, text });
                }
                Ok(expanded)
            };
        let value = match setting.key.kind {
            Kind::StringList => {
                let texts = settings.strings(key);
                texts.into_iter().map(resolve_one).collect::<Result<Vec<String>, _>>()?.into()
            }
            _ => resolve_one(settings.text_or_empty(key))?.into(),
        };
        resolved.replace(key, value);
    }
    Ok(resolved)
}

/// Replaces each `{{ … }}` action with its result.
///
/// # Errors
/// Fails if an action is malformed or calls an unknown function.
pub fn expand(text: &str, interfaces: &[Interface]) -> Result<String, TemplateError> {
    let mut expanded = String::new();
    let mut rest = text;
    while let Some((before, action)) = rest.split_once("{{") {
        let Action { tokens, remaining, trims_before } = token::tokenize_action(action)?;
        expanded.push_str(if trims_before { before.trim_end() } else { before });
        let mut pipeline = Pipeline { tokens: tokens.into_iter().peekable(), interfaces };
        match pipeline.eval_pipeline(0)? {
            _ if pipeline.tokens.peek().is_some() => {
                return Err(TemplateError::new("unmatched \")\""));
            }
            Value::Text(found) => expanded.push_str(&found),
            Value::Number(number) => expanded.push_str(&number.to_string()),
            Value::Interfaces(_) => {
                return Err(TemplateError::new(
                    "the result is a list of interfaces, not a string: append | attr \
                     \"address\"",
                ));
            }
        }
        rest = remaining;
    }
    Ok(expanded + rest)
}

struct Pipeline<'m> {
    tokens: std::iter::Peekable<std::vec::IntoIter<Token>>,
    interfaces: &'m [Interface],
}

impl Pipeline<'_> {
    /// Evaluates `command | command …`, passing each result to the next command as its last
    /// argument.
    fn eval_pipeline(&mut self, depth: usize) -> Result<Value, TemplateError> {
        let mut value = self.eval_command(None, depth)?;
        while self.tokens.next_if_eq(&Token::Pipe).is_some() {
            value = self.eval_command(Some(value), depth)?;
        }
        Ok(value)
    }

    /// Evaluates a function call or a single value.
    fn eval_command(&mut self, piped: Option<Value>, depth: usize) -> Result<Value, TemplateError> {
        let function = match self.tokens.next_if(|token| matches!(token, Token::Identifier(_))) {
            Some(Token::Identifier(name)) => Some(name),
            _ => None,
        };
        let mut arguments = Vec::new();
        while let Some(argument) = self.eval_argument(depth)? {
            arguments.push(argument);
        }
        match (function, arguments.as_mut_slice(), &piped) {
            (Some(function), ..) => {
                arguments.extend(piped);
                call(&function, arguments, self.interfaces)
            }
            (None, [_], None) => Ok(arguments.remove(0)),
            _ => Err(TemplateError::new("missing function name")),
        }
    }

    fn eval_argument(&mut self, depth: usize) -> Result<Option<Value>, TemplateError> {
        let is_terminator = |token: &Token| matches!(token, Token::Pipe | Token::CloseParen);
        let Some(token) = self.tokens.next_if(|token| !is_terminator(token)) else {
            return Ok(None);
        };
        Ok(Some(match token {
            Token::Text(text) => Value::Text(text),
            Token::Number(number) => Value::Number(number),
            Token::Dot => Value::Interfaces(self.interfaces.to_vec()),
            Token::Identifier(function) => call(&function, Vec::new(), self.interfaces)?,
            Token::OpenParen if depth < MAX_DEPTH => {
                let value = self.eval_pipeline(depth + 1)?;
                if self.tokens.next() != Some(Token::CloseParen) {
                    return Err(TemplateError::new("unclosed \"(\""));
                }
                value
            }
            Token::OpenParen | Token::CloseParen | Token::Pipe => {
                return Err(TemplateError::new("parentheses are nested too deeply"));
            }
        }))
    }
}

#[cfg(test)]
mod tests;
