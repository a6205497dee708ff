//! Parses templated policies from flags, or from a file such as `TemplatedPolicy "builtin/service"
//! { Name = "web" }`.

use serde_json::{Map, Value, json};
use syntax::decoder::is_spelling_of;

use crate::environment::Environment;
use crate::input;
use crate::report::{Failure, ResultExt};

/// Returns the templated policy `name` with `variables`, followed by those defined in `file`.
pub(super) fn load_policies(
    environment: &Environment,
    name: &str,
    file: &str,
    variables: &[String],
) -> Result<Vec<Value>, Failure> {
    let mut policies = Vec::new();
    if !name.is_empty() {
        let mut policy = json!({"TemplateName": name});
        let variables = parse_variables(variables)?;
        if !variables.is_empty() {
            policy["TemplateVariables"] = Value::Object(variables);
        }
        policies.push(policy);
    }
    if !file.is_empty() {
        let text = input::decode_text(input::read_file(environment, file))
            .map_err(|error| Failure::new(error.to_string()))?;
        policies.extend(parse_file(&text)?);
    }
    Ok(policies)
}

fn parse_variables(variables: &[String]) -> Result<Map<String, Value>, Failure> {
    let parse_pair = |text: &String| match text.split(':').collect::<Vec<_>>()[..] {
        [name, value] => Ok((name.to_owned(), json!(value))),
        _ => Err(Failure::new(format!(
            "malformed -var argument: {text:?}, expecting VariableName:Value"
        ))),
    };
    variables.iter().map(parse_pair).collect()
}

/// Parses a file of templated policies. A template name may have several variable blocks, each of
/// which yields one policy.
fn parse_file(text: &str) -> Result<Vec<Value>, Failure> {
    let file = syntax::hcl::parse(text).context("Error reading the templated policies")?;
    let blocks = file.as_object().into_iter().flatten();
    let blocks = blocks.filter(|(key, _)| is_spelling_of(key, "TemplatedPolicy"));
    let mut policies = Vec::new();
    for (_, names) in blocks {
        for (name, variables) in iter_one_or_many(names).filter_map(Value::as_object).flatten() {
            policies
                .extend(iter_one_or_many(variables).map(
                    |variables| json!({"TemplateName": name, "TemplateVariables": variables}),
                ));
        }
    }
    Ok(policies)
}

/// Iterates over the elements of a list, or yields a non-list value once. A repeatable HCL block
/// can parse to either form.
fn iter_one_or_many(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().map_or_else(|| std::slice::from_ref(value), Vec::as_slice).iter()
}
