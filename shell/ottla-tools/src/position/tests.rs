//! Positions as users write them, and known timestamps.

use super::*;

#[test]
fn places() {
    let cases = [
        ("beginning", Position::Beginning),
        ("end", Position::End),
        ("17", Position::Offset(17)),
        ("0", Position::Offset(0)),
        ("-5", Position::BeforeEnd(5)),
        ("@1700000000000", Position::Time(1_700_000_000_000)),
        ("@1798270000s", Position::Time(1_798_270_000_000)),
        ("@5ms", Position::Time(5)),
        ("@0", Position::Time(0)),
        ("@2023-12-31", Position::Time(1_703_980_800_000)),
        ("@-90s", Position::Ago(90_000)),
        ("@-2d", Position::Ago(172_800_000)),
        ("@1970-01-01", Position::Time(0)),
        ("@2000-02-29T12:30:15.5Z", Position::Time(951_827_415_500)),
        ("@2023-11-14T22:13:20Z", Position::Time(1_700_000_000_000)),
        ("@2023-11-14T23:13:20+01:00", Position::Time(1_700_000_000_000)),
        ("@2023-11-14 22:13:20", Position::Time(1_700_000_000_000)),
    ];
    for (text, expected) in cases {
        assert_eq!(text.parse::<Position>(), Ok(expected), "{text}");
    }
    for bad in ["", "x", "@", "@x", "@-1y", "@2023-13-01", "@2023-11-14T25:00:00Z", "@2023-11"]
        .into_iter()
        .chain(["@1798270000", "@20261122", "@1798270000000000", "@2023-02-29"])
        .chain(["@2023-11-14T22:00+99:00", "@2023-11-14T22:00+01:99"])
    {
        assert!(bad.parse::<Position>().is_err(), "{bad}");
    }
}
