//! The reasons for which a preview has no effect to tell, in words for a web page.

use codeco_protocol::api::codes;

use crate::failure::{ExitClass, Failure};

/// The end of a preview that has found no effect.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Obstacle {
    /// The action would be refused. The sentences give the reason and the next step.
    Refusal(String),
    /// The preview has failed, and the action may work all the same.
    Failure(Box<Failure>),
}

impl From<Failure> for Obstacle {
    fn from(failure: Failure) -> Self {
        let message = &failure.body.message;
        if failure.body.code == codes::APP_ELSEWHERE.as_str() {
            return Self::Refusal(
                "Only the application's home can change it, and the console cannot reach that member. Try again \
                 when it is back. If it will not return, an admin can have another member take the application over."
                    .to_owned(),
            );
        }
        if failure.class == ExitClass::NotFound {
            return Self::Refusal(format!(
                "This cannot be done: {message}. Reload the page to see what is there now."
            ));
        }
        if !matches!(failure.status, Some(400 | 403 | 409 | 422)) {
            return Self::Failure(Box::new(failure));
        }
        let next = failure.body.next.as_ref().map_or_default(|next| format!(" Next step: {next}."));
        Self::Refusal(format!("The fleet refuses this: {message}.{next}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_certain_refusal_is_told_as_one() {
        let answer = |status, code| Failure {
            status: Some(status),
            ..Failure::new(ExitClass::Error, code, "no").next("use `codeco context import`")
        };
        let elsewhere = Obstacle::from(answer(409, codes::APP_ELSEWHERE));
        assert!(matches!(&elsewhere, Obstacle::Refusal(text) if !text.contains("codeco")), "{elsewhere:?}");
        assert!(matches!(answer(409, codes::LINK_FULL).into(), Obstacle::Refusal(_)));
        assert!(matches!(Failure::not_found("app/shop").into(), Obstacle::Refusal(_)));
        assert!(matches!(answer(503, codes::HOME_UNAVAILABLE).into(), Obstacle::Failure(_)));
    }
}
