//! Declares a message once for both protobuf and JSON.

/// A field is `number name: type`, with its JSON name in quotes before the colon if that differs. A type is a scalar,
/// an enum `{A B}`, another message, or a list `[type]`.
macro_rules! messages {
    ($($(#[$doc:meta])* $message:ident { $($tag:tt $field:ident $($json:literal)?: $type:tt),* $(,)? })*) => {$(
        messages!(@struct [$(#[$doc])* $message] [] $($type $tag $field)*);

        impl super::revisions::Revisions for $message {
            fn translate(&mut self, _: &str, translate: &mut impl FnMut(&str, u64) -> u64) {
                $(self.$field.translate(stringify!($field), translate);)*
            }
        }

        impl Json for $message {
            fn read(value: Value, _: Names) -> Result<Self, String> {
                let Value::Object(fields) = value else { return Err("expected an object".to_owned()) };
                let mut message = Self::default();
                for (name, value) in fields.into_iter().filter(|(_, value)| !value.is_null()) {
                    $(if is_field(&name, stringify!($field)) {
                        let read = Json::read(value, messages!(@names $type));
                        message.$field = read.map_err(|why| format!("{}: {why}", stringify!($field)))?;
                        continue;
                    })*
                }
                Ok(message)
            }

            fn write(&self, _: Names, out: &mut String) {
                out.push('{');
                $(write_field([$($json,)? stringify!($field)][0], &self.$field, messages!(@names $type), out);)*
                out.push('}');
            }
        }
    )*};

    (@names {$($name:ident)*}) => { &[$(stringify!($name)),*] };
    (@names [$item:tt]) => { messages!(@names $item) };
    (@names $other:tt) => { &[] };

    (@struct [$(#[$doc:meta])* $message:ident] [$($fields:tt)*]) => {
        $(#[$doc])*
        #[derive(PartialEq, prost::Message)]
        pub(super) struct $message { $($fields)* }
    };
    (@struct $m:tt $f:tt i64 $($r:tt)*) => { messages!(@field $m $f [int64] [i64] $($r)*); };
    (@struct $m:tt $f:tt u64 $($r:tt)*) => { messages!(@field $m $f [uint64] [u64] $($r)*); };
    (@struct $m:tt $f:tt bool $($r:tt)*) => { messages!(@field $m $f [bool] [bool] $($r)*); };
    (@struct $m:tt $f:tt String $($r:tt)*) => { messages!(@field $m $f [string] [String] $($r)*); };
    (@struct $m:tt $f:tt Bytes $($r:tt)*) => { messages!(@field $m $f [bytes = "bytes"] [Bytes] $($r)*); };
    (@struct $m:tt $f:tt {$($n:tt)*} $($r:tt)*) => { messages!(@field $m $f [int32] [i32] $($r)*); };
    (@struct $m:tt $f:tt [String] $($r:tt)*) => { messages!(@field $m $f [string, repeated] [Vec<String>] $($r)*); };
    (@struct $m:tt $f:tt [Bytes] $($r:tt)*) => {
        messages!(@field $m $f [bytes = "bytes", repeated] [Vec<Bytes>] $($r)*);
    };
    (@struct $m:tt $f:tt [{$($n:tt)*}] $($r:tt)*) => { messages!(@field $m $f [int32, repeated] [Vec<i32>] $($r)*); };
    (@struct $m:tt $f:tt [$t:ident] $($r:tt)*) => { messages!(@field $m $f [message, repeated] [Vec<$t>] $($r)*); };
    (@struct $m:tt $f:tt $t:ident $($r:tt)*) => { messages!(@field $m $f [message, optional] [Option<$t>] $($r)*); };

    (@field $m:tt [$($f:tt)*] [$($wire:tt)*] [$($type:tt)*] $tag:tt $field:ident $($r:tt)*) => {
        messages!(@struct $m [$($f)* #[prost($($wire)*, tag = $tag)] pub(super) $field: $($type)*,] $($r)*);
    };
}

pub(super) use messages;
