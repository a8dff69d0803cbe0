//! The options about the images of the runtime `containers`.

use codeco_fabric::process::ConfigError;
use codeco_protocol::units::Micros;

use super::AgentOptions;
use super::values::invalid_value;
use crate::runtime::ImageSettings;

/// The default marks are the kubelet's (`imageGCHighThresholdPercent`, `imageGCLowThresholdPercent`).
const DISK_HIGH_PERCENT: u8 = 85;
const MARKS_APART_PERCENT: u8 = 5;
const KEEP_SECONDS: u64 = 120;
/// An image must outlast the moment between a node's word to its lead and the start of the copy.
const KEEP_SECONDS_MIN: u64 = 5;
const KEEP_SECONDS_MAX: u64 = 365 * 86_400;

pub(super) fn settings(options: &AgentOptions) -> Result<ImageSettings, ConfigError> {
    let high = options.image_disk_high.unwrap_or(DISK_HIGH_PERCENT);
    if high > 100 {
        return Err(invalid_value("image-disk-high", &high.to_string(), "0 to 100"));
    }
    let low = options.image_disk_low.unwrap_or(high.saturating_sub(MARKS_APART_PERCENT));
    if low > high {
        return Err(invalid_value(
            "image-disk-low",
            &low.to_string(),
            &format!("0 to --image-disk-high, {high}"),
        ));
    }
    let keep = options.image_keep.unwrap_or(KEEP_SECONDS);
    if !(KEEP_SECONDS_MIN..=KEEP_SECONDS_MAX).contains(&keep) {
        return Err(invalid_value("image-keep", &format!("{keep}s"), "5s to 365d"));
    }
    Ok(ImageSettings {
        socket: options.containerd_socket.clone().unwrap_or_else(|| "/run/containerd/containerd.sock".into()),
        disk_high_percent: high,
        disk_low_percent: low,
        keep: Micros::from_secs(keep),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn low_mark_follows_the_high_one_and_may_not_exceed_it() {
        let low = |image_disk_high, image_disk_low| {
            let options = AgentOptions { image_disk_high, image_disk_low, ..AgentOptions::default() };
            settings(&options).ok().map(|it| it.disk_low_percent)
        };
        assert_eq!([low(None, None), low(Some(50), None)], [Some(80), Some(45)]);
        assert_eq!([low(None, Some(90)), low(Some(101), None)], [None, None]);
    }
}
