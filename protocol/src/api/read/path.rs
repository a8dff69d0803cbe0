//! Paths of values within a document.

use std::fmt;
use std::rc::Rc;

/// Maximum length of a key in a displayed path.
const KEY_LEN_MAX: usize = 80;

/// One step of a path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Segment {
    /// A key of an object.
    Key(String),
    /// An index into a list.
    Index(usize),
}

/// A path from the root: `None` for the root itself, else the parent path and the last segment. Cheap to
/// clone, because paths share their prefixes.
#[derive(Debug, Clone, Default)]
pub(crate) struct Path(Option<Rc<(Path, Segment)>>);

impl Path {
    pub(crate) fn root() -> Self {
        Self(None)
    }

    pub(crate) fn join(&self, segment: Segment) -> Self {
        Self(Some(Rc::new((self.clone(), segment))))
    }

    pub(crate) fn key(&self, key: &str) -> Self {
        self.join(Segment::Key(key.to_owned()))
    }

    pub(crate) fn index(&self, index: usize) -> Self {
        self.join(Segment::Index(index))
    }

    /// Returns the segments, root first.
    pub(crate) fn segments(&self) -> Vec<Segment> {
        let mut segments = Vec::new();
        let mut current = self;
        while let Some(step) = &current.0 {
            segments.push(step.1.clone());
            current = &step.0;
        }
        segments.reverse();
        segments
    }
}

impl fmt::Display for Path {
    /// Formats as `spec.codecoapp-msspec[1].serviceName`. Keys with special characters appear as
    /// `labels["example.com/a"]`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, segment) in self.segments().iter().enumerate() {
            match segment {
                Segment::Index(index) => write!(f, "[{index}]")?,
                Segment::Key(key) => {
                    let is_plain = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
                    if !key.is_empty() && key.len() <= KEY_LEN_MAX && key.chars().all(is_plain) {
                        write!(f, "{}{key}", if i > 0 { "." } else { "" })?;
                    } else {
                        write!(f, "[{:?}]", key.chars().take(KEY_LEN_MAX).collect::<String>())?;
                    }
                }
            }
        }
        Ok(())
    }
}
