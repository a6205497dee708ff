//! `consul partition write` and `consul namespace write`.

use std::marker::PhantomData;

use serde_json::{Map, Value};
use syntax::{decoder::is_spelling_of, hcl};

use super::level::TenancyLevel;
use super::row::OutputFormat;
use crate::client::flags::ClientFlags;
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::input;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

/// Fields allowed in a partition or namespace definition, spelled as in the API.
const FIELDS: &[&str] = &["Name", "Description", "ACLs", "Meta"];

#[derive(Default)]
pub(crate) struct Write<N> {
    http: ClientFlags,
    format: String,
    show_meta: bool,
    level: PhantomData<N>,
}

impl<N: TenancyLevel> Subcommand for Write<N> {
    const PAGE: HelpPage = N::WRITE;
    const ARGUMENTS: PositionalArgs = PositionalArgs::Accepted;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, N::FLAG_GROUPS);
        set.string(&mut self.format, "format", super::FORMAT_HELP);
        set.switch(&mut self.show_meta, "show-meta", super::SHOW_META_HELP);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let style = OutputFormat::new(&self.format, self.show_meta)?;
        let args = std::mem::take(&mut call.args);
        let [path] = args.as_slice() else {
            return Err(Failure::new("Must specify exactly one file, or - for standard input"));
        };
        let text = input::decode_text(input::read_file_or_stdin(call.environment, path))
            .context("Failed to load data")?;
        let decode_context = format!("Failed to decode {}", N::LABEL);
        let parsed = hcl::parse(&text).context(&decode_context)?;
        let body = to_request_body(&parsed).context(&decode_context)?;
        let name = body.get("Name").and_then(Value::as_str).unwrap_or_default().to_owned();
        let client = call.client(&self.http)?;
        let request = client.put(&format!("{}/{name}", N::ITEM_PATH)).json(&body.into());
        let context = format!("Error writing {} \"{name}\"", N::LABEL);
        request.send_ok().await.and_then(|response| style.render_one(&response)).context(&context)
    }
}

/// An error in a partition or namespace definition file.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum DefinitionError {
    #[error("invalid key \"{0}\"; use Name, Description, ACLs or Meta")]
    UnknownKey(String),
    #[error("Name is required")]
    MissingName,
}

/// Converts a parsed definition to a request body, mapping keys to API field names and HCL blocks
/// to objects.
fn to_request_body(parsed: &Value) -> Result<Map<String, Value>, DefinitionError> {
    let mut body = Map::new();
    for (key, value) in parsed.as_object().into_iter().flatten() {
        let field = FIELDS.iter().find(|field| is_spelling_of(key, field));
        let field = field.ok_or_else(|| DefinitionError::UnknownKey(key.clone()))?;
        let value = match hcl::as_object(value) {
            Some(object) => Value::Object(object.into_owned()),
            None => value.clone(),
        };
        body.insert((*field).to_owned(), value);
    }
    match body.get("Name") {
        Some(Value::String(name)) if !name.is_empty() => Ok(body),
        _ => Err(DefinitionError::MissingName),
    }
}

#[cfg(test)]
mod tests {
    use super::{DefinitionError, to_request_body};
    use serde_json::{Value, json};
    use syntax::hcl;

    fn read(text: &str) -> Result<Value, DefinitionError> {
        to_request_body(&hcl::parse(text).unwrap()).map(Value::Object)
    }

    #[test]
    fn accepts_lowercase_keys_and_validates_definition() {
        let text = "name = \"a\" description = \"b\"\nmeta { k = \"v\" }";
        let body = json!({ "Name": "a", "Description": "b", "Meta": { "k": "v" } });
        assert_eq!(read(text), Ok(body));
        assert_eq!(read("name = \"a\"\nnope = 1"), Err(DefinitionError::UnknownKey("nope".into())));
        assert_eq!(read("description = \"a\""), Err(DefinitionError::MissingName));
    }
}
