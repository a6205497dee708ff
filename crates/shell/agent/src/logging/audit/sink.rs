//! A single audit log destination. Partial lines left by a failed write or a crash are removed.

use std::{
    fs::File,
    io::{self, Write},
    os::unix::fs::FileExt,
    path::Path,
};

use config::AuditSink;
use failures::Failure;

use crate::LogFile;

/// Path that selects stdout. It is not opened as a file, which fails if stdout is a socket, as
/// under systemd.
const STDOUT_PATH: &str = "/dev/stdout";
/// Maximum distance from the end of the file to search for the start of the last line, in bytes.
const MAX_PARTIAL_LINE_BYTES: u64 = 1 << 20;

trait Output: Write + Send {
    /// Removes the last `length` bytes.
    fn truncate_tail(&mut self, length: u64) -> io::Result<()>;
}

impl Output for LogFile {
    fn truncate_tail(&mut self, length: u64) -> io::Result<()> {
        Self::truncate_tail(self, length)
    }
}

impl Output for io::Stdout {
    fn truncate_tail(&mut self, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

pub(super) struct SinkWriter {
    name: String,
    output: Box<dyn Output>,
    /// Number of lines dropped since the last successful write.
    dropped: usize,
    /// `true` if the output ends with a partial line that could not be removed.
    is_torn: bool,
}

impl SinkWriter {
    pub(super) fn open(sink: &AuditSink) -> io::Result<Self> {
        let name = sink.name.clone();
        if sink.file.path.to_str() == Some(STDOUT_PATH) {
            return Ok(Self { name, output: Box::new(io::stdout()), dropped: 0, is_torn: false });
        }
        let mut file = LogFile::open(sink.file.clone())?;
        // Ignore read errors, because the agent may have permission to write the file but not to
        // read it.
        let tail = read_unterminated_line(&sink.file.path).unwrap_or_default();
        // Remove the unterminated last line only if it is an incomplete JSON object. Any other
        // content is kept and terminated with a newline.
        let is_partial = serde_json::from_slice::<serde::de::IgnoredAny>(&tail).is_err();
        let is_removed =
            tail.starts_with(b"{") && is_partial && file.truncate_tail(tail.len() as u64).is_ok();
        if is_removed {
            tracing::warn!(sink = name, "removed an incomplete line from the end of the audit log");
        }
        Ok(Self {
            name,
            output: Box::new(file),
            dropped: 0,
            is_torn: !tail.is_empty() && !is_removed,
        })
    }

    /// Writes `lines`, which contains `count` complete lines. Lines that cannot be written are
    /// dropped and counted; later calls still try to write.
    pub(super) fn write(&mut self, lines: &str, count: usize) {
        let mut written = 0;
        let Err(error) = self.append(lines.as_bytes(), &mut written) else {
            if self.dropped > 0 {
                tracing::warn!(
                    sink = self.name,
                    lost = self.dropped,
                    "audit log writes have resumed"
                );
                Failure::Audit.clear(&self.name);
                self.dropped = 0;
            }
            return;
        };
        if self.dropped == 0 {
            failures::raise!(
                error,
                Failure::Audit,
                self.name,
                sink = self.name, %error,
                "failed to write the audit log; dropping audit lines and continuing to serve \
                 requests"
            );
        }
        let written = &lines.as_bytes()[..written];
        let torn = written.iter().rev().take_while(|byte| **byte != b'\n').count();
        self.is_torn |= torn > 0 && self.output.truncate_tail(torn as u64).is_err();
        self.dropped += count.saturating_sub(written.iter().filter(|byte| **byte == b'\n').count());
    }

    /// Writes all of `bytes`, updating `written` so that the caller knows how much was written
    /// before an error.
    fn append(&mut self, bytes: &[u8], written: &mut usize) -> io::Result<()> {
        if self.is_torn {
            self.output.write_all(b"\n")?;
            self.is_torn = false;
        }
        while *written < bytes.len() {
            match self.output.write(&bytes[*written..]) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(count) => *written += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

/// Returns the bytes after the last newline of a regular file.
fn read_unterminated_line(path: &Path) -> io::Result<Vec<u8>> {
    let metadata = path.metadata()?;
    if !metadata.is_file() {
        return Ok(Vec::new());
    }
    let mut tail = vec![0; metadata.len().min(MAX_PARTIAL_LINE_BYTES) as usize];
    let start = metadata.len() - tail.len() as u64;
    File::open(path)?.read_exact_at(&mut tail, start)?;
    let line = tail.iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1);
    Ok(tail.split_off(line))
}

#[cfg(test)]
mod tests {
    use std::{
        fs,
        sync::{Arc, Mutex},
        time::Duration,
    };

    use super::*;

    /// A mock file on a disk with limited capacity.
    #[derive(Clone, Default)]
    struct MockDisk {
        /// Disk capacity in bytes, and the file's contents.
        state: Arc<Mutex<(usize, Vec<u8>)>>,
        is_append_only: bool,
    }

    impl Write for MockDisk {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let mut state = self.state.lock().unwrap();
            let length = bytes.len().min(state.0 - state.1.len());
            state.1.extend_from_slice(&bytes[..length]);
            if length == 0 { Err(io::ErrorKind::StorageFull.into()) } else { Ok(length) }
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    impl Output for MockDisk {
        fn truncate_tail(&mut self, length: u64) -> io::Result<()> {
            if self.is_append_only {
                return Err(io::ErrorKind::PermissionDenied.into());
            }
            let content = &mut self.state.lock().unwrap().1;
            content.truncate(content.len() - length as usize);
            Ok(())
        }
    }

    #[test]
    fn drops_lines_on_full_disk_and_recovers() {
        for (is_append_only, expected) in [(false, "a\nb\ne\n"), (true, "a\nb\ncc\ne\n")] {
            let disk = MockDisk { is_append_only, ..MockDisk::default() };
            let output = Box::new(disk.clone());
            let mut writer =
                SinkWriter { name: "s".to_owned(), output, dropped: 0, is_torn: false };
            disk.state.lock().unwrap().0 = 6;
            writer.write("a\n", 1);
            writer.write("b\ncccc\n", 2);
            writer.write("dddd\n", 1);
            assert_eq!(writer.dropped, 2);
            disk.state.lock().unwrap().0 = 100;
            writer.write("e\n", 1);
            assert_eq!((writer.dropped, &*disk.state.lock().unwrap().1), (0, expected.as_bytes()));
        }
    }

    #[test]
    fn removes_torn_line_on_open() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("audit.json");
        let file = config::LogFile {
            path: path.clone(),
            max_age: Duration::MAX,
            max_bytes: None,
            max_files: None,
            mode: 0o600,
        };
        let sink = AuditSink { name: "s".to_owned(), file };
        for (before, retained) in
            [("{}\n{\"created_", "{}\n"), ("{}\n", "{}\n"), ("{}", "{}\n"), ("notes", "notes\n")]
        {
            fs::write(&path, before).unwrap();
            SinkWriter::open(&sink).unwrap().write("[1]\n", 1);
            assert_eq!(fs::read_to_string(&path).unwrap(), format!("{retained}[1]\n"));
        }
    }
}
