//! The encoding of a [`HomeRecord`], and the decoding of an [`AppSpec`].

use bincode::de::Decoder;
use bincode::enc::Encoder;
use bincode::error::{DecodeError, EncodeError};
use bincode::{Decode, Encode};
use codeco_protocol::api::CodecoApp;
use codeco_protocol::compat::workload::may_confuse_variables;
use codeco_protocol::token::MandateId;

use crate::home::{AppSpec, HomeRecord, Pick};

/// A mandate id that is never assigned. A `Rolling` record with it stands for `Finished`, because keepers of
/// 0.1.0 refuse a backup with a kind of record that they do not know.
const FINISHED: MandateId = MandateId(0);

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
            other => other,
        })
    }
}

bincode::impl_borrow_decode!(HomeRecord);

impl<Context> Decode<Context> for AppSpec {
    fn decode<D: Decoder<Context = Context>>(decoder: &mut D) -> Result<Self, DecodeError> {
        let mut spec = Self {
            context: Decode::decode(decoder)?,
            services: Decode::decode(decoder)?,
            manifest_json: Decode::decode(decoder)?,
        };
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
