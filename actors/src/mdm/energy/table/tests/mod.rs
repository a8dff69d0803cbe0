//! Tests of the reader of carbon tables.

mod providers;

use codeco_protocol::api::parse_rfc3339;
use codeco_protocol::units::WallTime;
use rustix::time::{ClockId, clock_gettime};

use super::*;

fn time(text: &str) -> WallTime {
    parse_rfc3339(text).unwrap()
}

fn in_zone(zone: &str) -> TableOptions {
    TableOptions { zone: Some(zone.to_owned()), ..TableOptions::default() }
}

fn read_with(text: &str, options: &TableOptions) -> Table {
    read_table(text.as_bytes(), options).unwrap_or_else(|error| panic!("{error}: {text}"))
}

fn read(text: &str) -> Table {
    read_with(text, &TableOptions::default())
}

fn refusal(text: &str, options: &TableOptions) -> String {
    read_table(text.as_bytes(), options).expect_err(text).to_string()
}

/// Returns the values at these times of 5 November 2026, in UTC.
fn values_at<const N: usize>(table: &Table, clocks: [&str; N]) -> [Option<u16>; N] {
    clocks.map(|clock| table.intensity.at(time(&format!("2026-11-05T{clock}:00Z"))))
}

#[test]
fn table_gives_the_same_intensities_however_it_is_saved() {
    let clean = read("time,intensity\n2026-11-05T08:00:00Z,320\n2026-11-05T09:00:00Z,251\n");
    assert_eq!(values_at(&clean, ["09:30"]), [Some(251)]);
    for saved in [
        "2026-11-05 09:00,250.6\n2026-11-05 8:00,320\n",
        "1793865600\t320\r\n\r\n1793869200\t251\r\n",
        "Carbon of the grid;;\n;;\nDATE;kg CO2 per kWh;\n2026-11-05 09:00+01:00;0,320;\n2026-11-05t09:00z;0,251;\n",
        "\"Datetime (UTC)\",Zone Id,Low Carbon Percentage,gCO₂eq/kWh (direct)\n2026-11-05 08:00:00,DE,55,320\n\
         2026-11-05 08:00:00,FR,95,40\n2026-11-05 09:00:00 UTC,DE,60,251\n2026-11-05 10:00:00,DE,,\n",
        "start,tCO2e/MWh\n2026-11-05 08:00,0.32\n2026-11-05 09:00,0.251\n",
        "Exported, 2026\n# a remark\nwhen;value\n2026-11-05 08:00;320\n2026-11-05 09:00;251\n",
        "Export of the grid\n2026-11-05 08:00,320\n2026-11-05 09:00,251\n",
        "time,g/kWh\n2026-11-05 08:00,320,a remark\n2026-11-05 09:00,251\n",
        "time,g/kWh\n2026-11-05T09:00:00+0100,320\n2026-11-05 09:00:00+00,251\n",
        "time,g/kWh\n1793865600000,320\n2026-11-05T04:00:00.000-05:00,251\n",
        "Zeit,g/kWh\n2026/11/05 08:00,320\n2026/11/05 09:00,251\n",
        "date,time,g/kWh\n2026-11-05,08:00,320\n2026-11-05,09:00,251\n",
        "to,from,g/kWh\n2026-11-05 09:00,2026-11-05 08:00,320\n2026-11-05 10:00,2026-11-05 09:00,251\n",
        "Time (UTC+1),g/kWh\n05.11.2026 09:00 - 05.11.2026 10:00,320\n05.11.2026 10:00,251\n",
        "Time (Asia/Tokyo),g/kWh\n5 Nov 2026 5:00 PM,320\n5 Nov 2026 6:00:00 pm,251\n",
        "time,g/kWh,source\n2026-11-05 08:00,320,\"x\ny \"\"z\"\"\"\n2026-11-05 09:00,251,\"hydro; wind\"\n",
        "time,g/kWh,source\n2026-11-05 08:00,320,\"x; 1\n2026-11-05 09:00,251,\"y\"\n",
        "time,g/kWh\n2026-11-05 08:00,320\n\u{feff}time,g/kWh\n2026-11-05 08:00,320\n2026-11-05 09:00,251\n",
        "time,FR,DE\n2026-11-05 08:00,40,320\n2026-11-05 09:00,41,251\n",
    ] {
        assert_eq!(read_with(saved, &in_zone("de")).intensity, clean.intensity, "{saved}");
    }
}

#[test]
fn table_without_times_gives_the_constant_of_a_zone() {
    let table = "Region,Location,CO2e (metric ton/kWh)\nnorth,Ayton,0.000479\nsouth,Beeton,0.0001\n";
    assert_eq!(read_with(table, &in_zone("Beeton")).intensity, Intensity::Constant(100));
    assert!(refusal(table, &TableOptions::default()).contains("--carbon-zone, such as north/Ayton"));
    assert_eq!(read("319\n").intensity, Intensity::Constant(319));
    assert_eq!(read("g/kWh,as of\n319,2025-01-31\n").intensity, Intensity::Constant(319));
}

