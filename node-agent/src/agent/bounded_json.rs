//! Lists in JSON that fit into the answer to an inspection request.

const RESPONSE_MAX: usize = 900 << 10;

/// The end of a list that holds the newest items, and is kept when truncating.
#[derive(Clone, Copy)]
pub(super) enum Keep {
    First,
    Last,
}

/// Serializes as many of `items` as fit. The others cost nothing, because leases wait for this thread.
pub(super) fn json<T: serde::Serialize>(items: &[T], keep: Keep) -> Result<Vec<u8>, String> {
    let mut encoded = items.iter().map(serde_json::to_vec);
    let mut kept = Vec::new();
    let mut len = "[]".len();
    while let Some(item) = match keep {
        Keep::First => encoded.next(),
        Keep::Last => encoded.next_back(),
    } {
        let item = item.map_err(|error| error.to_string())?;
        len += item.len() + ",".len();
        if len > RESPONSE_MAX {
            break;
        }
        kept.push(item);
    }
    if matches!(keep, Keep::Last) {
        kept.reverse();
    }
    Ok([b"[", kept.join(&b',').as_slice(), b"]"].concat())
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// A number with a tenth of an answer behind it, and the count of all serializations.
    struct Large<'a>(u32, &'a Cell<u32>);

    impl serde::Serialize for Large<'_> {
        fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            self.1.set(self.1.get() + 1);
            (self.0, "x".repeat(RESPONSE_MAX / 10)).serialize(serializer)
        }
    }

    #[test]
    fn long_list_keeps_one_end_in_order_and_serializes_little_more() {
        for (keep, expected) in [(Keep::First, 0..9), (Keep::Last, 91..100)] {
            let count = Cell::new(0);
            let items: Vec<_> = (0..100).map(|number| Large(number, &count)).collect();
            let kept: Vec<(u32, String)> = serde_json::from_slice(&json(&items, keep).unwrap()).unwrap();
            assert!(kept.iter().map(|(number, _)| *number).eq(expected));
            assert_eq!(count.get(), 10);
        }
        assert_eq!(json::<u32>(&[], Keep::First).unwrap(), b"[]");
    }
}
