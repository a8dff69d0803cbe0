//! Tests of how the failure detector's verdicts become a presence.

use codeco_protocol::gossip::{Fact, FactKey};

use super::*;
use crate::clusters::tests::{node, views_of};

#[test]
fn presence_lists_the_own_cluster_and_nobody_is_alive_for_an_isolated_member() {
    let members = vec![
        (node(2, "east"), Liveness::Alive),
        (node(3, "east"), Liveness::Suspect),
        (node(4, "east"), Liveness::Left),
        (node(5, "west"), Liveness::Alive),
        // Its facts have not arrived, so it may be unable to idle.
        (node(6, "east"), Liveness::Alive),
    ];
    let views =
        views_of(members[..4].iter().map(|(member, _)| (member.clone(), (FactKey::Frugal, Fact::Frugal))));
    let observe = |is_cut_off| {
        let presence =
            Presence::observed(REST_INTERVAL, &node(1, "east"), members.clone(), &views, is_cut_off);
        [1, 2, 3, 4, 5, 6].map(|number| presence.of(id(number)))
    };
    let (own, silent, left) = (Some(Seen::Alive(0)), Some(Seen::Silent), Some(Seen::Left));
    assert_eq!(observe(false), [own, Some(Seen::Alive(1)), silent, left, None, None]);
    assert_eq!(observe(true), [own, silent, silent, left, None, silent]);
}

#[test]
fn digest_of_lives_changes_when_a_member_of_another_cluster_goes() {
    let views = views_of([(node(5, "west"), (FactKey::Frugal, Fact::Frugal))]);
    let lives = |liveness| {
        let members = vec![(node(5, "west"), liveness)];
        Presence::observed(REST_INTERVAL, &node(1, "east"), members, &views, false).lives().unwrap()
    };
    assert_ne!(lives(Liveness::Alive), lives(Liveness::Dead));
}
