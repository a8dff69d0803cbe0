//! Tests of the delivery of in-place updates to leaders.

use codeco_protocol::extension::Extensions;
use codeco_protocol::in_place::{InPlaceDigest, InPlaceVersion};
use codeco_protocol::objects::{Carried, Digest, Need, ObjectName};

use super::*;
use crate::home::validation::NUMBER_MAX;

fn with_secret(content: &[u8]) -> AppSpec {
    let mut spec = app(1, 100);
    let secret =
        Carried { object: ObjectName::secret("tls"), digest: Digest::of(content), need: Need::Listed };
    spec.services[0].spec.set_carried(&[secret]).unwrap();
    spec
}

/// Delivers the east's report of a ready replica of generation 1.
fn report(fixture: &mut Fixture, fields: Extensions) {
    let (term, mandate, replica) = (term(1, EAST), MandateId(1), replica(0));
    let (node, token) = (NodeName::new("n").unwrap(), Token { term, mandate, ..Token::default() });
    let (run, number, (leaving, uplink)) = (RunPhase::Ready, next_report_number(), Default::default());
    let report =
        M::Accepted { term, mandate, replica, generation: 1, node, token, run, leaving, number, uplink };
    fixture.receive(EAST, report.with_fields(fields));
}

/// Lets time pass, and returns the specification and the digest in the offer that is then sent.
fn offer_after(fixture: &mut Fixture, seconds: u64) -> Option<(WorkloadSpec, Option<InPlaceDigest>)> {
    fixture.advance(Micros::from_secs(seconds)).into_iter().find_map(|(_, message)| {
        match message.into_parts() {
            (M::Offer { spec, .. }, fields) => Some((spec, fields.get().unwrap())),
            _ => None,
        }
    })
}

#[test]
fn in_place_update_keeps_the_generation_and_is_repeated_three_times_unless_confirmed() {
    let mut fixture = Fixture::placed(1);
    for (generation, content, is_confirmed, repeats) in [(2, b"a", false, 3), (3, b"b", true, 0)] {
        fixture.apply(with_secret(content));
        let (spec, _) = offer_after(&mut fixture, 1).unwrap();
        let version = InPlaceVersion { epoch: 1, generation };
        assert_eq!((spec.generation, spec.in_place_version()), (1, Some(version)));
        let repeated = (0..5).filter(|_| {
            report(&mut fixture, if is_confirmed { Extensions::of(&version) } else { Extensions::NONE });
            offer_after(&mut fixture, 1).is_some()
        });
        assert_eq!(repeated.count(), repeats);
    }
}

#[test]
fn poll_omits_the_in_place_parts_only_if_the_same_leader_has_just_reported_their_digest() {
    let mut fixture = Fixture::placed(1);
    fixture.apply(with_secret(b"a"));
    let parts = offer_after(&mut fixture, 1).unwrap().0.in_place_parts();
    let (current, outdated) = (parts.digest(), with_secret(b"b").services[0].spec.in_place_parts().digest());
    for (reported, term, is_omitted) in
        [(&current, 1, true), (&None, 1, false), (&outdated, 1, false), (&current, 2, false)]
    {
        fixture.terms.insert(EAST, term);
        fixture.feed_clusters();
        if let Some(digest) = reported {
            report(&mut fixture, Extensions::of(digest));
        }
        let (spec, digest) = offer_after(&mut fixture, 11).unwrap();
        let expected = if is_omitted { (None, current.clone()) } else { (current.clone(), None) };
        assert_eq!((spec.in_place_parts().digest(), digest), expected);
    }
}

#[test]
fn next_apply_exceeds_a_plausible_in_place_version_that_only_a_leader_knows() {
    for (epoch, generation, next) in [(1, 7, Some(8)), (2, 7, None), (1, NUMBER_MAX, None)] {
        let mut fixture = Fixture::placed(1);
        report(&mut fixture, Extensions::of(&InPlaceVersion { epoch, generation }));
        fixture.apply(app(1, 100));
        let version = fixture.home.app(AppUid(1)).unwrap().spec.in_place_version();
        assert_eq!(version.map(|it| it.generation), next, "{epoch}, {generation}");
    }
}

#[test]
fn frequent_reports_do_not_put_off_the_poll_of_a_leader_that_lacks_an_update() {
    let mut fixture = Fixture::placed(1);
    fixture.apply(with_secret(b"a"));
    let mut offers_in = |seconds| {
        let offers = (0..seconds).filter(|_| {
            report(&mut fixture, Extensions::NONE);
            offer_after(&mut fixture, 1).is_some()
        });
        offers.count()
    };
    offers_in(5);
    assert_eq!(offers_in(30), 3);
}
