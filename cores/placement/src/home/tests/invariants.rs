//! Tests of the debug assertions, on which the simulator relies to notice an unsafe decision.

use std::panic::{AssertUnwindSafe, catch_unwind};

use super::inquiry::{EPOCH, applied_as, assigned, backup_of, created, lost, returned, stored};
use super::*;

#[test]
fn record_that_breaks_an_invariant_panics() {
    let offered = HomeRecord::Offered { replica: replica(0), mandate: MandateId(1), term: term(1, EAST) };
    let journal = [applied_as(app(1, 100), EPOCH, 3), assigned(1, EAST), offered.clone(), stored(2, EPOCH)];
    let records = backup_of(created());
    for record in [
        assigned(2, WEST),
        returned(1),
        offered,
        lost(2),
        applied_as(app(1, 100), EPOCH, 2),
        HomeRecord::Adopted { app: AppUid(2), epoch: EPOCH, former: WEST, records },
        stored(2, EPOCH),
        HomeRecord::Removed { app: AppUid(1) },
    ] {
        let mut home = Home::recover(HomeConfig::new(HOME, 1), &journal);
        let outcome = catch_unwind(AssertUnwindSafe(|| home.record(record.clone(), &mut vec![])));
        assert!(outcome.is_err(), "{record:?}");
    }
}

#[test]
#[should_panic(expected = "a recalled mandate is not offered")]
fn offer_of_a_recalled_assignment_panics() {
    let mut fixture = Fixture::new();
    let asked = fixture.apply(app(1, 100));
    let (_, offer) = fixture.answer_bids(&asked, EAST).remove(0);
    fixture.delete();
    fixture.home.check_offer(&offer);
}