#[test]
fn unit_column_and_zone_are_read_from_the_header() {
    for (table, grams) in [
        ("zone,kg_co2_per_kwh\nDE,0.3\n", 300),
        ("zone,co2_lbs_per_mwh\nDE,661.4\n", 300),
        ("zone,gramsCo2PerKWh\nDE,300\n", 300),
        ("zone,MOER\nDE,900\n", 408),
        ("zone,lb/MWh\nDE,\"1,050\"\n", 476),
        ("zone;kg/kWh\nDE;1,050\n", 1_050),
        ("zone,price (ct/kWh),gCO2/kWh\nDE,28.4,300\n", 300),
        ("zone,NOx (g/kWh),CO2 (g/kWh)\nDE,1,300\n", 300),
        ("FR gCO2/kWh,DE gCO2/kWh\n40,300\n", 300),
        ("zone,g/kWh\nAT,NA\nDE,300\n", 300),
    ] {
        let table = read_with(table, &in_zone("DE"));
        assert_eq!(
            (table.intensity, table.doubts),
            (Intensity::Constant(grams), Vec::new()),
            "{}",
            table.reading
        );
    }
}

#[test]
fn forecast_fills_the_rows_without_a_measured_value() {
    let table = read(
        "Datetime (UTC),Actual Carbon Intensity (gCO2/kWh),Forecast Carbon Intensity (gCO2/kWh),Index\n\
         2026-11-05T08:00Z,300,280,high\n2026-11-05T08:30Z,,60,low\n2026-11-05T09:00Z,,,\n",
    );
    assert_eq!(values_at(&table, ["08:00", "08:30"]), [Some(300), Some(60)]);
    assert_eq!(
        table.reading.to_string(),
        "column \"Actual Carbon Intensity (gCO2/kWh)\", else \"Forecast Carbon Intensity (gCO2/kWh)\"; unit g/kWh; zone \
         not named; times from \"Datetime (UTC)\"; time zone as each time names it; step 30 min; rows skipped: 1"
    );
}

#[test]
fn gaps_are_skipped_and_counted() {
    for gap in ["", "NA", "-", "null", "#N/A"] {
        let table = read(&format!("time,g/kWh\n2026-11-05 08:00,{gap}\n2026-11-05 09:00,300\n"));
        assert_eq!(
            (values_at(&table, ["08:00", "09:00"]), table.reading.rows_skipped),
            ([None, Some(300)], 1)
        );
    }
}

#[test]
fn wrong_table_is_refused_with_its_cause() {
    for (table, cause) in [
        ("time,intensity\n", "no row with a number"),
        ("time,intensity\n2026-11-05,320000\n", "line 2: found \"320000\", expected 0 to 2000 g/kWh"),
        ("time,intensity\n2026-11-05,much\n", "line 2: found \"much\""),
        ("time,intensity\n2026-11-05,-1\n", "line 2: found \"-1\""),
        ("time,intensity\n46331.33,320\n", "line 2: found \"46331.33\", expected a time"),
        ("time,intensity\n05.11.2026 08:00,320\n", "--carbon-time-zone"),
        ("Time (CET),gCO2/kWh\n2026-11-05 09:00,300\n", "\"Time (CET)\" may be local"),
        ("time (UTC),g/kWh\n13/11/2026,1\n11/14/2026,2\n", "line 3: the date has another order"),
        ("intensity\n100\n200\n", "no column `time`"),
        ("a,b,c\n1,2,3\n", "name one of \"a\", \"b\", \"c\" with --carbon-column"),
        ("time,price (ct/kWh)\n2026-11-05,28\n", "no header names the column"),
        ("FR gCO2/kWh,DE gCO2/kWh\n40,300\n", "several columns"),
        ("co2_lbs\n661\n", "--carbon-unit"),
        ("CO2 (short tons/MWh)\n0.4\n", "--carbon-unit"),
        ("point_time,value\n2026-11-05T08:00Z,900\n", "--carbon-unit"),
        ("intensity\n0.3\n", "too small for g/kWh"),
        ("g/kWh\n\"1,050\"\n", "decimal mark or a thousands mark"),
        ("zone,lb/MWh\nDE,1,050\n", "line 2 has more cells than the header"),
        ("time,co2,unit\n2026-11-05,300,g/kWh\n2026-11-06,661,lb/MWh\n", "line 3: found \"lb/MWh\""),
        ("date,hour,g/kWh\n2026-11-05,1,100\n2026-11-05,2,300\n", "lines 2 and 3 give different values"),
        ("time,g/kWh\n2026-11-05,NA\n", "no row with an intensity"),
        ("PK\u{3}\u{4}", "a workbook"),
        ("{\"data\": 1}", "JSON"),
    ] {
        let error = refusal(table, &TableOptions::default());
        assert!(error.contains(cause), "{table}: {error}");
    }
    let wide = format!("{}g/kWh\n300\n", "a,".repeat(2_000));
    assert!(refusal(&wide, &TableOptions::default()).contains("more than 1024 columns"));
    let large = read_table(&vec![b'1'; TABLE_BYTES_MAX + 1], &TableOptions::default());
    assert_eq!(large, Err(TableError::TooLarge(32)));
}

