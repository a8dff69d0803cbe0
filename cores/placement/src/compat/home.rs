//! The encoding of a [`HomeRecord`] and of an [`AppSpec`].

use bincode::de::Decoder;
use bincode::enc::Encoder;
use bincode::error::{DecodeError, EncodeError};
use bincode::{Decode, Encode};
use codeco_protocol::api::{CodecoApp, SERVICES_MAX};
use codeco_protocol::compat::workload::may_confuse_variables;
use codeco_protocol::extension::Extension;
use codeco_protocol::extension::numbers::PARTS_OF_FIRST;
use codeco_protocol::ids::{AppUid, ReplicaId, ServiceName};
use codeco_protocol::token::MandateId;
use codeco_protocol::units::WallTime;

use crate::home::{AppSpec, HomeRecord, Mark, Pick, SchedulePoint, ServiceSpec};

/// A mandate id that is never assigned. A `Rolling` record with it stands for `Finished`, because keepers of
/// 0.1.0 refuse a backup with a kind of record that they do not know.
const FINISHED: MandateId = MandateId(0);
/// A `Rolling` record with a mandate id from here on stands for `Marked`. Releases assign no such id, and
/// skip the record. For [`Mark::Restored`], the id's excess over this one is the first generation.
const MARKS: u64 = 1 << 63;
/// The ids from here on, but for the last few, stand for [`Mark::ScheduleReached`]. The excess is its mandate,
/// and `stop_first` says that a run is owed.
const SCHEDULE_REACHED: u64 = MARKS | (1 << 62);
/// The bit of such an id that says that the run is owed to an order.
const OWED_TO_ORDER: u64 = 1 << 61;
const DESELECTED: MandateId = MandateId(u64::MAX);
const UNDATED: MandateId = MandateId(u64::MAX - 1);
const OUTRANKS: MandateId = MandateId(u64::MAX - 2);
const COMPLETE: MandateId = MandateId(u64::MAX - 3);
const FAILED: MandateId = MandateId(u64::MAX - 4);

plain_layout!(HomeRecord {
    0 => Applied { app, epoch, generation, spec, created },
    1 => Deleting { app },
    2 => Removed { app },
    3 => Mandated { replica, mandate, cluster },
    4 => Offered { replica, mandate, term },
    5 => Recalling { replica, mandate },
    6 => HandedBack { replica, mandate },
    7 => Rolling { replica, mandate, pick },
    8 => ClusterDrained { cluster, drained },
    9 => Bounded { replica, mandate, limit, grace },
    10 => Lost { replica, mandate, recalled },
    11 => Reconciled { replica, keep },
    12 => BackupStored { app, epoch, revision, records },
    13 => BackupDropped { app },
    14 => Adopted { app, epoch, former, records },
    15 => FormerHome { app, former },
    16 => KeptBy { app, member, epoch },
    17 => Retired { app, common },
    18 => CheckpointReturned { replica, mandate, checkpoint },
    19 => GivenTo { app, member },
    20 => Restored { app, epoch, records },
    21 => TakenOver { app },
    22 => Tombstone { app, epoch },
    23 => Founded { cluster, founded },
    24 => EarlierManifest { app, generation, manifest },
    25 => WrittenOff { replica, mandate, cluster },
    26 => Pinned { replica, pin },
    27 => Extended { app, change },
});

impl Encode for HomeRecord {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        if let Self::Marked { app, mark } = self {
            return mark_as_rolling(*app, mark)?.encode_plain(encoder);
        }
        let Self::Finished { replica, generation } = self else { return self.encode_plain(encoder) };
        let pick = Some(Pick { generation: *generation, stop_first: false });
        Self::Rolling { replica: replica.clone(), mandate: FINISHED, pick }.encode_plain(encoder)
    }
}

impl<Context> Decode<Context> for HomeRecord {
    fn decode<D: Decoder<Context = Context>>(decoder: &mut D) -> Result<Self, DecodeError> {
        Ok(match Self::decode_plain(decoder)? {
            Self::Rolling { replica, mandate: FINISHED, pick: Some(pick) } => {
                Self::Finished { replica, generation: pick.generation }
            }
            Self::Rolling { replica, mandate, pick: Some(pick) } if mandate.0 >= MARKS => {
                Self::Marked { app: replica.app, mark: mark_from_rolling(replica, mandate, pick) }
            }
            other => other,
        })
    }
}

bincode::impl_borrow_decode!(HomeRecord);

