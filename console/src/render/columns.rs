//! Text measured in the columns of a terminal: a Chinese character takes two, and a combining mark none.

use unicode_width::UnicodeWidthStr as _;

/// Returns the number of columns that `text` takes.
pub(crate) fn width(text: &str) -> usize {
    text.width()
}

/// Pads `text` with spaces, or cuts it with an ellipsis, to take exactly `columns`.
pub(crate) fn fitted(text: &str, columns: usize) -> String {
    let mut fitted = text.to_owned();
    if width(text) > columns {
        // Prefixes are measured whole, because joined characters are narrower than their sum.
        let prefixes = text.char_indices().map(|(end, _)| &text[..end]);
        let kept = prefixes.take_while(|prefix| width(prefix) < columns).last();
        fitted = kept.map_or_default(|kept| format!("{kept}…"));
    }
    let padding = columns.saturating_sub(width(&fitted));
    fitted + &" ".repeat(padding)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_fitted_without_splitting_a_wide_character_or_dropping_a_mark() {
        for (text, columns, expected) in [
            ("node", 4, "node"),
            ("nodes", 4, "nod…"),
            ("東京", 5, "東京 "),
            ("東京都", 5, "東京…"),
            ("東京都", 4, "東… "),
            ("e\u{301}", 2, "e\u{301} "),
            ("e\u{301}te", 2, "e\u{301}…"),
            ("node", 0, ""),
        ] {
            assert_eq!(fitted(text, columns), expected);
        }
    }
}
