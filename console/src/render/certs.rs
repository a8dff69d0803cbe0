//! Table rows for certificates. `--watch` ignores changes in a volatile column.

use codeco_protocol::api::{CertState, CertView, rfc3339};
use codeco_protocol::units::WallTime;

use super::numbers::age;
use super::{Cell, Column, Row, Tone};

impl Row for CertView {
    const PATH: &'static str = "certs";
    const COLUMNS: &'static [Column] = &[
        Column::new("MEMBER"),
        Column::new("SERIAL"),
        Column::new("ISSUER"),
        Column::new("LEFT").volatile(),
        Column::new("STATE"),
        Column::new("RENEWED"),
        // The time for which the member may still issue certificates.
        Column::new("ISSUES"),
        Column::wide("NOT AFTER"),
        Column::wide("AUTHORITY"),
        // The version of the member's list of authorities and revocations.
        Column::wide("TRUST"),
        Column::wide("ID"),
    ];

    fn cells(&self, now: WallTime) -> Vec<Cell> {
        let tone = match self.state {
            CertState::Valid => Tone::Good,
            CertState::Due => Tone::Busy,
            CertState::Expired | CertState::Revoked | CertState::Unknown => Tone::Bad,
        };
        // `clock_unknown` means that the member's wall clock is known to be wrong, so the true time is
        // unknown.
        let clock_flag = if self.clock_unknown { ",ClockUnknown" } else { "" };
        let renewed =
            self.renewed.map(|at| format!("{}x, {} ago", self.renewals, age(now.0.saturating_sub(at.0))));
        // The time for which the member may still issue certificates to others.
        let issuing_time_left =
            self.issues_until.map(|until| format!("{} more", age(until.0.saturating_sub(now.0))));
        vec![
            Cell::new(&self.member),
            Cell::maybe(self.serial.as_ref()),
            Cell::new(&self.issuer),
            Cell::new(self.not_after.0.checked_sub(now.0).map_or("-".to_owned(), age)),
            Cell::toned(format!("{:?}{clock_flag}", self.state), tone),
            Cell::maybe(renewed.as_ref()),
            Cell::maybe(issuing_time_left.as_ref()),
            Cell::new(rfc3339(self.not_after)),
            Cell::maybe(self.authority.as_ref()),
            Cell::new(self.trust),
            Cell::new(self.id),
        ]
    }

    /// Matches `cluster/node`, the member id or the serial number.
    fn matches_name(&self, name: &str) -> bool {
        self.member == name || self.id.to_string() == name || self.serial.as_deref() == Some(name)
    }
}
