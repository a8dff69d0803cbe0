//! Fuzz targets for the three deciding cores (elector, home, ledger): recovery from arbitrary journals, and
//! handling of arbitrary messages. A seed is a valid input for the fuzzer to start from.

mod elector;
mod home;
mod ledger;

use codeco_protocol::ids::MemberId;
use codeco_protocol::messages::{ControlBatch, ControlMessage};
use codeco_protocol::units::BootTime;
use codeco_protocol::wire::WireMessage;

use crate::input::{Input, Seed, extremes, read_body};
use crate::samples;

pub(crate) use elector::{play_elector, recover_elector};
pub(crate) use home::{play_home, recover_home};
pub(crate) use ledger::{play_ledger, recover_ledger};

/// Maximum steps per input.
const STEPS_MAX: usize = 128;

/// Maps a byte to a member, with id `byte % 6 + 1`. Member 1 is the one under test.
fn member(byte: u8) -> MemberId {
    MemberId(u128::from(byte % 6) + 1)
}

/// Reads the messages of one step.
fn messages(input: &mut Input<'_>) -> Vec<ControlMessage> {
    read_body::<ControlBatch>(input.piece()).map_or_default(|batch| batch.messages)
}

/// Advances the clock, by milliseconds or by many hours.
fn advance_clock(now: &mut BootTime, input: &mut Input<'_>) {
    let step = input.read_u16();
    // Values above 60,000 are read as seconds, all others as milliseconds.
    let millis = if step > 60_000 { u64::from(step) * 1_000 } else { u64::from(step) };
    now.0 = now.0.saturating_add(millis * 1_000);
}

/// Reads records, one per length-prefixed piece of the input. Pieces that do not decode are skipped.
fn records<R: WireMessage + std::fmt::Debug>(data: &[u8]) -> Vec<R> {
    let mut input = Input::new(data);
    let mut records = Vec::new();
    while !input.is_empty() && records.len() < 256 {
        records.extend(read_body::<R>(input.piece()));
    }
    records
}

/// Builds inputs that contain all the records, each time with one record set to extreme values.
fn extreme_records<R: WireMessage>(originals: &[R]) -> Vec<Vec<u8>> {
    let seed_of = |records: &[R]| records.iter().fold(Seed::default(), Seed::message);
    let variants_at = |index: usize| {
        extremes(&originals[index]).into_iter().map(move |body| {
            let seed = seed_of(&originals[..index]).piece(&body);
            originals[index + 1..].iter().fold(seed, Seed::message).0
        })
    };
    (0..originals.len()).flat_map(variants_at).collect()
}

/// Builds inputs that start with `prefix`, and in which member 2 then sends the messages in order. In each
/// input, one message is set to extreme values. `after_each` appends steps after every message.
fn extreme_sequences(
    prefix: &Seed,
    originals: &[ControlMessage],
    after_each: &dyn Fn(Seed) -> Seed,
) -> Vec<Vec<u8>> {
    // Byte 0 selects the step that receives a message, and byte 1 selects member 2 as the sender.
    let send = |seed: Seed, message: &ControlMessage| {
        after_each(seed.byte(0).byte(1).message(&samples::batch(vec![message.clone()])))
    };
    let variants_at = |index: usize| {
        extremes(&samples::batch(vec![originals[index].clone()])).into_iter().map(move |body| {
            let seed = originals[..index].iter().fold(prefix.clone(), send);
            let seed = after_each(seed.byte(0).byte(1).piece(&body));
            originals[index + 1..].iter().fold(seed, send).0
        })
    };
    (0..originals.len()).flat_map(variants_at).collect()
}
