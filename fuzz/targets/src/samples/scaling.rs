//! The fields and records of ranges.

use codeco_placement::home::{AppRecords, HomeRecord, Pin};
use codeco_placement::lead::LeadRecord;
use codeco_protocol::api::Autoscale;
use codeco_protocol::extension::Extensions;
use codeco_protocol::messages::ControlMessage;
use codeco_protocol::scaling::{RangeReport, RangeState, RangeTerms, Role, Scaling, Spares};
use codeco_protocol::token::MandateId;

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
    }
}

/// Returns the message with its field about a range, if it has one.
pub(super) fn with_field(message: &ControlMessage) -> Option<ControlMessage> {
    let fields = match message {
        ControlMessage::Offer { .. } => Extensions::of(&terms()),
        ControlMessage::Accepted { .. } => {
            Extensions::of(&RangeReport { version: 1, is_parked: true, has_data: true })
        }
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

/// The backup of a scaled service, with so many pins that it is packed.
pub(crate) fn packed_backup() -> ControlMessage {
    let mut records = app_records()[..1].to_vec();
    if let HomeRecord::Applied { spec, .. } = &mut records[0] {
        let _ = spec.services[0].spec.extensions.set(&scaling());
    }
    let pin = Some(Pin { cluster: cluster(&"c".repeat(63)), node: None });
    records.extend((0..8_000).map(|index| HomeRecord::Pinned { replica: replica(index), pin: pin.clone() }));
    let records = AppRecords(records).into_backup().unwrap_or_default();
    ControlMessage::StoreBackup { app: APP, epoch: epoch(1, OTHER), revision: 1, records }
}
