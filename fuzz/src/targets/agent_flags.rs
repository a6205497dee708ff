//! Fuzzes the `consul agent` command line (`config::parse_args`), with one argument per input line.

use crate::invariant;

/// Tokens that the mutator may insert.
pub const DICTIONARY: &[&str] = &[
    "-dev\n",
    "-server\n",
    "-bind=127.0.0.1\n",
    "-client\n0.0.0.0\n",
    "-data-dir\n/d\n",
    "-hcl\nserver = true\n",
    "-config-file=f\n",
    "-config-dir=d\n",
    "-config-format=json\n",
    "-node-meta=a:b\n",
    "-recursor=1.1.1.1\n",
    "-http-port=8500\n",
    "-bootstrap-expect=1\n",
    "--\n",
    "-h\n",
    "-",
    "=",
    "\n",
    "--dev=false\n",
    "-ui\n",
];

/// Checks that parsing is deterministic and that the length of an error is at most linear in the
/// input length.
///
/// # Panics
/// Panics if an invariant is violated.
pub fn run(data: &[u8]) {
    let Some(text) = invariant::as_utf8(data) else { return };
    let argv: Vec<&str> = text.split('\n').collect();
    match config::parse_args(&argv) {
        Ok(args) => {
            let reparsed =
                config::parse_args(&argv).expect("arguments that parsed once parse again");
            assert_eq!(
                (args.dev, args.help, &args.sources),
                (reparsed.dev, reparsed.help, &reparsed.sources)
            );
            if let Err(error) = config::assemble(&args, &[]) {
                assert!(error.source_name.starts_with("flags-"), "{error}");
            }
        }
        // As in Go, an error echoes the argument verbatim and may contain line breaks. Therefore
        // only the error's length is checked.
        Err(error) => invariant::assert_bounded("an error", error.to_string().len(), data),
    }
}