fn mark_as_rolling(app: AppUid, mark: &Mark) -> Result<HomeRecord, EncodeError> {
    // A mark of the whole application names a service all the same.
    let any = ServiceName::new("any").map_err(|error| EncodeError::OtherString(error.to_string()))?;
    let (service, index, mandate, generation) = match mark {
        Mark::Undated => (any, 0, UNDATED, 0),
        Mark::Outranks { epoch } => (any, 0, OUTRANKS, *epoch),
        Mark::Complete { generation } => (any, 0, COMPLETE, *generation),
        Mark::Deselected { service, index, generation } => (service.clone(), *index, DESELECTED, *generation),
        Mark::Failed { service, index, generation } => (service.clone(), *index, FAILED, *generation),
        Mark::ScheduleReached { service, index, mandate, point } => {
            let (time, kind) = match point {
                SchedulePoint::WaitsSince(time) | SchedulePoint::Owes(time) => (time, SCHEDULE_REACHED),
                SchedulePoint::OwesOrder(time) => (time, SCHEDULE_REACHED | OWED_TO_ORDER),
            };
            (service.clone(), *index, MandateId(kind | mandate.0), time.0)
        }
        Mark::Restored { service, generations } => {
            (service.clone(), 0, MandateId(MARKS | generations.start()), *generations.end())
        }
    };
    let stop_first = matches!(
        mark,
        Mark::ScheduleReached { point: SchedulePoint::Owes(_) | SchedulePoint::OwesOrder(_), .. }
    );
    let pick = Some(Pick { generation, stop_first });
    Ok(HomeRecord::Rolling { replica: ReplicaId { app, service, index }, mandate, pick })
}

fn mark_from_rolling(replica: ReplicaId, mandate: MandateId, pick: Pick) -> Mark {
    let Pick { generation, stop_first: is_owed } = pick;
    let ReplicaId { service, index, .. } = replica;
    match mandate {
        UNDATED => Mark::Undated,
        OUTRANKS => Mark::Outranks { epoch: generation },
        COMPLETE => Mark::Complete { generation },
        DESELECTED => Mark::Deselected { service, index, generation },
        FAILED => Mark::Failed { service, index, generation },
        MandateId(id @ SCHEDULE_REACHED..) => {
            let mandate = MandateId((id - SCHEDULE_REACHED) & !OWED_TO_ORDER);
            let point = match is_owed {
                true if id & OWED_TO_ORDER != 0 => SchedulePoint::OwesOrder,
                true => SchedulePoint::Owes,
                false => SchedulePoint::WaitsSince,
            };
            Mark::ScheduleReached { service, index, mandate, point: point(WallTime(generation)) }
        }
        MandateId(id) => Mark::Restored { service, generations: id - MARKS..=generation },
    }
}

impl Encode for AppSpec {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        let shortened = without_repeated_parts(&self.services);
        (&self.context, shortened.as_ref().unwrap_or(&self.services), &self.manifest_json).encode(encoder)
    }
}

/// Keeps the in-place parts only in the first service, or a journal record and a backup would grow with the square of
/// the application's size. Returns `None` without `openServices`, because 0.3.0 must be able to run those applications.
fn without_repeated_parts(services: &[ServiceSpec]) -> Option<Vec<ServiceSpec>> {
    let first = &services.first()?.spec;
    if !first.catalog().is_open {
        return None;
    }
    let parts = first.in_place_parts();
    let mut shortened = services.to_vec();
    for service in shortened.iter_mut().take(SERVICES_MAX).skip(1) {
        let mut bare = service.spec.clone().without_in_place_parts();
        let mut restored = bare.clone();
        restored.set_in_place_parts(parts.clone());
        let mark = Extension { number: PARTS_OF_FIRST, bytes: Vec::new().into() };
        if restored == service.spec && bare.extensions.insert(mark).is_ok() {
            service.spec = bare;
        }
    }
    Some(shortened)
}

fn restore_repeated_parts(services: &mut [ServiceSpec]) {
    // The limit keeps a forged record from multiplying its size. Validation refuses it later.
    let mut services = services.iter_mut().take(SERVICES_MAX);
    let Some(first) = services.next() else { return };
    for ServiceSpec { spec, .. } in services {
        if spec.extensions.iter().any(|it| it.number == PARTS_OF_FIRST) {
            spec.extensions.remove(PARTS_OF_FIRST);
            spec.set_in_place_parts(first.spec.in_place_parts());
        }
    }
}

impl<Context> Decode<Context> for AppSpec {
    fn decode<D: Decoder<Context = Context>>(decoder: &mut D) -> Result<Self, DecodeError> {
        let mut spec = Self {
            context: Decode::decode(decoder)?,
            services: Decode::decode(decoder)?,
            manifest_json: Decode::decode(decoder)?,
        };
        restore_repeated_parts(&mut spec.services);
        if spec.services.iter().any(|service| may_confuse_variables(&service.spec)) {
            take_settings_from_manifest(&mut spec);
        }
        Ok(spec)
    }
}

bincode::impl_borrow_decode!(AppSpec);

/// Releases store a manifest's own variable in the same bytes as a setting of that name, so only the manifest
/// tells which it is. If this version cannot read the manifest, the settings stay as they were decoded.
fn take_settings_from_manifest(spec: &mut AppSpec) {
    let manifest = serde_json::from_str::<CodecoApp>(&spec.manifest_json).ok();
    let Some(resolved) = manifest.and_then(|manifest| manifest.resolve(0).ok()) else { return };
    for derived in resolved.services {
        if let Some(stored) = spec.services.iter_mut().find(|service| service.name == derived.name) {
            stored.spec.settings = derived.workload.settings;
        }
    }
}
