//! Assembles a minimal Proxy-Wasm module, so that the tests need no compiler for it.

const I32: u8 = 0x7f;
const I32_CONST: u8 = 0x41;
const I32_EQZ: u8 = 0x45;
const I32_MUL: u8 = 0x6c;
const CALL: u8 = 0x10;
const IF: u8 = 0x04;
const NO_RESULT: u8 = 0x40;
const RETURN: u8 = 0x0f;
const END: u8 = 0x0b;

/// Returns a plugin that answers 403 to a request with `x-deny`, and adds `x-wasm: wasm` to others.
/// All its lengths and constants fit one byte, so it is ASCII, and an `HttpBackend` can serve it.
pub(super) fn module() -> String {
    let signature = |(parameters, results): (usize, usize)| {
        [vec![0x60], sized(&vec![I32; parameters]), sized(&vec![I32; results])].concat()
    };
    let import = |(name, signature): (&str, u8)| {
        [sized(b"env"), sized(name.as_bytes()), vec![0, signature]].concat()
    };
    let export =
        |(name, kind, index): (&str, u8, u8)| [sized(name.as_bytes()), vec![kind, index]].concat();
    let body = |code: Vec<u8>| sized(&[vec![0], code, vec![END]].concat());
    let imports = [
        ("proxy_get_header_map_value", 0),
        ("proxy_add_header_map_value", 0),
        ("proxy_send_local_response", 1),
    ];
    let exports = [
        ("memory", 2, 0),
        ("proxy_abi_version_0_2_1", 0, 3),
        ("malloc", 0, 4),
        ("proxy_on_request_headers", 0, 5),
        ("proxy_on_context_create", 0, 6),
    ];
    // The arguments are offsets and lengths in the data section.
    let on_request = [
        call(0, &[0, 6, 6, 16, 20]),
        vec![I32_EQZ, IF, NO_RESULT, I32_CONST, 13, I32_CONST, 31, I32_MUL],
        call(2, &[0; 7]),
        vec![I32_CONST, 1, RETURN, END],
        call(1, &[0, 0, 6, 2, 4]),
    ];
    let sections = [
        b"\0asm\x01\0\0\0".to_vec(),
        section(1, &[(5, 1), (8, 1), (0, 0), (1, 1), (3, 1), (2, 0)].map(signature)),
        section(2, &imports.map(import)),
        section(3, &[2, 3, 4, 5].map(|signature| vec![signature])),
        section(5, &[vec![0, 1]]),
        section(7, &exports.map(export)),
        section(10, &[vec![], vec![I32_CONST, 32], on_request.concat(), vec![]].map(body)),
        section(11, &[[vec![0, I32_CONST, 0, END], sized(b"x-wasmx-deny")].concat()]),
    ];
    String::from_utf8(sections.concat()).unwrap()
}

fn call(function: u8, arguments: &[u8]) -> Vec<u8> {
    arguments.iter().flat_map(|argument| [I32_CONST, *argument]).chain([CALL, function]).collect()
}

fn section(id: u8, items: &[Vec<u8>]) -> Vec<u8> {
    let count = u8::try_from(items.len()).unwrap();
    [vec![id], sized(&[vec![count], items.concat()].concat())].concat()
}

fn sized(bytes: &[u8]) -> Vec<u8> {
    [vec![u8::try_from(bytes.len()).unwrap()], bytes.to_vec()].concat()
}
