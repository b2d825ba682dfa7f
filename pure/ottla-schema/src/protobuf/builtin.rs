//! Files that a schema may import without a reference, because Confluent's serializers do not register them.

use prost_reflect::DescriptorPool;
use prost_reflect::prost_types::FileDescriptorProto;
use protox::file::{File, FileResolver, GoogleFileResolver};

/// One of Google's well-known types, which come with `protox`.
pub(super) fn well_known_file(name: &str) -> Option<FileDescriptorProto> {
    GoogleFileResolver::new().open_file(name).ok().map(Into::into)
}

/// A well-known type, one of Google's common types, or one of Confluent's.
pub(super) fn builtin_file(name: &str) -> Option<FileDescriptorProto> {
    well_known_file(name).or_else(|| {
        let (folder, _) = name.rsplit_once('/')?;
        let text = format!(
            "syntax = \"proto3\"; package {}; {}",
            folder.replace('/', "."),
            declarations(name)?
        );
        File::from_source(name, &text).ok().map(Into::into)
    })
}

pub(super) const CONFLUENT_META: &str = "confluent/meta.proto";

/// A copy of the pool that knows Confluent's options, unless one of its files has their names or numbers.
pub(super) fn with_confluent_meta(pool: &DescriptorPool) -> DescriptorPool {
    let mut pool = pool.clone();
    // The pool panics at an extension whose number is taken.
    let is_taken = pool.all_extensions().any(|one| {
        one.number() == 1088 && one.containing_message().package_name() == "google.protobuf"
    });
    if is_taken {
        return pool;
    }
    for name in ["google/protobuf/descriptor.proto", CONFLUENT_META] {
        if pool.get_file_by_name(name).is_none()
            && let Some(file) = builtin_file(name)
        {
            let file = FileDescriptorProto { source_code_info: None, ..file };
            let _own_definitions_stay = pool.add_file_descriptor_proto(file);
        }
    }
    pool
}

/// Returns the `.proto` declarations of a built-in file. Their names and field numbers must not change, because they are part of
/// the wire format.
fn declarations(name: &str) -> Option<String> {
    Some(match name.strip_suffix(".proto")? {
        "confluent/meta" => {
            let places = [
                ("File", "file"),
                ("Message", "message"),
                ("Field", "field"),
                ("Enum", "enum"),
                ("EnumValue", "enum_value"),
            ];
            import("descriptor")
                + &message(
                    "Meta",
                    "string doc; map<string, string> params; repeated string tags; repeated Rule rules",
                )
                + &message("Rule", "string name; string doc; string expr; string sql")
                + &places
                    .map(|(of, name)| {
                        format!("extend google.protobuf.{of}Options {{ Meta {name}_meta = 1088; }}")
                    })
                    .concat()
        }
        "confluent/type/decimal" => {
            message("Decimal", "bytes value; uint32 precision; int32 scale")
        }
        "confluent/type/variant" => message("Variant", "bytes metadata; bytes value"),
        other => return common_type(other.strip_prefix("google/type/")?),
    })
}

fn common_type(name: &str) -> Option<String> {
    Some(match name {
        "calendar_period" => enumeration(
            "CalendarPeriod",
            "CALENDAR_PERIOD_UNSPECIFIED DAY WEEK FORTNIGHT MONTH QUARTER HALF YEAR",
        ),
        "color" => {
            import("wrappers")
                + &message(
                    "Color",
                    "float red; float green; float blue; google.protobuf.FloatValue alpha",
                )
        }
        "date" => message("Date", "int32 year; int32 month; int32 day"),
        "datetime" => {
            let fields = numbered(
                "int32 year; int32 month; int32 day; int32 hours; int32 minutes; int32 seconds; int32 nanos",
            );
            let offset = "oneof time_offset { google.protobuf.Duration utc_offset = 8; TimeZone time_zone = 9; }";
            import("duration")
                + &format!("message DateTime {{ {fields} {offset} }}")
                + &message("TimeZone", "string id; string version")
        }
        "dayofweek" => enumeration(
            "DayOfWeek",
            "DAY_OF_WEEK_UNSPECIFIED MONDAY TUESDAY WEDNESDAY THURSDAY FRIDAY SATURDAY SUNDAY",
        ),
        "decimal" => message("Decimal", "string value"),
        "expr" => {
            message("Expr", "string expression; string title; string description; string location")
        }
        "fraction" => message("Fraction", "int64 numerator; int64 denominator"),
        "interval" => {
            import("timestamp")
                + &message(
                    "Interval",
                    "google.protobuf.Timestamp start_time; google.protobuf.Timestamp end_time",
                )
        }
        "latlng" => message("LatLng", "double latitude; double longitude"),
        "localized_text" => message("LocalizedText", "string text; string language_code"),
        "money" => message("Money", "string currency_code; int64 units; int32 nanos"),
        "month" => enumeration(
            "Month",
            "MONTH_UNSPECIFIED JANUARY FEBRUARY MARCH APRIL MAY JUNE JULY AUGUST SEPTEMBER OCTOBER NOVEMBER DECEMBER",
        ),
        "phone_number" => format!(
            "message PhoneNumber {{ {} oneof kind {{ {} }} string extension = 3; }}",
            message("ShortCode", "string region_code; string number"),
            numbered("string e164_number; ShortCode short_code")
        ),
        "postal_address" => message(
            "PostalAddress",
            "int32 revision; string region_code; string language_code; string postal_code; string sorting_code; \
             string administrative_area; string locality; string sublocality; repeated string address_lines; \
             repeated string recipients; string organization",
        ),
        "quaternion" => message("Quaternion", "double x; double y; double z; double w"),
        "timeofday" => {
            message("TimeOfDay", "int32 hours; int32 minutes; int32 seconds; int32 nanos")
        }
        _ => return None,
    })
}

fn import(well_known: &str) -> String {
    format!("import \"google/protobuf/{well_known}.proto\";")
}

fn message(name: &str, fields: &str) -> String {
    format!("message {name} {{ {} }}", numbered(fields))
}

fn numbered(fields: &str) -> String {
    fields.split(';').zip(1..).map(|(field, number)| format!("{field} = {number};")).collect()
}

fn enumeration(name: &str, values: &str) -> String {
    let values: String =
        values.split(' ').zip(0..).map(|(value, number)| format!("{value} = {number};")).collect();
    format!("enum {name} {{ {values} }}")
}