#[test]
fn table_of_another_zone_is_refused_and_of_another_region_doubted() {
    let table = "zone,gCO2/kWh\nFR,40\n";
    assert!(
        refusal(table, &in_zone("DE"))
            .contains("it has no zone \"DE\": name one with --carbon-zone, such as FR")
    );
    let in_region =
        read_with(table, &TableOptions { region: Some("eu-west".into()), ..TableOptions::default() });
    assert_eq!(in_region.intensity, Intensity::Constant(40));
    assert_eq!(in_region.doubts, [Doubt::OtherRegion { zone: "FR".into(), region: "eu-west".into() }]);
    assert_eq!(read_with("FR gCO2/kWh\n40\n", &in_zone("DE")).doubts, [Doubt::ZoneAssumed("DE".into())]);
}

#[test]
fn options_answer_what_a_table_leaves_open() {
    let text = "issued,valid,mean,marginal\n2026-11-01 00:00,2026-11-05 09:00,500,900\n";
    let options = TableOptions {
        time_column: Some("valid".into()),
        unit: "lb/MWh".parse().ok(),
        time_zone: Zone::named("Europe/Berlin"),
        ..TableOptions::default()
    };
    let with_column = |column: &str| TableOptions { column: Some(column.into()), ..options.clone() };
    for column in ["Marginal", "marg", "4"] {
        let table = read_with(text, &with_column(column));
        assert_eq!((values_at(&table, ["07:59", "08:00"]), table.doubts), ([None, Some(408)], Vec::new()));
    }
    assert!(refusal(text, &with_column("m")).contains("does not name exactly one"));
    let in_grams = text.replace("marginal", "marginal g/kWh");
    assert!(refusal(&in_grams, &with_column("4")).contains("is in g/kWh, but --carbon-unit is lb/MWh"));
}

#[test]
fn assumptions_and_rare_contradictions_are_doubts() {
    let table =
        read("2026-11-05 08:00,320\n2026-11-05 09:00,251\n2026-11-05 09:00,9\n2026-11-05 10:00,200\n");
    assert_eq!(table.doubts, [Doubt::UnitAssumed, Doubt::UtcAssumed, Doubt::EqualTimes(2, 3)]);
    assert_eq!((values_at(&table, ["09:00"]), table.reading.rows_skipped), ([Some(251)], 1));
    let table = read("g/kWh,forecast g/kWh a,forecast g/kWh b\n300,1,2\n");
    assert!(matches!(table.doubts[..], [Doubt::UnusedForecasts(_)]), "{table:?}");
}

#[test]
fn changes_of_the_clocks_keep_each_hour_in_either_order_of_rows() {
    let mut rows =
        ["2026-03-29 02:00,9", "2026-10-25 01:00,100", "2026-10-25 02:00,200", "2026-10-25 02:00,300"];
    for _ in 0..2 {
        let table = read(&format!("time (Europe/Berlin),g/kWh\n{}\n", rows.join("\n")));
        let expected = [("24T23", 100), ("25T00", 200), ("25T01", 300)];
        let points = expected.map(|(hour, grams)| (time(&format!("2026-10-{hour}:00:00Z")), grams)).to_vec();
        assert_eq!((Some(table.intensity), table.reading.rows_skipped), (Intensity::timed(points), 1));
        rows.reverse();
    }
}

#[test]
fn ten_times_the_rows_take_about_ten_times_the_work() {
    // The thread's own processor time does not count the waits of a busy machine.
    let spent = || {
        let time = clock_gettime(ClockId::ThreadCPUTime);
        time.tv_sec * 1_000_000 + time.tv_nsec / 1_000
    };
    let micros = |rows: usize| {
        let row = |row: usize| format!("{};DE;\"{},5\"\n", 1_700_000_000 + row * 300, row % 900);
        let text = format!("time;zone;g/kWh\n{}", (0..rows).map(row).collect::<String>());
        let before = spent();
        let table = read_table(text.as_bytes(), &in_zone("DE")).unwrap();
        let micros = spent() - before;
        let Intensity::Timed { points, .. } = table.intensity else { panic!("a constant") };
        assert_eq!((points.len(), points.capacity()), (rows, rows));
        micros
    };
    let (small, large) = (micros(17_000), micros(170_000));
    assert!(large < 30 * small, "{large} µs against {small} µs");
    assert!(size_of::<Amount>() + size_of::<Stamp>() <= 64, "nothing else is kept of a row but its line");
}
