//! Compares a recorded message with this build's encoding of the same message.

use rmpv::Value;

/// Describes the first part of `recorded` that is missing or different in `current`. Additional
/// fields are allowed, because a release skips those that it does not know.
pub(crate) fn first_loss(recorded: &Value, current: &Value) -> Option<String> {
    match (recorded, current) {
        (Value::Map(recorded), Value::Map(current)) => recorded.iter().find_map(|(key, value)| {
            let loss = match current.iter().find(|(other, _)| other == key) {
                Some((_, other)) => first_loss(value, other)?,
                None => " is missing".to_owned(),
            };
            Some(format!(".{}{loss}", key.to_string().trim_matches('"')))
        }),
        (Value::Array(recorded), Value::Array(current)) if recorded.len() == current.len() => {
            recorded.iter().zip(current).enumerate().find_map(|(index, (recorded, current))| {
                first_loss(recorded, current).map(|loss| format!("[{index}]{loss}"))
            })
        }
        _ => (recorded != current).then(|| format!(" was {recorded} and is {current}")),
    }
}
