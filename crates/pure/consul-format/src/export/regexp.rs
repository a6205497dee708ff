//! Recognizes the regular expressions that every release of Go compiles. Proconsul accepts more,
//! and Consul compiles the templates of prepared queries while it restores them.

use regex_syntax::ast::{
    AssertionKind, Ast, ClassSet, ClassSetItem, Flag, Flags, FlagsItemKind, GroupKind,
    HexLiteralKind, Literal, LiteralKind, RepetitionKind, RepetitionRange, parse::Parser,
};

/// Go's limit on the product of nested repetition counts.
const MAX_REPEATS: u32 = 1_000;

/// Returns `true` if every release of Go is certain to compile `pattern`. Unicode classes do not
/// qualify, because their names depend on the release.
pub(super) fn is_portable(pattern: &str) -> bool {
    Parser::new().parse(pattern).is_ok_and(|ast| is_portable_node(&ast, MAX_REPEATS))
}

fn is_portable_node(ast: &Ast, repeats: u32) -> bool {
    match ast {
        Ast::Empty(_) | Ast::Dot(_) | Ast::ClassPerl(_) => true,
        Ast::ClassUnicode(_) => false,
        Ast::Flags(set) => are_portable_flags(&set.flags),
        Ast::Literal(literal) => is_portable_literal(literal),
        Ast::Assertion(assertion) => matches!(
            assertion.kind,
            AssertionKind::StartLine
                | AssertionKind::EndLine
                | AssertionKind::StartText
                | AssertionKind::EndText
                | AssertionKind::WordBoundary
                | AssertionKind::NotWordBoundary
        ),
        Ast::ClassBracketed(class) => {
            matches!(&class.kind, ClassSet::Item(item) if is_portable_item(item))
        }
        Ast::Repetition(repetition) => {
            let count = match repetition.op.kind {
                RepetitionKind::Range(
                    RepetitionRange::Exactly(count)
                    | RepetitionRange::AtLeast(count)
                    | RepetitionRange::Bounded(_, count),
                ) => count.max(1),
                _ => 1,
            };
            count <= repeats
                && !matches!(*repetition.ast, Ast::Repetition(_))
                && is_portable_node(&repetition.ast, repeats / count)
        }
        Ast::Group(group) => {
            let has_portable_start = match &group.kind {
                GroupKind::CaptureIndex(_) => true,
                GroupKind::CaptureName { starts_with_p, name } => {
                    *starts_with_p
                        && name.name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
                }
                GroupKind::NonCapturing(flags) => are_portable_flags(flags),
            };
            has_portable_start && is_portable_node(&group.ast, repeats)
        }
        Ast::Alternation(list) => list.asts.iter().all(|ast| is_portable_node(ast, repeats)),
        Ast::Concat(list) => list.asts.iter().all(|ast| is_portable_node(ast, repeats)),
    }
}

fn is_portable_item(item: &ClassSetItem) -> bool {
    match item {
        ClassSetItem::Ascii(_) | ClassSetItem::Perl(_) => true,
        ClassSetItem::Literal(literal) => is_portable_literal(literal),
        ClassSetItem::Range(range) => {
            is_portable_literal(&range.start) && is_portable_literal(&range.end)
        }
        ClassSetItem::Union(union) => union.items.iter().all(is_portable_item),
        ClassSetItem::Empty(_) | ClassSetItem::Unicode(_) | ClassSetItem::Bracketed(_) => false,
    }
}

fn is_portable_literal(literal: &Literal) -> bool {
    match &literal.kind {
        LiteralKind::HexFixed(kind) | LiteralKind::HexBrace(kind) => *kind == HexLiteralKind::X,
        _ => true,
    }
}

fn are_portable_flags(flags: &Flags) -> bool {
    flags.items.iter().all(|item| {
        !matches!(
            item.kind,
            FlagsItemKind::Flag(Flag::Unicode | Flag::CRLF | Flag::IgnoreWhitespace)
        )
    })
}

#[cfg(test)]
mod tests {
    use super::is_portable;

    #[test]
    fn accepts_only_what_go_compiles() {
        for pattern in ["", r"^geo-db-(.*?)-([^\-]+?)$", r"(?i)(?P<n>[a-z\d]{1,63})\.x|\x41"] {
            assert!(is_portable(pattern), "{pattern}");
        }
        for pattern in
            ["(?x)a", "a{1001}", "(a{40}){40}", "a**", r"\p{Emoji}", r"[\U00000041]", "(?<n>a)"]
        {
            assert!(!is_portable(pattern), "{pattern}");
        }
    }
}
