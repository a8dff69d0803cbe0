//! Chooses the rows of one zone.

use std::collections::BTreeSet;

use super::columns::ValueColumns;
use super::findings::{LISTED_MAX, clipped};
use super::header::Column;
use super::layout::Layout;
use super::numbers::is_gap;
use super::records::Record;
use super::{Doubt, TableError, TableOptions};

const ZONE_PARTS: [&str; 8] =
    ["zone", "region", "région", "country", "location", "area", "périmètre", "perimetre"];

pub(super) fn is_zone(column: &Column) -> bool {
    column.has_part(&ZONE_PARTS) && !column.has_part(&["time", "intensit"]) && !column.has_energy()
}

/// The rows that count.
pub(super) struct ZoneFilter {
    columns: Vec<usize>,
    /// `None` admits all rows.
    wanted: Option<String>,
    /// The zone that is taken, if the table names it.
    pub(super) name: Option<String>,
}

impl ZoneFilter {
    pub(super) fn choose(
        layout: &Layout<'_>,
        values: &ValueColumns,
        options: &TableOptions,
        doubts: &mut Vec<Doubt>,
    ) -> Result<Self, TableError> {
        let of_zones = layout.columns.iter().filter(|column| column.index != values.index && is_zone(column));
        let wanted = options.zone.as_ref().or(options.region.as_ref());
        let mut filter = Self {
            columns: of_zones.map(|column| column.index).collect(),
            wanted: wanted.cloned(),
            name: wanted.map(|zone| clipped(zone)),
        };
        if filter.columns.is_empty() {
            filter.wanted = None;
            filter.name = filter.name.filter(|zone| layout.columns[values.index].mentions(zone));
            let unconfirmed = options.zone.as_deref().filter(|_| filter.name.is_none());
            doubts.extend(unconfirmed.map(|zone| Doubt::ZoneAssumed(clipped(zone))));
            return Ok(filter);
        }
        if wanted.is_some() && layout.rows().any(|record| filter.admits(&record)) {
            return Ok(filter);
        }
        let zones = filter.zones(layout, values);
        match (zones.as_slice(), &options.zone, &options.region) {
            ([], ..) => Err(TableError::NoValue(values.name.clone())),
            ([only], None, region) => {
                let doubt = |region: &str| Doubt::OtherRegion { zone: only.clone(), region: clipped(region) };
                doubts.extend(region.as_deref().map(doubt));
                Ok(Self { wanted: None, name: Some(only.clone()), ..filter })
            }
            (_, Some(wanted), _) | (_, None, Some(wanted)) => {
                Err(TableError::NoSuchZone { wanted: clipped(wanted), zones: zones.join(", ") })
            }
            (_, None, None) => Err(TableError::NoZoneChosen(zones.join(", "))),
        }
    }

    pub(super) fn admits(&self, record: &Record<'_>) -> bool {
        let names =
            |zone: &String| self.columns.iter().any(|index| record.cell(*index).eq_ignore_ascii_case(zone));
        self.wanted.as_ref().is_none_or(names)
    }

    /// Returns the first few zones of the table, each with all its names.
    fn zones(&self, layout: &Layout<'_>, values: &ValueColumns) -> Vec<String> {
        let mut zones = BTreeSet::new();
        // A remark below the table is no zone.
        for record in
            layout.rows().filter(|record| record.cells.len() > 1 || !is_gap(record.cell(values.index)))
        {
            let mut names: Vec<&str> = self.columns.iter().map(|index| record.cell(*index)).collect();
            names.dedup();
            zones.insert(names);
            if zones.len() == LISTED_MAX {
                break;
            }
        }
        zones.iter().map(|names| clipped(&names.join("/"))).collect()
    }
}
