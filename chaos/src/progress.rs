//! Progress lines, with the time since the start of the run.

use std::sync::LazyLock;
use std::time::Instant;

static START: LazyLock<Instant> = LazyLock::new(Instant::now);

pub(crate) fn print(text: &str) {
    let seconds = START.elapsed().as_secs();
    println!("{:02}:{:02} {text}", seconds / 60, seconds % 60);
}
