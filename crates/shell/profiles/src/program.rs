//! Unwind tables and symbols of the ELF objects mapped into a process.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, Cursor, Read, Seek},
    ops::Range,
    os::unix::fs::FileExt,
};

use elf::{
    ElfStream, abi, endian::NativeEndian, parse::ParseError, segment::ProgramHeader,
    string_table::StringTable,
};
use framehop::{ExplicitModuleSectionInfo, Module};

/// Mapping name of the kernel's virtual dynamic shared object.
const VDSO: &str = "[vdso]";

/// The unwind tables of one ELF object.
pub(crate) type UnwindTables = Module<Vec<u8>>;

/// One file-backed memory mapping.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Mapping {
    range: Range<u64>,
    offset: u64,
    is_executable: bool,
}

/// A loaded executable or shared library.
pub(crate) struct ElfObject {
    /// File name, without the directory.
    name: String,
    range: Range<u64>,
    /// Load bias: the runtime address minus the address in the file.
    bias: u64,
    functions: SymbolTable,
}

/// The function symbols of an ELF file.
#[derive(Default)]
struct SymbolTable {
    /// `(start, end, name offset)` of each function, sorted by address in the file.
    ranges: Vec<(u64, u64, u32)>,
    /// The raw ELF string table. Names are decoded on demand, because there are hundreds of
    /// thousands of them.
    names: Vec<u8>,
}

impl ElfObject {
    /// Loads the ELF objects with executable mappings in a process, and their unwind tables. Skips
    /// unreadable objects.
    pub(crate) fn load_all(process: u32, memory: &File) -> io::Result<Vec<(Self, UnwindTables)>> {
        let maps = fs::read_to_string(format!("/proc/{process}/maps"))?;
        let mut files: BTreeMap<&str, Vec<Mapping>> = BTreeMap::new();
        for (path, mapped) in maps.lines().filter_map(parse_maps_line) {
            files.entry(path).or_default().push(mapped);
        }
        let exe_path = fs::read_link(format!("/proc/{process}/exe")).unwrap_or_default();
        let with_code =
            |(_, mapped): &(_, Vec<Mapping>)| mapped.iter().any(|part| part.is_executable);
        let programs = files.into_iter().filter(with_code).filter_map(|(path, mapped)| {
            if path == VDSO {
                let range = &mapped.first()?.range;
                let mut bytes = vec![0; usize::try_from(range.end - range.start).ok()?];
                memory.read_exact_at(&mut bytes, range.start).ok()?;
                return Self::read(path, &mapped, Cursor::new(bytes)).ok()?;
            }
            // Open the executable through `/proc`, because it may have been replaced on disk since
            // startup.
            let is_exe = exe_path.to_str() == Some(path);
            let open = if is_exe { format!("/proc/{process}/exe") } else { path.to_owned() };
            Self::read(path, &mapped, File::open(open).ok()?).ok()?
        });
        Ok(programs.collect())
    }

    /// Parses a mapped ELF file. Returns `None` if it has no executable mapping, or no segment
    /// matches that mapping.
    fn read(
        path: &str,
        mapped: &[Mapping],
        file: impl Read + Seek,
    ) -> Result<Option<(Self, UnwindTables)>, ParseError> {
        let Some(code) = mapped.iter().find(|mapped| mapped.is_executable) else { return Ok(None) };
        let mut elf = ElfStream::<NativeEndian, _>::open_stream(file)?;
        let Some(bias) = elf.segments().iter().find_map(|segment| load_bias(segment, code)) else {
            return Ok(None);
        };
        let (start, end) =
            mapped.iter().fold((u64::MAX, 0), |(start, end), Mapping { range, .. }| {
                (start.min(range.start), end.max(range.end))
            });
        let name = path.rsplit('/').next().unwrap_or(path).to_owned();
        let text = Section::read(&mut elf, ".text", false)?;
        let frames = Section::read(&mut elf, ".eh_frame", true)?;
        let index = Section::read(&mut elf, ".eh_frame_hdr", true)?;
        let tables = ExplicitModuleSectionInfo {
            text_svma: text.range,
            eh_frame_svma: frames.range,
            eh_frame: frames.bytes,
            eh_frame_hdr_svma: index.range,
            eh_frame_hdr: index.bytes,
            ..ExplicitModuleSectionInfo::default()
        };
        let module = Module::new(name.clone(), start..end, bias, tables);
        let functions = SymbolTable::read(&mut elf)?;
        Ok(Some((Self { name, range: start..end, bias, functions }, module)))
    }

    /// Returns the function name at `address`, or `file+offset` if there is no symbol. Returns
    /// `None` if the address is outside this object.
    pub(crate) fn function_name(&self, address: u64) -> Option<String> {
        self.range.contains(&address).then_some(())?;
        let file_address = address.wrapping_sub(self.bias);
        Some(match self.functions.lookup(file_address) {
            Some(name) => format!("{:#}", rustc_demangle::demangle(name)),
            None => format!("{}+{file_address:#x}", self.name),
        })
    }
}

