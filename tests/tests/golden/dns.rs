//! A DNS client that renders responses in `dig`'s format, as in the recordings.

mod wire;

use product_tests::dig::Reply;
use product_tests::dns::{query_tcp, query_udp};

/// Queries a loopback DNS server the way `dig` does. Uses UDP, except that ANY queries and retries
/// after a truncated response use TCP.
pub(crate) fn resolve(port: u16, name: &str, kind: &str) -> Result<Reply, String> {
    let describe_error = |e: std::io::Error| format!("dig {name} {kind}: {e}");
    let query = wire::encode_query(name, kind)?;
    if kind != "ANY" {
        let answer = wire::decode(&query_udp(port, &query).map_err(describe_error)?)?;
        if !answer.flags.split(' ').any(|flag| flag == "tc") {
            return Ok(answer);
        }
    }
    wire::decode(&query_tcp(port, &query).map_err(describe_error)?)
}
