//! The fields and records of ranges.

use codeco_placement::home::{AppRecords, HomeRecord, Pin};
use codeco_placement::lead::LeadRecord;
use codeco_protocol::api::Autoscale;
use codeco_protocol::extension::Extensions;
use codeco_protocol::messages::ControlMessage;
use codeco_protocol::scaling::{RangeReport, RangeState, RangeTerms, Role, Scaling, Spares};
use codeco_protocol::token::MandateId;
use codeco_protocol::wire::WireMessage as _;

use super::records::app_records;
use super::{APP, OTHER, cluster, context, epoch, replica, rules, workload_spec};

fn scaling() -> Scaling {
    Scaling::of(&Autoscale { max: 3, ..Autoscale::default() }).unwrap_or_default()
}

fn terms() -> RangeTerms {
    RangeTerms {
        version: 1,
        scaling: scaling(),
        role: Role::Spare.into(),
        arrives_parked: true,
        is_workload_proven: true,
        is_soaking: false,
    }
}

/// Returns the message with its field about a range, if it has one.
pub(super) fn with_field(message: &ControlMessage) -> Option<ControlMessage> {
    let fields = match message {
        ControlMessage::Offer { .. } => Extensions::of(&terms()),
        ControlMessage::Accepted { .. } => Extensions::of(&RangeReport {
            version: 1,
            is_parked: true,
            has_data: true,
            asks_for_spares: true,
        }),
        ControlMessage::BidRequest { .. } => Extensions::of(&Spares::of([&replica(0)])),
        _ => return None,
    };
    Some(message.clone().with_fields(fields))
}

/// The record of a parked mandate.
pub(super) fn parked() -> LeadRecord {
    let mut spec = workload_spec();
    spec.set_range_state(Some(&RangeState { terms: terms(), is_parked: true, proven_generation: 1 }));
    LeadRecord::Mandated {
        replica: replica(1),
        epoch: epoch(1, OTHER),
        mandate: MandateId(1),
        spec,
        node_selector: vec![],
        context: context(),
        rules: rules(),
    }
}

/// The packed backup of a scaled service with three pins. A home packs only large ones, so this is written by hand.
pub(crate) fn packed_backup() -> ControlMessage {
    const KIND: u16 = 38;
    let mut applied = app_records().remove(0);
    if let HomeRecord::Applied { spec, .. } = &mut applied {
        let _ = spec.services[0].spec.extensions.set(&scaling());
    }
    let pin = Some(Pin { cluster: cluster("c"), node: None });
    // The number of stretches, and then the records and the repeats of each.
    let mut body = vec![2];
    for (record, repeats) in [(applied, 0), (HomeRecord::Pinned { replica: replica(0), pin }, 2)] {
        body.extend(AppRecords(vec![record]).to_body().unwrap_or_default());
        body.push(repeats);
    }
    let len = u32::try_from(body.len()).unwrap_or_default();
    let records = [&KIND.to_le_bytes()[..], &[0, 0], &len.to_le_bytes(), &body].concat();
    assert!(AppRecords::from_backup(&records).is_ok_and(|AppRecords(all)| all.len() == 4));
    ControlMessage::StoreBackup { app: APP, epoch: epoch(1, OTHER), revision: 1, records: records.into() }
}
