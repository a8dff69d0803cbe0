//! Samples of what learners send.

use codeco_protocol::units::{Bytes, MilliCpu, WallTime};
use codeco_protocol::usage::{
    BidUsage, CopyPromise, CopyUsage, HOUR_MS_DEFAULT, Limits, Measured, Program, Promises, ServiceKey,
    ServiceUsage, UsageProfile, UsageReport, Use, Version,
};

use super::{OTHER, replica, term, token, workload_spec};

/// The time at which [`profile`] ends.
pub(crate) const NOW: WallTime = WallTime(1_800_000_000_000);
const USED: Use = Use { cpu: MilliCpu(200), memory: Bytes(64 << 20) };

pub(crate) fn key() -> ServiceKey {
    ServiceKey::of(&workload_spec(), &replica(0).service)
}

/// A profile with a change of program. It has few hours, so that mutations mostly hit its other fields.
pub(crate) fn profile() -> UsageProfile {
    let earlier = WallTime(NOW.0 - 3 * u64::from(HOUR_MS_DEFAULT));
    let mut profile = UsageProfile::new(HOUR_MS_DEFAULT, earlier, Version::default(), USED);
    profile.record(NOW, Version { generation: 2, program: Program(7) }, USED);
    profile
}

pub(crate) fn promises() -> Promises {
    let copy = CopyPromise { position: 0, promised: USED.into(), needs: Some(USED.percent(300).into()) };
    Promises { may_trim: true, copies: vec![copy] }
}

pub(crate) fn bid_usage() -> BidUsage {
    let usage = ServiceUsage::new(&workload_spec(), Some(&profile()));
    BidUsage { by_service: [(key().service.to_string(), usage)].into() }
}

pub(crate) fn report() -> UsageReport {
    let copy = CopyUsage {
        replica: replica(0),
        token: token(1, term(1, OTHER), 1),
        namespace: key().namespace,
        app: key().app,
        request: USED,
        promise: USED,
        limits: Limits { cpu: Some(USED.cpu), memory: None },
        measured: Some(Measured { cpu: Some(USED.cpu), ..Measured::default() }),
        needs: Some(USED),
    };
    UsageReport { capacity: USED, copies: vec![copy], ..UsageReport::default() }
}
