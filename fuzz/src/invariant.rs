//! Invariants and input helpers shared by the targets.

/// Constant term of the output size limit, in bytes. Each input byte raises the limit by
/// `MAX_EXPANSION` bytes, to allow for escaping.
const FIXED_OVERHEAD: usize = 1_024;
const MAX_EXPANSION: usize = 16;

/// Asserts that an error is a single non-empty line of bounded length.
pub(crate) fn assert_one_line(error: &str, input: &[u8]) {
    assert!(!error.is_empty(), "empty error message");
    assert!(!error.contains(['\n', '\r']), "multi-line error message: {error:?}");
    assert_bounded("an error", error.len(), input);
}

/// Asserts that the output size `length` is at most linear in the size of `input`.
pub(crate) fn assert_bounded(description: &str, length: usize, input: &[u8]) {
    let max_len = FIXED_OVERHEAD + MAX_EXPANSION * input.len();
    assert!(
        length <= max_len,
        "{description} of {length} bytes for an input of {} bytes",
        input.len()
    );
}

/// Returns the input as text if it is valid UTF-8.
pub(crate) fn as_utf8(data: &[u8]) -> Option<&str> {
    std::str::from_utf8(data).ok()
}

/// Selects one of `choices` by the first byte and returns it with the remaining input.
pub(crate) fn select_by_first_byte<'d, T: Copy>(
    data: &'d [u8],
    choices: &[T],
) -> Option<(T, &'d [u8])> {
    let (first, rest) = data.split_first()?;
    let choice = choices.get(usize::from(*first) % choices.len())?;
    Some((*choice, rest))
}
