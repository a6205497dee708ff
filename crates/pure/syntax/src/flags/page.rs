//! Help page formatting in Consul's layout.

/// Maximum line width, in columns.
const LINE_WIDTH: usize = 72;

/// Formats a flag as `-name=<hint>` (or `-name` without a hint), with its description below.
pub fn format_flag(name: &str, hint: &str, text: &str) -> String {
    let hint = if hint.is_empty() { String::new() } else { format!("=<{hint}>") };
    format!("\n  -{name}{hint}\n{}", wrap_paragraph(text, 5))
}

/// Wraps text at 72 columns, indenting each line and ending it with a newline.
pub fn wrap_paragraph(text: &str, indent: usize) -> String {
    let mut lines = String::new();
    let mut line = String::new();
    for word in text.split_whitespace() {
        if !line.is_empty() && indent + line.chars().count() + 1 + word.chars().count() > LINE_WIDTH
        {
            lines.push_str(&format!("{:indent$}{line}\n", ""));
            line.clear();
        }
        if !line.is_empty() {
            line.push(' ');
        }
        line.push_str(word);
    }
    lines.push_str(&format!("{:indent$}{line}\n", ""));
    lines
}

#[cfg(test)]
mod tests {
    use super::{format_flag, wrap_paragraph};

    #[test]
    fn prose_is_wrapped_at_72_columns() {
        let text = wrap_paragraph(&"word ".repeat(40), 5);
        assert!(text.lines().all(|line| line.len() <= 72 && line.starts_with("     word")));
        assert_eq!(text.split_whitespace().count(), 40);
    }

    #[test]
    fn entry_shows_value_placeholder() {
        assert_eq!(format_flag("node", "string", "A name."), "\n  -node=<string>\n     A name.\n");
        assert_eq!(format_flag("dev", "", "Try it."), "\n  -dev\n     Try it.\n");
    }
}
