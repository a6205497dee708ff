//! `consul kv import`.

use serde::Deserialize;
use serde_json::{Map, Value};

use crate::client::flags::{ClientFlags, Groups};
use crate::goflag::FlagSet;
use crate::help::Page;
use crate::input;
use crate::report::{Doing, Failure, Report};
use crate::verb::{Arguments, Call, Verb};

#[derive(Default)]
pub(crate) struct Import {
    http: ClientFlags,
    prefix: String,
}

/// An entry from `consul kv export` or from `GET /v1/kv/?recurse`. The latter capitalizes field
/// names and has a `null` value for folders.
#[derive(Debug, Deserialize)]
struct Row {
    key: String,
    flags: Option<u64>,
    value: Option<String>,
    namespace: Option<String>,
    partition: Option<String>,
}

impl Row {
    fn read(typed: Map<String, Value>) -> Result<Self, serde_json::Error> {
        let plain = typed.into_iter().map(|(key, value)| (key.to_ascii_lowercase(), value));
        let plain = Value::Object(plain.collect());
        if plain["flags"].is_string() {
            let text =
                format!("the flags of key {} must be a number; remove the quotes", plain["key"]);
            return Err(serde::de::Error::custom(text));
        }
        Self::deserialize(plain)
    }

    /// Returns the entry and its decoded value.
    fn unpacked(mut self) -> Result<(Self, Vec<u8>), Failure> {
        let decoding = format!("Error base 64 decoding value for key {}", self.key);
        let value = super::unpacked(&self.value.take().unwrap_or_default()).doing(&decoding)?;
        Ok((self, value))
    }
}

impl Verb for Import {
    const PAGE: Page = Page {
        path: "kv import",
        synopsis: "Import keys from JSON",
        usage: &["[DATA]"],
        about: &[
            "Write all keys from the output of `consul kv export` or of `GET /v1/kv/?recurse`. \
             DATA is the JSON itself, @FILE to read a file, or - to read standard input.",
            "$ consul kv import @config.json",
        ],
    };
    const ARGUMENTS: Arguments = Arguments::Taken;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, Groups::CSM);
        set.string(&mut self.prefix, "prefix", "Prefix to prepend to every imported key.");
    }

    async fn run(self, call: &mut Call<'_>) -> Result<Report, Failure> {
        let data = data(call)?;
        let client = call.client(&self.http)?;
        let rows: Vec<Map<String, Value>> =
            serde_json::from_str(&syntax::json_escapes::without_lone_surrogates(&data))
                .doing("Cannot unmarshal data")?;
        // Parse all entries before writing any.
        let rows =
            rows.into_iter().map(|row| Row::read(row).doing("Cannot unmarshal data")?.unpacked());
        for (row, value) in rows.collect::<Result<Vec<_>, Failure>>()? {
            let key = join(&self.prefix, &row.key);
            let mut request = client.put(&super::path(&key)).bytes(value);
            if let Some(flags @ 1..) = row.flags {
                request = request.query("flags", flags.to_string());
            }
            request
                .instead("ns", &row.namespace.unwrap_or_default())
                .instead("partition", &row.partition.unwrap_or_default())
                .send_ok()
                .await
                .doing(&format!("Error! Failed writing data for key {key}"))?;
            call.print(&Report::line(format!("Imported: {key}")));
        }
        Ok(Report::silent())
    }
}

fn data(call: &mut Call<'_>) -> Result<String, Failure> {
    let args = std::mem::take(&mut call.args);
    let problem = match args.as_slice() {
        [] => "Missing DATA argument".to_owned(),
        [word] if word.is_empty() => "Empty DATA argument".to_owned(),
        [word] => match input::text(input::word(call.environment, word)) {
            Ok(data) => return Ok(data),
            Err(error) => error.to_string(),
        },
        more => format!("Too many arguments (expected 1, got {})", more.len()),
    };
    Err(Failure::new(format!("Error! {problem}")))
}

/// Prepends `prefix` to `key`. The key is not normalized, so distinct keys stay distinct.
fn join(prefix: &str, key: &str) -> String {
    match super::typed(prefix) {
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
            assert_eq!(join(prefix, key), joined, "{prefix} {key}");
        }
    }

    #[test]
    fn accepts_entries_in_api_format() {
        let json = r#"{"LockIndex":0,"Key":"app/","Flags":0,"Value":null,"Session":"x"}"#;
        let row = Row::read(serde_json::from_str(json).unwrap()).unwrap();
        assert_eq!((row.key.as_str(), row.flags, row.value), ("app/", Some(0), None));
        let nameless = Row::read(serde_json::from_str(r#"{"value":"eA=="}"#).unwrap());
        assert_eq!(nameless.unwrap_err().to_string(), "missing field `key`");
        let quoted = Row::read(serde_json::from_str(r#"{"key":"a","Flags":"5"}"#).unwrap());
        assert!(
            quoted.unwrap_err().to_string().starts_with("the flags of key \"a\" must be a number")
        );
    }
}
