//! Detects unknown keys in service and check definitions at parse time, while source positions are
//! available.

use model::agent::{CheckDefinition, ServiceDefinition};
use serde_json::Value;
use syntax::{
    decoder::{Problem, problems},
    hcl::{KeyPositions, Position},
};

use super::{KeyProblem, join_path};
use crate::key::Key;

/// Returns the unknown keys in the service or check definitions under `key`. `name` is the spelling
/// of `key` in the source.
pub(super) fn find_unknown_keys(
    key: &Key,
    name: &str,
    value: &Value,
    positions: &KeyPositions,
) -> Vec<KeyProblem> {
    let find_problems: fn(&Value) -> Vec<Problem> = match (key.path, key.forwards_to) {
        ("services", _) | (_, "services") => |raw| problems(raw, ServiceDefinition::read),
        ("checks", _) | (_, "checks") => |raw| problems(raw, CheckDefinition::read),
        _ => return Vec::new(),
    };
    let raw = value.as_array().into_iter().flatten();
    let unknown = raw.flat_map(find_problems).filter_map(|problem| {
        let Problem::UnknownKey { path, suggestion } = problem else { return None };
        let section = path.rsplit_once('.').map_or("", |(section, _)| section);
        let suggestion = suggestion.map(|suggestion| {
            let is_snake = !path.contains(char::is_uppercase);
            join_path(
                section,
                &if is_snake { snake_case(suggestion) } else { suggestion.to_owned() },
            )
        });
        Some(KeyProblem::Unknown {
            position: position(positions, &path),
            path: join_path(name, &path),
            suggestion: suggestion.map(|suggestion| join_path(name, &suggestion)),
        })
    });
    unknown.collect()
}

/// Returns the source position of the key at `path`. List indexes in the path are ignored, because
/// all elements of a list share one position map.
fn position(positions: &KeyPositions, path: &str) -> Option<Position> {
    let (section, key) = path.rsplit_once('.').unwrap_or(("", path));
    let sections = section.split('.').filter(|strip_index| !strip_index.is_empty());
    let strip_index = |raw: &str| raw.split('[').next().unwrap_or_default().to_owned();
    let nested =
        sections.fold(positions, |positions, section| positions.child(&strip_index(section)));
    nested.position(key)
}

/// Converts to snake case: `EnableTagOverride` to `enable_tag_override`, `TLSServerName` to
/// `tls_server_name`.
fn snake_case(name: &str) -> String {
    let letters: Vec<char> = name.chars().collect();
    let mut snake = String::new();
    for (i, letter) in letters.iter().enumerate() {
        let previous = i.checked_sub(1).and_then(|i| letters.get(i));
        let begins_word = previous.is_some_and(|previous| {
            let ends_acronym = letters.get(i + 1).is_some_and(|next| next.is_lowercase());
            letter.is_uppercase() && (previous.is_lowercase() || ends_acronym)
        });
        if begins_word {
            snake.push('_');
        }
        snake.extend(letter.to_lowercase());
    }
    snake
}

#[cfg(test)]
mod tests {
    use super::snake_case;
    use crate::{Format, Source};

    fn parse_error(format: Format, text: &str) -> String {
        Source::parse("web.hcl", text, format).unwrap_err().to_string()
    }

    #[test]
    fn unknown_definition_key_reports_position_and_suggestion() {
        let text =
            "service {\n  name = \"web\"\n  prot = 80\n  check {\n    intervall = \"1s\"\n  }\n}";
        assert_eq!(
            parse_error(Format::Hcl, text),
            "failed to parse web.hcl: 2 errors occurred:\n\
             \t* invalid config key service.check.intervall (line 5, column 5; did you mean service.check.interval?)\n\
             \t* invalid config key service.prot (line 3, column 3; did you mean service.port?)\n\n"
        );
        let text = "{\"services\": [{\"name\": \"a\"},\n {\"Name\": \"b\", \"Checks\": [{\"HTPP\": \"x\"}]}]}";
        assert_eq!(
            parse_error(Format::Json, text),
            "failed to parse web.hcl: 1 error occurred:\n\
             \t* invalid config key services.Checks[0].HTPP (line 2, column 28; did you mean services.Checks[0].HTTP?)\n\n"
        );
        let text = "check {\n  id = \"a\"\n  tll = \"1m\"\n}";
        assert!(
            parse_error(Format::Hcl, text)
                .contains("check.tll (line 3, column 3; did you mean check.ttl?)")
        );
    }

    #[test]
    fn converts_api_names_to_snake_case() {
        for (name, snake) in [
            ("Port", "port"),
            ("EnableTagOverride", "enable_tag_override"),
            ("TLSServerName", "tls_server_name"),
            ("ServiceID", "service_id"),
        ] {
            assert_eq!(snake_case(name), snake);
        }
    }
}
