//! Scores with learned usage.

use codeco_protocol::usage::{HourOfWeek, Use};

use super::terms::totals;
use super::*;
use crate::ranking::delay::Delay;
use crate::ranking::score::{Partner, rank_nodes};
use crate::ranking::usage::{ExpectedPeak, PART};

fn amount(millicores: u64, bytes: u64) -> Use {
    Use::of(&size(millicores, bytes))
}

/// Gives `site` an expected peak, which includes the replica's own 200 millicores and 100 bytes.
fn with_peak(mut site: Site, peak: Use) -> Site {
    site.usage.expected = Some(ExpectedPeak { peak, hour: HourOfWeek(0), own: amount(200, 100) });
    site
}

#[test]
fn reservation_is_excess_only_beyond_the_safe_share_and_the_expected_peak() {
    let wanted = size(250, 550);
    assert_close(&busy_site().excess_promise(&wanted), &[0.0, 0.0]);
    assert_close(&with_peak(busy_site(), amount(600, 300)).excess_promise(&wanted), &[150.0, 150.0]);
    assert_close(&with_peak(busy_site(), amount(900, 990)).excess_promise(&wanted), &[50.0, 0.0]);

    let mut overcommitted = with_peak(busy_site(), amount(600, 300));
    overcommitted.usage.promise = Some(amount(120, 100));
    assert_close(&overcommitted.excess_promise(&wanted), &[20.0, 0.0]);
    assert_eq!(overcommitted.promise_for(&wanted), size(120, 100));
}

#[test]
fn load_counts_expected_usage_and_room_counts_excess_reservations() {
    let values = |free: Resources| {
        let node = with_peak(Site { free, ..busy_site() }, amount(600, 300));
        totals().score_scale().raw_values(&node, &size(250, 550)).map(Option::unwrap_or_default)
    };
    let (reserved, unreserved) = (values(size(300, 600)), values(size(1_000, 1_000)));
    assert_close(&[reserved[0], unreserved[0]], &[0.1, 0.1]);
    // 150 millicores, and 150 bytes that count half as much.
    assert_close(&[reserved[1] - unreserved[1]], &[0.225]);
}

#[test]
fn peak_above_the_safe_share_and_the_reservations_adds_a_part_to_every_node() {
    let rank = |sites: &[Site]| {
        rank_nodes(sites, &size(200, 100), &[], Profile::Resilience, &totals().score_scale())
    };
    let sites = [
        with_peak(site("cool", 900), amount(800, 800)),
        with_peak(site("cpu", 900), amount(950, 100)),
        with_peak(site("memory", 900), amount(100, 850)),
        with_peak(busy_site(), amount(950, 100)),
    ];
    assert_eq!(part(&rank(&sites[..1]), "cool", PART), None);

    let ranking = rank(&sites);
    let contributions = sites.each_ref().map(|site| part(&ranking, &site.name, PART).unwrap().contribution);
    assert_close(&contributions, &[0.0, 2.25, 0.75, 0.75]);
    for candidate in &ranking.candidates {
        assert_close(&[candidate.total], &[candidate.parts.iter().map(|part| part.contribution).sum()]);
    }
}

#[test]
fn load_has_a_note_if_it_counts_more_than_reservations() {
    let mut failed = site("failed", 900);
    failed.usage.has_failed = true;
    let sites = [site("plain", 900), with_peak(site("learned", 900), amount(300, 100)), failed];
    let ranking = rank_nodes(&sites, &size(200, 100), &[], Profile::Balanced, &totals().score_scale());
    let note = |site| part(&ranking, site, "load").unwrap().note;
    assert_eq!((note("plain"), note("learned")), (None, Some("by learned use")));
    assert!(note("failed").unwrap().contains("failed"));
}

#[test]
fn figures_show_shares_with_the_replica_and_the_mean_delay_to_its_partners() {
    let partner = |delay_ms: Option<u64>| Partner {
        delay: delay_ms.map(|ms| Delay { one_way: Micros::from_millis(ms), estimated: false }),
        limit: None,
        assured: false,
        channel: "c".into(),
        other: "p".into(),
    };
    let mut node = Site { partners: vec![partner(Some(2)), partner(Some(6))], ..busy_site() };
    let figures = node.figures(&size(200, 300));
    assert_close(&[figures.cpu_share.into(), figures.memory_share.into()], &[0.9, 0.7]);
    assert_eq!((figures.delay_us, figures.by_learned_use), (Some(4_000), false));

    node.partners.push(partner(None));
    let figures = with_peak(node, amount(600, 300)).figures(&size(200, 300));
    assert_close(&[figures.cpu_share.into(), figures.memory_share.into()], &[0.6, 0.3]);
    assert_eq!((figures.delay_us, figures.by_learned_use), (None, true));
}

#[test]
fn site_without_capacity_counts_as_full() {
    let node = Site { capacity: size(0, 400), ..busy_site() };
    assert_close(&node.shares_of(amount(0, 100)), &[1.0, 0.25]);
}
