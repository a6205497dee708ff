//! Measures the growth of a Proconsul server's Raft log. File sizes do not show it, because
//! segments are preallocated. `docs/internals/raft-and-storage.md` describes the format.

use std::collections::BTreeMap;
use std::path::Path;

const MAGIC: &[u8] = b"PCNSLOG\n";
const SEGMENT_HEADER_BYTES: usize = 48;
const FRAME_HEADER_BYTES: usize = 16;
/// Size at which a segment is closed. It stands in for a segment that compaction has deleted.
const FULL_SEGMENT_BYTES: usize = 8 << 20;

/// The used bytes of each segment, by its number. Empty for Consul.
#[derive(Debug, Default)]
pub(crate) struct RaftLog(BTreeMap<u64, usize>);

impl RaftLog {
    pub(crate) fn read(data_dir: &Path) -> Self {
        let files = std::fs::read_dir(data_dir.join("raft")).into_iter().flatten().flatten();
        let files = files.filter(|file| file.file_name().to_string_lossy().starts_with("raft.db"));
        Self(files.filter_map(|file| parse_segment(&std::fs::read(file.path()).ok()?)).collect())
    }

    pub(crate) fn bytes_since(&self, earlier: &Self) -> Option<usize> {
        let (first, offset) = earlier.0.last_key_value()?;
        let (last, _) = self.0.last_key_value()?;
        let length = |number| self.0.get(&number).copied().unwrap_or(FULL_SEGMENT_BYTES);
        (*first..=*last).map(length).sum::<usize>().checked_sub(*offset)
    }
}

/// Returns the number of a segment and the end of its last frame.
fn parse_segment(bytes: &[u8]) -> Option<(u64, usize)> {
    let number = u64::from_le_bytes(*bytes.strip_prefix(MAGIC)?.get(8..)?.first_chunk()?);
    let body_length = |frame: usize| {
        let length = u32::from_le_bytes(*bytes.get(frame + 4..)?.first_chunk()?);
        (length > 0).then_some(length as usize)
    };
    let mut end = SEGMENT_HEADER_BYTES;
    while let Some(length) = body_length(end) {
        end += FRAME_HEADER_BYTES + length;
    }
    Some((number, end))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segment_ends_before_its_preallocated_zeros() {
        let mut bytes = [MAGIC, &[0; 200]].concat();
        bytes[16] = 7;
        bytes[48 + 4] = 10;
        bytes[74 + 4] = 20;
        assert_eq!(parse_segment(&bytes), Some((7, 110)));
        assert_eq!(parse_segment(&bytes[1..]), None);
    }

    #[test]
    fn growth_spans_segments() {
        let earlier = RaftLog([(1, 900), (2, 100)].into());
        assert_eq!(RaftLog([(2, 150), (3, 60)].into()).bytes_since(&earlier), Some(110));
        assert_eq!(RaftLog([(3, 100)].into()).bytes_since(&earlier), Some(FULL_SEGMENT_BYTES));
        assert_eq!(RaftLog::default().bytes_since(&RaftLog::default()), None);
    }
}
