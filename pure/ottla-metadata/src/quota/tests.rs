//! Tests of quotas: which limit applies to a client, and how long the meters make it wait.

use ottla_protocol::messages::ClientQuotaRecord;
use ottla_protocol::messages::client_quota_record::EntityData;

use super::*;
use crate::image::MetadataImage;

const WINDOW: QuotaWindow = QuotaWindow::new(11, 1);

type Parts<'a> = &'a [(&'static str, Option<&'static str>)];

fn set(image: &mut MetadataImage, parts: Parts, kind: QuotaKind, value: Option<f64>) {
    let entity = parts.iter().map(|(kind, name)| EntityData {
        entity_type: Str::from_static(kind),
        entity_name: name.map(Str::from_static),
        ..Default::default()
    });
    let record = ClientQuotaRecord {
        entity: entity.collect(),
        key: kind.key().into(),
        value: value.unwrap_or(0.0),
        remove: value.is_none(),
        ..Default::default()
    };
    image.apply(&record.into()).unwrap();
}

/// KAFKA-9658: after a quota is removed, the next less specific quota applies.
#[test]
fn the_next_level_holds_when_a_quota_is_removed() {
    let ann = (USER, Some("ann"));
    let users = (USER, None);
    let app = (CLIENT_ID, Some("app"));
    let apps = (CLIENT_ID, None);
    let levels: [Parts; 8] = [
        &[ann, app],
        &[ann, apps],
        &[ann],
        &[users, app],
        &[users, apps],
        &[users],
        &[app],
        &[apps],
    ];
    let mut image = MetadataImage::default();
    for (level, parts) in (1..).zip(levels) {
        set(&mut image, parts, QuotaKind::Produce, Some(level.into()));
    }
    assert_eq!(of_client(&image.quotas, QuotaKind::Fetch, "ann", "app"), None);
    for (level, parts) in (1..).zip(levels) {
        let expected = MatchedQuota {
            limit: level.into(),
            is_by_user: level <= 6,
            is_by_client: level != 3 && level != 6,
        };
        assert_eq!(of_client(&image.quotas, QuotaKind::Produce, "ann", "app"), Some(expected));
        set(&mut image, parts, QuotaKind::Produce, None);
    }
    assert_eq!(image.quotas, Quotas::default());
}

#[test]
fn an_address_has_its_quota_in_every_spelling() {
    let mut image = MetadataImage::default();
    let names = [None, Some("10.0.0.1"), Some("0:0:0:0:0:0:0:1"), Some("[2001:DB8::1]")];
    for (limit, name) in (1..).zip(names) {
        set(&mut image, &[(IP, name)], QuotaKind::Connections, Some(limit.into()));
    }
    let of = |address: &str| of_address(&image.quotas, address.parse().unwrap()).unwrap();
    assert_eq!(["::2", "::ffff:10.0.0.1", "::1", "2001:db8::1"].map(of), [1.0, 2.0, 3.0, 4.0]);
    for name in names {
        set(&mut image, &[(IP, name)], QuotaKind::Connections, None);
    }
    assert_eq!(image.quotas, Quotas::default());
}

#[test]
fn the_throttle_time_is_the_excess_over_ten_seconds() {
    let mut meter = RateMeter::default();
    meter.add(WINDOW, 0, 10_000.0);
    assert_eq!(meter.wait_ms(WINDOW, 0, 1000.0, 0.0), 0);
    assert_eq!(meter.wait_ms(WINDOW, 0, 1000.0, 5000.0), 5000);
    assert_eq!(meter.wait_ms(WINDOW, 2400, 1000.0, 5000.0), 4600);
    assert!(!meter.is_idle(WINDOW, 10_999));
    assert!(meter.is_idle(WINDOW, 11_000));
}

#[test]
fn a_client_that_waits_as_told_gets_its_limit() {
    for amount in [2.0, 16.0, 100.0, 1000.0] {
        let mut meter = RateMeter::default();
        let mut now_ms = 0;
        let mut sum = 0.0;
        while now_ms < 600_000 {
            meter.add(WINDOW, now_ms, amount);
            sum += amount;
            now_ms += meter.wait_ms(WINDOW, now_ms, 1000.0, 0.0).max(1);
        }
        let share = sum / now_ms as f64;
        assert!((0.9..1.1).contains(&share), "{share} of the limit in amounts of {amount}");
    }
}

#[test]
fn a_bucket_is_overdrawn_and_refilled() {
    let mut bucket = TokenBucket::default();
    bucket.take(5000, 2.0, 30.0);
    assert_eq!(bucket.wait_ms(WINDOW, 5000, 2.0), 4000);
    assert_eq!(bucket.wait_ms(WINDOW, 9000, 2.0), 0);
    assert!(!bucket.is_idle(19_000));
    assert!(bucket.is_idle(20_000));
}
