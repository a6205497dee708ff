//! `consul kv import`.

use serde::Deserialize;
use serde_json::{Map, Value};

use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::input;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

#[derive(Default)]
pub(crate) struct Import {
    http: ClientFlags,
    prefix: String,
}

/// A KV entry from `consul kv export` or `GET /v1/kv/?recurse`. The API form capitalizes field
/// names and uses a `null` value for folders.
#[derive(Debug, Deserialize)]
struct ExportedPair {
    key: String,
    flags: Option<u64>,
    value: Option<String>,
    namespace: Option<String>,
    partition: Option<String>,
}

impl ExportedPair {
    fn parse(fields: Map<String, Value>) -> Result<Self, serde_json::Error> {
        let lowercased = fields.into_iter().map(|(key, value)| (key.to_ascii_lowercase(), value));
        let lowercased = Value::Object(lowercased.collect());
        if lowercased["flags"].is_string() {
            let text = format!(
                "the flags of key {} must be a number; remove the quotes",
                lowercased["key"]
            );
            return Err(serde::de::Error::custom(text));
        }
        Self::deserialize(lowercased)
    }

    /// Decodes the base64 value, and returns it together with the entry.
    fn decode_value(mut self) -> Result<(Self, Vec<u8>), Failure> {
        let context = format!("Error base 64 decoding value for key {}", self.key);
        let value =
            super::decode_base64(&self.value.take().unwrap_or_default()).context(&context)?;
        Ok((self, value))
    }
}

impl Subcommand for Import {
    const PAGE: HelpPage = HelpPage {
        path: "kv import",
        synopsis: "Import keys from JSON",
        usage: &["[DATA]"],
        about: &[
            "Import key/value pairs from JSON produced by `consul kv export` or by the `GET \
             /v1/kv/?recurse` endpoint. DATA can be a JSON string, @FILE to read the JSON from a \
             file, or - to read it from standard input.",
            "$ consul kv import @config.json",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Accepted;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
        set.string(&mut self.prefix, "prefix", "Prefix to prepend to every imported key.");
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let json_text = read_data_argument(call)?;
        let client = call.client(&self.http)?;
        let rows: Vec<Map<String, Value>> =
            serde_json::from_str(&syntax::json_escapes::without_lone_surrogates(&json_text))
                .context("Cannot unmarshal data")?;
        // Parse all entries before writing any.
        let rows = rows
            .into_iter()
            .map(|row| ExportedPair::parse(row).context("Cannot unmarshal data")?.decode_value());
        for (row, value) in rows.collect::<Result<Vec<_>, Failure>>()? {
            let key = prefixed_key(&self.prefix, &row.key);
            let mut request = client.put(&super::api_path(&key)).bytes(value);
            if let Some(flags @ 1..) = row.flags {
                request = request.query("flags", flags.to_string());
            }
            request
                .override_query("ns", &row.namespace.unwrap_or_default())
                .override_query("partition", &row.partition.unwrap_or_default())
                .send_ok()
                .await
                .context(&format!("Error! Failed writing data for key {key}"))?;
            call.print(&Report::line(format!("Imported: {key}")));
        }
        Ok(Report::silent())
    }
}

fn read_data_argument(call: &mut Invocation<'_>) -> Result<String, Failure> {
    let args = std::mem::take(&mut call.args);
    let problem = match args.as_slice() {
        [] => "Missing DATA argument".to_owned(),
        [arg] if arg.is_empty() => "Empty DATA argument".to_owned(),
        [arg] => match input::decode_text(input::read_data_arg(call.environment, arg)) {
            Ok(json_text) => return Ok(json_text),
            Err(error) => error.to_string(),
        },
        more => format!("Too many arguments (expected 1, got {})", more.len()),
    };
    Err(Failure::new(format!("Error! {problem}")))
}

/// Prepends `prefix` to `key`. The key is not normalized, so distinct keys stay distinct.
fn prefixed_key(prefix: &str, key: &str) -> String {
    match super::strip_leading_slash(prefix) {
        "" => key.to_owned(),
        prefix => format!("{}/{key}", prefix.strip_suffix('/').unwrap_or(prefix)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefix_join_does_not_normalize_keys() {
        for (prefix, key, joined) in [
            ("", "a/b", "a/b"),
            ("", "/v9//", "/v9//"),
            ("/", "..", ".."),
            ("p", "a", "p/a"),
            ("/p/", "a/", "p/a/"),
            ("p", "a//b/./c", "p/a//b/./c"),
        ] {
            assert_eq!(prefixed_key(prefix, key), joined, "{prefix} {key}");
        }
    }

    #[test]
    fn accepts_entries_in_api_format() {
        let json = r#"{"LockIndex":0,"Key":"app/","Flags":0,"Value":null,"Session":"x"}"#;
        let row = ExportedPair::parse(serde_json::from_str(json).unwrap()).unwrap();
        assert_eq!((row.key.as_str(), row.flags, row.value), ("app/", Some(0), None));
        let nameless = ExportedPair::parse(serde_json::from_str(r#"{"value":"eA=="}"#).unwrap());
        assert_eq!(nameless.unwrap_err().to_string(), "missing field `key`");
        let quoted =
            ExportedPair::parse(serde_json::from_str(r#"{"key":"a","Flags":"5"}"#).unwrap());
        assert!(
            quoted.unwrap_err().to_string().starts_with("the flags of key \"a\" must be a number")
        );
    }
}
