//! The error of a change of several applications that has stopped halfway.

use codeco_protocol::api::ErrorBody;

/// Maximum number of changed applications that the error names.
const NAMED_MAX: usize = 8;
/// The words with which errors of all versions say that their own request has had no effect.
const NO_EFFECT: [&str; 2] = ["nothing was changed", "nothing was applied"];

/// Makes the error of the application `names[failed]` true for a change of all `names`, which went in this order.
/// `verb` is what was done to those before it, such as `applied`.
pub fn note_partial_change(error: &mut ErrorBody, verb: &str, names: &[String], failed: usize) {
    let Some(name) = names.get(failed).filter(|_| failed > 0) else { return };
    for text in [&mut error.message].into_iter().chain(&mut error.next) {
        for words in NO_EFFECT {
            *text = text.replace(words, &format!("{name} was not changed"));
        }
    }
    let mut done = names[..failed.min(NAMED_MAX)].join(", ");
    if failed > NAMED_MAX {
        done += ", …";
    }
    let untried = match names.len() - failed - 1 {
        0 => String::new(),
        count => format!(", and the {count} after it not tried"),
    };
    error.message = format!(
        "only the first {failed} of {} applications were {verb} ({done}); {name} failed{untried}: {}",
        names.len(),
        error.message
    );
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fleet::ApiError;

    #[test]
    fn error_says_what_was_done_before_it() {
        let names = ["app/a", "app/b", "app/c"].map(str::to_owned);
        let plain = ApiError::invalid("no").next("ask; nothing was changed").body;
        let failing_at = |failed| {
            let mut error = plain.clone();
            note_partial_change(&mut error, "applied", &names, failed);
            error
        };
        assert_eq!(failing_at(0), plain);
        assert_eq!(
            failing_at(1).message,
            "only the first 1 of 3 applications were applied (app/a); app/b failed, and the 1 after it not tried: no"
        );
        assert_eq!(failing_at(2).next.unwrap(), "ask; app/c was not changed");
    }
}
