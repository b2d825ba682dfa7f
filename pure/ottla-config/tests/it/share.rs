//! The settings of a share group.

use ottla_config::BrokerConfig;
use ottla_config::ShareOffsetReset::{ByDuration, Earliest, Latest};
use ottla_config::alter::check_group;

#[test]
fn the_offset_reset_is_read() {
    let cases = [
        ("earliest", Earliest),
        ("latest", Latest),
        ("by_duration:P1DT2H3M4.5S", ByDuration { ms: 93_784_500 }),
        ("by_duration:PT0S", ByDuration { ms: 0 }),
    ];
    for (text, reset) in cases {
        let own = [("share.auto.offset.reset".to_owned(), text.to_owned())].into();
        assert_eq!(BrokerConfig::defaults().group_config(&own).share_offset_reset(), reset);
    }
}

#[test]
fn values_beyond_the_limits_are_refused_or_moved_into_them() {
    let config = BrokerConfig::defaults();
    let own = |name: &str, value: &str| [(name.to_owned(), value.to_owned())].into();
    let cases = [
        ("share.record.lock.duration.ms", "15000", true),
        ("share.record.lock.duration.ms", "14999", false),
        ("share.delivery.count.limit", "11", false),
        ("share.auto.offset.reset", "EARLIEST", false),
        ("share.partition.max.record.locks", "4001", false),
        ("errors.deadletterqueue.topic.name", "missing", true),
        ("errors.deadletterqueue.topic.name", "__dead", false),
    ];
    for (name, value, is_valid) in cases {
        assert_eq!(check_group(&config, &own(name, value)).is_ok(), is_valid, "{name}={value}");
    }
    let group = config.group_config(&own("share.delivery.count.limit", "11"));
    assert_eq!((group.share_delivery_count_limit, group.share_session_timeout_ms), (10, 45_000));
}
