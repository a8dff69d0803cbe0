//! Fuzz target for what learners send and store.

/// Profiles, their batches and pages, reports of live use, and the fields of lease and bid requests.
pub(crate) mod usage_profiles {
    use std::sync::Arc;

    use codeco_learning::usage::{Book, WeekCache, decode_page, encode_page, page_len};
    use codeco_protocol::extension::{Content, Extension};
    use codeco_protocol::units::WallTime;
    use codeco_protocol::usage::{BidUsage, ProfileBatch, Promises, UsageProfile, UsageReport, Use, Wanted};

    use crate::samples::usage::{NOW, bid_usage, key, profile, promises, report};

    fn field<C: Content>(data: &[u8]) -> Option<C> {
        Extension { number: C::NUMBER, bytes: data.to_vec().into() }.get().ok().flatten()
    }

    pub(crate) fn run(data: &[u8]) {
        let mut profiles = Vec::from_iter(UsageProfile::from_bytes(data).ok());
        let page = data.split_first_chunk().and_then(|(header, body)| {
            page_len(*header)?;
            decode_page(*header, body)
        });
        for batch in ProfileBatch::from_bytes(data).ok().into_iter().chain(page) {
            assert_eq!(ProfileBatch::from_bytes(&batch.to_bytes()).as_ref(), Ok(&batch), "round trip");
            profiles.extend(batch.profiles.iter().map(|(_, profile)| UsageProfile::clone(profile)));
        }
        let services = field::<BidUsage>(data).unwrap_or_default().by_service;
        profiles.extend(services.into_values().filter_map(|service| service.joined_profile()));
        profiles.iter().take(2).for_each(learn);
        for copy in field::<Promises>(data).unwrap_or_default().copies {
            let _ = Use::from(copy.promised).percent(150);
        }
        let _ = serde_json::from_slice::<UsageReport>(data);
    }

    /// Does with a profile what a learner and a lead do.
    fn learn(other: &UsageProfile) {
        let _ = other.week(WallTime(other.newest().0.saturating_mul(other.hour_ms().into())));
        let own = profile();
        let mut book = Book::new(own.hour_ms(), 1);
        let _ = book.join(&key(), &own, NOW);
        let _ = book.join(&key(), other, NOW);
        let _ = book.record(&key(), NOW, own.version(), Use::default());
        let weeks = WeekCache::default().all(&book, NOW);
        assert!(weeks.values().all(|week| week.promise().is_none_or(|it| it.memory >= week.peak().memory)));
    }

    pub(crate) fn seeds() -> Vec<Vec<u8>> {
        let batch = ProfileBatch {
            profiles: vec![(key(), Arc::new(profile()))],
            wanted: vec![Wanted { key: key(), known_hours: 3 }],
            has_more: true,
        };
        vec![
            profile().to_bytes(),
            batch.to_bytes(),
            encode_page(&batch),
            Extension::of(&bid_usage()).bytes.to_vec(),
            Extension::of(&promises()).bytes.to_vec(),
            serde_json::to_vec(&report()).unwrap_or_default(),
        ]
    }
}