impl SymbolTable {
    /// Reads the symbol table, falling back to the dynamic symbols of a stripped file.
    fn read<R: Read + Seek>(elf: &mut ElfStream<NativeEndian, R>) -> Result<Self, ParseError> {
        let section_of_type =
            |kind| elf.section_headers().iter().find(|header| header.sh_type == kind);
        let Some(table) =
            section_of_type(abi::SHT_SYMTAB).or_else(|| section_of_type(abi::SHT_DYNSYM))
        else {
            return Ok(Self::default());
        };
        let names = elf.section_headers().get(table.sh_link as usize).copied();
        let is_full_table = table.sh_type == abi::SHT_SYMTAB;
        let symbols = if is_full_table { elf.symbol_table()? } else { elf.dynamic_symbol_table()? };
        let symbols = symbols.into_iter().flat_map(|(symbols, _)| symbols.iter());
        let functions = symbols.filter(|symbol| {
            symbol.st_symtype() == abi::STT_FUNC && !symbol.is_undefined() && symbol.st_size > 0
        });
        let mut ranges: Vec<_> = functions
            .map(|it| (it.st_value, it.st_value.saturating_add(it.st_size), it.st_name))
            .collect();
        ranges.sort_unstable();
        let names = names.map(|names| elf.section_data(&names)).transpose()?;
        Ok(Self { ranges, names: names.map(|(bytes, _)| bytes.to_vec()).unwrap_or_default() })
    }

    fn lookup(&self, file_address: u64) -> Option<&str> {
        let next = self.ranges.partition_point(|(start, ..)| *start <= file_address);
        let (_, end, name) = self.ranges.get(next.checked_sub(1)?)?;
        let names = StringTable::new(&self.names);
        if file_address < *end { names.get(*name as usize).ok() } else { None }
    }
}

/// Parses a line of `/proc/PID/maps`: `55e4c8a00000-55e4c8b00000 r-xp 00002000 fd:01 1234
/// /usr/bin/consul`.
fn parse_maps_line(line: &str) -> Option<(&str, Mapping)> {
    let mut words = line.split_whitespace();
    let (start, end) = words.next()?.split_once('-')?;
    let (permissions, offset) = (words.next()?, words.next()?);
    let hex = |text| u64::from_str_radix(text, 16).ok();
    let range = hex(start)?..hex(end)?;
    let is_executable = permissions.contains('x');
    let path = words.nth(2).and_then(|first| line.find(first).map(|range| &line[range..]))?;
    Some((path, Mapping { range, offset: hex(offset)?, is_executable }))
}

/// Computes the load bias, or returns `None` unless `segment` is the executable segment that backs
/// `mapped`.
fn load_bias(segment: &ProgramHeader, mapped: &Mapping) -> Option<u64> {
    let is_executable = segment.p_type == abi::PT_LOAD && segment.p_flags & abi::PF_X != 0;
    let segment_end = segment.p_offset + segment.p_filesz;
    let is_mapped = mapped.offset <= segment.p_offset && mapped.offset < segment_end;
    let distance = segment.p_offset.wrapping_sub(mapped.offset);
    (is_executable && is_mapped)
        .then(|| mapped.range.start.wrapping_add(distance).wrapping_sub(segment.p_vaddr))
}

/// An ELF section's address range and contents. Both are `None` if the file has no such section.
#[derive(Default)]
struct Section {
    /// Virtual address range in the ELF file, without the load bias.
    range: Option<Range<u64>>,
    bytes: Option<Vec<u8>>,
}

impl Section {
    fn read<R: Read + Seek>(
        elf: &mut ElfStream<NativeEndian, R>,
        name: &str,
        with_bytes: bool,
    ) -> Result<Self, ParseError> {
        let Some(header) = elf.section_header_by_name(name)?.copied() else {
            return Ok(Self::default());
        };
        let bytes = if with_bytes { Some(elf.section_data(&header)?.0.to_vec()) } else { None };
        let end = header.sh_addr.saturating_add(header.sh_size);
        Ok(Self { range: Some(header.sh_addr..end), bytes })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_of_maps_are_read() {
        let line = "7f00-7fff r-xp 00002000 fd:01 1234    /a folder/consul (deleted)";
        let mapped = Mapping { range: 0x7f00..0x7fff, offset: 0x2000, is_executable: true };
        assert_eq!(parse_maps_line(line), Some(("/a folder/consul (deleted)", mapped)));
        assert_eq!(
            parse_maps_line("7f00-7fff rw-p 00000000 00:00 0 "),
            None,
            "anonymous mappings are skipped"
        );
        assert_eq!(parse_maps_line("x"), None);
    }

    #[test]
    fn symbolizes_function_in_this_process() {
        let pid = std::process::id();
        let memory = File::open("/proc/self/mem").unwrap();
        let programs = ElfObject::load_all(pid, &memory).unwrap();
        let address = lines_of_maps_are_read as fn() as usize as u64;
        let found = programs.iter().find_map(|(program, _)| program.function_name(address));
        let found = found.unwrap();
        assert!(found.ends_with("program::tests::lines_of_maps_are_read"), "{found}");
    }
}
