//! Time from process start to the first acknowledged write, with an empty data directory.

use super::{Numbers, milliseconds};
use crate::bed::{Bed, Maker};

pub(super) async fn run(bed: &Bed, maker: &Maker) -> Result<Numbers, String> {
    let (server, took) = bed.start_timed(maker).await?;
    if !server.is_limit() {
        let answer = server.ask("GET", "/v1/kv/first?raw", "").await?;
        if answer.length != "first".len() {
            return Err(server.with_log("does not return the first write"));
        }
    }
    Ok(vec![("first_write", milliseconds(took))])
}
