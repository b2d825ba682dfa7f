//! The `keys!` macro, which declares configuration keys. Each row defines one `KeyDef`, and some rows also define a typed field in
//! a configuration struct.

/// Declares one group of keys, in three sections. The keys in `fields` become typed fields of the group's struct. The keys in
/// `shared` are defaults of other keys, or are read by name. The keys in `accepted` have no effect, for the given reason. `for` names
/// the [`KeyUsage`](crate::KeyUsage) of the group, or of one key.
macro_rules! keys {
    (
        $(#[doc = $group_doc:literal])+
        $group:ident in $scope:ident for $group_usage:ident;
        fields {$(
            $(#[doc = $doc:literal])+
            $field:ident: $type:ty = $default:tt, $check:expr, $name:literal,
            $update:ident, $importance:ident $($flag:ident)? $(, from $synonyms:expr)? $(, for $usage:ident)?;
        )*}
        shared {$(
            $(#[doc = $shared_doc:literal])+
            $shared_type:ident $shared_name:literal = $shared_default:tt, $shared_check:expr,
            $shared_update:ident, $shared_importance:ident
            $($shared_flag:ident)? $(, from $shared_synonyms:expr)? $(, for $shared_usage:ident)?;
        )*}
        accepted {$(
            $(#[doc = $accepted_doc:literal])+
            $accepted_type:ident $accepted_name:literal = $accepted_default:tt, $accepted_check:expr,
            $accepted_update:ident, $accepted_importance:ident
            $($accepted_flag:ident)? $(, from $accepted_synonyms:expr)? => $reason:expr;
        )*}
    ) => {
        $(#[doc = $group_doc])+
        #[derive(Debug, Clone, PartialEq)]
        pub struct $group {$(
            $(#[doc = $doc])+
            pub $field: $type,
        )*}

        impl $group {
            pub const KEYS: &'static [$crate::definition::KeyDef] = &[
                $($crate::definition::KeyDef {
                    name: $name,
                    value_type: <$type as $crate::value::ConfigValue>::TYPE,
                    default: default_text!($default),
                    check: $check,
                    raw_doc: concat!($($doc),+),
                    importance: $crate::definition::Importance::$importance,
                    update: $crate::definition::UpdateMode::$update,
                    scope: $crate::definition::Scope::$scope,
                    synonyms: synonyms_of!($($synonyms)?),
                    internal: is_internal!($($flag)?),
                    usage: usage_of!($group_usage $($usage)?),
                    effect: $crate::definition::KeyEffect::InEffect,
                },)*
                $($crate::definition::KeyDef {
                    name: $shared_name,
                    value_type: $crate::definition::ConfigType::$shared_type,
                    default: default_text!($shared_default),
                    check: $shared_check,
                    raw_doc: concat!($($shared_doc),+),
                    importance: $crate::definition::Importance::$shared_importance,
                    update: $crate::definition::UpdateMode::$shared_update,
                    scope: $crate::definition::Scope::$scope,
                    synonyms: synonyms_of!($($shared_synonyms)?),
                    internal: is_internal!($($shared_flag)?),
                    usage: usage_of!($group_usage $($shared_usage)?),
                    effect: $crate::definition::KeyEffect::InEffect,
                },)*
                $($crate::definition::KeyDef {
                    name: $accepted_name,
                    value_type: $crate::definition::ConfigType::$accepted_type,
                    default: default_text!($accepted_default),
                    check: $accepted_check,
                    raw_doc: concat!($($accepted_doc),+),
                    importance: $crate::definition::Importance::$accepted_importance,
                    update: $crate::definition::UpdateMode::$accepted_update,
                    scope: $crate::definition::Scope::$scope,
                    synonyms: synonyms_of!($($accepted_synonyms)?),
                    internal: is_internal!($($accepted_flag)?),
                    usage: usage_of!($group_usage),
                    effect: $crate::definition::KeyEffect::Accepted($reason),
                },)*
            ];

            /// Reads all fields. The reader collects the errors.
            // A group without fields has nothing to read.
            #[allow(dead_code, unused_variables, clippy::too_many_lines)]
            pub(crate) fn read(reader: &mut $crate::reader::KeyReader<'_>) -> Option<Self> {
                $(let $field = reader.read::<$type>($name);)*
                Some(Self { $($field: $field?,)* })
            }
        }
    };
}

macro_rules! default_text {
    (null) => {
        None
    };
    ($text:literal) => {
        Some($text)
    };
}

macro_rules! synonyms_of {
    () => {
        &[]
    };
    ($synonyms:expr) => {
        $synonyms
    };
}

macro_rules! usage_of {
    ($usage:ident) => {
        $crate::usage::KeyUsage::$usage
    };
    ($of_group:ident $usage:ident) => {
        $crate::usage::KeyUsage::$usage
    };
}

macro_rules! is_internal {
    () => {
        false
    };
    (internal) => {
        true
    };
}
