//! Bounds the nesting of YAML's brackets before the parser sees them, because its time grows with their square.
//!
//! Only a parser knows whether a bracket opens a collection or is text, as in the annotation that kubectl writes. So
//! every bracket is taken to open one, and all these readings are followed at once. Within a collection the rules are
//! few; they are those of libyaml's scanner.c.

use super::tree::LINE_BREAKS;

/// A position within a collection in brackets.
#[derive(Clone, Copy)]
enum Place {
    BetweenTokens,
    Plain,
    PlainAfterBlank,
    PlainAfterColon,
    SingleQuoted,
    DoubleQuoted,
    Escaped,
    Comment,
    Anchor,
    /// A tag may hold brackets and quotes.
    Tag,
}

const PLACES: [Place; 10] = [
    Place::BetweenTokens,
    Place::Plain,
    Place::PlainAfterBlank,
    Place::PlainAfterColon,
    Place::SingleQuoted,
    Place::DoubleQuoted,
    Place::Escaped,
    Place::Comment,
    Place::Anchor,
    Place::Tag,
];

impl Place {
    /// Returns the place after `c`, and the number of brackets that are open then.
    fn after(self, c: char, depth: usize) -> (Self, usize) {
        let is_break = LINE_BREAKS.contains(&c);
        let is_blank = is_break || c == ' ' || c == '\t';
        let place = match (self, c) {
            (Self::SingleQuoted, '\'') | (Self::DoubleQuoted, '"') => Self::BetweenTokens,
            (Self::DoubleQuoted, '\\') => Self::Escaped,
            (Self::Escaped, _) => Self::DoubleQuoted,
            (Self::Comment, _) if is_break => Self::BetweenTokens,
            (Self::Tag, _) if is_blank => Self::BetweenTokens,
            (Self::SingleQuoted | Self::DoubleQuoted | Self::Comment | Self::Tag, _) => self,
            (_, '[' | '{') => return (Self::BetweenTokens, depth + 1),
            (_, ']' | '}') => return (Self::BetweenTokens, depth - 1),
            (_, ',') => Self::BetweenTokens,
            (Self::Anchor, _) if c.is_ascii_alphanumeric() || c == '-' || c == '_' => self,
            (Self::BetweenTokens | Self::Anchor, _) => match c {
                '\'' => Self::SingleQuoted,
                '"' => Self::DoubleQuoted,
                '#' => Self::Comment,
                '&' | '*' => Self::Anchor,
                '!' => Self::Tag,
                _ if is_blank || c == ':' || c == '?' => Self::BetweenTokens,
                _ => Self::Plain,
            },
            (Self::PlainAfterColon, _) if is_blank => Self::BetweenTokens,
            (Self::PlainAfterBlank, '#') => Self::Comment,
            (_, ':') => Self::PlainAfterColon,
            _ if is_blank => Self::PlainAfterBlank,
            _ => Self::Plain,
        };
        (place, depth)
    }
}

/// Returns an upper bound of the number of brackets that are open at once.
pub(super) fn open_at_once(text: &str) -> usize {
    // The deepest reading for each place; zero if none is there.
    let mut depths = [0_usize; PLACES.len()];
    let mut deepest = 0_usize;
    for c in text.chars() {
        let mut next = [0_usize; PLACES.len()];
        let mut reach =
            |(place, depth): (Place, usize)| next[place as usize] = next[place as usize].max(depth);
        if c == '[' || c == '{' {
            reach((Place::BetweenTokens, 1));
        }
        for (place, depth) in PLACES.into_iter().zip(depths).filter(|(_, depth)| *depth > 0) {
            reach(place.after(c, depth));
            // A comma may end a tag, and a byte-order mark is skipped at the start of a line.
            if matches!((place, c), (Place::Tag, ',') | (Place::BetweenTokens, '\u{feff}')) {
                reach((Place::BetweenTokens, depth));
            }
        }
        depths = next;
        deepest = deepest.max(depths[Place::BetweenTokens as usize]);
    }
    deepest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn closed_brackets_do_not_add_up() {
        for line in ["- |\n  {\"a\":[{\"b\":\"it's\"}]}\n", "- {a: [it's, {}]} # b\n", "- f:a: {}\n"] {
            assert!(open_at_once(&line.repeat(100)) <= 3, "{line}");
        }
    }

    #[test]
    fn bracket_that_is_only_text_closes_nothing() {
        for level in [
            "[",
            "[\"]\",",
            "[']',",
            "[\"\\\"]\",",
            "[ #]\n",
            "[a #]\r,",
            "[!<]> a,",
            "[&a \"]\",",
            "{a: ']',b: ",
        ] {
            assert!(open_at_once(&level.repeat(100)) >= 100, "{level}");
        }
    }
}
