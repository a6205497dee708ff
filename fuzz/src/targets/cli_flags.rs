//! Fuzzes the flag parser of all commands except `consul agent` (`cli::goflag`), with one argument
//! per input line.

use std::collections::BTreeMap;

use cli::goflag::FlagSet;
use syntax::duration::GoDuration;
use syntax::flags::FlagError;

use crate::invariant;

/// Tokens that the mutator may insert.
pub const DICTIONARY: &[&str] = &[
    "-name\n",
    "--name=",
    "-cas\n",
    "-cas=false\n",
    "-n\n",
    "-modify-index=",
    "-wait=1m\n",
    "-meta\na=b\n",
    "-tag=\n",
    "-token\n",
    "--\n",
    "---x\n",
    "-=x\n",
    "0x1F",
    "017",
    "0b11",
    "-9223372036854775808",
    "=",
    "\n",
];

/// Parsed flag values, with one flag of each supported type.
#[derive(Debug, Default, PartialEq)]
struct FlagValues {
    name: String,
    token: Option<String>,
    cas: bool,
    n: i64,
    index: u64,
    wait: GoDuration,
    meta: BTreeMap<String, String>,
    tag: Vec<String>,
}

fn parse(args: Vec<String>) -> Result<(FlagValues, Vec<String>), FlagError> {
    let mut values = FlagValues::default();
    let mut flags = FlagSet::default();
    flags.string(&mut values.name, "name", "");
    flags.optional_string(&mut values.token, "token", "value", "");
    flags.switch(&mut values.cas, "cas", "");
    flags.int(&mut values.n, "n", "");
    flags.uint(&mut values.index, "modify-index", "");
    flags.duration(&mut values.wait, "wait", "");
    flags.pairs(&mut values.meta, "meta", "");
    flags.list(&mut values.tag, "tag", "");
    let rest = flags.parse(args)?;
    drop(flags);
    Ok((values, rest))
}

/// Serializes parsed values into an equivalent command line.
fn to_args(values: &FlagValues, rest: &[String]) -> Vec<String> {
    let FlagValues { name, token, cas, n, index, wait, meta, tag } = values;
    let mut args = vec![format!("-name={name}"), format!("-cas={cas}"), format!("--n={n}")];
    args.extend([format!("-modify-index={index}"), format!("-wait={wait}")]);
    args.extend(token.iter().map(|token| format!("-token={token}")));
    args.extend(meta.iter().map(|(key, value)| format!("-meta={key}={value}")));
    args.extend(tag.iter().map(|tag| format!("-tag={tag}")));
    args.push("--".to_owned());
    args.extend_from_slice(rest);
    args
}

/// Checks that parsed flags round-trip and that the length of an error is at most linear in the
/// input length.
///
/// # Panics
/// Panics if an invariant is violated.
pub fn run(data: &[u8]) {
    let Some(text) = invariant::as_utf8(data) else { return };
    match parse(text.split('\n').map(str::to_owned).collect()) {
        Ok((values, rest)) => {
            assert_eq!(
                parse(to_args(&values, &rest)).expect("serialized flags parse"),
                (values, rest)
            );
        }
        // As in Go, an error echoes the argument verbatim and may contain line breaks. Therefore
        // only the error's length is checked.
        Err(error) => invariant::assert_bounded("an error", error.to_string().len(), data),
    }
}
