//! Node metadata as TXT records (RFC 1464).

use model::Node;

/// Prefix of metadata keys whose value is used verbatim.
const RAW_PREFIX: &str = "rfc1035-";

/// Returns one TXT string per metadata pair, in key order.
pub(crate) fn node_txt(node: &Node) -> impl Iterator<Item = String> {
    node.meta.iter().map(|(key, value)| {
        let is_raw = key
            .get(..RAW_PREFIX.len())
            .is_some_and(|prefix| prefix.eq_ignore_ascii_case(RAW_PREFIX));
        if is_raw { value.to_string() } else { encode_pair(key, value) }
    })
}

/// Formats a metadata pair as `key=value` (RFC 1464). In the key, a backtick is inserted before
/// each `=`, backtick, and leading or trailing space. In the value, only backticks are escaped.
fn encode_pair(key: &str, value: &str) -> String {
    let inner = key.trim_matches(' ');
    let leading = key.len() - key.trim_start_matches(' ').len();
    let trailing = key.len() - leading - inner.len();
    let quoted = inner.replace('`', "``").replace('=', "`=");
    let space = "` ";
    format!(
        "{}{quoted}{}={}",
        space.repeat(leading),
        space.repeat(trailing),
        value.replace('`', "``")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Uses the examples from RFC 1464 section 2.
    #[test]
    fn keys_are_quoted() {
        assert_eq!(encode_pair("color", "blue"), "color=blue");
        assert_eq!(encode_pair("equation", "a=4"), "equation=a=4");
        assert_eq!(encode_pair("a=a", "true"), "a`=a=true");
        assert_eq!(encode_pair("a\\=a", "false"), "a\\`=a=false");
        assert_eq!(encode_pair("=", "\\="), "`==\\=");
        assert_eq!(encode_pair("string", "\"Cat\""), "string=\"Cat\"");
        assert_eq!(encode_pair("string2", "`abc`"), "string2=``abc``");
        assert_eq!(encode_pair("novalue", ""), "novalue=");
        assert_eq!(encode_pair("a b", "c d"), "a b=c d");
        assert_eq!(encode_pair("abc ", "123 "), "abc` =123 ");
        assert_eq!(encode_pair("  x", ""), "` ` x=");
        assert_eq!(encode_pair("  ", "y"), "` ` =y");
    }
}
