//! Interpolation of caller attributes into names, as in `web-${value.team}`.

use std::collections::BTreeMap;

/// Replaces each `${name}` with the variable's value in lowercase, because service and node names
/// must be lowercase. The sequence `$${` produces a literal `${`.
///
/// # Errors
/// Fails on an unknown variable or an unterminated `${`.
pub(super) fn interpolate(text: &str, values: &BTreeMap<String, String>) -> Result<String, String> {
    substitute(text, values, lowercase_without_ascii_folding)
}

/// Lowercases `value` without ever mapping a non-ASCII character to ASCII. Otherwise a claim with a
/// look-alike character, such as the Kelvin sign for `K`, could become the name of another service.
fn lowercase_without_ascii_folding(value: &str) -> String {
    let mut lower = String::with_capacity(value.len());
    for c in value.chars() {
        if !c.is_ascii() && c.to_lowercase().any(|part| part.is_ascii()) {
            lower.push(c)
        } else {
            lower.extend(c.to_lowercase())
        }
    }
    lower
}

/// Replaces each `${name}` with `convert(value)`.
pub(super) fn substitute(
    text: &str,
    values: &BTreeMap<String, String>,
    convert: fn(&str) -> String,
) -> Result<String, String> {
    let mut output = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(offset) = rest.find("${") {
        let (before, after) = rest.split_at(offset);
        let after = after.strip_prefix("${").unwrap_or_default();
        if let Some(before) = before.strip_suffix('$') {
            output.push_str(before);
            output.push_str("${");
            rest = after;
            continue;
        }
        output.push_str(before);
        let (name, tail) =
            after.split_once('}').ok_or_else(|| format!("\"${{\" without \"}}\" in {text:?}"))?;
        let value = values.get(name.trim());
        let value = value.ok_or_else(|| format!("unknown variable accessed: {}", name.trim()))?;
        output.push_str(&convert(value));
        rest = tail;
    }
    output.push_str(rest);
    Ok(output)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Covers acl/A-52 in `tests/inventory/acl.md`.
    #[test]
    fn interpolates_lowercased_values() {
        let values = BTreeMap::from([("value.name".to_owned(), "Web".to_owned())]);
        let output = |text| interpolate(text, &values);
        assert_eq!(output("a-${value.name}-${ value.name }"), Ok("a-web-web".to_owned()));
        assert_eq!(output("Plain"), Ok("Plain".to_owned()));
        assert_eq!(output("$${value.name}"), Ok("${value.name}".to_owned()));
        assert!(output("${value.nope}").unwrap_err().contains("unknown variable accessed"));
        assert!(output("${value.name").unwrap_err().contains("without"));
    }
}
